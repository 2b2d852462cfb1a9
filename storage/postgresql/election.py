"""Decides when a server may try to acquire the lease.

These rules only determine how quickly a leader is replaced. Among members, safety does not depend on them: a leader
that is replaced by mistake is fenced like any other. All times are readings of this server's own clock, in seconds.
"""

from collections.abc import Collection
from math import inf

from .cluster_rows import DatabaseState, Member

LEASE_SECONDS = 2.5
"""A leader that has not stored a heartbeat for this time steps down."""
SILENCE_SECONDS = 3.5
"""A server without a heartbeat for this time counts as failed. It exceeds ``LEASE_SECONDS`` by more than a heartbeat
interval, so that a leader that is cut off steps down before it is replaced."""
_RECONNECT_GRACE_SECONDS = 0.6  # after an outage of the database, for the leader to reconnect too
_EXCLUSIVE_GRACE_SECONDS = 1.0  # for an exclusive server that has lost its connection to take its lock again
_EXCLUSIVE_OUTAGE_SECONDS = 12.0  # an exclusive server waits for up to 10 s for the database


class Election:
    """What a server has observed of the other servers, and since when."""

    def __init__(self, node: str, multiplier: float) -> None:
        """``multiplier`` scales ``SILENCE_SECONDS``."""
        self._node, self._multiplier = node, multiplier
        self._members: dict[str, tuple[Member, float]] = {}  # by node: its row, and when that last changed
        self._leader_activity: tuple[int, int, int | None] | None = None
        self._leader_seen_at = -inf
        self._reconnected_at = -inf
        self._unlocked_since = inf  # since when no server has held the store lock exclusively

    def record_reconnect(self, now: float) -> None:
        """Record that the database is reachable again. The other servers may not have noticed that yet."""
        self._reconnected_at = now

    def observe(self, state: DatabaseState, members: Collection[Member], now: float, *, is_exclusive: bool) -> None:
        """Record the heartbeats, and whether a server holds the store lock exclusively."""
        previous = self._members
        self._members = {
            member.node: seen if (seen := previous.get(member.node)) and seen[0] == member else (member, now)
            for member in members
        }
        # The heartbeat of a server that has abandoned its lease does not keep that lease alive.
        heartbeat = next((member.heartbeat for member in members if member.leads == state.epoch), None)
        if (activity := (state.epoch, state.commits, heartbeat)) != self._leader_activity:
            self._leader_activity, self._leader_seen_at = activity, now
        self._unlocked_since = inf if is_exclusive or state.lease is not None else min(self._unlocked_since, now)

    def live_members(self, now: float) -> list[Member]:
        return [member for member, seen_at in self._members.values() if not self._is_silent(seen_at, now)]

    def failed_nodes(self, now: float) -> list[str]:
        return [node for node, (_, seen_at) in self._members.items() if self._is_silent(seen_at, now)]

    def is_vacant(self, state: DatabaseState, now: float, *, leader_is_connected: bool) -> bool:
        """Return whether this server, which is not the leader, may try to start the next epoch."""
        lease, since_reconnect = state.lease, now - self._reconnected_at
        if lease is None:
            # An exclusive server started this epoch. It has no lease that could expire, and serves reads from its cache
            # while it reconnects. If the database lost all sessions, a free lock therefore proves nothing for a while.
            if not state.epoch:
                return self._unlocked_since <= now
            return (
                now - self._unlocked_since >= _EXCLUSIVE_GRACE_SECONDS and since_reconnect >= _EXCLUSIVE_OUTAGE_SECONDS
            )
        if lease.released or lease.node == self._node:
            return True
        if not leader_is_connected:
            return since_reconnect >= _RECONNECT_GRACE_SECONDS
        return self._is_silent(self._leader_seen_at, now)

    def _is_silent(self, seen_at: float, now: float) -> bool:
        """Return whether a server has failed. Time in which this server could not reach the database does not count."""
        return now - max(seen_at, self._reconnected_at) > SILENCE_SECONDS * self._multiplier
