"""After a lockdown, neither the old shares nor the old CA gives access to a Raft cluster."""

import asyncio
from contextlib import asynccontextmanager, closing, suppress

import aiohttp
import pytest
from caveau.common.errors import StoreError
from caveau.server.cluster.port import FORWARD_ALPN, UNSEAL_ALPN
from caveau.tests.simulation.servers import poll, three_servers
from caveau.tests.support.waiting import eventually

from .members import members

pytestmark = pytest.mark.simulated

PEER_SEAL = 'seal "peer" {}'


async def lock_down(servers, node):
    new = (await node.write("sys/lockdown", keys=[servers.key], secret_shares=1, secret_threshold=1))["data"]
    try:
        body = {"key": new["keys"][0], "nonce": new["verification_nonce"]}
        return await node.request("POST", new["verification_path"], body)
    finally:
        servers.key = new["keys"][0]
        for each in servers.nodes.values():
            each.token = new["root_token"]


async def has_one_ca(node):
    status, body = await node.get("sys/storage/raft/authority")
    return status == 200 and not body["data"]["overlap"]


@asynccontextmanager
async def copy_of(node, folder):
    """Stop a member, and yield an empty node with its ``peer.json``, which the holder of the CA could forge."""
    credentials = await asyncio.to_thread(node._process.ha.peer_unseal._load_credentials)
    others = [server for server in node.raft_status.configuration.servers if server.id != node.name]
    await node.stop()
    async with members(folder, node.name) as (copy,):
        await copy.cluster.set_credentials(credentials)
        await copy.cluster.start_networking()
        copy.store.transport.receiver.on_message = lambda sender, message: None
        copy.store.gate.set_peers(others)
        yield copy.cluster, others


async def test_the_old_ca_obtains_no_new_root_key_and_loses_its_connections(tmp_path):
    async with (
        three_servers(tmp_path, extra_config=PEER_SEAL) as servers,
        copy_of(servers.nodes["c"], tmp_path / "copy") as (copy, others),
    ):
        root_keys = set()

        async def request_root_keys():
            for server in others:
                with suppress(OSError, ValueError, KeyError):
                    root_keys.add((await copy.fetch_json(server, UNSEAL_ALPN, 1))["root_key"])

        await request_root_keys()
        await eventually(lambda: len(copy.engine.status.connected) == 2)
        lockdown = asyncio.create_task(lock_down(servers, servers.nodes["b"]))
        while not lockdown.done():
            await request_root_keys()
            await asyncio.sleep(0.5)
        assert lockdown.result()[1]["data"].keys() == {"complete", "nonce"}
        assert len(root_keys) == 1
        assert await has_one_ca(servers.nodes["b"])
        await eventually(lambda: not copy.engine.status.connected, 2)
        assert [await copy.fetch_node_info(server) for server in others] == [None, None]


async def test_a_forwarding_connection_from_the_old_ca_serves_no_more_requests(tmp_path):
    """Its holder could claim any client address and client certificate, and log in with those."""
    async with (
        three_servers(tmp_path, extra_config=PEER_SEAL) as servers,
        copy_of(servers.nodes["c"], tmp_path / "copy") as (copy, others),
    ):
        reader = asyncio.StreamReader()
        connection, _ = await copy.connect(others[0], FORWARD_ALPN, lambda: asyncio.StreamReaderProtocol(reader))

        async def forward():
            connection.write(b"GET /v1/sys/init HTTP/1.1\r\nHost: a\r\n\r\n")
            return int((await reader.readuntil(b"}\n")).split()[1])

        with closing(connection):
            assert await forward() == 200
            await lock_down(servers, servers.nodes["b"])
            assert await forward() == 503
            await servers.nodes["b"].write("cubbyhole/key", value="a standby's clients notice nothing")


async def test_the_next_leader_finishes_the_replacement_and_peers_still_unseal_each_other(tmp_path):
    async with three_servers(tmp_path, extra_config=PEER_SEAL) as servers:
        a, b, c = servers.nodes.values()
        lockdown = asyncio.create_task(lock_down(servers, a))
        await eventually(lambda: "a lockdown has replaced" in a.log)
        await a.crash()
        with suppress(aiohttp.ClientError):
            await lockdown
        await poll(lambda: has_one_ca(b))
        await servers.start("a")
        await c.stop()
        await c.start()
        await poll(lambda: has_one_ca(c))


async def test_the_old_ca_stays_with_a_warning_while_the_quorum_needs_it(tmp_path):
    async with three_servers(tmp_path) as servers:
        a, d = servers.nodes["a"], servers.add_spare("d")
        d.retries_join = False
        await d.start()
        token = (await a.write("sys/storage/raft/join-token"))["data"]["join_token"]
        await d.write("sys/storage/raft/join", leader_api_addr=a.url, join_token=token)
        await a.write("sys/storage/raft/promote", server_id="d")
        await servers.nodes["c"].stop()
        assert "still trusts" in (await lock_down(servers, a))[1]["data"]["warnings"][0]
        await eventually(lambda: "lockdown" in a.problems.of_kind("cluster"))
        await servers.unseal("d")
        await poll(lambda: has_one_ca(d))
        await eventually(lambda: not a.problems.of_kind("cluster"))


@pytest.mark.parametrize("step", ["create_challenge", "_consume_secret"])
async def test_a_join_fails_if_the_keys_are_replaced_after_this_step(tmp_path, monkeypatch, step):
    async with members(tmp_path, *"ab") as (a, b):
        key, original = await a.initialize(), getattr(a.cluster.admission, step)

        async def then_replace_keys(argument):
            result = await original(argument)
            await a.seal.root_key.replace()
            return result

        with monkeypatch.context() as patch:
            patch.setattr(a.cluster.admission, step, then_replace_keys)
            with pytest.raises(StoreError, match=r"no expected answer|keys were replaced"):
                await b.join(a, key)
        assert a.cluster.engine.status.configuration.find("b") is None
        await b.join(a, key)
