"""Replays the entries of a Raft log that are not yet in ``vault.db``, for example after a crash."""

import hashlib
import json
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

import msgpack

from ...common.host.paths import exists, list_directory
from .bbolt import Bolt
from .copy import EntryCopy
from .proto import ChunkInfo, IndexValue, LogData, LogOperation
from .unreadable import Unreadable

_COMMAND = 0  # the type of log entries that change data
_DELETE, _PUT, _CHECK_VALUE, _CHECK_LIST, _BEGIN = 1, 2, 16, 32, 64  # types of operations


def replay(copy: EntryCopy, directory: Path) -> int:
    """Apply the newer log entries to a copy of ``vault.db``, and return how many there were. Raises Unreadable."""
    try:
        applied = _applied_index(directory / "vault.db")
        _check_log_supported(directory / "raft", applied)
        log = Bolt(directory / "raft" / "raft.db")
        try:
            return _Replay(copy, applied).run(log.items(b"logs"))
        finally:
            log.close()
    except FileNotFoundError as error:
        raise Unreadable(
            f"{error.filename} is missing, and may contain changes that are not in vault.db. Copy the whole directory"
        ) from None
    except OSError as error:
        raise Unreadable(f"{error.filename or directory} cannot be read: {error.strerror or error}") from None
    except (ValueError, KeyError, msgpack.UnpackException) as error:
        raise Unreadable(f"{directory / 'raft' / 'raft.db'} is damaged: {error}") from None


def _applied_index(path: Path) -> int:
    """Return the index of the last log entry that was applied to ``vault.db``."""
    database = Bolt(path)
    try:
        indexes = next((raw for key, raw in database.items(b"config") if key == b"latest_indexes"), b"")
        return IndexValue.decode(indexes).index
    finally:
        database.close()


def _check_log_supported(directory: Path, applied: int) -> None:
    """Raise Unreadable if newer data is in a raft_wal log, or in a received snapshot that was not installed."""
    if exists(directory / "wal-meta.db"):
        raise Unreadable("the log of this server was written with raft_wal, which cannot be read: take a snapshot")
    for received in list_directory(directory / "snapshots", "*-*-*"):
        if int(received.name.split("-")[1]) > applied:
            raise Unreadable(
                f"{received} was received from another node and is not installed yet: use the data "
                "directory of that node, or start the old server once"
            )


class _Replay:
    """Applies the log entries after index ``applied`` to a copy, skipping transactions that conflicted."""

    def __init__(self, copy: EntryCopy, applied: int) -> None:
        self._copy = copy
        self._applied = applied
        self._chunks: dict[int, dict[int, bytes]] = {}  # chunks of large commands, by operation and sequence number
        self._written: dict[str, int] = {}  # the index of the last entry that changed each key

    def run(self, entries: Iterable[tuple[bytes, bytes]]) -> int:
        """Process the log entries in order, and return the number of commands that were newer than ``vault.db``."""
        replayed = 0
        for key, raw in entries:
            index = int.from_bytes(key, "big")
            command = self._assemble_command(msgpack.unpackb(raw, raw=True, strict_map_key=False))
            if command is None:
                continue
            operations = LogData.decode(command).operations
            if index > self._applied:
                replayed += 1
                if not self._is_valid(operations, index):
                    continue
                self._apply(operations)
            for operation in operations:
                if operation.op_type in (_PUT, _DELETE):
                    self._written[operation.key] = index
        return replayed  # a command whose last chunk is missing was never acknowledged

    def _assemble_command(self, entry: dict[bytes, object]) -> bytes | None:
        """Return the command that this entry completes, or None if it is not a command or more chunks follow."""
        data, extensions = entry[b"Data"], entry[b"Extensions"]
        if entry[b"Type"] != _COMMAND or not isinstance(data, bytes):
            return None
        if not isinstance(extensions, bytes) or not extensions:
            return data
        chunk = ChunkInfo.decode(extensions)
        parts = self._chunks.setdefault(chunk.op_num, {})
        parts[chunk.sequence_num] = data
        if len(parts) < chunk.num_chunks:
            return None
        return b"".join(part for _, part in sorted(self._chunks.pop(chunk.op_num).items()))

    def _apply(self, operations: Iterable[LogOperation]) -> None:
        """Apply the put and delete operations of a log entry to the copy, and ignore all other operations."""
        for operation in operations:
            if operation.op_type == _PUT:
                self._copy.put(operation.key, operation.value)
            elif operation.op_type == _DELETE:
                self._copy.delete(operation.key)

    def _is_valid(self, operations: Sequence[LogOperation], index: int) -> bool:
        """Return whether a transaction committed, which it did if nothing it read had changed since it began."""
        if operations and operations[0].op_type == _BEGIN:
            index = int(json.loads(operations[0].value)["i"])
        return all(self._is_unchanged(operation, index) for operation in operations)

    def _is_unchanged(self, check: LogOperation, since: int) -> bool:
        """Return whether an operation's read or list verification passes. Other kinds of operations always pass."""
        kind, key = check.op_type, check.key
        if kind == _CHECK_VALUE:
            if self._written.get(key, 0) <= since:
                return True
            current = self._copy.get(key) or b""
        elif kind == _CHECK_LIST:
            query = json.loads(key)
            prefix = query["p"]
            if not any(
                index > since and written_key.startswith(prefix) for written_key, index in self._written.items()
            ):
                return True
            current = "\n".join(self._names(prefix, query["a"], query["l"])).encode(errors="surrogateescape")
        else:
            return True
        digest = hashlib.sha384(b"{" + key.encode(errors="surrogateescape") + b"}" + current).digest()
        return check.value == b"\1" + digest

    def _names(self, prefix: str, after: str, limit: int) -> Iterator[str]:
        """Yield the names that the old server's list operation would have returned."""
        names = [name for name in self._copy.names(prefix) if not after or name > after]
        yield from names[:limit] if limit > 0 else names
