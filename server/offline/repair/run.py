"""The steps of ``caveau operator repair``: rebuild or salvage, unseal, verify, fill the gaps, and replace the files."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from ....framework.errors import InvalidRequest
from ....framework.host.files import write_private
from ....framework.host.paths import list_directory
from ....framework.records import dataclass
from ....storage.raft import quarantine
from ....storage.raft.interface import Configuration, Server
from ....storage.raft.log.retention import Base
from ....storage.raft.log.wal import INCOMPLETE_MARKER
from ....storage.raft.log.witness import WITNESS_FILE_NAME
from ....storage.raft.node_storage import REMOVED_MARKER
from ....storage.raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from ....storage.repair.alarm import ALARM_FILE_NAME, Alarm
from ....storage.repair.bad_blocks import copy_readable, find_unreadable
from ....storage.repair.btree import KeyRange
from ....storage.repair.check import UNREADABLE, check_location
from ....storage.repair.exact_copy import NoExactCopy, is_intact, rebuild
from ....storage.repair.header import reject_later_version
from ....storage.repair.location import Location, file_errors
from ....storage.repair.raft_files import find_lost_end, latest_configuration, read_log, read_position
from ....storage.repair.replacement import finish_replacement, replace_files, work_directory
from ....storage.repair.salvage import Salvage
from ....storage.repair.sqlite_files import files_to_salvage
from ...cluster.settings import NODE_ID_FILE_NAME
from . import membership
from .entries import EntryRecovery
from .keys import Credentials, KeyRecovery
from .membership import ConfiguredNode
from .outcome import Fate, Outcome, format_sections
from .snapshots import FallbackSnapshot

_COPY_DIRECTORY_NAME, _REBUILT_DIRECTORY_NAME = "readable", "rebuilt"
_CLUSTER_FILE_PATTERNS = (WITNESS_FILE_NAME, REMOVED_MARKER, INCOMPLETE_MARKER)
"""Files that belong to the old log or to the old membership."""


class HasPeers(InvalidRequest):
    """The node is a member of a cluster, whose other nodes have better data than a repair could salvage."""


class NoData(InvalidRequest):
    """The files contain no entries, and no sign that they ever did."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """``should_revoke_tokens`` is called with the outcome, before anything is changed."""

    location: Location
    credentials: Credentials
    should_revoke_tokens: Callable[[Outcome], bool]
    node: ConfiguredNode = ConfiguredNode()
    snapshot: Path | None = None
    without_peers: bool = False
    dry_run: bool = False


def repair(request: Request) -> Outcome:
    """Repair the storage if it is damaged. Raises CaveauError, and then has not replaced any file."""
    location = request.location
    with file_errors(location.directory), location.locked():
        finish_replacement(location)
        if request.without_peers and location.is_raft and not request.dry_run:
            quarantine.take_back(location.directory)
        source = files_to_salvage(location)
        with work_directory(location) as work:
            unreadable = find_unreadable(source)
            readable = copy_readable(source, work / _COPY_DIRECTORY_NAME) if unreadable else source
            reject_later_version(readable.database)
            outcome = Outcome([f"{file}: {UNREADABLE}" for file in unreadable])
            rebuilt = _rebuild(request, readable, work / _REBUILT_DIRECTORY_NAME, outcome) if location.is_raft else None
            with closing(Salvage(readable, work, rebuilt)) as salvage:
                if not unreadable:
                    outcome.problems = [str(finding) for finding in check_location(source)] or salvage.corrections
                for name in (_COPY_DIRECTORY_NAME, _REBUILT_DIRECTORY_NAME):
                    shutil.rmtree(work / name, ignore_errors=True)
                return _repair(request, source, salvage, work, outcome)


def _rebuild(request: Request, location: Location, directory: Path, outcome: Outcome) -> Path | None:
    """Return the state at the end of the log, unless there is no exact copy, or the state file may be newer."""
    log, position, base = read_log(location), read_position(location.database), Base.load(location.directory)
    if base and request.snapshot and is_intact(moved := base._replace(file=str(request.snapshot))):
        base = moved
    directory.mkdir(mode=0o700)
    try:
        members = latest_configuration(position, log) or Configuration()
        rebuilt = rebuild(location, base, log.last_written_index, members, directory, lambda progress: None)
    except NoExactCopy:
        return None
    if loss := find_lost_end(location, log, rebuilt):
        has_data = any(file.stat().st_size for file in location.state_files())
        if position.applied > log.last_written_index if position else has_data:
            return None
        outcome.lost_writes.append(loss)
    return rebuilt


def _repair(request: Request, source: Location, salvage: Salvage, work: Path, outcome: Outcome) -> Outcome:
    location = request.location
    copy = UnsealCopy.load(location.side_file(UNSEAL_COPY))
    own = _plan_membership(request, salvage, outcome) if location.is_raft else None
    if not (salvage.gaps or salvage.vanished or salvage.unreadable or any(salvage.entries())):
        raise NoData(f"the server in {location.directory} is not initialized, so it has no data to repair")
    with closing(FallbackSnapshot(location, request.snapshot, salvage, work, outcome)) as snapshot:
        if snapshot.is_newer_than_salvage():  # a missing entry may then be lost, rather than deleted
            salvage.gaps = [KeyRange()]
        barrier = KeyRecovery(salvage, copy, snapshot, outcome).run(request.credentials)
        EntryRecovery(salvage, snapshot, barrier, outcome).recover()
    outcome.gaps, outcome.was_decrypted = salvage.gaps, barrier is not None
    outcome.lost_writes += salvage.lost_writes
    outcome.entries = sum(1 for _ in salvage.entries())
    if request.dry_run:
        return outcome
    outcome.revokes_tokens = request.should_revoke_tokens(outcome)
    if not (outcome.has_damage or outcome.revokes_tokens):
        return outcome
    salvage.finish(own)
    old_files = location.state_files() + location.log_files() + ([] if source == location else [source.directory])
    if copy and (copy.has_peers or outcome.was_decrypted):  # otherwise a second repair, with the keys, may need it
        old_files.append(location.side_file(UNSEAL_COPY))
    if own:
        write_private(work / NODE_ID_FILE_NAME, f"{own.id}\n".encode())
        old_files += [
            file for pattern in _CLUSTER_FILE_PATTERNS for file in list_directory(location.directory, pattern)
        ]
    _save_alarm(location, work, outcome)
    outcome.saved_in = replace_files(location, old_files, format_sections(outcome))
    return outcome


def _save_alarm(location: Location, work: Path, outcome: Outcome) -> None:
    """Add the alarm to the new files, if it is needed. The server may not have run since an earlier repair."""
    if outcome.needs_alarm or outcome.revokes_tokens:
        is_older = outcome.snapshot_time and Fate.OLDER in outcome.fates.values()
        data_time = f"Some entries are from {outcome.snapshot_time}." if is_older else ""
        alarm = Alarm.after(Alarm.load(location), revoke=outcome.revokes_tokens, data_time=data_time)
        alarm.save(work / location.side_file(ALARM_FILE_NAME).name)


def _plan_membership(request: Request, salvage: Salvage, outcome: Outcome) -> Server:
    """Return this node, which is the only member after the repair. Raises HasPeers."""
    location = request.location
    has_peers = membership.has_peers(location, salvage, request.node)
    if has_peers and not request.without_peers:
        raise HasPeers(f"{location.directory} belongs to a member of a cluster")
    own = membership.own_server(location, salvage, request.node)
    stored = salvage.configuration.servers if salvage.configuration else ()
    if has_peers:
        outcome.lost_writes.append("the other nodes of the cluster may have had later writes")
    elif own not in stored or not (request.node.id or membership.stored_node_id(location) == own.id):
        outcome.problems.append(f"{location.directory}: the ID or the membership of this node is damaged")
    # Non-voters are dropped too. Their logs no longer match this one, so they have to join again.
    return own
