"""A node does not miss cluster events that occur while it is unsealing or becoming active."""

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace

import pytest
from caveau.common.clock import FakeClock
from caveau.common.errors import Unavailable
from caveau.framework.problems import Problems
from caveau.server.cluster import joining
from caveau.server.cluster.certificates import CA_KEY
from caveau.server.cluster.joining import Joiner
from caveau.server.cluster.rotation import CaRotation, ClusterCa
from caveau.server.snapshots.records import CONFIG_PREFIX
from caveau.storage.encryption.barrier import KEYRING
from caveau.tests.server.cluster.fake import Node, cluster
from caveau.tests.support.waiting import eventually

pytestmark = pytest.mark.simulated

LOADED_ON_UNSEAL = ["namespaces/root/sys/token/salt", "namespaces/root/core/mounts/", "core/quotas-config"]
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


async def write_status(node: Node, path: str = "kv-v2/data/a") -> int:
    return (await node.ask("POST", path, {"data": {}})).status


@pytest.mark.parametrize("where", LOADED_ON_UNSEAL)
async def test_node_elected_while_it_is_unsealed_becomes_active(two, where):
    old, new = two.nodes
    await new.seal()
    done = when_read(new, where, lambda: two.set_leader(1))
    await new.unseal()
    assert done
    assert await write_status(new) == 200
    assert (await new.ask("GET", "sys/health")).status == 200
    assert await write_status(old) == 200


@pytest.mark.parametrize("next_one", [0, 1])
@pytest.mark.parametrize("where", LOADED_ON_UNSEAL)
async def test_leader_deposed_while_unsealing_still_unseals(two, where, next_one):
    other, node = two.nodes
    await node.seal()
    two.set_leader(1)

    def depose():
        two.set_leader(0)
        two.set_leader(next_one)

    done = when_read(node, where, depose)
    await node.unseal()
    assert done
    assert [await write_status(member) for member in (node, other)] == [200, 200]
    assert node.core.namespaces.active == (next_one == 1)


@pytest.mark.parametrize("where", LOADED_ON_UNSEAL)
async def test_elected_again_while_it_becomes_active(two, where):
    _, node = two.nodes

    def depose():
        two.set_leader(0)
        two.set_leader(1)

    done = when_read(node, where, depose)
    two.set_leader(1)
    await two.wait_until_settled()
    assert done
    assert await write_status(node) == 200


async def test_encryption_key_rotated_while_a_node_is_unsealed(two):
    active, standby = two.nodes
    await standby.seal()
    done = when_read(standby, KEYRING, lambda: active.call("update", "sys/rotate"))
    await standby.unseal()
    assert done
    assert await write_status(active) == 200
    assert (await standby.ask("GET", "kv-v2/data/a")).status == 200


async def test_encryption_key_rotated_just_before_a_node_becomes_active(two):
    active, standby = two.nodes
    standby.engine.awake = False
    await active.call("update", "sys/rotate")
    assert await write_status(active) == 200
    two.set_leader(1)  # The new leader learns of the rotation only now.
    await two.wait_until_settled()
    assert (await standby.ask("GET", "kv-v2/data/a")).status == 200
    assert await write_status(standby) == 200


@pytest.mark.parametrize("where", LOADED_ON_UNSEAL)
async def test_node_removed_while_it_is_unsealed_is_sealed(two, where):
    _, node = two.nodes
    await node.seal()
    done = when_read(node, where, node.engine.remove)
    await node.unseal()
    assert done
    await eventually(lambda: node.core.sealed)


async def test_node_stays_sealed_until_its_state_is_loaded(two):
    active, _ = two.nodes
    await active.seal()
    sealed: list[bool] = []
    when_read(active, CONFIG_PREFIX, lambda: sealed.append(active.core.sealed))
    await active.unseal()
    assert sealed == [True]


async def test_namespace_deleted_while_a_standby_opens_it(two):
    active, standby = two.nodes
    await active.ask("POST", "sys/namespaces/team", {})
    await two.wait_until_settled()
    namespace = standby.core.namespaces.tree.by_path("team/")

    async def delete() -> None:
        standby.engine.awake = False
        await active.ask("DELETE", "sys/namespaces/team")
        await eventually(lambda: not active.core.namespaces.tree)
        standby.engine.catch_up()
        await eventually(lambda: not standby.core.namespaces.tree)

    done = when_read(standby, f"{namespace.prefix}core/mounts/", delete)
    assert (await standby.ask("GET", "sys/mounts", x_vault_namespace="team")).status == 404
    assert done
    assert standby.core.namespaces.tenants() == [standby.tenant]


async def test_request_forwarded_while_another_node_becomes_active():
    async with cluster(3) as three:
        old, new, standby = three.nodes
        connect = standby.link.connect_to_leader

        async def connect_during_failover(protocol):
            connection = await connect(protocol)
            if old.engine.is_leader:
                three.set_leader(1)
            return connection

        standby.link.connect_to_leader = connect_during_failover
        assert [await write_status(standby) for _ in range(2)] == [200, 200]
        assert not new.link.connections


async def test_certificate_authority_replaced_while_it_is_read():
    clock = FakeClock()
    old = await asyncio.to_thread(ClusterCa.generate, clock.time())
    new = await asyncio.to_thread(old.create_successor, clock.time())
    stored = {CA_KEY: old}

    async def read(key: str) -> bytes:
        authority = stored[key]
        if stored[key] is old:
            stored[key] = new
            rotation.changed = True
        return authority.dump()

    engine = SimpleNamespace(status=SimpleNamespace(last_index=1), is_leader=False)
    rotation = CaRotation(
        SimpleNamespace(read=read, engine=engine, renew_certificate=lambda: asyncio.sleep(0)), None, 0
    )
    await rotation.open()
    await rotation.run_maintenance()
    assert rotation.ca.dump() == new.dump()


async def test_joining_node_unseals_once_its_data_has_arrived(monkeypatch):
    """The keyring arrives during the lookup, and the rest of the data after the first unseal attempt."""
    monkeypatch.setattr(joining, "_RETRY_INTERVAL_SECONDS", 0.0)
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

    seal = SimpleNamespace(pending_join=None, problems=Problems(), accepts_shares=asyncio.Event())
    engine = SimpleNamespace(wait_until_applied=lambda index: asyncio.sleep(0))
    node = Joiner(SimpleNamespace(state_changed=moved, store=SimpleNamespace(get=get), engine=engine), seal)
    node.unseal_when_replicated(unseal)
    await eventually(lambda: len(attempts) == 2)
    await node.close()


@pytest.mark.parametrize("where", ["", *LOADED_ON_UNSEAL])
async def test_leader_that_is_deposed_while_it_restores_a_snapshot_follows(two, where):
    """Leadership is lost either before or after the node writes back the cluster's node records."""
    node, other = two.nodes
    entry = "core/raft/node/a"
    await node.engine.propose({entry: node.core.seal.barrier.encrypt(entry, b"{}")})
    propose = node.engine.propose

    def proposing(batch):
        if entry in batch and not where:
            two.set_leader(1)
        return propose(batch)

    node.engine.propose = proposing

    async def switch() -> int:
        if where:
            when_read(node, where, lambda: two.set_leader(1))
        return 1

    async with node.core.seal.lock:
        await node.core.restorer._switch_data(switch, {})
    assert other.core.role.is_leader
    assert [await write_status(member) for member in (node, other)] == [200, 200]
