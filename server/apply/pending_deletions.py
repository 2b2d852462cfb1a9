"""Decides when the server deletes objects that are no longer in the configuration files.

A file may be missing by mistake, so its absence alone must not destroy data. An object that can be restored is deleted
after a grace period, and one whose data would be lost is left to an operator. An object that a file can fully recreate,
such as a policy, is deleted immediately.
"""

import hashlib
from collections.abc import Iterable, Mapping
from typing import Any, Final

import orjson

from ...common.clock import Clock
from ...storage.transactions.store import Store
from ..config import ApplyConfig
from .plan import Change
from .status import DeferredDeletion

_STORAGE_PREFIX: Final = "core/applied/"
_SLACK_SECONDS: Final = 60.0  # time allowed for a comparison or a restart


class PendingDeletions:
    """Tracks the objects that are missing from a watched directory.

    The time since each has been missing is stored, so that it survives a restart or a change of leader.
    """

    def __init__(self, clock: Clock, config: ApplyConfig) -> None:
        self._clock = clock
        self._config = config
        identity = orjson.dumps([config.namespace.strip("/"), config.path])
        self._key = _STORAGE_PREFIX + hashlib.sha256(identity).hexdigest()
        self.deferred: tuple[DeferredDeletion, ...] = ()
        """The deletions that have been deferred."""

    async def due(self, store: Store, deletions: Iterable[Change], doubt: str = "") -> list[Change]:
        """Return the ``deletions`` that are due now. ``doubt`` is a reason why files may be temporarily missing.

        An object that is not in ``deletions`` has its grace period reset. So call this after every comparison, and with
        no deletions if the files cannot be read.
        """
        now = self._clock.time()
        raw = await store.get(self._key)
        state: dict[str, Any] = orjson.loads(raw) if raw else {"checked": now, "since": {}}
        max_age = 2 * self._config.interval + _SLACK_SECONDS
        is_stale = not 0 <= now - state["checked"] <= max_age  # for example, after restoring a snapshot
        due, since = self._partition(list(deletions), {} if is_stale else state["since"], now, doubt)
        if since or raw:
            await store.change({self._key: orjson.dumps({"checked": now, "since": since}) if since else None})
        return due

    def _partition(
        self, deletions: list[Change], since: Mapping[str, float], now: float, doubt: str
    ) -> tuple[list[Change], dict[str, float]]:
        """Return the deletions that are due and the start of each other one's grace period, and update ``deferred``."""
        max_deletions, grace_period = self._config.delete_at_most, self._config.delete_after
        too_many = sum(change.loses != "data" for change in deletions) > max_deletions
        due: list[Change] = []
        waiting: dict[str, float] = {}
        deferred: list[DeferredDeletion] = []
        for change in deletions:
            missing_since = since.get(change.name, now)
            if change.loses == "data":
                deferred.append(
                    DeferredDeletion(
                        change.name, "its data could not be restored after deletion, so it must be deleted manually"
                    )
                )
            elif too_many:
                deferred.append(
                    DeferredDeletion(
                        change.name,
                        f"more than {max_deletions} objects are missing from the files, so they must be "
                        "deleted manually",
                    )
                )
            elif doubt:
                deferred.append(DeferredDeletion(change.name, doubt))
                waiting |= {change.name: missing_since} if change.name in since else {}
            elif change.loses == "nothing" or now - missing_since >= grace_period:
                due.append(change)
            else:
                deferred.append(DeferredDeletion(change.name, "", missing_since + grace_period))
                waiting[change.name] = missing_since
        self.deferred = tuple(deferred)
        return due, waiting
