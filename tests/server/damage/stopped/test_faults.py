"""The contract in docs/details/repair.md holds for faults of the disk and of the operator.

A running server cannot repair its files, so these tests check that it does not start on them.
tests/corruption has unreadable blocks under real processes.
"""

import asyncio
import errno
import os
import shutil
import subprocess
import tempfile
from contextlib import closing, contextmanager, suppress
from itertools import count
from pathlib import Path
from unittest.mock import patch

import pytest
from caveau.common.errors import InvalidRequest, NotFound, StorageDamaged
from caveau.server.snapshots.local_directories import remember_directory
from caveau.storage.damage.bad_blocks import BLOCK_BYTES
from caveau.storage.damage.check import check_files
from caveau.storage.damage.healing import prepare_single_node
from caveau.storage.damage.sqlite_files import prepare_sqlite
from caveau.storage.location import Location, RepairNeeded
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.disk import Directory
from caveau.storage.raft.log.wal import Wal
from caveau.storage.raft.node_storage import recover_log
from caveau.storage.raft.state_machine.base import to_updates
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.sqlite_file.wal import wal_path
from caveau.tests.server.damage.test_damaged_entries import verify
from caveau.tests.storage.damage.stores import contents, overwrite, write_raft, write_sqlite
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.tools import require_success

from .test_run import INTERIOR_PAGE, both_kinds, damage_header, zero_page_of

NOBODY = 65534


def start(location):
    """Run the checks of a starting server."""
    prepare_single_node(location, "one", is_configured_id=False) if location.is_raft else prepare_sqlite(location)


def assert_contract(history, location, old_files, *, lost=(), has_alarm):
    """``old_files`` has the contents of the files before the repair. ``lost`` are the keys that they no longer had."""
    stored = history.stored(location)
    assert not [key for key, value in history.entries.items() if key not in lost and stored.get(key) != value]
    kept = [file.read_bytes() for file in location.directory.glob("*damaged-*/*")]
    assert all(content in kept for name, content in old_files.items() if name.endswith((".sqlite3", "wal")))
    assert check_files(location.path) == []
    start(location)

    async def check(server):
        server.root = await server.tenant.create_root_token()  # The unseal key is enough to get back in.
        assert server.core.storage_health.has("lost_writes") == has_alarm
        assert has_alarm or not await server.alive(history.revoked)
        named = await verify(server)
        for number in range(120):
            try:
                with suppress(NotFound):
                    await server.call("read", f"kv/{number:03}")
            except StorageDamaged:
                assert f"kv/{number:03}" in named

    history.run(location, check)


# Unreadable blocks


@contextmanager
def unreadable(file, where):
    """Fail the reads of the block at an offset, or of the last one that has some bytes. Yield the block's content."""
    content, inode, pread = file.read_bytes(), file.stat().st_ino, os.pread
    start = (where if isinstance(where, int) else content.rindex(where)) // BLOCK_BYTES * BLOCK_BYTES
    block = content[start : start + BLOCK_BYTES]
    overwrite(file, start, b"\xee" * len(block))  # so that no other way of reading gets the content

    def failing_pread(descriptor, size, offset):
        if os.fstat(descriptor).st_ino == inode and start - size < offset < start + BLOCK_BYTES:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return pread(descriptor, size, offset)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "pread", failing_pread)
        yield block


@both_kinds
def test_an_unreadable_block_of_the_database_loses_only_its_entries(history, files, kind):
    location = files(kind)
    content = location.database.read_bytes()
    offsets = (content.rindex(history.entries[history.key(f"/{number:03}")]) for number in range(55, 65))
    in_leaf = next(offset for offset in offsets if content[offset - offset % BLOCK_BYTES] != INTERIOR_PAGE)
    with unreadable(location.database, in_leaf) as block:
        old_files = contents(location.directory)
        assert [finding.file for finding in check_files(location.path)] == [location.database]
        history.repair(location)
    # SQLite reaches the row between two pages only through them.
    keys = sorted(history.entries)
    positions = [position for position, key in enumerate(keys) if history.entries[key] in block]
    lost = keys[positions[0] - 1 : positions[-1] + 2]
    assert_contract(history, location, old_files, lost=lost, has_alarm=True)


@pytest.fixture
def node(history, tmp_path):
    """A Raft node with one segment. Only that has the last 40 writes."""
    path = write_raft(tmp_path / "data", history.batches, len(history.batches) - 40, segment_bytes=1 << 19)
    return Location.find(path), *path.glob("*.wal")


@pytest.mark.parametrize("place", ["header", "applied entry", "unused space"])
def test_a_node_starts_if_it_does_not_need_an_unreadable_block_of_its_log(history, node, place):
    location, segment = node
    where = {"header": 0, "applied entry": history.entries[history.key("/060")], "unused space": (1 << 19) - 1}[place]
    with unreadable(segment, where):
        old_segment = {segment.name: segment.read_bytes()}
        assert {finding.needed for finding in check_files(location.path)} == {False}
        start(location)
    resume(location.directory, [])
    assert_contract(history, location, old_segment, has_alarm=False)


@pytest.mark.parametrize("suffix", ["/110", "/late-11"])
def test_an_unreadable_block_of_the_log_loses_only_its_entries_and_never_looks_like_its_end(history, node, suffix):
    location, segment = node
    content, value = segment.read_bytes(), history.entries[history.key(suffix)]
    with unreadable(segment, value):
        old_files = contents(location.directory)
        with pytest.raises(RepairNeeded):
            start(location)
        history.repair(location)
    # A record that begins or ends in the block is lost too.
    nearby = content[content.rindex(value) - 2 * BLOCK_BYTES :][: 4 * BLOCK_BYTES]
    lost = [key for key, value in history.entries.items() if value in nearby]
    assert history.key("/100") not in lost
    assert_contract(history, location, old_files, lost=lost, has_alarm=True)


def test_an_unreadable_snapshot_is_skipped_for_an_older_one(history, files, tmp_path):
    location, directory, key = files("sqlite"), tmp_path / "backups", history.key("/060")
    directory.mkdir()
    shutil.copy(history.snapshot, directory)
    (directory / "daily-20250102T000000Z.snap").symlink_to("/proc/self/mem")  # reading its start fails with EIO
    remember_directory(location, directory)
    zero_page_of(location, history.entries[key])
    old_files = contents(location.directory)
    (skipped,) = history.repair(location).skipped_snapshots
    assert os.strerror(errno.EIO) in skipped
    assert_contract(history, location, old_files, has_alarm=True)


def test_an_error_in_listing_snapshots_stops_the_repair(history, files, tmp_path):
    location = files("sqlite")
    remember_directory(location, tmp_path / ("x" * 300))  # an error that even root gets
    zero_page_of(location, history.entries[history.key("/060")])
    damaged = location.database.read_bytes()
    with pytest.raises(InvalidRequest, match="cannot be listed"):
        history.repair(location)
    assert location.database.read_bytes() == damaged


def test_a_snapshot_directory_that_may_not_be_listed_is_reported(history, files, tmp_path, monkeypatch):
    location, directory, listdir = files("sqlite"), tmp_path / "backups", os.listdir

    def deny(path):  # file modes do not stop root
        if path == directory:
            raise PermissionError(errno.EACCES, "Permission denied")
        return listdir(path)

    directory.mkdir()
    remember_directory(location, directory)
    zero_page_of(location, history.entries[history.key("/060")])
    monkeypatch.setattr(os, "listdir", deny)
    assert history.repair(location).skipped_snapshots == [f"{directory} cannot be listed: Permission denied"]


def test_an_unreadable_list_of_snapshot_directories_is_reported(history, files):
    location = files("sqlite")
    (file := location.side_file("snapshot-directories")).mkdir()
    zero_page_of(location, history.entries[history.key("/060")])
    assert history.repair(location).skipped_snapshots == [f"{file} cannot be read: Is a directory"]


@pytest.mark.parametrize(("code", "kept"), [(errno.EMFILE, "/old"), (errno.EIO, "/new"), (errno.EACCES, "/new")])
def test_the_list_of_snapshot_directories_is_replaced_only_after_a_lasting_error(files, caplog, code, kept):
    location = files("sqlite")
    remember_directory(location, Path("/old"))
    with patch.object(Path, "read_bytes", side_effect=OSError(code, "the cause")):
        remember_directory(location, Path("/new"))
    assert location.side_file("snapshot-directories").read_text().split() == [kept]
    assert "the cause" in caplog.text


# A backup that is copied over the data directory


def resume(path, writes, crashed=None):
    """Start a Raft node, and apply its log and ``writes``. ``crashed`` receives a copy of its files before it stops."""
    with closing(Directory(path)) as disk, closing(SqliteStateMachine(path)) as state:
        state.open()
        with closing(log := recover_log(Wal(disk, 1 << 16), state)):
            for batch in writes:
                log.append(commands.encode_batch(batch), log.last_index + 1, 3)
                log.prepare_flush()()
            state.apply(to_updates([entry for entry in log.entries if entry.index > state.index]))
            state.flush()
            if crashed:
                shutil.copytree(path, crashed)


@pytest.mark.parametrize(("kind", "in_backup"), [("sqlite", -60), ("raft", -90), ("raft", -18)])
def test_a_backup_is_not_mixed_with_the_newer_files_that_remain(history, tmp_path, kind, in_backup):
    """After 90 writes, later segments of the Raft log remain too. The last 14 writes are in SQLite's WAL."""
    backup, running, data = (tmp_path / name for name in ("backup", "later", "data"))
    old, checkpointed, recent = history.batches[:in_backup], history.batches[in_backup:-14], history.batches[-14:]
    if kind == "raft":
        shutil.copytree(write_raft(backup, old), running)
        resume(running, checkpointed)
        resume(running, recent, crashed=data)
    else:
        shutil.copytree(asyncio.run(write_sqlite(backup, old)), tmp_path / "running")
        asyncio.run(write_sqlite(tmp_path / "running", checkpointed))
        asyncio.run(write_sqlite(data, recent, crashed=True))
    location = Location.find(shutil.copytree(backup, data, dirs_exist_ok=True))
    old_files = contents(data)
    with pytest.raises(RepairNeeded, match="copy the backup into an empty one"):
        start(location)
    history.repair(location)
    lost = {key for batch in (*checkpointed, *recent) for key in batch}
    assert_contract(history, location, old_files, lost=lost, has_alarm=True)


def test_a_damaged_record_after_the_last_checkpoint_is_not_mistaken_for_a_backup(history, tmp_path):
    running, data, recent = tmp_path / "running", tmp_path / "data", history.batches[-14:]
    write_raft(running, history.batches[:-14], segment_bytes=1 << 19)
    resume(running, recent, crashed=data)
    location, (segment,) = Location.find(data), data.glob("*.wal")
    overwrite(segment, segment.read_bytes().rindex(commands.encode_batch(recent[0])), bytes(8))
    old_segment = {segment.name: segment.read_bytes()}
    start(location)
    resume(data, [])
    assert_contract(history, location, old_segment, has_alarm=False)


def test_the_wal_of_another_store_is_not_applied_to_a_backup(history, files, tmp_path):
    other = asyncio.run(write_sqlite(tmp_path / "other", [dict.fromkeys(history.entries, b"other")], crashed=True))
    location = Location.find(shutil.copytree(files("sqlite").directory, other, dirs_exist_ok=True))
    old_files = contents(other)
    with pytest.raises(RepairNeeded, match="copy the backup into an empty one"):
        start(location)
    history.repair(location)
    assert_contract(history, location, old_files, has_alarm=True)


def test_a_truncated_wal_does_not_undo_the_commits_that_were_checkpointed(history, tmp_path):
    asyncio.run(write_sqlite(tmp_path / "running", history.batches[:-14]))
    location = Location.find(asyncio.run(write_sqlite(tmp_path / "data", history.batches[-14:], crashed=True)))
    shutil.copy(Location.find(tmp_path / "running").database, location.database)
    os.truncate(wal := wal_path(location.database), wal.stat().st_size // 2)
    with pytest.raises(RepairNeeded):
        start(location)
    history.repair(location)
    assert history.stored(location) == history.entries


# A killed repair


@contextmanager
def user(uid):
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)


class Killed(BaseException):
    pass


@pytest.mark.slow
@both_kinds
def test_the_owner_of_the_data_can_repeat_a_repair_of_root_that_was_killed(history, files, kind):
    if os.geteuid():
        pytest.skip("needs root, to act as two users")
    damaged = files(kind)
    damage_header(damaged)
    old_files = contents(damaged.directory)
    history.repair(damaged, dry_run=True)  # the other user may be unable to import modules

    def kill_at(step, patch):
        calls = count()

        def wrap(function):
            def call(*arguments, **options):
                if next(calls) == step:
                    raise Killed
                return function(*arguments, **options)

            return call

        for name in ("rename", "chown"):
            patch.setattr(os, name, wrap(getattr(os, name)))
        patch.setattr(shutil, "rmtree", lambda path, ignore_errors: None)  # a killed process cleans nothing up

    for step in count(0, 2):
        with tempfile.TemporaryDirectory() as directory:  # the other user cannot enter ``tmp_path``
            shutil.copytree(damaged.directory, directory, dirs_exist_ok=True)
            for path in (Path(directory), *Path(directory).iterdir()):
                os.chown(path, NOBODY, NOBODY)
            with pytest.MonkeyPatch.context() as patch, suppress(Killed):
                kill_at(step, patch)
                history.repair(Location.find(Path(directory)))
                break
            with user(NOBODY):
                history.repair(location := Location.find(Path(directory)))
            assert {file.stat().st_uid for file in location.data_files()} == {NOBODY}
            # This node has no ``log-end``, so only its header could have confirmed the end of its log.
            assert_contract(history, location, old_files, has_alarm=kind == "raft")
    assert step > 6


# A read-only file system


@pytest.mark.timing
@pytest.mark.slow
@both_kinds
def test_on_a_read_only_file_system_the_commands_advise_a_copy_that_has_all_data(history, files, kind, tmp_path):
    unshare = ["unshare", "--mount", *(["--map-root-user"] if os.geteuid() else [])]
    require_success(*unshare, "true")
    location = files(kind, crashed=True)
    (tmp_path / "server.hcl").write_text(
        f'storage "{kind}" {{ path = "{location.directory}" }}\n'
        'listener "tcp" {\n address = "127.0.0.1:0"\n tls_disable = true\n}\n'
    )
    script = """
        mount --bind -o ro data data || exit
        for command in "server -config=server.hcl" "operator repair data" "operator verify data"; do
            timeout 240 "$@" $command >"${command%% [-d]*}" 2>&1 </dev/null
            echo $?
        done
        cp -r data copy
    """
    result = subprocess.run(
        [*unshare, "sh", "-c", script, "sh", *CAVEAU], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    output = [" ".join((tmp_path / name).read_text().split()) for name in ("server", "operator repair")]
    assert result.stdout.split() == ["1", "1", "0"], output
    assert all("copy the data directory to another disk" in text for text in output), output
    copy = Location.find(tmp_path / "copy")
    start(copy)
    if copy.is_raft:
        resume(copy.directory, [])
    assert_contract(history, copy, {}, has_alarm=False)
