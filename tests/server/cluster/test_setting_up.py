"""A node does not miss cluster events that occur while it is unsealing or becoming active."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace

import pytest
from caveau.framework.clock import FakeClock
from caveau.framework.errors import Unavailable
from caveau.server.cluster import joining
from caveau.server.cluster.joining import Joining
from caveau.server.cluster.rotation import AUTHORITY, Authority, Rotation
from caveau.server.snapshots.schedule import CONFIGS
from caveau.storage.barrier import KEYRING
from caveau.tests.server.cluster.fake import Node, cluster
from caveau.tests.storage.raft.cluster import until

LOADED = ["namespaces/root/sys/token/salt", "namespaces/root/core/mounts/", "core/quotas-config"]
"""Keys that a node reads in this order while it unseals."""


def when_read(node: Node, where: str, action: Callable[[], Awaitable[object] | None]) -> list[str]:
    """Call ``action`` once, just after the node reads or lists a key that starts with ``where``.

    Returns a list that receives the key that triggered the call.
    """
    store, done = node.core.physical, list[str]()
    get, list_ = store.get, store.list

    async def trigger(key: str) -> None:
        if key.startswith(where) and not done:
            done.append(key)
            if (work := action()) is not None:
                await work

    async def hooked_get(key):
        value = await get(key)
        await trigger(key)
        return value

    async def hooked_list(prefix, after="", limit=0):
        names = await list_(prefix, after, limit)
        await trigger(prefix)
        return names

    store.get, store.list = hooked_get, hooked_list
    return done


async def writes(node: Node, path: str = "kv-v2/data/a") -> int:
    return (await node.ask("POST", path, {"data": {}})).status


@pytest.mark.parametrize("where", LOADED)
async def test_node_elected_while_it_is_unsealed_becomes_active(two, where):
    old, new = two.nodes
    await new.seal()
    done = when_read(new, where, lambda: two.lead(1))
    await new.unseal()
    assert done
    assert await writes(new) == 200
    assert (await new.ask("GET", "sys/health")).status == 200
    assert await writes(old) == 200


@pytest.mark.parametrize("next_one", [0, 1])
@pytest.mark.parametrize("where", LOADED)
async def test_leader_that_is_deposed_while_it_is_unsealed_opens_all_the_same(two, where, next_one):
    other, node = two.nodes
    await node.seal()
    two.lead(1)

    def depose():
        two.lead(0)
        two.lead(next_one)

    done = when_read(node, where, depose)
    await node.unseal()
    assert done
    assert [await writes(member) for member in (node, other)] == [200, 200]
    assert node.core.namespaces.active == (next_one == 1)


@pytest.mark.parametrize("where", LOADED)
async def test_elected_again_while_it_becomes_active(two, where):
    _, node = two.nodes

    def depose():
        two.lead(0)
        two.lead(1)

    done = when_read(node, where, depose)
    two.lead(1)
    await two.settled()
    assert done
    assert await writes(node) == 200


async def test_encryption_key_rotated_while_a_node_is_unsealed(two):
    active, standby = two.nodes
    await standby.seal()
    done = when_read(standby, KEYRING, lambda: active.call("update", "sys/rotate"))
    await standby.unseal()
    assert done
    assert await writes(active) == 200
    assert (await standby.ask("GET", "kv-v2/data/a")).status == 200


async def test_encryption_key_rotated_just_before_a_node_becomes_active(two):
    active, standby = two.nodes
    standby.engine.awake = False
    await active.call("update", "sys/rotate")
    assert await writes(active) == 200
    two.lead(1)  # The new leader learns of the rotation only now.
    await two.settled()
    assert (await standby.ask("GET", "kv-v2/data/a")).status == 200
    assert await writes(standby) == 200


@pytest.mark.parametrize("where", LOADED)
async def test_node_removed_while_it_is_unsealed_is_sealed(two, where):
    _, node = two.nodes
    await node.seal()
    done = when_read(node, where, node.engine.remove)
    await node.unseal()
    assert done
    await until(lambda: node.core.sealed)


async def test_nothing_that_is_loaded_can_be_changed_before_it_serves(two):
    active, _ = two.nodes
    await active.seal()
    sealed: list[bool] = []
    when_read(active, CONFIGS, lambda: sealed.append(active.core.sealed))
    await active.unseal()
    assert sealed == [True]


async def test_namespace_deleted_while_a_standby_opens_it(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/namespaces/team", {})
    await two.settled()
    namespace = standby.core.namespaces.at("team/")

    async def delete() -> None:
        standby.engine.awake = False
        await active.ask("DELETE", "sys/namespaces/team")
        await until(lambda: not active.core.namespaces)
        standby.engine.catch_up()
        await until(lambda: not standby.core.namespaces)

    done = when_read(standby, f"{namespace.prefix}core/mounts/", delete)
    assert (await standby.ask("GET", "sys/mounts", x_vault_namespace="team")).status == 404
    assert done
    assert standby.core.namespaces.tenants() == [standby.tenant]


async def test_request_passed_on_while_another_node_becomes_active():
    async with cluster(3) as three:
        old, new, standby = three.nodes
        connect = standby.link.connect_to_leader

        async def connect_during_failover(protocol):
            connection = await connect(protocol)
            if old.engine.is_leader:
                three.lead(1)
            return connection

        standby.link.connect_to_leader = connect_during_failover
        assert [await writes(standby) for _ in range(2)] == [200, 200]
        assert not new.link.connections


async def test_certificate_authority_replaced_while_it_is_read():
    clock = FakeClock()
    old = await asyncio.to_thread(Authority.make, clock.time())
    new = await asyncio.to_thread(old.successor, clock.time())
    stored = {AUTHORITY: old}

    async def read(key: str) -> bytes:
        authority = stored[key]
        if stored[key] is old:
            stored[key] = new
            rotation.changed = True
        return authority.dump()

    engine = SimpleNamespace(status=SimpleNamespace(last_index=1))
    rotation = Rotation(SimpleNamespace(read=read, engine=engine), None, 0)
    await rotation.open()
    assert await rotation.take_up()
    assert rotation.authority.dump() == new.dump()


async def test_node_that_joins_opens_once_all_it_needs_has_arrived(monkeypatch):
    """The keyring arrives during the lookup, and the rest of the data after the first unseal attempt."""
    monkeypatch.setattr(joining, "_AGAIN", 0.0)
    moved, stored, attempts = asyncio.Event(), dict[str, bytes](), []

    async def get(key: str) -> bytes | None:
        value = stored.get(key)
        stored[key] = b"keyring"
        moved.set()
        return value

    async def unseal(seal: object) -> None:
        attempts.append(seal)
        if len(attempts) == 1:
            raise Unavailable("the data of the cluster is not here yet")

    seal = SimpleNamespace(invitation=None)
    node = Joining(SimpleNamespace(moved=moved, store=SimpleNamespace(get=get)), seal)
    node.then(unseal)
    await until(lambda: len(attempts) == 2)
    await node.close()


@pytest.mark.parametrize("where", ["", *LOADED])
async def test_leader_that_is_deposed_while_it_restores_a_snapshot_follows(two, where):
    """Leadership is lost either before or after the node writes back the cluster's node records."""
    node, other = two.nodes
    entry = "core/raft/node/a"
    await node.engine.propose({entry: node.core.seal.barrier.encrypt(entry, b"{}")})
    propose = node.engine.propose

    def proposing(batch):
        if entry in batch and not where:
            two.lead(1)
        return propose(batch)

    node.engine.propose = proposing

    async def switch() -> int:
        if where:
            when_read(node, where, lambda: two.lead(1))
        return 1

    async with node.core.seal.lock:
        await node.core.snapshots._replace(switch)
    assert other.core.role.leads
    assert [await writes(member) for member in (node, other)] == [200, 200]
