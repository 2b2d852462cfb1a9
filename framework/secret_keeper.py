"""Engines that keep what users store under names of their choice, such as ``kv``.

The server offers some things for all of them: it moves and copies secrets, searches their names, and finds out who can
read them. It needs to know what their paths are, and which requests a user would need to do the same by hand.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any, ClassVar

from .clock import parse_rfc3339
from .engine import Engine
from .messages import Caller, Request
from .records import dataclass
from .storage import ReadView


async def nothing(req: Request, p: Any) -> None:
    """A handler for requests that only have to be allowed."""


@dataclass(frozen=True, slots=True)
class Kept:
    """What a caller can read of a secret with its history, on its way to another name or mount."""

    content: Any  # only engines of the same ``family`` know what is in it
    size: int  # bytes of its data
    left_out: tuple[str, ...] = ()  # what the caller cannot read, such as "version 2"


EXPIRES = "expires"
"""The note that says when a secret stops working, as a date (2027-01-31) or a time (2027-01-31T12:00:00Z)."""


def expiry(notes: Mapping[str, str]) -> float | None:
    """Return when a secret stops working, in seconds since the epoch; None if no note says so. Raises ValueError."""
    text = notes.get(EXPIRES, "").strip()
    if not text:
        return None
    return parse_rfc3339(text if "T" in text.upper() else f"{text}T00:00:00Z")


class SecretKeeper(Engine):
    """Names are relative to the mount. Folders end in a slash; the top folder is empty."""

    family: ClassVar[str]
    """Engines of the same family can take over each other's secrets."""

    @abstractmethod
    def data_path(self, name: str) -> str:
        """The path at which clients read and write a secret."""

    @abstractmethod
    def metadata_path(self, name: str) -> str:
        """The path at which clients list a folder, and delete a secret with its history."""

    @abstractmethod
    async def children(self, storage: ReadView, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """The names in a folder, in byte order."""

    async def names(
        self, storage: ReadView, folder: str = "", enter: Callable[[str], bool] = lambda _: True
    ) -> AsyncIterator[str]:
        """The names of all secrets in a folder, at any depth. ``enter``: whether to look into a folder."""
        folders = [folder]
        while folders:
            folder = folders.pop()
            for name in await self.children(storage, folder):
                if not name.endswith("/"):
                    yield folder + name
                elif enter(folder + name):
                    folders.append(folder + name)

    async def notes(self, storage: ReadView, name: str) -> Mapping[str, str]:
        """What users have written about a secret, which is not secret itself."""
        return {}

    async def logins(self, storage: ReadView, name: str) -> str:
        """The user names and addresses in the data of a secret, with a line such as ``username=ann`` for each."""
        return ""

    @abstractmethod
    async def give(self, storage: ReadView, name: str, caller: Caller) -> Kept:
        """Read a secret with its history. Raises NotFound and PermissionDenied."""

    @abstractmethod
    async def receive(self, name: str, kept: Kept, caller: Caller) -> tuple[str, ...]:
        """Store what ``give`` has returned under a name that is not in use. Returns what was left out, because the
        caller may not write it. Raises PermissionDenied, and InvalidRequest if the engine cannot keep all of it."""

    @abstractmethod
    async def give_away(self, name: str, caller: Caller) -> None:
        """Remove a secret with its history that has got another name. Raises PermissionDenied."""
