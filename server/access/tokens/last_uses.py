"""Makes sure that a used-up token is revoked, even if a crash or a step-down interrupts its last request.

The request itself revokes the token when it ends. Until then, an entry in the expiry index stands in for it.
"""

from typing import Final

from ....common.clock import Clock
from ....framework.storage import View
from ...mounts.layout import token_namespace_prefix
from ..expiry.expiry_index import ExpiryIndex

_CHECK_INTERVAL_SECONDS: Final = 10.0


class LastUses:
    """The tokens whose last request is in progress on this node, by their hash. ``kind`` is that of expiring tokens."""

    def __init__(self, clock: Clock, expiry_index: ExpiryIndex, kind: str) -> None:
        self._clock, self._expiry_index, self._kind = clock, expiry_index, kind
        self._due_times: dict[str, float] = {}

    def __contains__(self, key: str) -> bool:
        return key in self._due_times

    def schedule(self, view: View, key: str) -> None:
        """Schedule the token's expiry. The caller must call ``finish`` when the request ends."""
        due = self._due_times[key] = self._clock.time() + _CHECK_INTERVAL_SECONDS
        self._expiry_index.add(view, token_namespace_prefix(key), due, self._kind, key)

    def unschedule(self, view: View, key: str) -> None:
        if (due := self._due_times.get(key)) is not None:
            self._expiry_index.remove(view, token_namespace_prefix(key), due, self._kind, key)

    def finish(self, key: str) -> None:
        self._due_times.pop(key, None)
