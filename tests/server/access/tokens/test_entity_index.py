"""The migration that completes the index of tokens by entity runs once, and no revocation misses a token."""

import asyncio

import orjson
import pytest
from caveau.common.errors import StoreError
from caveau.server import version_history
from caveau.server.access.tokens import entity_index
from caveau.server.mounts.layout import ENTITY_INDEX_KEY, TOKEN_SALT_KEY
from caveau.tests.server.damage.test_damaged_entries import repair, verify
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, log_in
from caveau.tests.server.snapshots.snapshotting import on_disk, restore, save
from caveau.tests.support.waiting import eventually

PREFIX = "namespaces/root/"
INDEX = f"{PREFIX}sys/token/entity/"


@pytest.fixture
async def server(monkeypatch):
    """Ann has three tokens without index entries. ``scans`` has the prefix of each scan."""
    server = await Server().start()
    server.scans, find = [], entity_index._find_unindexed
    await log_in_without_index(server)

    def count_scan(view, prefix):
        server.scans.append(prefix)
        return find(view, prefix)

    monkeypatch.setattr(entity_index, "_find_unindexed", count_scan)
    monkeypatch.setattr(entity_index, "_BATCH_SIZE", 2)
    yield server
    await server.core.stop()


async def log_in_without_index(server):
    server.ann = await add_user(server, "ann")
    server.tokens = [await log_in(server, "ann") for _ in range(3)]
    await lose_index(server)


async def lose_index(server):
    await server.tenant.store.change(dict.fromkeys(await server.keys_stored(INDEX)))


async def restart(server):
    await server.seal()
    await server.unseal()


async def count_sessions(server):
    return len((await server.call("read", f"identity/entity/id/{server.ann}/sessions")).data["sessions"])


async def migrate(server):
    assert await count_sessions(server) == 3
    await eventually(lambda: server.store.get(ENTITY_INDEX_KEY))


async def assert_revocation_finds_all(server):
    await server.call("update", f"identity/entity/id/{server.ann}/sessions/revoke", {"all": True})
    await server.reap()
    assert [await server.alive(token) for token in server.tokens] == [False] * 3
    assert len(await server.keys_stored(f"{PREFIX}sys/token/id/")) == 1  # the root token


def pause_after_first_batch(monkeypatch):
    """Return an event that is set at the pause, and one that ends it."""
    paused, resume, add_entries = asyncio.Event(), asyncio.Event(), entity_index._add_entries

    async def add_later(prefix, entity_id, keys, txn):
        if len(keys) == 1:
            paused.set()
            await resume.wait()
        await add_entries(prefix, entity_id, keys, txn)

    monkeypatch.setattr(entity_index, "_add_entries", add_later)
    return paused, resume


async def test_the_next_leader_does_not_scan_again(server):
    await migrate(server)
    await restart(server)
    assert await count_sessions(server) == 3
    await assert_revocation_finds_all(server)
    assert server.scans == [PREFIX]


async def test_each_namespace_is_migrated_separately(server):
    await migrate(server)
    before = await server.store.get(ENTITY_INDEX_KEY)
    await server.tenant.namespaces.tokens.by_entity.complete(server.tenant.store, "namespaces/other/")

    async def is_recorded():
        return await server.store.get(ENTITY_INDEX_KEY) != before

    await eventually(is_recorded)
    await restart(server)
    for prefix in (PREFIX, "namespaces/other/"):
        await server.tenant.namespaces.tokens.by_entity.complete(server.tenant.store, prefix)
    assert server.scans == [PREFIX, "namespaces/other/"]


async def test_an_interrupted_migration_runs_again(server, monkeypatch):
    paused, resume = pause_after_first_batch(monkeypatch)
    await count_sessions(server)
    await paused.wait()
    assert len(await server.keys_stored(INDEX)) == 2
    assert len(await server.tenant.namespaces.tokens.by_entity.keys(server.tenant.store, PREFIX, [server.ann])) == 3
    await restart(server)
    resume.set()
    await assert_revocation_finds_all(server)


async def test_a_revocation_does_not_wait_for_the_migration_and_leaves_no_entries(server, monkeypatch):
    paused, resume = pause_after_first_batch(monkeypatch)
    await count_sessions(server)
    await paused.wait()
    await assert_revocation_finds_all(server)
    resume.set()
    await eventually(lambda: server.store.get(ENTITY_INDEX_KEY))
    assert not await server.keys_stored(INDEX)


async def test_a_failed_migration_is_reported_and_does_not_weaken_a_revocation(server, monkeypatch):
    async def fail(*arguments):
        raise StoreError("the disk is full")

    monkeypatch.setattr(entity_index, "_add_entries", fail)
    await count_sessions(server)
    await eventually(lambda: server.core.problems.of_kind("maintenance"))
    await assert_revocation_finds_all(server)
    assert await server.store.get(ENTITY_INDEX_KEY) is None


async def test_an_upgrade_does_not_scan_again(server, monkeypatch):
    await migrate(server)
    monkeypatch.setattr(version_history, "_RUNNING_VERSION", "2.0.0+caveau.other")
    await restart(server)
    await assert_revocation_finds_all(server)
    assert server.scans == [PREFIX]


async def test_the_record_of_release_0_9_does_not_count(server):
    """Its field is a digest of the version history. Release 0.8.0 has repaired stores without deleting the record."""
    await server.tenant.store.change({ENTITY_INDEX_KEY: orjson.dumps({"0" * 64: [PREFIX]})})
    await restart(server)
    await assert_revocation_finds_all(server)


async def test_a_restored_snapshot_is_migrated_again(tmp_path):
    async with on_disk("sqlite", tmp_path / "data") as server:
        await log_in_without_index(server)
        await migrate(server)
        await lose_index(server)
        await restore(server, await save(server))
        await assert_revocation_finds_all(server)


@pytest.mark.parametrize("is_restarted", [True, False])
@pytest.mark.parametrize("suffix", [TOKEN_SALT_KEY, ENTITY_INDEX_KEY])
async def test_a_repair_resets_the_migration(server, suffix, is_restarted):
    await migrate(server)
    await lose_index(server)
    await damage(server, suffix)
    await verify(server)
    assert await repair(server)
    assert await verify(server) == []
    if is_restarted:
        await restart(server)
    await assert_revocation_finds_all(server)


async def test_a_scan_from_before_a_reset_is_not_recorded(server, monkeypatch):
    paused, resume = pause_after_first_batch(monkeypatch)
    await count_sessions(server)
    await paused.wait()
    await lose_index(server)
    index = server.tenant.namespaces.tokens.by_entity
    await server.tenant.store.run(index.reset)
    resume.set()
    await eventually(lambda: not index._scans[PREFIX].unindexed)
    await restart(server)
    await assert_revocation_finds_all(server)


async def test_a_reset_conflicts_with_a_record_that_is_about_to_be_committed(server):
    index, scan = server.tenant.namespaces.tokens.by_entity, entity_index._Scan(PREFIX, 0, {})

    async def record_and_reset(txn):
        await index._record(scan, txn)
        if not index._resets:
            await server.tenant.store.run(index.reset)

    await server.tenant.store.run(record_and_reset)
    assert await server.store.get(ENTITY_INDEX_KEY) is None


@pytest.mark.parametrize("is_acknowledged", [True, False])
async def test_the_record_does_not_count_after_writes_were_lost(server, is_acknowledged):
    await migrate(server)
    await lose_index(server)
    await restart(server)
    await server.core.lost_writes.raise_alarm(server.clock.time())
    if is_acknowledged:
        await server.call("delete", "sys/storage/lost-writes")
    await assert_revocation_finds_all(server)


async def test_a_token_that_was_unreadable_during_the_scan_is_found_by_the_next_leader(server):
    key = f"{PREFIX}sys/token/id/{server.tenant.namespaces.tokens.hash(server.tokens[0])}"
    intact = await server.store.get(key)
    await damage(server, key)
    assert await count_sessions(server) == 2
    await verify(server)
    await server.store.commit({key: intact})  # as when a node is healed from a peer
    assert await verify(server) == []
    await restart(server)
    await assert_revocation_finds_all(server)
