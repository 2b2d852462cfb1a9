"""What passkey ceremonies need from a namespace. See ``Scope``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ...access.requests.request import CoreRequest, Scope

if TYPE_CHECKING:
    from ...mounts.layout import Namespace
    from .challenges import Challenges
    from .records import PasskeyStore


class PasskeyRecords(Protocol):
    """The part of ``IdentityStore`` that holds passkeys."""

    passkeys: PasskeyStore
    challenges: Challenges


class PasskeyScope(Scope, Protocol):
    @property
    def identity(self) -> PasskeyRecords: ...
    @property
    def public_url(self) -> str: ...
    def ancestors(self) -> list[Namespace]: ...


PasskeyRequest = CoreRequest[PasskeyScope]
