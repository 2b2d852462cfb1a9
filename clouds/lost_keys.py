"""Finds the key that an interrupted rotation has created, but not stored.

AWS and Google choose the ID of a key, and keys have no label. If their response is lost, Caveau cannot tell its own key
from one that somebody else has created, so it names the key instead of deleting it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from ..framework.errors import InvalidRequest
from ..framework.messages import Intent

_CREATION_WINDOW_SECONDS = 600  # A key is created within this time of its request, allowing for clock skew.


def was_created_around(created: float, time: float) -> bool:
    """Return whether a key created at ``created`` could have come from a request made at ``time``."""
    return abs(created - time) < _CREATION_WINDOW_SECONDS


class UnstoredKeys(dict[str, str]):
    """The IDs of keys that the cloud has returned and that are not stored, by the ID of their intent.

    They are kept in memory, because a failure of the store is the usual reason to need them.
    """

    def find(self, intent: Intent, owner: str, keys: Mapping[str, float], known: Collection[str]) -> str | None:
        """Return the ID of the key that ``intent`` has created, or None if there is none.

        ``keys`` has the creation times of the keys of ``owner``, and ``known`` the IDs of those that have another
        origin. Raises InvalidRequest if it is uncertain, so that the intent stays listed until the key is gone.
        """
        if intent.id in self:
            return self[intent.id]
        suspects = [
            key for key, created in keys.items() if key not in known and was_created_around(created, intent.time)
        ]
        if suspects:
            raise InvalidRequest(
                f"an interrupted rotation may have created the key {' or '.join(suspects)} of {owner}. If you did not "
                "create it, delete it at the cloud provider. Otherwise, delete this operation from sys/intents"
            )
        return None
