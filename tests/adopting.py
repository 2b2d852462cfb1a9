"""Takes over small data of an old server, which tests give as decoded entries."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from caveau.server.adoption.old_server import OldServer
from caveau.server.adoption.report import Report
from caveau.server.adoption.takeover import take_over
from caveau.storage.vault_data import Copy, OldBarrier
from caveau.tests.server.harness import Server

AWARE_UUID = "aware-uuid"
BATCH_KEY = bytes(range(32))
"""Encrypts the batch tokens of the old server, with term 1."""


class Entries(Copy):
    """Entries in memory: reading a file would block the event loop."""

    def __init__(self, entries: Mapping[str, bytes]) -> None:
        self._entries = dict(sorted(entries.items()))

    def get(self, key: str) -> bytes | None:
        return self._entries.get(key)

    def keys(self, prefix: str = "") -> Iterator[str]:
        return (key for key in self._entries if key.startswith(prefix))

    def names(self, prefix: str = "") -> list[str]:
        inside = (key.removeprefix(prefix).partition("/") for key in self.keys(prefix))
        return list(dict.fromkeys(name + slash for name, slash, _ in inside))


class PlainBarrier(OldBarrier):
    """The entries are not encrypted."""

    def __init__(self, copy: Copy) -> None:
        self._copy = copy
        self.keys = {1: BATCH_KEY}

    def get(self, key: str) -> bytes | None:
        return self._copy.get(key)


async def adopt(server: Server, entries: Mapping[str, Any], *, server_version: str = "2.5.0") -> Report:
    """Let ``server`` take over the entries of an old one: see ``old_server``."""
    return await take_over(old_server(entries, server_version), server.tenant)


def old_server(entries: Mapping[str, Any], server_version: str = "2.5.0") -> OldServer:
    """An old server with these entries, by their full keys. Values other than bytes become JSON. Version 1 is Vault,
    and 2 is OpenBao."""
    stored = {key: value if isinstance(value, bytes) else json.dumps(value).encode() for key, value in entries.items()}
    copy = Entries({f"core/versions/{server_version}": b"{}", **stored})
    return OldServer(copy, PlainBarrier(copy))


async def adopt_mount(
    server: Server, kind: str, entries: Mapping[str, Any], *, table: str = "mounts",
    server_version: str = "2.5.0", **options: str,
) -> Report:  # fmt: skip
    """Take over one mount of the type ``kind``, which is also its path, with these ``options``. The keys of ``entries``
    are relative to its data."""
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
        _field(number, each)
        for number, value in fields.items()
        for each in (value if isinstance(value, list) else [value])
    )


def _field(number: int, value: Value) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value % (1 << 64))
    raw = value.encode() if isinstance(value, str) else value if isinstance(value, bytes) else protobuf(value)
    return varint(number << 3 | 2) + varint(len(raw)) + raw


def varint(number: int) -> bytes:
    """A number of a protocol buffer, with 7 bits in each byte."""
    found = bytearray()
    while number > 127:
        found.append(number & 127 | 128)
        number >>= 7
    return bytes([*found, number])
