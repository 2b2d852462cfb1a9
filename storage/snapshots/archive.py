"""The file format of a snapshot: a gzipped tar (POSIX.1-1988 ustar) with four members in this order.

- ``meta.json``: ``version`` of this format (3), ``time`` (RFC 3339), ``index`` of the last commit in it, ``storage``
  (type of the store), ``caveau`` (version that wrote it), ``cluster_id``, ``state_size`` in bytes. Only for Vault's
  command, which shows them, there are also ``id``, ``term`` and ``size``;
- ``state.bin``: the state, a stream of entries as in Vault's snapshots (``storage/entry_stream.py``); all values are
  ciphertext;
- ``SHA256SUMS``: the SHA-256 of the two, as sha256sum(1) writes and checks it;
- ``SHA256SUMS.sealed``: that file encrypted by the barrier, which only a server with the same keys can have written.

``tar xzf FILE && sha256sum -c SHA256SUMS`` checks a snapshot without Caveau, but not who wrote it.

The snapshot of a damaged store also has ``incomplete`` (true), ``damaged_entries`` (their number) and ``damaged_pages``
(whether entries may be missing) in ``meta.json``. Its ``version`` is 4, so that releases that would ignore these fields
reject the file.

In the formats 1 and 2, the state is ``state.sqlite3``: an SQLite file with the tables of ``storage/schema.py``.
"""

from __future__ import annotations

import hashlib
import os
import sqlite3
import zlib
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

import orjson

from ...framework.errors import InvalidRequest
from ...framework.records import record_class
from ..entry_stream import decode_entries, encode_entries
from ..large_files import IncrementalSyncFile, check_free_space
from .scratch import create_private_file, rejecting_if_full
from .state import build_state

if TYPE_CHECKING:
    import tarfile  # imported only when needed: most servers run without it

META, STATE, SUMS, SEALED = "meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed"
DATABASE = "state.sqlite3"
SUMS_KEY = "core/snapshot/sums"
"""The key for which the barrier encrypts the checksums. Nothing is stored there."""

_VERSION, _INCOMPLETE_VERSION = 3, 4
_VAULT_ONLY_FIELDS = ("id", "term", "size")
_CHUNK_BYTES = 1 << 20
_TAR_BLOCK_BYTES = 512  # size of a block in a tar file, in bytes
_MAX_SMALL_MEMBER_BYTES = 64 << 10  # maximum size in bytes of the members except the state


@record_class(frozen=True, slots=True)
class Archive:
    """An unpacked snapshot whose checksums are valid. ``state`` is the path of its SQLite file."""

    meta: Mapping[str, Any]
    state: Path
    sums: bytes
    sealed: bytes


def archive_chunks(
    entries: Iterable[tuple[bytes, bytes]], size: int, meta: Mapping[str, Any], seal: Callable[[bytes], bytes]
) -> Generator[bytes, None, None]:
    """Yield a snapshot file in non-empty chunks of about a megabyte.

    ``size`` is the sum of ``entry_size`` over ``entries``, and ``seal`` encrypts the checksums.
    """
    version = _INCOMPLETE_VERSION if meta.get("incomplete") else _VERSION
    meta_json = orjson.dumps({"version": version, "id": "caveau", "term": 0, **meta, "state_size": size, "size": size})
    # wbits=31 selects gzip. Only keys are compressible, not ciphertext, so a higher level would be wasted.
    compressor = zlib.compressobj(1, wbits=31, strategy=zlib.Z_RLE)

    def tar_member(name: str, content: bytes) -> bytes:
        return _header(name, len(content)) + content + _padding(len(content))

    yield compressor.compress(tar_member(META, meta_json) + _header(STATE, size)) + compressor.flush(zlib.Z_SYNC_FLUSH)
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


def incomplete_reason(meta: Mapping[str, Any]) -> str:
    """Return why the snapshot with this metadata is incomplete, or an empty string if it is complete."""
    if not meta.get("incomplete"):
        return ""
    count = meta.get("damaged_entries")
    causes = [f"{count} damaged {'entry' if count == 1 else 'entries'}"] if count else []
    if meta.get("damaged_pages"):
        causes.append("damaged pages, whose entries are missing")
    return f"the snapshot is incomplete, because the server's storage had {' and '.join(causes)}"


def unpack(archive: Path, directory: Path, *, allow_vault: bool = False) -> Archive:
    """Unpack the state into ``directory`` as an SQLite file, and verify the checksums.

    With ``allow_vault``, a Vault or OpenBao snapshot is accepted too. Raises InvalidRequest if the file is invalid, and
    RequestTooLarge if the disk has too little space.
    """
    import tarfile

    state = directory / DATABASE
    try:
        with rejecting_if_full(directory), tarfile.open(archive, "r|gz") as tar:
            raw = _read_small_member(tar, META)
            meta = _parse_meta(raw, allow_vault=allow_vault)
            name, digest = _unpack_state(tar, meta, state)
            sums, sealed = _read_small_member(tar, SUMS), _read_small_member(tar, SEALED)
    except (tarfile.TarError, zlib.error, EOFError, OSError, ValueError, sqlite3.Error) as error:
        raise InvalidRequest(f"the file is not a snapshot, or is truncated: {error}") from None
    expected = f"{hashlib.sha256(raw).hexdigest()}  {META}\n{digest}  {name}\n".encode()
    if sorted(sums.splitlines()) != sorted(expected.splitlines()):  # Vault writes them in any order
        raise InvalidRequest("the snapshot is damaged: its SHA-256 checksums do not match")
    return Archive(meta, state, sums, sealed)


def read_meta(archive: Path) -> dict[str, Any]:
    """Return the unverified metadata of a snapshot, which is empty if it cannot be read."""
    import tarfile

    try:
        with tarfile.open(archive, "r|gz") as tar:
            return _parse_meta(_read_small_member(tar, META), allow_vault=False)
    except (tarfile.TarError, zlib.error, EOFError, OSError, ValueError, InvalidRequest):
        return {}


def _read_small_member(tar: tarfile.TarFile, name: str) -> bytes:
    """Read the next member of the archive, which must be ``name`` and must be small. Raises ValueError otherwise."""
    member, content = _next_member(tar, name)
    if member.size > _MAX_SMALL_MEMBER_BYTES:
        raise ValueError(f"{name} is too long")
    return content.read()


def _next_member(tar: tarfile.TarFile, *names: str) -> tuple[tarfile.TarInfo, IO[bytes]]:
    """Return the next member and its content. Raises ValueError unless it is a regular file with one of ``names``."""
    member = tar.next()
    if member is None or member.name not in names or not member.isreg():
        raise ValueError(f"{names[0]} is missing or out of order")
    content = tar.extractfile(member)
    assert content is not None
    return member, content


def _unpack_state(tar: tarfile.TarFile, meta: Mapping[str, Any], path: Path) -> tuple[str, str]:
    """Write the state to a new SQLite file, and return the name and the SHA-256 of its archive member."""
    member, content = _next_member(tar, STATE, DATABASE)
    if member.size != meta.get("state_size"):
        raise ValueError(f"{META} gives a different size for {member.name}")
    check_free_space(path.parent, member.size)
    digest = hashlib.sha256()

    def blocks() -> Iterator[bytes]:
        while chunk := content.read(_CHUNK_BYTES):
            digest.update(chunk)
            yield chunk

    if member.name == STATE:
        os.close(create_private_file(path))
        build_state(path, decode_entries(blocks()))
    else:
        with IncrementalSyncFile(create_private_file(path)) as file:
            for chunk in blocks():
                file.write(chunk)
        if path.stat().st_size != member.size:
            raise ValueError(f"{member.name} is truncated")
    return member.name, digest.hexdigest()


def _parse_meta(raw: bytes, *, allow_vault: bool) -> dict[str, Any]:
    """Parse ``meta.json``. Raises InvalidRequest if it is a newer Caveau's, or Vault's without ``allow_vault``."""
    meta = orjson.loads(raw)
    if allow_vault and isinstance(meta, dict) and "Size" in meta:
        return {**{name: meta.get(name.title()) for name in ("index", "term", "version")}, "state_size": meta["Size"]}
    if isinstance(meta, dict) and "caveau" not in meta:
        raise InvalidRequest(
            "this is a snapshot of Vault or OpenBao: migrate it into an empty store with `caveau "
            "operator adopt`, as described in docs/moving.md"
        )
    if not isinstance(meta, dict) or not isinstance(meta.get("version"), int):
        raise InvalidRequest(f"the file is not a Caveau snapshot: {META} has no format version")
    if meta["version"] > _INCOMPLETE_VERSION:
        raise InvalidRequest("the snapshot was written by a newer Caveau: upgrade this installation")
    return {name: value for name, value in meta.items() if name not in _VAULT_ONLY_FIELDS}


def _header(name: str, size: int) -> bytes:
    """Return the tar header for a member."""
    import tarfile

    member = tarfile.TarInfo(name)
    member.size, member.mode = size, 0o600
    return member.tobuf(tarfile.GNU_FORMAT if size >> 33 else tarfile.USTAR_FORMAT)  # ustar allows at most 8 GiB


def _padding(size: int) -> bytes:
    """Return the zero bytes that pad a member of ``size`` bytes to a whole tar block."""
    return bytes(-size % _TAR_BLOCK_BYTES)
