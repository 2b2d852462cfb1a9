"""What the routes for entities, groups and users need from a namespace. See ``Scope``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ..access.requests.request import CoreRequest, Scope
from .mfa.scope import FactorScope

if TYPE_CHECKING:
    from ..access.tokens.entry import TokenEntry
    from .mfa.login import LoginMfa
    from .session_revocations import SessionRevocations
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
    @property
    def session_revocations(self) -> SessionRevocations: ...
    async def token_tenant(self, token: TokenEntry) -> IdentityScope: ...
    def webhooks_owned_by(self, entity_ids: set[str]) -> list[str]: ...
    async def disable_webhooks(self, entity_ids: set[str]) -> None: ...


IdentityRequest = CoreRequest[IdentityScope]
AccountRequest = CoreRequest[AccountScope]
