"""A single node keeps a second copy of its keyring, which never makes replaced unseal keys valid again."""

import asyncio
import shutil
from contextlib import asynccontextmanager, suppress

import pytest
from caveau.common.errors import CaveauError
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.server.damage.stopped.keys import KeysDoNotFit
from caveau.server.damage.stopped.run import Declined
from caveau.server.seal.rekey import Rekey
from caveau.storage.encryption.seal_keys import KEYRING, SEAL_CONFIG, SEAL_KEYS, STORED_ROOT
from caveau.storage.location import Location
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.state_machine.unseal_copy import UNSEAL_COPY, UnsealCopy
from caveau.storage.raft.store import RaftStore
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.server.harness import Server
from caveau.tests.server.snapshots.snapshotting import put, restore, save, value
from caveau.tests.storage.damage.stores import flip

from .test_keys import static_seal
from .test_run import zero_page_of

pytestmark = pytest.mark.parametrize("kind", ["raft", "sqlite"])


@asynccontextmanager
async def opened(kind, path):
    if kind == "raft":
        engine = Driver("one", path, critical_keys=SEAL_KEYS)
        if not await asyncio.to_thread(path.exists):
            await engine.bootstrap("127.0.0.1:8201")
    store = RaftStore(engine) if kind == "raft" else SqliteStore(path)
    await store.open()
    try:
        yield store
    finally:
        await store.close()


def restart(location, batch=None):
    """Open and close the store, and return the entries for unsealing that it had."""

    async def run():
        async with opened("raft" if location.is_raft else "sqlite", location.directory) as store:
            if batch:
                await store.commit(batch)
            return {key: stored for key in SEAL_KEYS if (stored := await store.get(key))}

    return asyncio.run(run())


async def rekey(server):
    ceremony = Rekey(server.core.seal, "barrier")
    nonce = (await ceremony.init(secret_shares=1, secret_threshold=1))["nonce"]
    for key in server.keys:
        if (response := await ceremony.update(key, nonce)).get("complete"):
            break
    server.keys = response["keys_base64"]


def garble(location, *values):
    content = location.database.read_bytes()
    for stored in values:
        content = content.replace(stored, b"\x55" * len(stored))
    location.database.write_bytes(content)


def test_a_repair_needs_no_snapshot_for_a_destroyed_keyring(history, files, kind):
    location = files(kind)
    restart(location)  # as after an upgrade
    zero_page_of(location, history.entries[KEYRING], history.entries[STORED_ROOT])
    history.repair(location)
    assert all(history.stored(location)[key] == history.entries[key] for key in (KEYRING, STORED_ROOT, SEAL_CONFIG))
    assert history.run(location, lambda server: server.alive(history.root))


@pytest.mark.parametrize("key", [KEYRING, STORED_ROOT])
def test_neither_a_start_nor_a_repair_without_keys_discards_the_good_copy(history, files, kind, key):
    location = files(kind)
    restart(location)
    garble(location, history.entries[key])
    restart(location)
    with suppress(Declined):  # the digest may show the damage
        history.repair(location, keys=[], revoke=True)
    assert not history.repair(location).has_loss
    assert history.stored(location) == history.entries


def test_a_flipped_bit_is_repaired_at_startup(history, files, kind):
    location = files(kind)
    intact = restart(location)
    while intact[KEYRING] in location.database.read_bytes():
        flip(location.database, intact[KEYRING], 30)
    assert restart(location) == intact


def test_the_copy_follows_each_change_of_the_keys(tmp_path, kind):
    async def run():
        async with opened(kind, tmp_path / "data") as store:
            file = (await asyncio.to_thread(Location.find, tmp_path / "data")).side_file(UNSEAL_COPY)

            async def copied():
                rows = (await asyncio.to_thread(UnsealCopy.load, file)).rows
                assert rows == {key: stored for key in SEAL_KEYS if (stored := await store.get(key))}
                return rows[KEYRING]

            server = await Server(store).start(("kv-v2",))
            await put(server, "wifi", "old")
            first_keys, snapshot, keyrings = server.keys, await save(server), {await copied()}
            for path in ("sys/rotate", "sys/rotate/root", None):
                await (server.call("update", path) if path else rekey(server))
                keyrings.add(await copied())
            assert len(keyrings) == 4
            await restore(server, snapshot, force=True)
            await copied()
            server.keys = first_keys
            await server.unseal()
            assert await value(server, "wifi") == "old"
            await server.core.stop()
            migrated = Core(ServerConfig(), store, static_seal(), clock=server.clock)
            for key in first_keys:
                await migrated.seal.unseal(key, migrate=True)
            await migrated.seal.maintain()
            assert b"static" in await store.get(SEAL_CONFIG)
            await copied()
            await migrated.stop()

    asyncio.run(run())


@pytest.fixture
def rekeyed(history, files, kind, tmp_path):
    """Return the files of a server after a rekey, with the copy from before it. Also return the new unseal keys."""
    location = files(kind)
    restart(location)
    old_copy = shutil.copy(location.side_file(UNSEAL_COPY), tmp_path / "old")

    async def run(server):
        await rekey(server)
        return server.keys, server.store.copy()

    keys, entries = history.run(location, run)
    restart(location, entries)
    shutil.copy(old_copy, location.side_file(UNSEAL_COPY))
    return location, keys


@pytest.mark.parametrize("damaged", [KEYRING, STORED_ROOT])
def test_a_repair_rejects_the_old_keys_of_an_outdated_copy(history, rekeyed, damaged):
    location, _ = rekeyed
    garble(location, history.stored(location)[damaged])
    with pytest.raises(CaveauError, match=r"these keys decrypt neither|root key .* is damaged"):
        history.repair(location)


def test_the_next_start_replaces_an_outdated_copy(history, rekeyed):
    location, keys = rekeyed
    current = restart(location)
    zero_page_of(location, current[KEYRING], current[STORED_ROOT])
    with pytest.raises(KeysDoNotFit):
        history.repair(location)
    assert history.repair(location, keys=keys).was_decrypted


def test_a_repair_advises_a_rekey_if_nothing_shows_whether_the_copy_is_outdated(history, rekeyed):
    location, _ = rekeyed
    for file in location.directory.glob("*.wal"):
        file.unlink()
    zero_page_of(location, *(history.stored(location)[key] for key in (KEYRING, STORED_ROOT)))
    outcome = history.repair(location)
    assert (outcome.needs_rekey, outcome.needs_alarm) == (True, True)
