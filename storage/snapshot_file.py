"""Reads and verifies a snapshot file, whose format ``snapshots/archive.py`` describes.

This module is part of the single-file client, so it needs only the standard library.
"""

from __future__ import annotations

import hashlib
import io
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

from ..common.errors import InvalidRequest

try:
    from orjson import loads  # The server needs its strictness for uploads.
except ImportError:
    from json import loads  # type: ignore[assignment]

if TYPE_CHECKING:
    import tarfile  # imported only when needed: most servers run without it

META, STATE, SUMS, SEALED = "meta.json", "state.bin", "SHA256SUMS", "SHA256SUMS.sealed"
DATABASE = "state.sqlite3"
VERSION, INCOMPLETE_VERSION = 3, 4
_VAULT_ONLY_FIELDS = ("id", "term", "size")
_CHUNK_BYTES = 1 << 20
_MAX_SMALL_MEMBER_BYTES = 64 << 10  # maximum size in bytes of the members except the state


def verify(archive: Path) -> dict[str, Any]:
    """Verify the checksums of a snapshot of any server, and return its metadata. Raises InvalidRequest."""

    def discard(_name: str, _size: int, blocks: Iterator[bytes]) -> None:
        for _ in blocks:
            pass

    with rejecting_if_malformed():
        return read_members(archive, discard, allow_vault=True)[0]


@contextmanager
def rejecting_if_malformed(*other_errors: type[Exception]) -> Iterator[None]:
    """Convert the errors of ``read_members`` to InvalidRequest."""
    import tarfile

    errors: tuple[type[Exception], ...] = (tarfile.TarError, zlib.error, EOFError, OSError, ValueError, *other_errors)
    try:
        yield
    except errors as error:
        raise InvalidRequest(f"the file is not a snapshot, or is truncated: {error}") from None


def read_members(
    archive: Path, consume_state: Callable[[str, int, Iterator[bytes]], None], *, allow_vault: bool
) -> tuple[dict[str, Any], bytes, bytes]:
    """Verify the checksums, and return the metadata, the checksums and their sealed form.

    ``consume_state`` gets the name, size and content of the state before that is verified, and must read all of it.
    """
    import tarfile

    digest = hashlib.sha256()

    def blocks(content: IO[bytes]) -> Iterator[bytes]:
        while chunk := content.read(_CHUNK_BYTES):
            digest.update(chunk)
            yield chunk

    with tarfile.open(archive, "r|gz") as tar:
        raw = _read_small_member(tar, META)
        meta = _parse_meta(raw, allow_vault=allow_vault)
        member, content = _next_member(tar, STATE, DATABASE)
        if member.size != meta.get("state_size"):
            raise ValueError(f"{META} gives a different size for {member.name}")
        consume_state(member.name, member.size, blocks(content))
        sums, sealed = _read_small_member(tar, SUMS), _read_small_member(tar, SEALED)
    expected = f"{hashlib.sha256(raw).hexdigest()}  {META}\n{digest.hexdigest()}  {member.name}\n".encode()
    if sorted(sums.splitlines()) != sorted(expected.splitlines()):  # Vault writes them in any order
        raise InvalidRequest("the snapshot is damaged: its SHA-256 checksums do not match")
    return meta, sums, sealed


def incomplete_reason(meta: Mapping[str, Any]) -> str:
    """Return why the snapshot with this metadata is incomplete, or an empty string if it is complete."""
    if not meta.get("incomplete"):
        return ""
    count = meta.get("damaged_entries")
    causes = [f"{count} damaged {'entry' if count == 1 else 'entries'}"] if count else []
    if meta.get("damaged_pages"):
        causes.append("damaged pages, whose entries are missing")
    return f"the snapshot is incomplete, because the server's storage had {' and '.join(causes)}"


def read_meta(archive: Path | io.BytesIO) -> dict[str, Any]:
    """Return the unverified metadata of a snapshot, which is empty if it cannot be read."""
    import tarfile

    name, content = (None, archive) if isinstance(archive, io.BytesIO) else (archive, None)
    try:
        with tarfile.open(name, "r|gz", content) as tar:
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


def _parse_meta(raw: bytes, *, allow_vault: bool) -> dict[str, Any]:
    """Parse ``meta.json``. Raises InvalidRequest if it is a newer Caveau's, or Vault's without ``allow_vault``."""
    meta = loads(raw)
    if allow_vault and isinstance(meta, dict) and "Size" in meta:
        return {**{name: meta.get(name.title()) for name in ("index", "term", "version")}, "state_size": meta["Size"]}
    if isinstance(meta, dict) and "caveau" not in meta:
        raise InvalidRequest(
            "this is a snapshot of Vault or OpenBao: migrate it into an empty store with `caveau "
            "operator adopt`, as described in docs/moving.md"
        )
    if not isinstance(meta, dict) or not isinstance(meta.get("version"), int):
        raise InvalidRequest(f"the file is not a Caveau snapshot: {META} has no format version")
    if meta["version"] > INCOMPLETE_VERSION:
        raise InvalidRequest("the snapshot was written by a newer Caveau: upgrade this installation")
    return {name: value for name, value in meta.items() if name not in _VAULT_ONLY_FIELDS}
