"""``identity/oidc/scope``: named sets of claims that applications can request."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from ....common.errors import InvalidRequest
from ....framework import Response, delete, update
from ....framework.formats.base64text import decode_text
from ....framework.storage import ReadView
from ...access.requests.request import CoreRequest
from ..store.records import Profile
from . import template
from .base import Name, OAuthError, OidcEngine, check_unused
from .records import Client, Provider, Scope

OPENID = "openid"
STANDARD_SCOPES = {
    "profile": ("name", "preferred_username"),
    "email": ("email", "email_verified"),
    "groups": ("groups",),
}
"""The built-in scopes with their claims, which only clients with ``standard_scopes`` can request."""
_SESSION_CLAIMS = frozenset({"sid", "azp"})
"""Clients trust these claims to name the session and the client to which a token belongs."""


class ScopeParams(Name, fields_of=Scope): ...


class ScopeRoutes(OidcEngine):
    @update("oidc/scope/{name}", exists="oidc_exists")
    async def write_oidc_scope(self, req: CoreRequest, p: ScopeParams) -> Response | None:
        """Create or update a scope."""
        if p.name == OPENID:
            raise InvalidRequest(f'the "{OPENID}" scope name is reserved')
        scope = (await self.oidc.scopes.get(req.storage, p.name) or Scope()).changed(p)
        scope = replace(scope, template=decode_text(scope.template))
        template.check(scope.template)
        self.oidc.scopes.put(req.storage, p.name, scope)
        if template.claims_of(scope.template).keys() & _SESSION_CLAIMS:
            return Response(
                warnings=[
                    "A client never receives a scope's sid, and receives its azp only if that is the client's ID."
                ]
            )
        return None

    @delete("oidc/scope/{name}", loses="nothing")
    async def delete_oidc_scope(self, req: CoreRequest, p: Name) -> None:
        """Delete a scope. Fails if a provider still supports it."""
        providers = self.oidc.providers.items(req.storage)
        users = [name async for name, provider in providers if p.name in provider.scopes_supported]
        check_unused("scope", p.name, "providers", users)
        self.oidc.scopes.delete(req.storage, p.name)

    async def claim_conflicts(self, view: ReadView, scopes: Iterable[str]) -> list[tuple[str, str, str]]:
        """Return a (claim, first scope, second scope) tuple for each claim that more than one of ``scopes`` sets."""
        scope_by_claim: dict[str, str] = {}
        conflicts = []
        for name in scopes:
            scope = await self.oidc.scopes.get(view, name)
            claims = [c for c in template.claims_of(scope.template) if c not in _SESSION_CLAIMS] if scope else []
            conflicts += [(claim, scope_by_claim[claim], name) for claim in claims if claim in scope_by_claim]
            scope_by_claim |= dict.fromkeys(claims, name)
        return conflicts

    async def scope_claims(
        self, view: ReadView, provider: Provider, client: Client, scopes: Sequence[str], identity: Profile
    ) -> dict[str, Any]:
        """Render the claims of ``scopes`` for an entity. Raises OAuthError if a template cannot be rendered.

        A provider's scope replaces the built-in scope of the same name, and its claims override built-in claims.
        """
        claims: dict[str, Any] = {}
        for name in allowed_scopes(provider, client, scopes):
            if name not in provider.scopes_supported:
                claims |= _standard_claims(name, identity)
        for name in [name for name in scopes if name in provider.scopes_supported]:
            scope = await self.oidc.scopes.get(view, name) or Scope()
            try:
                claims |= template.render(scope.template, identity, self.clock.time())
            except InvalidRequest as error:
                raise OAuthError("invalid_request", str(error)) from None
        # This includes a template that calls the entity's address verified.
        if claims.get("email_verified") is True and claims.get("email") == identity.metadata.get("email", False):
            emails, view = self.identity.emails, self.identity.area.committed
            claims["email_verified"] = await emails.is_first_holder(view, identity.entity)
        claims.pop("sid", None)
        if claims.get("azp") != client.client_id:
            claims.pop("azp", None)
        return claims


def allowed_scopes(provider: Provider, client: Client, scopes: Iterable[str]) -> tuple[str, ...]:
    """Return those of ``scopes`` that give the client claims at this provider, without duplicates."""
    supported = {*provider.scopes_supported, *(STANDARD_SCOPES if client.standard_scopes else ())}
    return tuple(dict.fromkeys(scope for scope in scopes if scope in supported))


def _standard_claims(scope: str, identity: Profile) -> dict[str, Any]:
    """Return the claims of a built-in scope (OpenID Connect Core 1.0, section 5.4).

    Applications match accounts and grant roles by these claims, so they come only from what administrators set: the
    entity and its groups. An alias is no source, because a user may be able to edit their name or address at the
    system that the alias comes from.
    """
    if scope == "profile":
        return {"name": identity.metadata.get("name") or identity.name, "preferred_username": identity.name}
    if scope == "groups":
        return {"groups": sorted(group.name for group in identity.groups)}
    email = identity.metadata.get("email")
    return {"email": email, "email_verified": True} if email else {}
