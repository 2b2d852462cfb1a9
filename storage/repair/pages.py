"""Parses the pages of an SQLite file that SQLite itself can no longer read: https://sqlite.org/fileformat.html.

SQLite's own ``.recover`` is part of its command-line shell, and Python's ``sqlite3`` module does not include it.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from ...framework.host.paths import exists
from ..bit_flips import flip_bit
from ..sqlite_wal import PAGE_BYTES, Frame, wal_path

INDEX_INTERIOR, TABLE_INTERIOR, INDEX_LEAF, TABLE_LEAF = 2, 5, 10, 13
"""The types of B-tree pages. A table WITHOUT ROWID is stored as an index, with rows in its interior pages too."""
_FILE_HEADER_BYTES = 100
_MIN_LOCAL_BYTES = (PAGE_BYTES - 12) * 32 // 255 - 23
_MAX_LOCAL_INDEX_BYTES = (PAGE_BYTES - 12) * 64 // 255 - 23
_MAX_LOCAL_TABLE_BYTES = PAGE_BYTES - 35
_INTEGER_BYTES = (0, 1, 2, 3, 4, 6, 8, 8, 0, 0)  # by serial type
_MAX_CELL_HEADER_BYTES = 14
_MAX_COLUMNS = 5

Column = None | int | str | bytes


class Cell(NamedTuple):
    """A row, or a pointer to a child page, or both. ``local`` is the part of its record that is on the page."""

    offset: int
    size: int
    child: int
    rowid: int
    record_bytes: int
    local: bytes
    overflow_page: int


class Page(NamedTuple):
    """A B-tree page. If it is not ``intact``, ``cells`` has only those that can still be parsed."""

    type: int
    cells: list[Cell]
    last_child: int
    intact: bool


class PageFile:
    """The pages of a database, with ``frames`` of its WAL applied. An unreadable page reads as zeros."""

    def __init__(self, database: Path, frames: Iterable[Frame]) -> None:
        """Raises OSError if a file exists but cannot be opened."""
        self._descriptors = [
            os.open(file, os.O_RDONLY | os.O_CLOEXEC) if exists(file) else None
            for file in (database, wal_path(database))
        ]
        self._wal_offsets = {frame.page: frame.offset for frame in frames if frame.page}
        stored_pages = -(-database.stat().st_size // PAGE_BYTES) if exists(database) else 0
        self.numbers = sorted({*range(1, stored_pages + 1), *self._wal_offsets})

    def close(self) -> None:
        for descriptor in self._descriptors:
            if descriptor is not None:
                os.close(descriptor)

    def read(self, number: int) -> bytes:
        in_wal = number in self._wal_offsets
        descriptor, data = self._descriptors[in_wal], b""
        if descriptor is not None and number > 0:
            with suppress(OSError):
                offset = self._wal_offsets[number] if in_wal else (number - 1) * PAGE_BYTES
                data = os.pread(descriptor, PAGE_BYTES, offset)
        return data.ljust(PAGE_BYTES, b"\0")

    def page(self, number: int, *, correct: bool = True) -> Page | None:
        """Parse a B-tree page, or return None if it is not one. With ``correct``, undo a flipped bit in its layout."""
        data, start = self.read(number), _FILE_HEADER_BYTES if number == 1 else 0
        page = _parse_page(data, start)
        if not correct or (page and page.intact) or not any(data[start : start + 8]):
            return page
        for position in _layout_positions(data, start, page):
            for bit in range(position * 8, position * 8 + 8):
                if (corrected := _parse_page(flip_bit(data, bit), start)) and corrected.intact:
                    return corrected
        return page

    def carve(self, number: int) -> Iterator[Cell]:
        """Yield whatever looks like a cell of an index leaf. This includes earlier versions of rows."""
        data, offset = self.read(number), 0
        while offset < PAGE_BYTES:
            cell = _parse_cell(data, offset, INDEX_LEAF) if data[offset] else None
            if cell is not None:
                yield cell
            offset += cell.size if cell else 1

    def row(self, cell: Cell) -> list[Column]:
        """Return the columns of a cell. A column that was on a lost overflow page is None."""
        parts, missing, number = [cell.local], cell.record_bytes - len(cell.local), cell.overflow_page
        for _ in range(len(self.numbers)):  # a damaged chain can be a loop
            if missing <= 0 or not any(data := self.read(number)):
                break
            parts.append(data[4 : 4 + missing])
            missing, number = missing - (PAGE_BYTES - 4), int.from_bytes(data[:4])
        record = b"".join(parts)
        offset, types = _parse_record_header(record)
        columns: list[Column] = []
        for serial_type in types:
            size = _column_bytes(serial_type)
            content = record[offset : offset + size]
            columns.append(_decode_column(serial_type, content) if len(content) == size else None)
            offset += size
        return columns

    def free_pages(self) -> set[int] | None:
        """Return the pages on the freelist, which may contain deleted rows, or None if the list is damaged."""
        header = self.read(1)
        trunk, count = struct.unpack_from(">II", header, 32)
        free: set[int] = set()
        while trunk and trunk not in free:
            data = self.read(trunk)
            free.add(trunk)
            trunk, leaves = struct.unpack_from(">II", data)
            free.update(struct.unpack_from(f">{min(leaves, PAGE_BYTES // 4 - 2)}I", data, 8))
        return free if any(header[:_FILE_HEADER_BYTES]) and len(free) == count else None


def _parse_page(data: bytes, start: int) -> Page | None:
    """Parse the page whose header is at ``start``. It is intact if its cells and its free space fill it exactly."""
    type_, free_block, count, content_start, fragments, last_child = struct.unpack_from(">BHHHBI", data, start)
    if type_ not in (INDEX_INTERIOR, TABLE_INTERIOR, INDEX_LEAF, TABLE_LEAF):
        return None
    is_leaf = type_ in (INDEX_LEAF, TABLE_LEAF)
    pointers_start = start + (8 if is_leaf else 12)
    pointers = struct.unpack_from(f">{min(count, (PAGE_BYTES - pointers_start) // 2)}H", data, pointers_start)
    parsed = (_parse_cell(data, pointer, type_) for pointer in pointers if pointer >= pointers_start)
    cells = [cell for cell in parsed if cell is not None]
    extents = [(cell.offset, cell.size) for cell in cells]
    while 0 < free_block <= PAGE_BYTES - 4:
        following, size = struct.unpack_from(">HH", data, free_block)
        extents.append((free_block, size))
        free_block = following if following > free_block else 0
    end, overlaps = content_start, False
    for offset, size in sorted(extents):
        overlaps, end = overlaps or offset < end, offset + size
    is_filled = content_start + fragments + sum(size for _, size in extents) == PAGE_BYTES
    return Page(type_, cells, 0 if is_leaf else last_child, len(cells) == count and is_filled and not overlaps)


def _layout_positions(data: bytes, start: int, page: Page | None) -> Iterable[int]:
    """Return the bytes of a damaged page in which one flipped bit could be the cause."""
    if page is None:
        return [start]
    pointers_start = start + (12 if page.last_child else 8)
    parsed = {cell.offset for cell in page.cells}
    slots = range(pointers_start, min(pointers_start + 2 * len(page.cells) + 2, PAGE_BYTES - 1), 2)
    pointers = (int.from_bytes(data[slot : slot + 2]) for slot in slots)
    broken = next((pointer for pointer in pointers if pointer not in parsed), PAGE_BYTES)
    return chain(range(start, slots.stop), range(broken, min(broken + _MAX_CELL_HEADER_BYTES, PAGE_BYTES)))


def _parse_cell(data: bytes, offset: int, page_type: int) -> Cell | None:
    """Parse the cell at ``offset``, or return None if its sizes contradict each other."""
    position, child, rowid = offset, 0, 0
    try:
        if page_type in (INDEX_INTERIOR, TABLE_INTERIOR):
            position, child = position + 4, int.from_bytes(data[position : position + 4])
        record_bytes, position = _parse_varint(data, position)
        if page_type == TABLE_INTERIOR:
            return Cell(offset, position - offset, child, record_bytes, 0, b"", 0)
        if page_type == TABLE_LEAF:
            rowid, position = _parse_varint(data, position)
        local_bytes = _local_bytes(record_bytes, page_type)
        local = data[position : position + local_bytes]
        header_bytes, types = _parse_record_header(local)
    except (IndexError, ValueError):
        return None
    pointer = position + local_bytes
    end = pointer + (4 if local_bytes < record_bytes else 0)
    if end > PAGE_BYTES or header_bytes + sum(map(_column_bytes, types)) != record_bytes:
        return None
    return Cell(offset, max(end - offset, 4), child, rowid, record_bytes, local, int.from_bytes(data[pointer:end]))


def _local_bytes(record_bytes: int, page_type: int) -> int:
    """Return how much of a record is on its B-tree page, and not on overflow pages."""
    limit = _MAX_LOCAL_TABLE_BYTES if page_type == TABLE_LEAF else _MAX_LOCAL_INDEX_BYTES
    if record_bytes <= limit:
        return record_bytes
    local_bytes = _MIN_LOCAL_BYTES + (record_bytes - _MIN_LOCAL_BYTES) % (PAGE_BYTES - 4)
    return local_bytes if local_bytes <= limit else _MIN_LOCAL_BYTES


def _parse_record_header(record: bytes) -> tuple[int, list[int]]:
    """Return the size of a record's header and the serial types of its columns. Raises IndexError and ValueError."""
    size, position = _parse_varint(record, 0)
    types: list[int] = []
    while position < size and len(types) < _MAX_COLUMNS:
        serial_type, position = _parse_varint(record, position)
        types.append(serial_type)
    if position != size or not types or 10 in types or 11 in types:
        raise ValueError("invalid record header")
    return size, types


def _parse_varint(data: bytes, position: int) -> tuple[int, int]:
    """Return the variable-length integer at ``position``, and the position after it. Raises IndexError."""
    value = 0
    for current in range(position, position + 8):
        value = value << 7 | data[current] & 0x7F
        if data[current] < 0x80:
            return value, current + 1
    return value << 8 | data[position + 8], position + 9


def _column_bytes(serial_type: int) -> int:
    return _INTEGER_BYTES[serial_type] if serial_type < 10 else (serial_type - 12) // 2


def _decode_column(serial_type: int, content: bytes) -> Column:
    """Decode a column. Text that is not UTF-8 keeps its bytes as surrogates."""
    if serial_type >= 12:
        return content.decode(errors="surrogateescape") if serial_type % 2 else content
    if serial_type in (8, 9):
        return serial_type - 8
    return int.from_bytes(content, signed=True) if serial_type else None
