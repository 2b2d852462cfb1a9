"""The file format of a snapshot: a gzipped tar (POSIX.1-1988 ustar) with four members in this order.

- ``meta.json``: ``version`` of this format (3), ``time`` (RFC 3339), ``index`` of the last commit in it, ``storage``
  (type of the store), ``caveau`` (version that wrote it), ``cluster_id``, ``state_size`` in bytes. Only for Vault's
  command, which shows them, there are also ``id``, ``term`` and ``size``;
- ``state.bin``: the state, a stream of entries as in Vault's snapshots (``entry_stream.py``); all values are
  ciphertext;
- ``SHA256SUMS``: the SHA-256 of the two, as sha256sum(1) writes and checks it;
- ``SHA256SUMS.sealed``: that file encrypted by the barrier, which only a server with the same keys can have written.

``tar xzf FILE && sha256sum -c SHA256SUMS`` checks a snapshot without Caveau, but not who wrote it.

The snapshot of a damaged store also has ``incomplete`` (true), ``damaged_entries`` (their number) and ``damaged_pages``
(whether entries may be missing) in ``meta.json``. Its ``version`` is 4, so that releases that would ignore these fields
reject the file.

In the formats 1 and 2, the state is ``state.sqlite3``: an SQLite file with the tables of ``sqlite_file/schema.py``.
"""

import hashlib
import os
import sqlite3
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import orjson

from ...common.records import record_class
from ..snapshot_file import (
    DATABASE,
    INCOMPLETE_VERSION,
    META,
    SEALED,
    STATE,
    SUMS,
    VERSION,
    read_members,
    rejecting_if_malformed,
)
from ..sqlite_file.large_files import IncrementalSyncFile, check_free_space
from .entry_stream import decode_entries, encode_entries
from .scratch import create_private_file, rejecting_if_full
from .state import build_state

SUMS_KEY = "core/snapshot/sums"
"""The key for which the barrier encrypts the checksums. Nothing is stored there."""

_TAR_BLOCK_BYTES = 512  # size of a block in a tar file, in bytes


@record_class(frozen=True, slots=True)
class Archive:
    """An unpacked snapshot whose checksums are valid. ``state`` is the path of its SQLite file."""

    meta: Mapping[str, Any]
    state: Path
    sums: bytes
    sealed: bytes


def archive_chunks(
    entries: Iterable[tuple[bytes, bytes]], size: int, meta: Mapping[str, Any], seal: Callable[[bytes], bytes]
) -> Generator[bytes]:
    """Yield a snapshot file in non-empty chunks of about a megabyte.

    ``size`` is the sum of ``entry_size`` over ``entries``, and ``seal`` encrypts the checksums.
    """
    from isal import isal_zlib  # four times as fast as zlib, and not needed to read a snapshot

    version = INCOMPLETE_VERSION if meta.get("incomplete") else VERSION
    meta_json = orjson.dumps({"version": version, "id": "caveau", "term": 0, **meta, "state_size": size, "size": size})
    # wbits=31 selects gzip. Only keys are compressible, not ciphertext, so a higher level would be wasted.
    compressor = isal_zlib.compressobj(1, wbits=31)

    def tar_member(name: str, content: bytes) -> bytes:
        return _header(name, len(content)) + content + _padding(len(content))

    beginning = tar_member(META, meta_json) + _header(STATE, size)
    yield compressor.compress(beginning) + compressor.flush(isal_zlib.Z_SYNC_FLUSH)
    digest, remaining = hashlib.sha256(), size
    for chunk in encode_entries(entries):
        remaining -= len(chunk)
        digest.update(chunk)
        if compressed := compressor.compress(chunk):
            yield compressed
    if remaining:
        raise OSError("the stored data changed while the snapshot was being taken")
    sums = f"{hashlib.sha256(meta_json).hexdigest()}  {META}\n{digest.hexdigest()}  {STATE}\n".encode()
    end = _padding(size) + tar_member(SUMS, sums) + tar_member(SEALED, seal(sums)) + bytes(2 * _TAR_BLOCK_BYTES)
    yield compressor.compress(end) + compressor.flush()


def unpack(archive: Path, directory: Path, *, allow_vault: bool = False) -> Archive:
    """Unpack the state into ``directory`` as an SQLite file, and verify the checksums.

    With ``allow_vault``, a Vault or OpenBao snapshot is accepted too. Raises InvalidRequest if the file is invalid, and
    RequestTooLarge if the disk has too little space.
    """
    state = directory / DATABASE
    with rejecting_if_malformed(sqlite3.Error), rejecting_if_full(directory):
        meta, sums, sealed = read_members(archive, partial(_unpack_state, state), allow_vault=allow_vault)
    return Archive(meta, state, sums, sealed)


def _unpack_state(path: Path, name: str, size: int, blocks: Iterator[bytes]) -> None:
    """Write the state to a new SQLite file."""
    check_free_space(path.parent, size)
    if name == STATE:
        os.close(create_private_file(path))
        build_state(path, decode_entries(blocks))
    else:
        with IncrementalSyncFile(create_private_file(path)) as file:
            for chunk in blocks:
                file.write(chunk)
        if path.stat().st_size != size:
            raise ValueError(f"{name} is truncated")


def _header(name: str, size: int) -> bytes:
    """Return the tar header for a member."""
    import tarfile

    member = tarfile.TarInfo(name)
    member.size, member.mode = size, 0o600
    return member.tobuf(tarfile.GNU_FORMAT if size >> 33 else tarfile.USTAR_FORMAT)  # ustar allows at most 8 GiB


def _padding(size: int) -> bytes:
    """Return the zero bytes that pad a member of ``size`` bytes to a whole tar block."""
    return bytes(-size % _TAR_BLOCK_BYTES)
