"""The steps of ``caveau operator repair``: rebuild or salvage, unseal, verify, fill the gaps, and replace the files."""

import shutil
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

from ....common.errors import InvalidRequest, StorageDamaged
from ....common.host.files import write_private
from ....common.host.paths import list_directory
from ....common.records import record_class
from ....storage.damage.alarm import ALARM_FILE_NAME, Alarm
from ....storage.damage.bad_blocks import copy_readable, find_unreadable
from ....storage.damage.check import UNREADABLE, check_location
from ....storage.damage.exact_copy import NoExactCopy, find_base, is_intact, rebuild, verify
from ....storage.damage.header import reject_later_version
from ....storage.damage.log_salvage import SalvagedLog
from ....storage.damage.raft_files import find_lost_end, latest_configuration, read_log, read_position
from ....storage.damage.replacement import finish_replacement, replace_files, work_directory
from ....storage.damage.salvage import Salvage
from ....storage.location import Location, file_errors
from ....storage.raft import quarantine
from ....storage.raft.disk_id import IDENTITY_FILE_NAMES
from ....storage.raft.interface import Configuration, Server
from ....storage.raft.log.log_end import LOG_END_FILE_NAME
from ....storage.raft.log.retention import Base
from ....storage.raft.log.wal import INCOMPLETE_MARKER
from ....storage.raft.node_storage import REMOVED_MARKER
from ....storage.raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from ...cluster.settings import NODE_ID_FILE_NAME
from ...mounts.layout import ENTITY_INDEX_KEY
from ...snapshots.local_directories import accepted_until, is_taken_after
from ..copies import FallbackSnapshot, snapshots_to_try
from . import membership
from .entries import EntryRecovery
from .keys import Credentials, KeyRecovery
from .membership import ConfiguredNode
from .outcome import Outcome, RepairResult, format_sections

_COPY_DIRECTORY_NAME, _REBUILT_DIRECTORY_NAME, _PREVIEW_DIRECTORY_NAME = "readable", "rebuilt", "taken-back"
_CLUSTER_FILE_PATTERNS = (LOG_END_FILE_NAME, REMOVED_MARKER, INCOMPLETE_MARKER, *IDENTITY_FILE_NAMES)
"""Files that belong to the old log or to the old membership."""


class HasPeers(InvalidRequest):
    """The node is a member of a cluster, whose other nodes have better data than a repair could salvage."""


class NoData(InvalidRequest):
    """The files contain no entries, and no sign that they ever did."""


class Declined(InvalidRequest):
    """The repair needs keys or the owner's consent, or its result would be worse than restoring the snapshot."""


@record_class(frozen=True, slots=True, kw_only=True)
class Request:
    """The functions are called before anything is changed, starting with ``show_report``.

    ``allow_older`` is the owner's consent to older entries. With False, they stay damaged unless unsealing needs
    them, and with None, ``confirm_older`` is called if there are any.
    """

    location: Location
    credentials: Credentials
    should_revoke_tokens: Callable[[Outcome], bool]
    show_report: Callable[[Outcome], object] = lambda outcome: None
    allow_older: bool | None = None
    confirm_older: Callable[[], bool] = lambda: False
    node: ConfiguredNode = ConfiguredNode()
    snapshot: Path | None = None
    without_peers: bool = False
    dry_run: bool = False


def repair(request: Request) -> Outcome:
    """Repair the storage if it is damaged. Raises CaveauError, and then has not replaced any file."""
    location = request.location
    with file_errors(location.directory), location.locked():
        finish_replacement(location)
        takes_back = request.without_peers and location.is_raft
        if takes_back and not request.dry_run:
            quarantine.take_back(location.directory)
        with work_directory(location) as work:
            source, preview = location, work / _PREVIEW_DIRECTORY_NAME
            if takes_back and request.dry_run and quarantine.preview_take_back(location.directory, preview):
                source = Location(preview, is_raft=True)
            unreadable = find_unreadable(source)
            readable = copy_readable(source, work / _COPY_DIRECTORY_NAME) if unreadable else source
            reject_later_version(readable.database)
            outcome = Outcome([f"{file}: {UNREADABLE}" for file in unreadable])
            rebuilt = None
            if location.is_raft:
                base = Base.load(source.directory)
                rebuilt = _rebuild(request, readable, base, work / _REBUILT_DIRECTORY_NAME, outcome)
            with closing(Salvage(readable, work, rebuilt)) as salvage:
                if not unreadable:
                    outcome.problems = [str(finding) for finding in check_location(source)] or salvage.corrections
                for name in (_COPY_DIRECTORY_NAME, _REBUILT_DIRECTORY_NAME):
                    shutil.rmtree(work / name, ignore_errors=True)
                return _repair(request, salvage, work, outcome)


def _rebuild(request: Request, location: Location, base: Base | None, directory: Path, outcome: Outcome) -> Path | None:
    """Return the state at the end of the log, unless there is no exact copy, or the state file may be newer."""
    log, position = read_log(location, with_retained=True), read_position(location.database)
    directory.mkdir(mode=0o700)
    try:
        base = _choose_base(request, location, base, log, directory, outcome)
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


def _choose_base(
    request: Request, location: Location, base: Base | None, log: SalvagedLog, work: Path, outcome: Outcome
) -> Base | None:
    """Return ``base``, which the node has recorded for healing, or else another one that the log continues."""
    skip = outcome.skipped_snapshots.append
    if base and not is_intact(base):
        skip(f"{base.file}: it is missing, or has changed since it was taken")
    with suppress(NoExactCopy):
        verify(location, base, log.last_written_index)
        return base
    files = [request.snapshot] if request.snapshot else snapshots_to_try(request.location, None, skip)
    return find_base(location, log, files, work, skip)


def _repair(request: Request, salvage: Salvage, work: Path, outcome: Outcome) -> Outcome:
    location = request.location
    copy = UnsealCopy.load(location.side_file(UNSEAL_COPY))
    own = _plan_membership(request, salvage, outcome) if location.is_raft else None
    if not (salvage.gaps or any(salvage.entries())):
        raise NoData(f"the server in {location.directory} is not initialized, so it has no data to repair")
    with closing(_fallback_snapshot(request, salvage, work, outcome)) as snapshot:
        _recover(request, salvage, copy, snapshot, outcome)
    request.show_report(outcome)
    if request.dry_run:
        return outcome
    _check_conditions(request, salvage, outcome)
    outcome.revokes_tokens = request.should_revoke_tokens(outcome)
    if not (outcome.has_damage or outcome.revokes_tokens):
        return outcome
    salvage.put(ENTITY_INDEX_KEY, None)  # entries of the token index may be lost
    salvage.finish(own)
    old_files = location.state_files() + location.log_files()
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


def _fallback_snapshot(request: Request, salvage: Salvage, work: Path, outcome: Outcome) -> FallbackSnapshot:
    """Return the snapshot that the owner has named, which must be usable, or else the newest usable local one."""

    def find_files() -> list[Path]:
        log_index = None if salvage.lost_writes else salvage.index
        return [request.snapshot] if request.snapshot else snapshots_to_try(request.location, log_index, skip)

    skip = outcome.skipped_snapshots.append
    snapshot = FallbackSnapshot(find_files, work / "snapshot", salvage.get, skip)
    if request.snapshot and not snapshot.unpack():
        raise InvalidRequest(outcome.skipped_snapshots[-1])
    return snapshot


def _recover(
    request: Request, salvage: Salvage, copy: UnsealCopy | None, snapshot: FallbackSnapshot, outcome: Outcome
) -> None:
    """Apply the rule to the salvaged entries, and complete the outcome. Raises CaveauError."""
    try:
        if not (any(salvage.entries()) or snapshot.unpack()):
            raise StorageDamaged(
                "neither the files nor a snapshot contain a readable entry. If you have a snapshot elsewhere, name it "
                "with -snapshot"
            )
        barrier = KeyRecovery(salvage, copy, snapshot, outcome).run(request.credentials)
    except InvalidRequest, StorageDamaged:
        request.show_report(Outcome(skipped_snapshots=outcome.skipped_snapshots))  # they may be the cause
        raise
    if barrier is not None:
        copied, withholds_older = copy.rows if copy else {}, request.allow_older is False
        EntryRecovery(salvage, snapshot, copied, barrier, outcome, withholds_older=withholds_older).recover()
    outcome.gaps, outcome.was_decrypted = salvage.gaps, barrier is not None
    outcome.lost_writes = [*dict.fromkeys(outcome.lost_writes + salvage.lost_writes)]
    outcome.entries = sum(1 for _ in salvage.entries())
    if outcome.lost_writes and snapshot.unpack() and _is_ahead(snapshot, salvage, request.location):
        outcome.worse_because = "the files lack writes that the snapshot has"
    if snapshot.file:
        outcome.snapshot_time = str(snapshot.meta.get("time"))
        outcome.snapshot = f"{snapshot.file}, taken at {outcome.snapshot_time}"


def _is_ahead(snapshot: FallbackSnapshot, salvage: Salvage, location: Location) -> bool:
    """Return whether the snapshot has commits of this store, or entries of the Raft log, that the files lack."""
    match snapshot.meta, salvage.commit_count:
        case {"commits": dict(commits)}, (store, own):
            return isinstance(count := commits.get(str(store)), int) and count > own
        case {"index": int(index)}, _:
            return 0 < salvage.complete_index < index and is_taken_after(snapshot.meta, accepted_until(location))
    return False


def _check_conditions(request: Request, salvage: Salvage, outcome: Outcome) -> None:
    """Raise Declined unless the result of the repair may replace the files."""
    # An owner who revokes all tokens has no use for those in the snapshot, and must not be held up.
    if outcome.worse_because and not request.should_revoke_tokens(outcome):
        raise Declined(
            f"A repair would be worse than restoring the snapshot {outcome.snapshot}, because {outcome.worse_because}. "
            'To restore it, run "caveau setup -restore=FILE" if that command installed the server. Otherwise, copy the '
            'snapshot to another directory, move the data directory aside, start the server, and run "caveau operator '
            'raft snapshot restore -force FILE". '
            "A restore also undoes every revocation since the snapshot, so the tokens that you have revoked will work "
            "again until you revoke them again. To repair the files anyway, add -revoke-tokens. That revokes every "
            "token, including root tokens, so every user and application must log in again."
        )
    if not outcome.was_decrypted and (salvage.gaps or salvage.matches_digest() is False):
        raise Declined(
            "Entries may be lost, and the repair needs the keys to replace them. Run the command again with -config, "
            "and with -keys-file if the server has unseal keys."
        )
    if outcome.needs_consent and request.allow_older is None and not request.confirm_older():
        raise Declined(
            "The report lists lost entries that need your consent, because their older versions can give back access "
            "that you have revoked. To take them from the snapshot, run the command again with -allow-older. To take "
            "only those that unsealing needs, use -allow-older=false. The others then stay damaged, which could lock "
            "you out."
        )


def _save_alarm(location: Location, work: Path, outcome: Outcome) -> None:
    """Add the alarm to the new files, if it is needed. The server may not have run since an earlier repair."""
    if outcome.needs_alarm or outcome.revokes_tokens:
        is_older = outcome.snapshot_time and {RepairResult.OLDER, RepairResult.REBUILT} & {*outcome.results.values()}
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
