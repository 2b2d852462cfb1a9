"""Which nodes may serve reads without checking that their data is current."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest
from caveau.common.errors import (
    CorruptEntry,
    Sealed,
    StoreUnreachable,
    Unavailable,
)
from caveau.server.access.requests.request import LogicalRequest
from caveau.server.cluster.lock_holder import LockHolder
from caveau.server.cluster.standby_routing import can_standby_handle
from caveau.server.damage.failover import handle_with_failover
from caveau.storage.encryption.barrier import KEYRING, Barrier, WrongRootKey
from caveau.storage.raft.interface import Configuration
from caveau.tests.server.cluster.fake import Engine, cluster
from caveau.tests.server.interleaving import run_after
from caveau.tests.support.waiting import eventually

from .test_standby import read_value, write_secret

pytestmark = pytest.mark.simulated


async def test_a_non_voter_next_to_a_single_voter_is_not_the_sole_writer(two):
    voter, non_voter = two.nodes
    configuration = Configuration((voter.engine.server, replace(non_voter.engine.server, voter=False)), 2)
    for node in two.nodes:
        node.engine.notify(lambda listener: listener.on_configuration_change(configuration))
    await write_secret(voter, "1")
    assert await read_value(non_voter) == "1"
    assert non_voter.engine.read_index_requests == 1
    assert (voter.core.role.is_sole_writer, non_voter.core.role.is_sole_writer) == (True, False)


def fail(node):
    node.engine.notify(lambda listener: listener.on_failure("the disk is full"))


def lookup_self(node, op="read"):
    """Pass a request directly to the node's role."""
    request = LogicalRequest("id", op, "auth/token/lookup-self", token=node.root)
    return node.core.dispatch(SimpleNamespace(term=None, protocol=SimpleNamespace(started_at=0.0)), request)


@pytest.mark.parametrize(("size", "read_status"), [(1, 200), (2, 503)])
async def test_a_failed_node_accepts_tokens_only_if_it_is_the_only_voter(size, read_status):
    async with cluster(size) as nodes:
        node = nodes.nodes[0]
        fail(node)
        assert node.core.role.is_cut_off
        for path in ("auth/token/lookup-self", "sys/loggers"):
            assert (await node.ask("GET", path)).status == read_status
        assert (await write_secret(node, "1")).status == 503


async def test_a_removed_node_seals_itself(two):
    node = two.nodes[1]
    node.engine.remove()
    await eventually(lambda: node.core.sealed)
    await node.core.role.catch_up()
    assert (await node.ask("GET", "sys/seal-status")).json["removed_from_cluster"]


async def test_a_node_that_is_sealed_while_a_request_waits_rejects_it_like_later_ones(two, monkeypatch):
    node = two.nodes[1]
    run_after(monkeypatch, node.core.role._switcher, "wait_until_ready", node.seal)
    for _ in range(2):
        with pytest.raises(Sealed):
            await lookup_self(node)


async def test_a_standby_that_cannot_catch_up_accepts_no_token_for_its_own_endpoints(two):
    active, standby = two.nodes
    standby.engine.awake = False
    await write_secret(active, "1")
    assert "cannot confirm" in (await standby.ask("GET", "sys/loggers")).errors[0]


async def test_a_leader_that_learns_of_its_successor_forwards_the_request(two, monkeypatch):
    node = two.nodes[0]
    await write_secret(node, "1")
    monkeypatch.setattr(Engine, "can_read_locally", False)
    run_after(monkeypatch, node.engine, "fetch_read_index", node.engine.transfer_leadership)
    assert await read_value(node) == "1"
    assert node.link.connections == 1
    assert [await member.core.role.is_current() for member in two.nodes] == [False, True]


async def test_a_deposed_leader_returns_a_forwarded_request_to_its_sender(monkeypatch):
    """If the outcome is unknown, the sender waits only for the end of the term for which it has sent the write. A write
    that was passed on to a later term could be committed after the client has received the error.
    """
    async with cluster(3) as three:
        deposed, successor, sender = three.nodes
        monkeypatch.setattr(Engine, "has_lease", False)
        run_after(monkeypatch, deposed.engine, "fetch_read_index", deposed.engine.transfer_leadership)
        assert (await write_secret(sender, "1")).json["data"]["version"] == 1
        assert await read_value(successor) == "1"
        assert (deposed.link.connections, sender.link.connections) == (0, 2)


async def test_an_active_node_that_must_step_down_serves_nothing_before_its_transfer_starts(two):
    node = two.nodes[0]
    with patch.object(type(node.core.role), "must_step_down", True):
        assert (await write_secret(node, "1")).status == 503
    assert (await write_secret(node, "1")).json["data"]["version"] == 1


async def test_a_step_down_waits_for_a_reload(two):
    role, committed = two.nodes[0].core.role, asyncio.Event()
    work = asyncio.gather(role.reload(committed.wait), role.step_down())
    await asyncio.wait({work}, timeout=1)
    assert role.is_leader
    committed.set()
    await work
    assert not role.is_leader


async def test_an_error_without_quorum_counts_the_missing_voters(two):
    node, other = two.nodes
    node.link.missing_voters = lambda: (other.engine.server,)
    two.set_leader(None)
    assert "cannot reach 1 of the 2 voters" in (await write_secret(node, "1")).errors[0]


async def test_a_standby_that_can_neither_redirect_nor_forward_is_unavailable(two):
    standby = two.nodes[1]
    with patch.object(standby.link, "fetch_node_info", return_value=None):
        response = await standby.ask("DELETE", "kv-v2/data/a", x_vault_no_request_forwarding="true")
    assert "does not know the API address" in response.errors[0]
    with patch.object(standby.core.role, "_forwarder", None):
        assert "cannot reach the active node" in (await write_secret(standby, "1")).errors[0]


@pytest.mark.parametrize("is_behind", [True, False])
async def test_a_standby_repeats_a_read_that_it_cannot_decrypt_only_if_it_was_behind(two, monkeypatch, is_behind):
    active, standby = two.nodes
    await write_secret(active, "1")

    async def fail_to_decrypt():
        if is_behind:
            await write_secret(active, "2")
        raise CorruptEntry("key")

    run_after(monkeypatch, standby.core, "handle", fail_to_decrypt)
    assert (await read_value(standby), standby.link.connections) == (("2", 0) if is_behind else ("1", 1))


@pytest.mark.parametrize(
    ("op", "heals", "steps_down", "error"),
    [
        ("read", True, False, None),
        ("read", None, True, None),
        ("read", None, False, CorruptEntry),
        ("update", True, False, Unavailable),
        ("update", False, False, CorruptEntry),
        ("update", None, True, CorruptEntry),
    ],
)
async def test_only_a_read_is_repeated_after_storage_damage(two, monkeypatch, op, heals, steps_down, error):
    """``heals`` is the result of the node's attempt to heal itself, or None if it makes none."""
    node = two.nodes[0]

    local = SimpleNamespace(attempt=None, heal=AsyncMock(return_value=heals))
    healer = SimpleNamespace(local=local, step_down=AsyncMock(return_value=steps_down), is_damaged=False)

    async def find_damage():
        local.attempt = heals is not None
        raise CorruptEntry("key")

    run_after(monkeypatch, node.core, "handle", find_damage)
    monkeypatch.setattr(node.core, "failover", partial(handle_with_failover, healer, node.core, node.core.role))
    with pytest.raises(error) if error else nullcontext():
        assert (await lookup_self(node, op)).data["id"] == node.root


async def test_a_request_waits_while_the_node_heals_itself_unless_it_is_about_the_node(two, monkeypatch):
    node, attempt = two.nodes[0], asyncio.get_running_loop().create_future()
    healer = SimpleNamespace(local=SimpleNamespace(attempt=attempt), is_damaged=True)
    monkeypatch.setattr(node.core, "failover", partial(handle_with_failover, healer, node.core, node.core.role))
    lookup = asyncio.ensure_future(lookup_self(node, "read"))
    status = await node.core.dispatch(SimpleNamespace(term=None), LogicalRequest("id", "read", "sys/seal-status"))
    assert (status.data["sealed"], (await asyncio.wait([lookup], timeout=0.05))[0]) == (False, set())
    attempt.set_result(True)
    assert (await lookup).data["id"] == node.root


async def test_a_standby_serves_nothing_until_it_has_loaded_a_snapshot(two):
    active, standby = two.nodes
    await write_secret(active, "1")
    reloader, before = standby.core.role._reloader, standby.tenant
    async with standby.core.seal.lock:
        reloader.on_keys_changed(None)
        with pytest.raises(Unavailable, match="catching up"):
            await reloader.wait_for_reload()
    await reloader.wait_for_reload()
    assert standby.tenant is not before
    assert await read_value(standby) == "1"


async def test_a_standby_whose_root_key_is_outdated_seals_itself(two):
    standby = two.nodes[1]
    with patch.object(Barrier, "reload", side_effect=WrongRootKey):
        standby.core.role.on_applied(0, [KEYRING])
        await two.wait_until_settled()
    assert standby.core.sealed


async def test_a_standby_serves_help_and_unknown_paths_except_for_external_plugins(two):
    standby = two.nodes[1]

    async def local_operations():
        requests = [LogicalRequest("id", op, "identity/unknown") for op in ("help", "read", "update")]
        return [request.op for request in requests if await can_standby_handle(standby.core.namespaces, request)]

    assert await local_operations() == ["help", "read"]
    mount = standby.tenant.router["identity/"]
    mount.entry = replace(mount.entry, registered=True)
    assert await local_operations() == []


async def test_a_standalone_server_checks_its_storage_lock_before_any_token(server):
    store = SimpleNamespace(wait_until_locked=AsyncMock())
    role = LockHolder(server.core, store)
    assert await role.is_current()
    store.wait_until_locked.side_effect = StoreUnreachable("no connection")
    for path in ("auth/token/lookup-self", "sys/loggers"):
        with pytest.raises(StoreUnreachable):
            await role.handle(None, LogicalRequest("id", "read", path, token=server.root))
    assert (await role.handle(None, LogicalRequest("id", "read", "sys/seal-status"))).data["initialized"]
