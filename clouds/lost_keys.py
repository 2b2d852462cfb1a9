"""Finds the key that an interrupted rotation has created, but not stored.

AWS and Google choose the ID of a key, and keys have no label. If their response is lost, Caveau cannot tell its own key
from one that somebody else has created, so it lists the key as abandoned instead of deleting it.
"""

from collections.abc import Collection, Mapping

from ..framework.engine import Engine
from ..framework.messages import Intent

_CREATION_WINDOW_SECONDS = 600  # A key is created within this time of its request, allowing for clock skew.


def was_created_around(created: float, time: float) -> bool:
    """Return whether a key created at ``created`` could have come from a request made at ``time``."""
    return abs(created - time) < _CREATION_WINDOW_SECONDS


class UnstoredKeys(dict[str, str]):
    """The IDs of keys that the cloud has returned and that are not stored, by the ID of their intent.

    They are kept in memory, because a failure of the store is the usual reason to need them.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def find(self, intent: Intent, owner: str, keys: Mapping[str, float], known: Collection[str]) -> str | None:
        """Return the ID of the key that ``intent`` has certainly created. Otherwise, list those that it may have.

        ``keys`` has the creation times of the keys of ``owner``, and ``known`` the IDs of those that have another
        origin.
        """
        if intent.id in self:
            return self[intent.id]
        for key, created in keys.items():
            if key not in known and was_created_around(created, intent.time):
                await self._report(owner, key, "so delete it at the cloud provider unless you have created it")
        return None

    async def report_unchecked(self, intent: Intent, owner: str) -> None:
        """List the key that ``intent`` may have created, because the mount cannot look for it."""
        await self._report(owner, self.get(intent.id, ""), "and the mount has no credentials to check that")

    async def _report(self, owner: str, key: str, clause: str) -> None:
        reason = f"an interrupted rotation may have created a key, {clause}"
        await self._engine.system.report_unconfirmed(
            self._engine.context.mount_point, {"username": owner, "key_id": key}, reason
        )
