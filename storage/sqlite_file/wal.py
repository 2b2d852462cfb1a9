"""Reads SQLite's write-ahead log (WAL) directly: https://sqlite.org/fileformat.html#the_write_ahead_log.

SQLite treats the first invalid frame as the end of its WAL, and silently drops all later commits. It has no interface
that reports this.
"""

import sqlite3
import struct
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from ...common.host.paths import exists
from .table import file_uri

PAGE_BYTES = 4096
"""SQLite's default, which every store uses."""
_WAL_HEADER_BYTES = 32
_FRAME_HEADER = struct.Struct(">II8sII")  # page number, pages after a commit, salt, checksum
_FRAME_BYTES = _FRAME_HEADER.size + PAGE_BYTES
_MASK = 0xFFFFFFFF

Checksum = tuple[int, int]


class Frame(NamedTuple):
    """A page in the WAL. ``offset`` locates its content. ``database_pages`` is 0 unless the frame ends a commit."""

    page: int
    database_pages: int
    offset: int
    intact: bool
    is_padding: bool = False
    """Whether it only repeats the last frame of a commit, to fill the disk's block."""


class WalContents(NamedTuple):
    """The frames up to the last commit, including the damaged ones."""

    frames: list[Frame]
    header_is_intact: bool

    def accepted(self) -> WalContents:
        """Return the part that SQLite uses: the commits before the first damage."""
        valid = list(takewhile(lambda frame: frame.intact, self.frames)) if self.header_is_intact else []
        while valid and not valid[-1].database_pages:
            valid.pop()
        return WalContents(valid, header_is_intact=True)

    @property
    def dropped_commits(self) -> int:
        """The number of commits that SQLite ignores, because they follow or contain damage."""
        return self.commits - self.accepted().commits

    @property
    def commits(self) -> int:
        return sum(1 for frame in self.frames if frame.database_pages and not frame.is_padding)


def wal_path(database: Path) -> Path:
    return Path(f"{database}-wal")


def has_wal(database: Path) -> bool:
    """Return whether a database has a WAL with contents, as it does after a crash."""
    return exists(wal_path(database)) and wal_path(database).stat().st_size > 0


def describe_foreign_wal(database: Path) -> str:
    return (
        f"{wal_path(database)} is from another time than the other files. If you have copied a backup over this "
        "directory, move the directory aside, and copy the backup into an empty one"
    )


@contextmanager
def read_only(database: Path, *, with_wal: bool = True) -> Iterator[sqlite3.Connection]:
    """Open a database that nobody is using, and change neither it nor its WAL. Raises sqlite3.Error.

    An ordinary connection would checkpoint and delete the WAL when it is closed, including what follows damage.
    """
    shared_memory = Path(f"{database}-shm")
    had_shared_memory = exists(shared_memory)
    # SQLite must be free to rebuild the -shm file, which is only an index. Where it cannot, as with ``readonly_shm`` or
    # on a read-only disk, it fails with "locking protocol" for a WAL of which a power cut has left only the header.
    has_frames = with_wal and has_wal(database) and wal_path(database).stat().st_size > _WAL_HEADER_BYTES
    try:
        with closing(_connect(f"{file_uri(database)}?mode=ro&immutable={int(not has_frames)}")) as connection:
            connection.text_factory = lambda text: text.decode(errors="replace")
            yield connection
    finally:
        if not had_shared_memory and exists(shared_memory):
            shared_memory.unlink()


def _connect(uri: str) -> sqlite3.Connection:
    """Connect, with the WAL's index in memory if the disk has no space for it, which would look like damage."""
    connection = sqlite3.connect(uri, uri=True)
    try:
        connection.execute("PRAGMA schema_version").fetchall()
    except sqlite3.Error as error:  # the caller's first query raises any other error again
        if error.sqlite_errorcode in (sqlite3.SQLITE_IOERR_SHMOPEN, sqlite3.SQLITE_IOERR_SHMSIZE):
            connection.close()
            return sqlite3.connect(f"{uri}&readonly_shm=1", uri=True)
    return connection


def read_wal(database: Path) -> WalContents:
    """Verify the frames of a database's WAL, which may be missing. Raises OSError."""
    if not has_wal(database):
        return WalContents([], header_is_intact=True)
    with wal_path(database).open("rb") as file:
        header = file.read(_WAL_HEADER_BYTES).ljust(_WAL_HEADER_BYTES, b"\0")
        previous: Checksum = struct.unpack(">II", header[24:])
        header_is_intact = any(header) and _checksum(header[:24], (0, 0)) == previous
        salt = header[16:24]
        if not header_is_intact:  # frames from before the WAL's last restart have another salt, and come last
            first_frames = (file.read(_FRAME_BYTES)[8:16] for _ in range(4))
            salts = Counter(found for found in (*first_frames, salt) if any(found))
            salt = salts.most_common(1)[0][0] if salts else b""
            file.seek(_WAL_HEADER_BYTES)
        frames: list[Frame] = []
        committed, last_content = 0, b""
        while len(data := file.read(_FRAME_BYTES)) == _FRAME_BYTES:
            page, database_pages, frame_salt, *stored = _FRAME_HEADER.unpack_from(data)
            offset = file.tell() - PAGE_BYTES
            if (int.from_bytes(frame_salt) ^ int.from_bytes(salt)).bit_count() > 1:
                frames.append(Frame(0, 0, offset, intact=False))
            else:
                content = data[_FRAME_HEADER.size :]
                intact = frame_salt == salt and _checksum(data[:8] + content, previous) == tuple(stored)
                follows_commit = bool(frames and frames[-1].database_pages and not frames[-1].is_padding)
                is_padding = follows_commit and (content == last_content or not (intact and frames[-1].intact))
                frames.append(Frame(page, database_pages, offset, intact, is_padding))
                last_content = content
                committed = len(frames) if database_pages else committed
            previous = stored[0], stored[1]
    return WalContents(frames[:committed], header_is_intact)


def read_page_from_wal(database: Path, page: int) -> bytes:
    """Return the version of a page that SQLite recovers from the WAL, or nothing if it has none. Raises OSError."""
    for frame in reversed(read_wal(database).accepted().frames):
        if frame.page == page:
            with wal_path(database).open("rb") as file:
                file.seek(frame.offset)
                return file.read(PAGE_BYTES)
    return b""


def _checksum(data: bytes, previous: Checksum) -> Checksum:
    """Continue SQLite's checksum over ``data``, in this machine's byte order."""
    first, second = previous
    for even, odd in struct.iter_unpack("=II", data):
        first = (first + even + second) & _MASK
        second = (second + odd + first) & _MASK
    return first, second
