"""The interface of engines that store secrets under user-chosen names, such as ``kv``.

The server can move and copy their secrets, search their names, and report who can read them. For that, it needs to know
their paths, and which requests a user would make to do the same manually.
"""

from abc import abstractmethod
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any, ClassVar

from ...common.clock import parse_rfc3339
from ...common.records import record_class
from ..engine import Engine
from ..messages import Caller, Request
from ..storage import ReadView, View


async def noop_handler(req: Request, p: Any) -> None:
    """Do nothing. Use this handler for subrequests that only check authorization."""


@record_class(frozen=True, slots=True)
class ExportedSecret:
    """The parts of a secret and its history that a caller can read, exported for a move or copy."""

    content: Any  # opaque, except to engines of the same ``family``
    size: int  # bytes of its data
    omitted: tuple[str, ...] = ()  # what the caller cannot read, such as "version 2"
    expires: bool = False  # whether its versions are deleted automatically


EXPIRES = "expires"
"""The custom metadata key for a secret's expiration, as a date (2027-01-31) or a time (2027-01-31T12:00:00Z)."""


def expiry(custom_metadata: Mapping[str, str]) -> float | None:
    """Return a secret's expiration time in seconds since the epoch, or None if its custom metadata has none.

    Raises ValueError if the value is invalid.
    """
    text = custom_metadata.get(EXPIRES, "").strip()
    if not text:
        return None
    return parse_rfc3339(text if "T" in text.upper() else f"{text}T00:00:00Z")


class KvBackend(Engine):
    """The base class of key-value engines. Names are relative to the mount. Folders end in a slash; the root is
    empty.
    """

    family: ClassVar[str]
    """Engines of the same family can import each other's secrets."""
    deletes_automatically: ClassVar[bool] = True
    """Whether the engine can keep the time at which an imported secret is deleted."""

    @abstractmethod
    def data_path(self, name: str) -> str:
        """Return the path at which clients read and write a secret."""

    @abstractmethod
    def metadata_path(self, name: str) -> str:
        """Return the path at which clients list a folder, or delete a secret with its history."""

    @abstractmethod
    async def children(self, storage: ReadView, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """List the names in a folder, in byte order."""

    @abstractmethod
    async def has_secret(self, storage: ReadView, name: str) -> bool:
        """Return whether a secret exists, even if all its versions are deleted. This checks no permission."""

    async def names(
        self, storage: ReadView, folder: str = "", enter: Callable[[str], bool] = lambda _: True
    ) -> AsyncIterator[str]:
        """Yield the names of all secrets below a folder, descending only into subfolders for which ``enter`` is
        true.
        """
        folders = [folder]
        while folders:
            folder = folders.pop()
            for name in await self.children(storage, folder):
                if not name.endswith("/"):
                    yield folder + name
                elif enter(folder + name):
                    folders.append(folder + name)

    async def require_free_space(self, size: int) -> None:
        """Raise Unavailable unless the disk has room for a secret of ``size`` bytes."""
        if self.context.system is not None:
            await self.context.system.require_free_space(size)

    async def has_restorable(self, storage: ReadView, path: str) -> bool:
        """Return whether a deleted secret with this name, or in this folder, is retained for restoring."""
        return False

    async def movable_deleted(
        self, storage: ReadView, source: str, target: str, caller: Caller
    ) -> tuple[dict[str, list[float]], int]:
        """Return the deleted secrets in the folder ``source`` that ``caller`` may move to the folder ``target`` of this
        mount, as the times of their deletions by name, and the number of others that the caller can see.
        """
        return {}, 0

    async def move_deleted(self, storage: View, old: str, new: str, caller: Caller) -> None:
        """Rename the deleted secrets of a name that ``movable_deleted`` has returned."""
        raise NotImplementedError

    async def get_custom_metadata(self, storage: ReadView, name: str) -> Mapping[str, str]:
        """Return the custom metadata of a secret, which is not confidential."""
        return {}

    async def version_times(self, storage: ReadView, name: str) -> Mapping[int, str] | None:
        """Return when each version of a secret was created, in RFC 3339 format, or None if the engine has no versions.

        The result is empty if the secret is missing, or its latest version is deleted.
        """
        return None

    async def searchable_logins(self, storage: ReadView, name: str) -> str:
        """Return the usernames and addresses in a secret's data for searching, as lines such as ``username=ann``."""
        return ""

    @abstractmethod
    async def export_secret(self, storage: ReadView, name: str, caller: Caller) -> ExportedSecret:
        """Read a secret with its history on behalf of ``caller``. Raises NotFound or PermissionDenied."""

    @abstractmethod
    async def import_secret(self, name: str, exported: ExportedSecret, caller: Caller) -> tuple[str, ...]:
        """Store an exported secret under an unused name, and return the parts skipped because the caller may not write
        them.

        Raises PermissionDenied if access is denied, and InvalidRequest if the engine cannot store all of it.
        """

    @abstractmethod
    async def delete_moved_secret(self, name: str, caller: Caller) -> None:
        """Delete a secret with its history after it has been moved. Raises PermissionDenied if the caller may not."""
