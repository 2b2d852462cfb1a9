"""The scrub reads what a running server needs only for its next start: the Raft log and the seal's entries."""

import asyncio
from contextlib import closing

import pytest
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.seal.init import initialize
from caveau.server.seal.root_key import RECOVERY_KEY, SEAL_CONFIG, STORED_ROOT
from caveau.server.seal.shares import ShareConfig
from caveau.storage.raft.log.disk import Directory
from caveau.storage.raft.log.scrub import find_damaged_segments
from caveau.storage.raft.log.wal import Entry, Wal, segment_name
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.static import StaticSeal
from caveau.tests.server.harness import Server
from caveau.tests.server.snapshots.snapshotting import on_disk, put, restore, save, value
from caveau.tests.storage.damage.stores import contents, flip, overwrite

from .test_damaged_entries import data, repair, verify

SEGMENT_BYTES = 256 << 10


def append(wal, indexes, term=1):
    for index in indexes:
        wal.append(Entry(b"entry %04d" % index + b"." * 20_000, index, term))
        wal.flush()


@pytest.fixture
def wal(tmp_path):
    """Yield an open log with the entries 1 to 30 in three segments."""
    with closing(Directory(tmp_path)) as disk, closing(Wal(disk, SEGMENT_BYTES)) as wal:
        wal.open()
        append(wal, range(1, 31))
        yield wal


DAMAGE = {
    "segment header": lambda file: flip(file, 9),
    "record header": lambda file: flip(file, b"entry ", -4),
    "payload": lambda file: flip(file, b"entry ", 15_000),
    "dropped write": lambda file: overwrite(file, file.read_bytes().rindex(b"entry ") - 36, bytes(20_100)),
    "truncated": lambda file: file.write_bytes(file.read_bytes()[:30_000]),
    "missing": lambda file: file.unlink(),
}


@pytest.mark.parametrize("number", [1, 3])
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_segment_is_found(wal, tmp_path, damage, number):
    DAMAGE[damage](tmp_path / segment_name(number))
    assert list(find_damaged_segments(tmp_path, wal, lambda: False)) == [tmp_path / segment_name(number)]


@pytest.mark.parametrize("at_pause", [0, 2, 4, 6])
@pytest.mark.parametrize("change", ["append", "truncate", "compact", "reset", "set aside"])
def test_a_log_that_changes_during_the_check_is_not_damaged(wal, tmp_path, change, at_pause):
    pauses = []

    def pause():
        pauses.append(None)
        if len(pauses) != at_pause + 1:
            return False
        if change == "set aside":
            wal.close()
            for segment in tmp_path.glob("*.wal"):
                segment.unlink()
            return False
        if change == "reset":
            wal.reset(Entry(b"base", 30, 2))
        append(wal, range(5 if change == "truncate" else 31, 45), term=2)
        if change in ("compact", "reset"):
            wal.compact(44)
            append(wal, range(45, 100), term=2)  # overwrites the recycled segments
        return False

    assert find_damaged_segments(tmp_path, wal, pause) == {}
    assert len(pauses) > at_pause


def test_a_write_that_is_not_durable_yet_is_not_checked(wal, tmp_path):
    number, offset = wal.durable_end
    overwrite(tmp_path / segment_name(number), offset, b"half of a record")
    assert find_damaged_segments(tmp_path, wal, lambda: False) == {}


async def test_a_running_node_reports_its_damaged_log_and_keeps_serving(tmp_path):
    async with on_disk("raft", tmp_path) as server:
        await put(server, "wifi", "1")
        assert await verify(server) == []
        segment = tmp_path / segment_name(1)
        await asyncio.to_thread(flip, segment, b"versions/wifi")
        before = (await asyncio.to_thread(contents, tmp_path))[segment.name]
        assert await verify(server) == [str(segment)]
        assert (await asyncio.to_thread(contents, tmp_path))[segment.name] == before
        assert "restart the node" in (await data(server, "sys/storage/verify"))["problems"][0]["detail"]
        assert (await data(server, "sys/health"))["storage_damaged"] is True
        await put(server, "wifi", "2")
        assert await value(server, "wifi") == "2"
        await asyncio.to_thread(flip, segment, b"rersions/wifi")
        assert await verify(server) == []


@pytest.fixture
async def server():
    server = await Server().start(())
    yield server
    await server.seal()


def damaged_keys(server):
    return [finding.subject for finding in server.core.storage_health.findings("entry")]


async def test_every_flipped_bit_in_the_seal_configuration_is_found(server):
    intact = await server.store.get(SEAL_CONFIG)
    for bit in range(8 * len(intact)):
        damaged = bytearray(intact)
        damaged[bit // 8] ^= 1 << bit % 8
        await server.store.commit({SEAL_CONFIG: bytes(damaged)})
        await server.core.storage_monitor.seal_check.run()
        assert damaged_keys(server) == [SEAL_CONFIG], damaged
        assert await server.core.storage_monitor.seal_check.repair_config()
        await server.core.storage_monitor.seal_check.run()
        assert (damaged_keys(server), await server.store.get(SEAL_CONFIG)) == ([], intact)


@pytest.mark.parametrize("key", [SEAL_CONFIG, STORED_ROOT])
async def test_a_missing_entry_of_the_seal_is_found_and_repaired(server, key):
    await server.store.commit({key: None})
    assert len(await verify(server)) == 1
    assert list((await repair(server)).values()) == ["repaired"]
    assert await verify(server) == []
    await server.seal()
    await server.unseal()


async def test_a_rekey_is_not_damage(server):
    started = await data(server, "sys/seal-status")
    await server.core.seal.root_key.replace_seal_key(bytes(32), ShareConfig(7, 4), {})
    assert (await data(server, "sys/seal-status"))["t"] == 4 != started["t"]
    assert await verify(server) == []


async def test_an_invalid_configuration_is_found_after_a_rekey(server):
    await server.core.seal.root_key.replace_seal_key(bytes(32), ShareConfig(5, 3), {})
    await server.store.commit({SEAL_CONFIG: (await server.store.get(SEAL_CONFIG)).replace(b":3", b":7")})
    assert await verify(server) == ["the seal configuration"]
    assert await repair(server) == {}  # the configuration from before the rekey would be wrong


async def test_a_damaged_recovery_key_is_found():
    server = Server()
    seal = SealGroup({"static": StaticSeal("a", {"a": bytes(32)})})
    server.core = Core(ServerConfig(), server.store, seal, clock=server.clock)
    server.root = (await initialize(server.core.seal, recovery_shares=3, recovery_threshold=2))["root_token"]
    try:
        assert await verify(server) == []
        intact = await server.store.get(RECOVERY_KEY)
        await server.store.commit({RECOVERY_KEY: intact[:-9] + bytes([intact[-9] ^ 1]) + intact[-8:]})
        await verify(server)
        assert damaged_keys(server) == [RECOVERY_KEY]
    finally:
        await server.seal()


async def test_a_shamir_seal_ignores_a_leftover_recovery_key(server):
    """An offline repair can take it from a snapshot from before a seal migration. Nothing could replace it."""
    await server.store.commit({RECOVERY_KEY: await StaticSeal("a", {"a": bytes(32)}).wrap(bytes(32))})
    assert await verify(server) == []


async def test_a_restore_that_corrects_the_seal_configuration_is_not_damage(tmp_path):
    async with on_disk("sqlite", tmp_path / "caveau.sqlite3") as server:
        snapshot, intact = await save(server), await server.store.get(SEAL_CONFIG)
        await server.seal()
        await server.store.commit({SEAL_CONFIG: intact.replace(b'"version":1', b'"version":3')})
        await server.unseal()  # the server takes the damaged configuration as intact
        await restore(server, snapshot)
        assert await verify(server) == []
        assert await server.store.get(SEAL_CONFIG) == intact
