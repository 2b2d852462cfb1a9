"""What the routes for entities, groups and users need from a namespace. See ``Scope``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ..access.requests.request import CoreRequest, Scope
from .mfa.scope import FactorScope

if TYPE_CHECKING:
    from ..access.tokens.entry import TokenEntry
    from .mfa.login import LoginMfa
    from .store import IdentityStore


class IdentityScope(Scope, Protocol):
    """For reading and writing identity records."""

    @property
    def identity(self) -> IdentityStore: ...


class AccountScope(IdentityScope, FactorScope, Protocol):
    """For changes that affect a user's factors or revoke their credentials."""

    @property
    def identity(self) -> IdentityStore: ...
    @property
    def mfa_logins(self) -> LoginMfa: ...
    async def token_tenant(self, token: TokenEntry) -> IdentityScope: ...
    def webhooks_owned_by(self, entity_ids: set[str]) -> list[str]: ...


IdentityRequest = CoreRequest[IdentityScope]
AccountRequest = CoreRequest[AccountScope]
