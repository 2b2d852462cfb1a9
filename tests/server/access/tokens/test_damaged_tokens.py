"""A token whose entries are damaged is still revoked, together with its descendants."""

import pytest
from caveau.server.access.tokens.entry import lease_id
from caveau.server.mounts.layout import ROOT
from caveau.storage.encryption.barrier import Barrier
from caveau.storage.inmem import InmemStore

from .bare import TEAM, BareTokens


@pytest.fixture
async def bare():
    barrier = Barrier(InmemStore())
    await barrier.initialize(bytes(32), 0.0)
    return BareTokens(barrier.physical, barrier)


async def damage(bare, storage_key):
    await bare.physical.commit({storage_key: b"garbage"})
    bare.store.cache.clear()


async def create_family(bare, namespace=ROOT):
    """Create a parent, a child that expires in 60 seconds, and a grandchild. Then damage the child's entry."""
    parent, _ = await bare.create(namespace=namespace.token_id)
    child, _ = await bare.create(namespace=namespace.token_id, parent=parent.key, creation_ttl=60)
    grandchild, _ = await bare.create(namespace=namespace.token_id, parent=child.key)
    await damage(bare, bare.tokens.storage_key(child.key))
    return parent, child, grandchild


@pytest.mark.parametrize("namespace", [ROOT, TEAM], ids=["root", "team"])
async def test_a_damaged_token_is_revoked_with_its_parent(bare, namespace):
    family, cleaned_up = await create_family(bare, namespace), []

    async def clean_up(view, entries, is_expiry):
        cleaned_up.extend((entry.key, entry.namespace) for entry in entries)

    bare.tokens.on_revoke.append(clean_up)
    await bare.write(bare.tokens.trees.revoke, family[0].key)
    assert bare.stored(namespace.prefix + "sys/token/") == {}
    assert cleaned_up == [(entry.key, namespace.token_id) for entry in family]


async def test_a_damaged_token_expires_with_its_descendants(bare):
    parent, child, _ = await create_family(bare)
    bare.clock.advance(60)
    await bare.write(bare.tokens.expire, child.key)
    assert list(bare.stored(ROOT.prefix + "sys/token/id/")) == [parent.key]


async def test_a_damaged_token_that_is_orphaned_stays_invalid_and_still_expires(bare):
    parent, child, grandchild = await create_family(bare)
    await bare.write(bare.tokens.trees.revoke, parent.key, orphan_children=True)
    assert await bare.tokens.by_accessor(bare.store, child.accessor) is None
    assert lease_id(await bare.tokens.by_key(bare.store, child.key)) == ""
    assert await bare.tokens.by_accessor(bare.store, grandchild.accessor) == grandchild
    bare.clock.advance(60)
    await bare.write(bare.tokens.expire, child.key)
    assert bare.stored(ROOT.prefix + "sys/token/") == {}


async def test_a_damaged_lease_entry_is_deleted_with_its_token_and_not_earlier(bare):
    entry, text = await bare.create(creation_ttl=60)
    lease_key = f"{ROOT.prefix}sys/lease/id/{lease_id(entry)}"
    await damage(bare, lease_key)
    await bare.write(bare.tokens.expire, entry.key)
    assert await bare.lookup(text) == entry
    await bare.write(bare.tokens.trees.revoke, entry.key)
    assert lease_key not in bare.stored()
