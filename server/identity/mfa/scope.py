"""What MFA needs from a namespace. See ``Scope``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ...access.logins.scope import LoginScope
from ...access.requests.request import CoreRequest
from ..passkeys.scope import PasskeyRecords, PasskeyScope

if TYPE_CHECKING:
    from ....framework.storage import ReadView
    from ...mounts.layout import Namespace
    from ...mounts.mounts import StoredMounts
    from ..directory import Directory, GroupStore
    from ..generations import Generations
    from ..records import Entity, Profile
    from .enforcer import MfaEnforcer
    from .store import MfaStore


class FactorRecords(PasskeyRecords, Protocol):
    """The part of ``IdentityStore`` that holds second factors and their owners."""

    mfa: MfaStore
    entities: Directory[Entity]
    groups: GroupStore
    login_generations: Generations

    async def profile(self, view: ReadView, entity_id: str) -> Profile | None: ...


class FactorScope(PasskeyScope, Protocol):
    """For reading and changing factors, methods and enforcements."""

    mfa: MfaEnforcer

    @property
    def identity(self) -> FactorRecords: ...
    @property
    def mounts(self) -> StoredMounts: ...
    def descendants(self) -> list[Namespace]: ...
    async def enabled_profile(self, entity_id: str, view: ReadView | None = None) -> Profile: ...


class MfaLoginScope(FactorScope, LoginScope, Protocol):
    """For verifying factors, which counts as a login attempt and may issue a token."""


FactorRequest = CoreRequest[FactorScope]
MfaLoginRequest = CoreRequest[MfaLoginScope]
