"""While a large revocation is unfinished, a single marker keeps its tokens invalid. Losing it must not revive them."""

from dataclasses import replace

import pytest
from caveau.framework.concurrency import tasks
from caveau.server.access.tokens.entry import TokenEntry
from caveau.server.access.tokens.token_trees import DISABLED_MOUNTS_PREFIX, FRONTIER_PREFIX
from caveau.server.mounts.layout import ROOT
from caveau.tests.server.damage.test_damaged_entries import repair, verify
from caveau.tests.server.damaging import damage
from caveau.tests.storage.damage.stores import overwrite
from caveau.tests.support.waiting import eventually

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
def test_an_offline_repair_writes_a_damaged_marker_again(history, files, tmp_path, prefix):
    token, marker, entries = stop_during_revocation(history, files, prefix)
    location = replace(history, batches=[entries]).write("sqlite", tmp_path / "damaged")
    overwrite(location.database, entries[marker], bytes(len(entries[marker])))
    history.repair(location)
    history.run(location, lambda server: assert_revocation_finishes(server, token))


def test_the_children_of_a_lost_token_are_revoked(history, files, tmp_path):
    async def create(server):
        parent = await server.token(["root"])
        child = await server.token(["kept"], by=parent)
        return server.tenant.tokens.storage_key(server.tenant.tokens.hash(parent)), child, server.store.copy()

    async def check(server):
        await server.reap()
        assert (await server.alive(child), await server.alive(history.root)) == (False, True)

    key, child, entries = history.run(files("sqlite"), create)
    location = replace(history, batches=[entries | {key: bytes(60)}]).write("sqlite", tmp_path / "damaged")
    history.repair(location)
    history.run(location, check)
