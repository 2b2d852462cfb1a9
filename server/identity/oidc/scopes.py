"""``identity/oidc/scope``: named sets of claims that applications can request."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from ....framework import delete, update
from ....framework.base64text import decode_text
from ....framework.errors import InvalidRequest
from ....framework.storage import ReadView
from ...requests.request import CoreRequest
from ..records import Profile
from . import template
from .base import Name, OAuthError, OidcEngine, check_unused
from .records import Scope

OPENID = "openid"


class ScopeParams(Name, fields_of=Scope): ...


class ScopeRoutes(OidcEngine):
    @update("oidc/scope/{name}", exists="oidc_exists")
    async def write_oidc_scope(self, req: CoreRequest, p: ScopeParams) -> None:
        """Create or update a scope."""
        if p.name == OPENID:
            raise InvalidRequest(f'the "{OPENID}" scope name is reserved')
        scope = (await self.oidc.scopes.get(req.storage, p.name) or Scope()).changed(p)
        scope = replace(scope, template=decode_text(scope.template))
        template.check(scope.template)
        self.oidc.scopes.put(req.storage, p.name, scope)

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
            claims = template.claims_of(scope.template) if scope else {}
            conflicts += [(claim, scope_by_claim[claim], name) for claim in claims if claim in scope_by_claim]
            scope_by_claim |= dict.fromkeys(claims, name)
        return conflicts

    async def scope_claims(self, view: ReadView, scopes: Iterable[str], identity: Profile) -> dict[str, Any]:
        """Render the claims of ``scopes`` for an entity. Raises OAuthError if a template cannot be rendered."""
        claims: dict[str, Any] = {}
        for name in scopes:
            scope = await self.oidc.scopes.get(view, name) or Scope()
            try:
                claims |= template.render(scope.template, identity, self.clock.time())
            except InvalidRequest as error:
                raise OAuthError("invalid_request", str(error)) from None
        return claims
