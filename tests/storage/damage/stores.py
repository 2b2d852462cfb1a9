"""Writes the files of a stopped store, and damages them."""

import asyncio
import shutil
from contextlib import closing

from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.disk import Directory
from caveau.storage.raft.log.log_end import LogEndFile
from caveau.storage.raft.log.wal import Wal
from caveau.storage.raft.node_storage import recover_log
from caveau.storage.raft.state_machine.base import to_updates
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.sqlite.store import SqliteStore

ALONE = (Server("one", "127.0.0.1:8201"),)


def batches(count, size=100):
    return [{f"key/{number:04}": f"value {number:04}".encode().ljust(size, b".")} for number in range(count)]


def write_raft(path, writes, applied=None, servers=ALONE, segment_bytes=1 << 16, trailing=None, has_log_end_file=False):
    """Write a node whose log has ``writes``, of which the first ``applied`` are in the state file.

    With ``trailing``, the log is compacted to that many entries.
    """
    with closing(Directory(path)) as disk, closing(SqliteStateMachine(path)) as state:
        state.open()
        state.bootstrap(Configuration(servers))
        log = recover_log(Wal(disk, segment_bytes), state)
        log.save_term_and_vote(3, "one")
        for batch in writes:
            log.append(commands.encode_batch(batch), log.last_index + 1, 3)
            if trailing is None:
                log.prepare_flush()()
        log.prepare_flush()()
        state.apply(to_updates(log.entries[1:][:applied]))
        log.close()
    if trailing is not None:
        for segment in path.glob("*.wal"):
            segment.unlink()
        for spare in path.glob("spare*"):
            spare.unlink()
        with closing(Directory(path)) as disk, closing(Wal(disk, segment_bytes)) as wal:
            wal.open()
            wal.save_vote(3, "one")
            for entry in log.entries[-trailing:]:
                wal.append(entry)
                wal.flush()
    if has_log_end_file:
        with closing(LogEndFile(path)) as log_end:
            log_end.open()
            log_end.write(log.last_index)
    (path / "node-id").write_text("one\n")
    return path


async def write_sqlite(path, writes, crashed=False):
    """Write an ``sqlite`` store. With ``crashed``, its files are those of a killed server."""
    running = path.with_name("running") if crashed else path
    store = SqliteStore(running)
    await store.open()
    await store._checkpoints.stop_idle_checkpoints()  # a slow machine would look idle
    for batch in writes:
        await store.commit(batch)
    if crashed:
        await asyncio.to_thread(shutil.copytree, running, path)
    await store.close()
    return path


def overwrite(file, where, content):
    """Overwrite bytes at an offset, or at the first occurrence of some bytes."""
    data = bytearray(file.read_bytes())
    offset = where if isinstance(where, int) else data.index(where)
    data[offset : offset + len(content)] = content
    file.write_bytes(data)


def flip(file, where, offset=0):
    data = file.read_bytes()
    offset += where if isinstance(where, int) else data.index(where)
    overwrite(file, offset, bytes([data[offset] ^ 4]))


def contents(path):
    """The content of SQLite's -shm file is left out. It is an index, which every reader rebuilds."""
    return {file.name: file.name.endswith("-shm") or file.read_bytes() for file in path.iterdir() if file.is_file()}
