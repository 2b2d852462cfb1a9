"""Memory shared by all processes of a server: a ring buffer of changed keys, and a few counters."""

import mmap
import struct
from collections.abc import Collection, Iterable
from zlib import crc32

import orjson

_COUNTERS_BYTES = mmap.PAGESIZE
_END, _TERM, _ALONE, _WORKERS = range(4)  # indexes into the counters
_RING_BYTES = 1 << 20
_RECORD = struct.Struct("=II")  # CRC-32 and length of the keys, which follow as JSON
_MAX_RECORD_BYTES = _RING_BYTES >> 4


class SharedChanges:
    """A ring buffer of changed storage keys, which the server writes and the workers read.

    The server records a change before it acknowledges it to any client, so a worker that has read all records knows
    everything that a client can know.

    A record that a worker reads may be incomplete, because CPUs reorder writes, or may be overwritten concurrently.
    Checksums and positions detect this. A position is the number of bytes written since the start.
    """

    __slots__ = ("_counters", "_ring")

    def __init__(self) -> None:
        """Allocate the shared memory. This must happen before the processes are forked."""
        memory = memoryview(mmap.mmap(-1, _COUNTERS_BYTES + _RING_BYTES))
        self._counters = memory[:_COUNTERS_BYTES].cast("Q")
        self._ring = memory[_COUNTERS_BYTES:]

    # Changes

    def record(self, keys: Iterable[str] | None) -> None:
        """Record that ``keys`` have changed. None means that any key may have changed."""
        text = orjson.dumps(None if keys is None else [*keys])
        if len(text) > _MAX_RECORD_BYTES:
            text = b"null"
        record = _RECORD.pack(crc32(text), len(text)) + text
        end = self._counters[_END]
        start = end % _RING_BYTES
        fits = min(len(record), _RING_BYTES - start)
        self._ring[start : start + fits] = record[:fits]
        self._ring[: len(record) - fits] = record[fits:]
        self._counters[_END] = end + len(record)

    @property
    def end(self) -> int:
        """The position after the last record."""
        return self._counters[_END]

    def read(self, position: int) -> tuple[int, Collection[str] | None]:
        """Return the position after the last readable record, and the keys changed since ``position``.

        The keys are None if any key may have changed, for example because unread records were overwritten.
        """
        end = self._counters[_END]
        start, size = position % _RING_BYTES, end - position
        text = bytes(self._ring[start : start + size])
        text += bytes(self._ring[: size - len(text)])
        if self._counters[_END] - position > _RING_BYTES:
            return end, None
        changed: set[str] = set()
        offset, all_changed = 0, False
        while offset < size:
            checksum, length = _RECORD.unpack_from(text, offset)
            keys = text[offset + _RECORD.size : offset + _RECORD.size + length]
            if not keys or crc32(keys) != checksum:
                break
            offset += _RECORD.size + length
            record_keys = orjson.loads(keys)
            all_changed = all_changed or record_keys is None
            changed.update(record_keys or ())
        return position + offset, None if all_changed else changed

    # Counters

    @property
    def term(self) -> int:
        """The current generation of workers. Only those started in it may handle requests."""
        return self._counters[_TERM]

    @term.setter
    def term(self, term: int) -> None:
        self._counters[_TERM] = term

    @property
    def alone(self) -> bool:
        """Whether no other node could have become active without this server knowing."""
        return bool(self._counters[_ALONE])

    @alone.setter
    def alone(self, alone: bool) -> None:
        self._counters[_ALONE] = alone

    def closed_connections(self, worker: int) -> int:
        return self._counters[_WORKERS + worker]

    def count_closed_connection(self, worker: int) -> None:
        self._counters[_WORKERS + worker] += 1


MAX_WORKERS = _COUNTERS_BYTES // 8 - _WORKERS
