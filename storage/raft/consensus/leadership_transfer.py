"""Leadership transfer (dissertation §3.10): the leader makes another voter take over, without an election timeout."""

from collections.abc import Callable

from ..interface import MembershipRefused
from ..log.raft_log import RaftLog
from ..transport.messages import TimeoutNow
from .damage import Damage
from .election import Election
from .outputs import Outbox
from .reasons import Reason
from .replication import Replication
from .timeouts import Timeouts

TransferCallback = Callable[[Exception | None], None]
"""Called with None when this node has stopped leading, or with the reason why the transfer failed."""


class LeadershipTransfer:
    """The leader's side of a transfer. Proposals wait meanwhile, so that the target can catch up."""

    def __init__(
        self,
        log: RaftLog,
        election: Election,
        replication: Replication,
        damage: Damage,
        outbox: Outbox,
        timeouts: Timeouts,
        clock: Callable[[], float],
    ) -> None:
        self._log = log
        self._election = election
        self._replication = replication
        self._damage = damage
        self._outbox = outbox
        self._timeouts = timeouts
        self._clock = clock
        self._target = ""
        self._deadline = 0.0
        self._sent_timeout_now = False
        self._callback: TransferCallback | None = None  # set while a transfer is in progress

    def start(self, target: str | None, callback: TransferCallback) -> None:
        """Start a transfer to ``target``, or to the connected voter with the highest match index, preferably one that
        is not damaged. ``callback`` gets MembershipRefused immediately if the transfer is impossible."""
        replication, report_of = self._replication, self._damage.of_peer
        connected_voters = [
            voter
            for voter in self._election.other_voters
            if voter in replication.connected and not report_of(voter).log_incomplete
        ]
        if not self._election.is_leader or self._callback is not None:
            callback(MembershipRefused("this node is not the leader, or a leadership transfer is already in progress"))
        elif target is not None and target not in connected_voters:
            callback(MembershipRefused(f"node {target} is not a connected voter"))
        elif not connected_voters:
            callback(MembershipRefused("no other voter is connected"))
        else:
            self._target = target or max(connected_voters, key=self._rank)
            self._deadline = self._clock() + 2 * self._timeouts.election
            self._sent_timeout_now, self._callback = False, callback
            replication.transferring_leadership = True
            self._outbox.explain(Reason.TRANSFER_STARTED, self._target)

    def _rank(self, voter: str) -> tuple[bool, int, float, str]:
        """The last contact counts because in an idle cluster, a frozen voter has the whole log too."""
        progress = self._replication.progress[voter]
        return not self._damage.of_peer(voter).state_damaged, progress.match_index, progress.last_contact, voter

    def advance(self) -> None:
        """Revoke the lease and send TimeoutNow once the target has the whole log and all of it is committed. Aborts the
        transfer after its deadline."""
        if self._callback is None:
            return
        replication = self._replication
        caught_up = replication.match_index(self._target) == replication.commit_index == self._log.last_index
        if self._clock() > self._deadline:
            self._outbox.explain(Reason.TARGET_SILENT if self._sent_timeout_now else Reason.TARGET_BEHIND, self._target)
            self.abort(MembershipRefused(f"leadership transfer to node {self._target} timed out"))
        elif caught_up and not self._sent_timeout_now:
            self._sent_timeout_now = True
            self._outbox.explain(Reason.TARGET_CAUGHT_UP, self._target)
            replication.revoke_lease()
            self._outbox.send_now(self._target, TimeoutNow(self._election.term))

    def complete(self) -> None:
        """Report a transfer in progress as successful, because this node no longer leads."""
        self._report(None)

    def abort(self, error: Exception) -> None:
        """Fail a transfer in progress with ``error``, and resume appending proposals."""
        if self._callback is not None:
            self._replication.transferring_leadership = False
            self._report(error)

    def _report(self, error: Exception | None) -> None:
        """Call the transfer's callback, at most once."""
        callback, self._callback = self._callback, None
        if callback is not None:
            callback(error)
