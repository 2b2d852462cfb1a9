"""Measures where the time of a commit goes, along the path that it had to wait for.

An entry waits for the next cycle, and then until a quorum has it on disk. The node that completes the quorum is either
the leader or a follower, and only that node's time counts. Finally, the entry waits for a cycle that can commit it,
which takes long if the leader has meanwhile begun to sync a later entry.
"""

from dataclasses import field
from math import inf

from ....common.records import record_class
from ..interface import CommitParts, CommitTrace, FollowerTrace


@record_class(slots=True)
class CommitTiming:
    """What the leader observes about one entry. Times are on its clock."""

    queued_at: float = 0.0
    writes: int = 1
    last_queued_at: float = 0.0  # when the last of the ``writes`` joined the entry
    previous_cycle_finished_at: float = 0.0
    appended_at: float = 0.0
    is_behind_flush: bool = False  # the leader's disk was still syncing an earlier entry
    durable_at: float = inf  # stays infinite if the followers commit it before the leader's own fsync completes
    write_seconds: float = 0.0
    fsync_seconds: float = 0.0
    acknowledgements: list[tuple[float, FollowerTrace]] = field(default_factory=list)  # of voters, in order of arrival
    quorum_size: int = 1
    later_entry_appended_at: float = inf
    committed_at: float = 0.0

    def trace(
        self, index: int, size: int, applied_at: float, last_fsync: float, followers: dict[str, FollowerTrace]
    ) -> CommitTrace:
        """Break the latency down into its stages, and into its causes."""
        queue, apply = self.appended_at - self.queued_at, applied_at - self.committed_at
        queue_waiting = min(max(self.previous_cycle_finished_at - self.queued_at, 0.0), queue)
        quorum_at, follower, parts = self._path_to_quorum()
        behind_later_entry = max(self.committed_at - max(quorum_at, self.later_entry_appended_at), 0.0)
        parts.waiting += queue_waiting + behind_later_entry
        parts.program += queue - queue_waiting + self.committed_at - quorum_at - behind_later_entry + apply
        return CommitTrace(
            index=index,
            size=size,
            queue=queue,
            write=self.write_seconds,
            fsync=self.fsync_seconds,
            quorum=max(self.committed_at - self.appended_at - self.write_seconds - self.fsync_seconds, 0.0),
            apply=apply,
            total=applied_at - self.queued_at,
            followers=followers,
            parts=parts,
            queue_waiting=queue_waiting,
            quorum_follower=follower,
            quorum_size=self.quorum_size,
            last_fsync=last_fsync,
            queued_at=self.queued_at,
            writes=self.writes,
            spread=max(self.last_queued_at - self.queued_at, 0.0),
        )

    def _path_to_quorum(self) -> tuple[float, FollowerTrace | None, CommitParts]:
        """Return when a quorum had the entry on disk, the last follower in it, and what that has taken since the entry
        was appended."""
        acknowledgements = self.acknowledgements
        has_leader = len(acknowledgements) < self.quorum_size or (
            self.durable_at <= acknowledgements[self.quorum_size - 1][0]
        )
        needed = acknowledgements[: self.quorum_size - has_leader]
        received_at, follower = needed[-1] if needed else (-inf, None)
        if len(needed) + (self.durable_at < inf) < self.quorum_size:
            return self.committed_at, follower, CommitParts()  # for example, a snapshot has carried the entry
        if follower is not None and not (has_leader and self.durable_at > received_at):
            return received_at, follower, _follower_parts(follower)
        seconds = self.durable_at - self.appended_at
        disk = min(self.write_seconds + self.fsync_seconds, seconds)
        rest = seconds - disk
        parts = CommitParts(disk=disk, waiting=rest) if self.is_behind_flush else CommitParts(disk=disk, program=rest)
        return self.durable_at, follower, parts


def _follower_parts(follower: FollowerTrace) -> CommitParts:
    """Split a follower's round trip. The limits matter if its clock runs at another rate, and for the response to a
    resent entry, which reports an earlier fsync."""
    busy = min(follower.busy, follower.round_trip)
    waiting = min(follower.waiting, busy)
    disk = min(follower.fsync, busy - waiting)
    return CommitParts(follower.round_trip - busy, disk, busy - waiting - disk, waiting)
