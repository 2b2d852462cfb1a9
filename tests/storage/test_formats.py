"""This version reads everything that older versions stored. ``formats/`` holds stores of each format."""

import asyncio
import gzip
import json
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from caveau.server.config import StorageConfig
from caveau.server.process.parts import make_store
from caveau.storage.raft.interface import Server as Member
from caveau.storage.raft.repair import force
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving
from caveau.tests.server.snapshots.snapshotting import on_disk, restore
from caveau.tests.support.postgresql import Cluster

from .formats.content import KINDS, Client

FORMATS = Path(__file__).parent / "formats"
Options = dict[str, str]


def unpack(archive: Path, folder: Path) -> None:
    with tarfile.open(archive) as tar:
        tar.extractall(folder)


def sqlite(stored: Path, folder: Path, _: pytest.FixtureRequest) -> Options:
    unpack(stored / "sqlite.tar.xz", folder)
    return {"path": str(folder)}


def raft(stored: Path, folder: Path, _: pytest.FixtureRequest) -> Options:
    unpack(stored / "raft.tar.xz", folder)
    return {"path": str(folder), "node_id": "a"}


def member(stored: Path, folder: Path, _: pytest.FixtureRequest) -> Options:
    """Unpack one member of a three-node cluster, and recover it as a single-node cluster."""
    unpack(stored / "member.tar.xz", folder)
    force(folder, [Member("b", "127.0.0.1:8201")])
    return {"path": str(folder), "node_id": "b"}


def postgresql(stored: Path, folder: Path, request: pytest.FixtureRequest) -> Options:
    database: Cluster = request.getfixturevalue("postgresql")
    name = database.create_database()
    database.load(name, gzip.decompress((stored / "postgresql.sql.gz").read_bytes()).decode())
    return {"connection_url": database.url(name)}


@pytest.fixture(params=["1", "2"])
def stored(request: pytest.FixtureRequest) -> Path:
    """The directory with the stores of one format."""
    return FORMATS / request.param


@pytest.fixture
def generated_values(stored: Path) -> dict[str, dict[str, str]]:
    """The values needed to unseal each store and verify its contents."""
    values: dict[str, dict[str, str]] = json.loads((stored / "made.json").read_text())
    return values


async def verify_server(server: Server, generated: dict[str, str]) -> None:
    """Unseal ``server`` and verify all the sample data."""
    server.keys, server.root = [generated["key"]], generated["root"]
    server.clock.now = float(generated["time"]) + 1
    await server.unseal()
    async with serving(server) as http:

        async def send(verb: str, path: str, body: object, headers: dict[str, str]) -> tuple[int, Any]:
            response = await http.request(verb, path, body, headers.pop("x-vault-token"), **headers)
            return response.status, response.json if response.body else None

        client = Client(send, server.root, server.clock.time, generated)
        for kind in KINDS:
            await kind.verify(client)
    await server.core.storage_monitor.verify()
    assert (server.core.storage_monitor.last_error, server.core.storage_monitor.findings()) == ("", [])


@pytest.mark.parametrize("kind", [sqlite, raft, member, postgresql])
def test_an_old_store_is_fully_readable(
    kind: Callable[..., Options],
    stored: Path,
    generated_values: dict[str, dict[str, str]],
    tmp_path: Path,
    request: pytest.FixtureRequest,
) -> None:
    type_ = "raft" if kind is member else kind.__name__
    physical = make_store(StorageConfig(type=type_, options=kind(stored, tmp_path / "data", request)))

    async def run() -> None:
        await physical.open()
        server = Server(physical)
        try:
            await verify_server(server, generated_values[kind.__name__])
        finally:
            await server.core.stop()
            await physical.close()

    asyncio.run(run())


async def test_an_old_snapshot_is_fully_restored(
    stored: Path, generated_values: dict[str, dict[str, str]], tmp_path: Path
) -> None:
    content = await asyncio.to_thread((stored / "snapshot.snap").read_bytes)
    async with on_disk("sqlite", tmp_path, start=False) as server:
        await restore(server, content, force=True, token="")
        await verify_server(server, generated_values["sqlite"])
