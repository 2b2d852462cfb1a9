"""While a large revocation is unfinished, a single marker keeps its tokens invalid. Losing it must not revive them."""

from dataclasses import replace

import pytest
from caveau.framework.concurrency import tasks
from caveau.server.access.tokens.entry import TokenEntry
from caveau.server.access.tokens.token_trees import DISABLED_MOUNTS_PREFIX, FRONTIER_PREFIX
from caveau.server.mounts.layout import ROOT
from caveau.tests.server.damaging import damage
from caveau.tests.server.maintenance.integrity.test_damaged_entries import repair, verify
from caveau.tests.storage.repair.stores import overwrite
from caveau.tests.support.waiting import eventually

from .test_run import zero_page_of

each_marker = pytest.mark.parametrize("prefix", [FRONTIER_PREFIX, DISABLED_MOUNTS_PREFIX], ids=["tree", "mount"])


async def begin_revocation(server, prefix):
    """Revoke a token without deleting it. Return the token, and the storage key of the marker under ``prefix``."""
    tokens, store = server.tenant.tokens, server.tenant.store
    await tasks.cancel_and_wait(server.tenant.namespaces._revoker)
    entry = TokenEntry("", ("default",), "auth/old/login", server.clock.time())._replace(creation_ttl=3600)
    parent, _ = await store.run(lambda txn: tokens.create(txn, entry))
    _, token = await store.run(lambda txn: tokens.create(txn, entry._replace(parent=parent.key)))
    assert await server.alive(token)

    async def revoke(txn):
        if prefix == FRONTIER_PREFIX:
            await tokens.trees.revoke(txn, parent.key, limit=0)
        else:
            tokens.disabled.add(txn, ROOT, "auth/old/", server.clock.time())

    await store.run(revoke)
    (name,) = await store.list(prefix)
    return token, prefix + name


async def assert_revocation_finishes(server, token):
    assert not await server.alive(token)
    tokens = server.tenant.tokens
    server.clock.advance(60)
    server.tenant.namespaces.expiry_index.wakeup.set()
    await eventually(lambda: not tokens.is_revoking)
    assert await tokens.by_key(server.tenant.store, tokens.hash(token)) is None


def stop_during_revocation(history, files, prefix):
    async def begin(server):
        return *await begin_revocation(server, prefix), server.store.copy()

    return history.run(files("sqlite"), begin)


@each_marker
def test_the_repair_of_a_running_server_does_not_discard_a_marker(history, files, prefix):
    async def check(server):
        token, marker = await begin_revocation(server, prefix)
        await damage(server, marker)
        await verify(server)
        await repair(server, discard=True)
        await assert_revocation_finishes(server, token)

    history.run(files("sqlite"), check)


@each_marker
@pytest.mark.parametrize("first_without_keys", [False, True])
def test_an_offline_repair_writes_a_damaged_marker_again(history, files, tmp_path, prefix, first_without_keys):
    token, marker, entries = stop_during_revocation(history, files, prefix)
    location = replace(history, batches=[entries]).write("sqlite", tmp_path / "damaged")
    overwrite(location.database, entries[marker], bytes(len(entries[marker])))
    if first_without_keys:
        history.repair(location, keys=[])
    history.repair(location)
    history.run(location, lambda server: assert_revocation_finishes(server, token))


@pytest.mark.slow
def test_a_marker_on_a_lost_page_is_inferred_from_a_token_without_its_parent(history, files, tmp_path):
    token, marker, entries = stop_during_revocation(history, files, FRONTIER_PREFIX)
    padding = {f"{ROOT.prefix}sys/token/{name}/{number:03}": bytes(200) for name in "ef" for number in range(100)}
    location = replace(history, batches=[entries | padding]).write("sqlite", tmp_path / "damaged")
    zero_page_of(location, entries[marker])
    history.repair(location)
    history.run(location, lambda server: assert_revocation_finishes(server, token))


@pytest.mark.slow
def test_a_child_is_revoked_with_its_parent_after_the_page_with_their_link_was_lost(history, files, tmp_path):
    async def create(server):
        tokens, store = server.tenant.tokens, server.tenant.store
        entry = TokenEntry("", ("default",), "auth/old/login", server.clock.time())._replace(creation_ttl=3600)
        parent, _ = await store.run(lambda txn: tokens.create(txn, entry))
        child, token = await store.run(lambda txn: tokens.create(txn, entry._replace(parent=parent.key)))
        return parent.key, tokens.children(parent.key) + child.key, token, server.store.copy()

    async def check(server):
        assert await server.alive(token)
        await server.tenant.store.run(lambda txn: server.tenant.tokens.trees.revoke(txn, parent_key))
        assert not await server.alive(token)

    parent_key, pointer, token, entries = history.run(files("sqlite"), create)
    padding = {f"{ROOT.prefix}sys/token/{name}/{number:03}": bytes(200) for name in "pq" for number in range(100)}
    location = replace(history, batches=[entries | padding]).write("sqlite", tmp_path / "damaged")
    zero_page_of(location, entries[pointer])
    history.repair(location)
    history.run(location, check)
