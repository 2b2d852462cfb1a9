"""Reads bbolt database files, in which Vault's Raft storage keeps its data and its log."""

import fcntl
import mmap
import struct
from collections.abc import Iterator
from pathlib import Path

from .unreadable import Unreadable

_HEADER = struct.Struct("<QHHI")  # id, flags, count, overflow
_META = struct.Struct("<IIIIQQQQQQ")  # magic, version, page size, flags, root, sequence, free list, pages, id, checksum
_BRANCH = struct.Struct("<IIQ")  # position, key size, child page
_LEAF = struct.Struct("<IIII")  # flags, position, key size, value size
_BUCKET = struct.Struct("<QQ")  # root page, sequence
_MAGIC = 0xED0CDAED
_MAX_DEPTH = 64


class Bolt:
    """A read-only bbolt file, which holds a shared lock while it is open."""

    def __init__(self, path: Path) -> None:
        """Open the file. Raises Unreadable if a server is using it, ValueError if it is corrupt, and OSError."""
        self._file = path.open("rb")  # holds the lock until ``close``
        try:
            fcntl.flock(self._file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            self._map = mmap.mmap(self._file.fileno(), 0, access=mmap.ACCESS_READ)
        except BlockingIOError:
            self._file.close()
            raise Unreadable(f"{path} is in use: stop the old server, or take a snapshot") from None
        except BaseException:
            self._file.close()
            raise
        self._view = memoryview(self._map)
        size = struct.unpack_from("<I", self._view, _HEADER.size + 8)[0] if len(self._view) > 4096 else 0
        metas = [meta for offset in (0, size) if size and (meta := self._read_meta(offset)) is not None]
        if not metas:
            self.close()
            raise ValueError(f"{path} is not a bbolt database, or is damaged")
        _, root, self._page_size = max(metas)
        self._buckets = {key: value for flags, key, value in self._walk(root) if flags & 1}

    def close(self) -> None:
        """Unmap and close the file, which releases its lock."""
        self._view.release()
        self._map.close()
        self._file.close()

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys and values of a bucket in key order, if it exists. Raises ValueError if it is corrupt."""
        bucket_value = self._buckets.get(bucket)
        if bucket_value is None:
            return
        root, _ = _BUCKET.unpack_from(bucket_value)
        inline = memoryview(bucket_value)[_BUCKET.size :] if root == 0 else None
        for _, key, value in self._walk(root, inline):
            yield key, value

    def _read_meta(self, offset: int) -> tuple[int, int, int] | None:
        """Return the transaction ID, root page and page size in the meta page at ``offset``, or None if it is
        invalid.
        """
        offset += _HEADER.size
        if offset + _META.size > len(self._view):
            return None
        magic, _, size, _, root, _, _, _, transaction, checksum = _META.unpack_from(self._view, offset)
        computed = 0xCBF29CE484222325  # FNV-1a
        for byte in self._view[offset : offset + 56]:
            computed = (computed ^ byte) * 0x100000001B3 % 2**64
        return (transaction, root, size) if magic == _MAGIC and computed == checksum else None

    def _walk(self, page: int, inline: memoryview | None = None, depth: int = 0) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield the flags, key and value of each leaf element below a page, or in an ``inline`` bucket, in key
        order.
        """
        offset = 0 if inline is not None else page * self._page_size
        data = self._view if inline is None else inline
        if depth > _MAX_DEPTH or offset + _HEADER.size > len(data):
            raise ValueError("the database is damaged")
        _, flags, count, _ = _HEADER.unpack_from(data, offset)
        for index in range(count):
            element = offset + _HEADER.size + 16 * index
            if flags & 1:
                yield from self._walk(_BRANCH.unpack_from(data, element)[2], None, depth + 1)
                continue
            kind, position, key_size, value_size = _LEAF.unpack_from(data, element)
            start = element + position
            end = start + key_size + value_size
            if end > len(data):
                raise ValueError("the database is damaged")
            yield kind, bytes(data[start : start + key_size]), bytes(data[start + key_size : end])
