"""Decides which writes are worth a new snapshot, and how soon after the last one."""

import re

from ...storage.transactions.conflict_queue import REVOCATION
from ...storage.transactions.transaction import Transaction

MIN_PAUSE_SECONDS, _MAX_PAUSE_SECONDS, _PAUSE_SECONDS_PER_BYTE = 300.0, 86400.0, 1800.0 / (1 << 20)

_ROUTINE_KEY = re.compile(
    r"core/(anomalies/|clients/|clock$|instance/|snapshots/status/|webhooks/events/)"
    r"|namespaces/[^/]+/("
    r"identity/(machine-report|oidc/code/|refresh-)"
    r"|sys/(cubbyhole|expire|intent|lease|lockout|login-networks"
    r"|token/(accessor|anchor|ending|entity|id|parent|visited))/)"
)
"""What clients cause to be written merely by using the server. Any other key counts, so no new feature is missed."""


def pause_after(snapshot_bytes: int) -> float:
    """Return the seconds until a snapshot may be renewed. A larger one waits longer, which spares an SD card."""
    return min(max(snapshot_bytes * _PAUSE_SECONDS_PER_BYTE, MIN_PAUSE_SECONDS), _MAX_PAUSE_SECONDS)


class Changes:
    """Counts the commits that are worth a new snapshot."""

    def __init__(self) -> None:
        self.count = 0

    def observe(self, txn: Transaction) -> None:
        if is_change(txn):
            txn.on_commit(self._add)

    def _add(self) -> None:
        self.count += 1


def is_change(txn: Transaction) -> bool:
    if txn.rank & REVOCATION:  # a restore would bring back the revoked token
        return True
    # A login also updates entries that otherwise count, such as a secret ID or a passkey with its last use.
    return not txn.is_login and not all(map(_ROUTINE_KEY.match, txn.written_keys))
