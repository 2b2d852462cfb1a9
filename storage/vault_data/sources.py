"""Reads the entries of an old server from a snapshot, or from the directory of a stopped server."""

import hashlib
import json
import os
import tarfile
import zlib
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import IO

from ...common.host.paths import exists, is_directory
from ..snapshots.entry_stream import decode_entries
from .bbolt import Bolt
from .unreadable import Unreadable

_BLOCK_BYTES = 1 << 20


def read_old_entries(path: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the keys and encrypted values in a snapshot file, a ``storage "file"`` directory or a Raft directory.

    The Raft log is not included (see ``raft_log``). Raises Unreadable if the data cannot be read.
    """
    try:
        if not is_directory(path):
            yield from _read_snapshot(path)
        elif exists(path / "vault.db"):
            yield from _read_bolt_database(path / "vault.db")
        elif is_directory(path / "core"):
            yield from _read_file_storage(path)
        else:
            raise Unreadable(
                f"{path} contains neither a vault.db file nor a core directory: specify the path from the old server's "
                "storage block. If that block is neither raft nor file (for example, pebbledb), first copy the data to "
                "raft storage with the old server's 'operator migrate' command"
            )
    except PermissionError as error:
        raise Unreadable(
            f"{error.filename} cannot be read: run this command as root, or as the old server's user"
        ) from None
    except OSError as error:
        raise Unreadable(f"{error.filename or path} cannot be read: {error.strerror or error}") from None


def _read_snapshot(path: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the entries of an ``operator raft snapshot save`` file, and then verify its checksum."""
    hashed, sums = "", b""
    try:
        with tarfile.open(path, "r|gz") as archive:
            for member in archive:
                file = archive.extractfile(member)
                if file is None:
                    continue
                if member.name == "meta.json" and b'"caveau":' in file.read(_BLOCK_BYTES):
                    raise Unreadable(
                        f"{path} is a snapshot of Caveau: restore it with `caveau operator raft snapshot restore`"
                    )
                if member.name == "state.bin":
                    digest = hashlib.sha256()
                    for key, value in decode_entries(_blocks(file, digest)):
                        yield key.decode(errors="surrogateescape"), value
                    hashed = digest.hexdigest()
                elif member.name == "SHA256SUMS":
                    sums = file.read(_BLOCK_BYTES)
    except (tarfile.TarError, EOFError, zlib.error, ValueError) as error:
        raise Unreadable(f"{path} is not a complete snapshot of Vault or OpenBao: {error}") from None
    if not hashed:
        raise Unreadable(f"{path} is not a snapshot of Vault or OpenBao")
    if f"{hashed}  state.bin".encode() not in sums:
        raise Unreadable(f"{path} is damaged: its checksum is wrong")


def _blocks(file: IO[bytes], digest: hashlib._Hash) -> Iterator[bytes]:
    """Yield a file's content in blocks, updating ``digest`` with each."""
    while block := file.read(_BLOCK_BYTES):
        digest.update(block)
        yield block


def _read_bolt_database(path: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the entries of a Raft node's ``vault.db``."""
    try:
        with closing(Bolt(path)) as database:
            for key, value in database.items(b"data"):
                yield key.decode(errors="surrogateescape"), value
    except ValueError as error:
        raise Unreadable(f"{path}: {error}") from None


def _read_file_storage(directory: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the entries of a ``storage "file"`` directory, where the key ``a/b/c`` is the JSON file ``a/b/_c``."""

    def reraise(error: OSError) -> None:
        raise error

    for parent, _, names in os.walk(directory, onerror=reraise):
        for name in names:
            file = Path(parent) / name
            if not name.startswith("_") or not (raw := file.read_bytes()).strip():
                continue
            try:
                value = b64decode(json.loads(raw)["Value"])
            except ValueError, KeyError, TypeError:
                if name.endswith(".temp"):  # a write that was interrupted
                    continue
                raise Unreadable(f"{file} is damaged: it is not an entry of Vault's storage") from None
            yield str(file.relative_to(directory).with_name(name[1:])), value
