"""Damage to the storage of this node and of its peers, which the other components take into account.

A node can be damaged in two ways:

- Its *state machine* is damaged. Its log is intact, so it still votes and counts towards the quorum. It requests a
  snapshot from the leader, sends no snapshots itself, and lets healthy nodes win elections.
- Its *log* is incomplete, so it may have forgotten entries that it acknowledged, its term and its vote. See
  ``log_recovery``.

A damaged node sends DamageReport to all peers. A healthy node sends nothing.
"""

from collections.abc import Callable, Collection
from dataclasses import replace
from math import inf

from ....common.errors import StorageDamaged
from ..log.raft_log import RaftLog
from ..state_machine.base import INITIAL_INDEX
from ..transport.messages import DamageReport
from .outputs import Outbox

_HEALTHY = DamageReport(state_damaged=False, log_incomplete=False, wants_snapshot=False)
_REPORT_INTERVAL_SECONDS = 0.5
_REPORT_TTL_SECONDS = 10.0
_MIN_BACKOFF_SECONDS, _MAX_BACKOFF_SECONDS = 1.0, 3600.0
"""How long after one repair the next may start. A disk that damages every new copy must not be rewritten constantly."""


class Damage:
    """What one node knows about damage in its cluster."""

    def __init__(self, log: RaftLog, outbox: Outbox, clock: Callable[[], float]) -> None:
        self._log = log
        self._outbox = outbox
        self._clock = clock
        self.found_in_state = False
        """Set by the code that reads the state machine. Installing a snapshot clears it."""
        self.log_incomplete = log.wal.is_incomplete
        self.on_change: Callable[[], None] = lambda: None
        """Called when ``state_damaged`` or ``log_incomplete`` has changed."""
        self.on_damaged_snapshot: Callable[[StorageDamaged], object] = lambda error: None
        """Called when a snapshot that this node was about to send has failed its verification."""
        self._backoff_seconds = 0.0
        self._repaired_at = -inf
        self._own_report = _HEALTHY
        self._sent_at: dict[str, float] = {}  # for the peers that know this node as damaged
        self._peer_reports: dict[str, tuple[DamageReport, float]] = {}  # with their expiry

    # This node

    @property
    def state_is_placeholder(self) -> bool:
        """Whether the node has discarded its files, and has only the few entries that it needs to unseal."""
        return self.log_incomplete and self._log.last_applied == INITIAL_INDEX

    @property
    def state_damaged(self) -> bool:
        return self.found_in_state or self.state_is_placeholder

    @property
    def wants_snapshot(self) -> bool:
        """Whether this node installs a snapshot even if its log already contains the snapshot's last entry."""
        return self.state_damaged and self._clock() >= self._repaired_at + self._backoff_seconds

    def on_snapshot_installed(self) -> None:
        """Record that the state machine was replaced. If that was a repair, delay the next one."""
        if self.state_damaged:
            now = self._clock()
            has_recurred = now < self._repaired_at + 2 * _MAX_BACKOFF_SECONDS
            backoff_seconds = 2 * self._backoff_seconds if has_recurred else _MIN_BACKOFF_SECONDS
            self._repaired_at, self._backoff_seconds = now, min(backoff_seconds, _MAX_BACKOFF_SECONDS)
        self.found_in_state = False

    def send_reports(self, connected: Collection[str], *, is_querying: bool) -> None:
        """Send this node's report to the peers if it has changed, and repeat it for as long as the node is damaged.

        ``is_querying`` is true during the first phase of a log recovery. The node then ignores InstallSnapshot, so it
        does not request a snapshot yet. The leader would resend an ignored chunk only after several seconds.
        """
        report = DamageReport(self.state_damaged, self.log_incomplete, self.wants_snapshot and not is_querying)
        previous, self._own_report = self._own_report, report
        if report == _HEALTHY:
            for peer in self._sent_at:
                self._outbox.send_now(peer, report)
            self._sent_at.clear()
        else:
            now = self._clock()
            for peer in sorted(connected):
                if report != previous or now >= self._sent_at.get(peer, -inf) + _REPORT_INTERVAL_SECONDS:
                    self._sent_at[peer] = now
                    self._outbox.send_now(peer, report)
        if (report.state_damaged, report.log_incomplete) != (previous.state_damaged, previous.log_incomplete):
            self.on_change()

    def next_deadline(self) -> float:
        """Return when the next cycle is needed to repeat the report, or to send a changed one."""
        if self.state_damaged or self.log_incomplete or self._own_report != _HEALTHY:
            return self._clock() + _REPORT_INTERVAL_SECONDS
        return inf

    # Its peers

    def handle_damage_report(self, peer: str, report: DamageReport) -> None:
        self._peer_reports[peer] = report, self._clock() + _REPORT_TTL_SECONDS

    def of_peer(self, peer: str) -> DamageReport:
        """Return the latest report of ``peer``. A peer that has not reported recently counts as healthy."""
        report, expiry = self._peer_reports.get(peer, (_HEALTHY, inf))
        return report if self._clock() < expiry else _HEALTHY

    def on_snapshot_sent(self, peer: str) -> None:
        """Treat the request of ``peer`` as fulfilled, until its next report."""
        if peer in self._peer_reports:
            report, expiry = self._peer_reports[peer]
            self._peer_reports[peer] = replace(report, wants_snapshot=False), expiry

    def forget_peer(self, peer: str) -> None:
        """Discard the report of a peer that has disconnected."""
        self._peer_reports.pop(peer, None)
