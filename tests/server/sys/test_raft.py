"""The Raft endpoints of ``sys/``, on a single-node cluster and on a server without Raft storage."""

import asyncio
import time
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from caveau.common.clock import FakeClock
from caveau.common.errors import InvalidRequest, PermissionDenied, Sealed, UnsupportedPath
from caveau.server.cluster.cluster import Cluster
from caveau.server.cluster.proof import parse_token
from caveau.server.cluster.store import ClusterStore
from caveau.server.config import ListenerConfig
from caveau.server.core import Core
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.server.harness import Server


@asynccontextmanager
async def on_raft(server, tmp_path):
    """Give a server that has not started yet the storage of a single Raft node."""
    store = await asyncio.to_thread(ClusterStore.from_config, {"path": str(tmp_path / "data"), "node_id": "n1"})
    config = replace(
        server.core.config,
        listeners=(ListenerConfig(address="127.0.0.1:0", cluster_address="127.0.0.1:0"),),
        api_addr="http://127.0.0.1:1",
    )
    cluster = Cluster(store, config, server.clock)
    cluster.bind()
    await store.open()
    server.store = store
    server.core = Core(config, store, ShamirSeal(), clock=server.clock, raft=cluster)
    yield server
    await server.core.stop()
    await store.close()
    await cluster.close()


@pytest.fixture
async def raft(tmp_path):
    server = Server()
    server.clock = FakeClock(time.time())
    async with on_raft(server, tmp_path):
        yield await server.start()


async def test_a_single_node_is_a_cluster(raft):
    members = (await raft.call("read", "sys/storage/raft/configuration")).data["config"]["servers"]
    address = raft.core.raft.address
    assert members == [
        {"node_id": "n1", "address": address, "leader": True, "protocol_version": "3", "voter": True}
    ]  # fmt: skip
    leader = (await raft.call("read", "sys/leader", token="")).data
    assert leader["is_self"]
    assert (leader["leader_address"], leader["leader_cluster_address"]) == ("http://127.0.0.1:1", f"https://{address}")
    (node,) = (await raft.call("read", "sys/ha-status")).data["nodes"]
    assert (node["active_node"], node["last_echo"]) == (True, None)
    state = (await raft.call("read", "sys/storage/raft/autopilot/state")).data
    assert (state["healthy"], state["failure_tolerance"], state["voters"]) == (True, 0, ["n1"])
    await raft.call("update", "sys/step-down")
    await raft.call("update", "sys/storage/raft/remove-peer", {"server_id": "nobody"})
    with pytest.raises(InvalidRequest, match="is the only voter"):
        await raft.call("update", "sys/storage/raft/remove-peer", {"server_id": "n1"})
    with pytest.raises(InvalidRequest, match="server_id must be provided"):
        await raft.call("update", "sys/storage/raft/promote", {})
    joined = (await raft.call("update", "sys/storage/raft/join", {"leader_api_addr": "x"}, "")).data
    assert joined["joined"]  # as in Vault
    assert "has not joined another one" in joined["warnings"][0]


async def test_the_last_commits_are_shown_with_the_durations_of_their_parts(raft):
    await raft.policy("p", 'path "a" { capabilities = ["read"] }')
    commits = (await raft.call("read", "sys/storage/raft/commits", {"limit": 1})).data["commits"]
    (commit,) = commits
    assert commit["total"] >= commit["fsync"] > 0
    assert len((await raft.call("read", "sys/storage/raft/commits")).data["commits"]) > 1


async def test_a_partial_autopilot_configuration_keeps_the_defaults(raft):
    path = "sys/storage/raft/autopilot/configuration"
    await raft.call("update", path, {"server_stabilization_time": "1m", "max_trailing_logs": 5})
    assert (await raft.call("read", path)).data == {
        "cleanup_dead_servers": False, "dead_server_last_contact_threshold": "24h0m0s", "last_contact_threshold": "10s",
        "max_trailing_logs": 5, "min_quorum": 0, "server_stabilization_time": "1m0s",
    }  # fmt: skip


async def test_changing_members_needs_permission_and_valid_parameters(raft):
    token = await raft.token(["default"])
    for path in ("remove-peer", "promote", "demote", "join-token", "autopilot/configuration"):
        with pytest.raises(PermissionDenied):
            await raft.call("update", f"sys/storage/raft/{path}", {"server_id": "n1"}, token)
    for ttl in ("0s", "8d"):
        with pytest.raises(InvalidRequest, match="seven days"):
            await raft.call("update", "sys/storage/raft/join-token", {"ttl": ttl})


async def test_the_join_tokens_of_a_root_token_can_be_revoked(raft):
    path = "sys/storage/raft/join-token"

    async def answer(token):
        """Present the token's name without a proof, so that no node joins."""
        with pytest.raises(InvalidRequest) as rejection:
            await raft.call("update", "sys/storage/raft/bootstrap/answer", {"token": parse_token(token)[0]}, "")
        return str(rejection.value)

    leaked = (await raft.call("update", path)).data["join_token"]
    await raft.policy("members", 'path "sys/storage/raft/*" { capabilities = ["update", "delete"] }')
    with pytest.raises(PermissionDenied):
        await raft.call("delete", path, token=await raft.token(["members"]))
    assert "invalid answer" in await answer(leaked)
    other = await raft.token(["default"])
    await raft.call("delete", path)
    assert "join token is invalid" in await answer(leaked)
    assert await raft.alive(other)
    assert "invalid answer" in await answer((await raft.call("update", path)).data["join_token"])


async def test_removing_a_node_needs_no_sudo_as_in_vault(raft):
    await raft.policy("members", 'path "sys/storage/raft/*" { capabilities = ["update"] }')
    token = await raft.token(["members"])
    await raft.call("update", "sys/storage/raft/remove-peer", {"server_id": "nobody"}, token)
    with pytest.raises(PermissionDenied):
        await raft.call("update", "sys/storage/raft/demote", {"server_id": "nobody"}, token)


async def test_a_sealed_node_does_not_describe_its_cluster(raft):
    await raft.seal()
    for path in ("sys/leader", "sys/storage/raft/configuration"):
        with pytest.raises(Sealed):
            await raft.call("read", path)
    await raft.unseal()


async def test_another_store_has_no_cluster(server):
    for op, path in (
        ("read", "configuration"), ("read", "commits"), ("read", "autopilot/state"), ("update", "join"),
        ("update", "bootstrap/challenge"), ("update", "join-token"), ("delete", "join-token"),
    ):  # fmt: skip
        with pytest.raises(UnsupportedPath):
            await server.call(op, f"sys/storage/raft/{path}")
    assert (await server.call("read", "sys/replication/status", token="")).data["dr"] == {"mode": "disabled"}
