"""Helpers that migrate small Vault or OpenBao data sets, which tests provide as decoded storage entries."""

import json
from collections.abc import Iterator, Mapping
from typing import Any

from caveau.server.offline.adoption.migration import migrate_server
from caveau.server.offline.adoption.old_server import OldServer
from caveau.server.offline.adoption.report import Report
from caveau.storage.vault_data import EntryCopy, OldBarrier
from caveau.tests.server.harness import Server

AWARE_UUID = "aware-uuid"
BATCH_KEY = bytes(range(32))
"""The key (term 1) that encrypts the old server's batch tokens."""


class InMemoryCopy(EntryCopy):
    """An in-memory storage copy. Reading a file would block the event loop."""

    def __init__(self, entries: Mapping[str, bytes]) -> None:
        self._entries = dict(sorted(entries.items()))

    def get(self, key: str) -> bytes | None:
        return self._entries.get(key)

    def keys(self, prefix: str = "") -> Iterator[str]:
        return (key for key in self._entries if key.startswith(prefix))

    def names(self, prefix: str = "") -> list[str]:
        parts = (key.removeprefix(prefix).partition("/") for key in self.keys(prefix))
        return list(dict.fromkeys(name + slash for name, slash, _ in parts))


class PlainBarrier(OldBarrier):
    """A barrier whose entries are not encrypted."""

    def __init__(self, copy: EntryCopy) -> None:
        self._copy = copy
        self.keys = {1: BATCH_KEY}

    def get(self, key: str) -> bytes | None:
        return self._copy.get(key)


async def adopt(server: Server, entries: Mapping[str, Any], *, server_version: str = "2.5.0") -> Report:
    """Migrate the entries of an old server into ``server``. See ``old_server`` for their format."""
    return await migrate_server(old_server(entries, server_version), server.tenant)


def old_server(entries: Mapping[str, Any], server_version: str = "2.5.0") -> OldServer:
    """Return an old server with these entries, keyed by full storage key.

    Values other than bytes are encoded as JSON. Version 1.x is Vault, and 2.x is OpenBao.
    """
    stored = {key: value if isinstance(value, bytes) else json.dumps(value).encode() for key, value in entries.items()}
    copy = InMemoryCopy({f"core/versions/{server_version}": b"{}", **stored})
    return OldServer(copy, PlainBarrier(copy))


async def adopt_mount(
    server: Server, kind: str, entries: Mapping[str, Any], *, table: str = "mounts",
    server_version: str = "2.5.0", **options: str,
) -> Report:  # fmt: skip
    """Migrate one mount of type ``kind``, which is also its path, with these ``options``.

    The keys of ``entries`` are relative to the storage of the mount.
    """
    folder = "auth" if table == "auth" else "logical"
    mount = {
        "table": table, "path": f"{kind}/", "type": kind, "uuid": f"{kind}-uuid", "accessor": f"{kind}_12345678",
        "backend_aware_uuid": AWARE_UUID, "options": options or None, "config": {},
    }  # fmt: skip
    data = {f"{folder}/{kind}-uuid/{key}": value for key, value in entries.items()}
    return await adopt(server, {f"core/{table}/{kind}-uuid": mount, **data}, server_version=server_version)


Value = int | str | bytes | Mapping[int, Any] | list[Any]


def protobuf(fields: Mapping[int, Value]) -> bytes:
    """Serialize a Protocol Buffers message. Lists are repeated fields, and mappings are nested messages.

    Fixtures give field numbers instead of using the server's definitions, so that a wrong number there fails a test.
    """
    return b"".join(
        _encode_field(number, item)
        for number, value in fields.items()
        for item in (value if isinstance(value, list) else [value])
    )


def _encode_field(number: int, value: Value) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value % (1 << 64))
    raw = value.encode() if isinstance(value, str) else value if isinstance(value, bytes) else protobuf(value)
    return varint(number << 3 | 2) + varint(len(raw)) + raw


def varint(number: int) -> bytes:
    """Encode a number as a Protocol Buffers varint, with 7 bits in each byte."""
    encoded = bytearray()
    while number > 127:
        encoded.append(number & 127 | 128)
        number >>= 7
    return bytes([*encoded, number])
