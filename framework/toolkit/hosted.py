"""The base class of engines that are implemented by an external plugin process.

Its extra methods are not on ``Engine``, because other engines may already have routes with these names.
"""

from collections.abc import Mapping
from typing import Any, override

from ..adoption import NewMount, OldMount
from ..storage import ReadView, View
from .unfinished_work import LeavesUnfinishedWork

WAL_PREFIX = "wal/"


class HostedEngine(LeavesUnfinishedWork):
    finished_when = "the plugin {type} had rolled it back"

    async def resume(self, storage: View) -> None:
        """Called instead of ``setup`` after an unseal. If it raises an error, the mount is out of service."""
        await self.setup(storage)

    @override
    async def adopt(self, old: OldMount, new: NewMount) -> None:
        """Copy all entries unchanged, because the plugin reads its data in the format in which it wrote it."""
        for key in old.keys(""):
            if (value := old.get(key)) is not None:
                await new.put(key, value)

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        return "secret", {"internal": {"secret_type": secret_type, **internal}, "data": None}

    @override
    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        return {"internal": internal}

    @property
    def running_sha256(self) -> str:
        """The checksum of the binary that was started last, or "" if it is unknown."""
        return ""

    def reload(self) -> None:
        """Called before a new instance replaces this one, when an administrator reloads the plugin."""

    @override
    async def has_unfinished_work(self, storage: ReadView) -> bool:
        """Return whether the plugin's write-ahead log has entries. This works even if the plugin does not run."""
        return bool(await storage.list(WAL_PREFIX, limit=1))

    async def describe(self, path: str) -> Mapping[str, Any]:
        """Return the help for a path, or for the mount if it is empty: text as ``help``, and OpenAPI as ``openapi``."""
        return {}
