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
from .base import Name, OidcEngine, Refusal, check_unused
from .records import Scope

OPENID = "openid"


class ScopeParams(Name, fields_of=Scope): ...


class ScopeRoutes(OidcEngine):
    @update("oidc/scope/{name}", exists="oidc_exists")
    async def write_oidc_scope(self, req: CoreRequest, p: ScopeParams) -> None:
        """Create or change a scope."""
        if p.name == OPENID:
            raise InvalidRequest(f'the "{OPENID}" scope name is reserved')
        scope = (await self.oidc.scopes.get(req.storage, p.name) or Scope()).changed(p)
        scope = replace(scope, template=decode_text(scope.template))
        template.check(scope.template)
        self.oidc.scopes.put(req.storage, p.name, scope)

    @delete("oidc/scope/{name}", loses="nothing")
    async def delete_oidc_scope(self, req: CoreRequest, p: Name) -> None:
        """Delete a scope. No provider may support it."""
        providers = self.oidc.providers.items(req.storage)
        users = [name async for name, provider in providers if p.name in provider.scopes_supported]
        check_unused("scope", p.name, "providers", users)
        self.oidc.scopes.delete(req.storage, p.name)

    async def conflicts(self, view: ReadView, scopes: Iterable[str]) -> list[tuple[str, str, str]]:
        """Claims that are set by more than one scope: each claim with its two scopes."""
        setters: dict[str, str] = {}
        found = []
        for name in scopes:
            scope = await self.oidc.scopes.get(view, name)
            claims = template.claims_of(scope.template) if scope else {}
            found += [(claim, setters[claim], name) for claim in claims if claim in setters]
            setters |= dict.fromkeys(claims, name)
        return found

    async def scope_claims(self, view: ReadView, scopes: Iterable[str], identity: Profile) -> dict[str, Any]:
        """The claims of some scopes for an entity. Raises Refusal."""
        claims: dict[str, Any] = {}
        for name in scopes:
            scope = await self.oidc.scopes.get(view, name) or Scope()
            try:
                claims |= template.render(scope.template, identity, self.clock.time())
            except InvalidRequest as error:
                raise Refusal("invalid_request", str(error)) from None
        return claims
