"""Disaster recovery on a stopped node: inspect its log, and force a new configuration after the quorum is permanently
lost."""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from ...common.errors import StoreError
from ...common.host.files import sync_path
from ...common.host.paths import is_directory
from ...common.records import record_class
from .disk_id import IDENTITY_FILE_NAMES, read_disk_id
from .interface import Configuration, DiskIdentity, Server
from .log.disk import Directory
from .log.raft_log import RaftLog
from .log.wal import Wal
from .node_storage import REMOVED_MARKER, recover_log
from .state_machine.base import INITIAL_INDEX, to_updates
from .state_machine.sqlite import SqliteStateMachine


@record_class(frozen=True, slots=True)
class Position:
    """How far a node's log reaches. Of two nodes, the one with the greater ``(term, last)`` is more up-to-date
    (§5.4.1)."""

    term: int  # of the last entry
    last: int
    applied: int
    configuration: Configuration


def inspect(path: Path) -> Position:
    """Read the position of a stopped node. Raises StoreError if its data is damaged or in use. Like a normal start,
    this truncates a torn write at the end of the log."""
    with _open_node(path) as (log, state_machine):
        return Position(log.last_term, log.last_index, state_machine.index, log.configuration)


def force(path: Path, servers: Sequence[Server]) -> Position:
    """Replace the configuration with ``servers``, and apply the whole log, committed or not.

    This is safe only on the most up-to-date surviving node. If the survivors lack a quorum in this node's
    configuration, it also gives up its disk ID, so that it is no member for any lost node. The configuration cannot
    list all of those, because some may have joined while this node was off.
    """
    if not any(server.voter for server in servers):
        raise StoreError("a cluster needs at least one voter")
    with _open_node(path) as (log, state_machine):
        if log.wal.is_incomplete and state_machine.index == INITIAL_INDEX:
            raise StoreError(
                f"{path}: this node has set its damaged files aside and has no data yet: recover from another node, "
                'or first run "caveau operator repair"'
            )
        unapplied = [entry for entry in log.entries if entry.index > state_machine.index]
        state_machine.apply(to_updates(unapplied))
        own_disk_id = ""
        # If a majority of the voters stays, the others can neither elect a leader nor add a node without them. They may
        # also be running, or have been recovered before this node, and would reject it under a new ID.
        voters = {voter.id for voter in log.configuration.voters}
        if len(servers) == 1 or 0 < len(voters) <= 2 * len(voters - {server.id for server in servers}):
            own_disk_id = read_disk_id(path)
            _delete_identity(path)  # first, because an interrupted recovery takes the old ID from the old configuration
        dropped = dropped_disks(log.previous_configuration, log.configuration, servers, own_disk_id)
        configuration = Configuration(tuple(servers), state_machine.index, dropped)
        state_machine.force_configuration(configuration)
        log.reset(state_machine.index, state_machine.term, configuration)
        log.wal.flush()
        log.wal.set_incomplete(False)
        (path / REMOVED_MARKER).unlink(missing_ok=True)
        return Position(state_machine.term, state_machine.index, state_machine.index, configuration)


def _delete_identity(path: Path) -> None:
    try:
        for name in IDENTITY_FILE_NAMES:
            (path / name).unlink(missing_ok=True)
        sync_path(path)
    except OSError as error:
        raise StoreError(f"{error.filename or path}: {error.strerror}") from error


def dropped_disks(
    previous: Configuration, latest: Configuration, servers: Sequence[Server], own_disk_id: str = ""
) -> tuple[DiskIdentity, ...]:
    """Return the disks that are given up, including this node's own under its old ID.

    The lost nodes may not have the latest configuration yet. Each other survivor decides about its own disk ID.
    """
    kept = {server.id for server in servers}
    lost = {
        (old.id, old.disk_id)
        for old in (*previous.servers, *latest.servers)
        if old.disk_id and (old.id not in kept or len(kept) == 1 or old.disk_id == own_disk_id)
    }
    # A second recovery can list a node again that the first one has omitted, unless it has joined on a new disk since.
    earlier = {(node, disk) for node, disk in latest.dropped_disks if node not in kept or latest.find(node)}
    return tuple(sorted(lost | earlier))


@contextmanager
def _open_node(path: Path) -> Iterator[tuple[RaftLog, SqliteStateMachine]]:
    """Lock a node's directory, and open its log and state machine for the duration of the block."""
    if not is_directory(path):
        raise StoreError(f"{path}: Raft data directory not found")
    with closing(Directory(path)) as disk, closing(SqliteStateMachine(path)) as state_machine:
        state_machine.open()
        log = recover_log(Wal(disk), state_machine)
        with closing(log.wal):
            yield log, state_machine
