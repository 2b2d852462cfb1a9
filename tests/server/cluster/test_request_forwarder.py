"""Request forwarding: client identity, peer authentication and broken connections."""

import asyncio

import orjson
import pytest
from caveau.common.errors import StoreError, Unavailable
from caveau.server.cluster.request_forwarder import RequestForwarder
from caveau.server.config import ListenerConfig
from caveau.server.http.edge.edge import Edge
from caveau.server.http.head_cache import HeadCache
from caveau.server.http.listeners import Listener
from caveau.server.http.parsing import MAX_HEADERS
from caveau.storage.raft.interface import NotLeader
from caveau.tests.server.cluster.fake import cluster, serving
from caveau.tests.simulation.plugin import only_real
from caveau.tests.support.waiting import eventually

pytestmark = pytest.mark.simulated


async def test_both_nodes_audit_the_request(tmp_path):
    async with cluster() as two:
        active, standby = two.nodes
        await active.ask("POST", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
        await standby.ask("GET", "sys/mounts")  # By now the standby has the audit device too.
        assert set(standby.core.audit.devices) == {"file/"}
        response = await standby.ask("POST", "kv-v2/data/a", {"data": {"v": "1"}})
        await standby.core.audit.close()
        written = await asyncio.to_thread((tmp_path / "log").read_bytes)
        lines = [orjson.loads(line) for line in written.splitlines()]
        matching = [line for line in lines if line["request"]["id"] == response.json["request_id"]]
        assert sorted(line["type"] for line in matching) == ["request", "request", "response"]
        assert {line["request"]["remote_address"] for line in matching} == {"127.0.0.1"}


async def test_a_standby_audits_the_same_requests_as_the_active_node(tmp_path):
    async with cluster() as two:
        active, standby = two.nodes
        await active.ask("POST", "sys/namespaces/team", {})
        await active.ask("POST", "sys/audit/file", {"type": "file", "options": {"file_path": str(tmp_path / "log")}})
        assert (await standby.ask("GET", "team/sys/metrics")).status == 400
        assert (await standby.ask("GET", "sys/rekey/init")).status == 200
        assert (await standby.ask("GET", "sys/seal-status")).status == 200
        await standby.core.audit.close()
        log = await asyncio.to_thread((tmp_path / "log").read_text)
        assert "sys/metrics" in log
        assert "sys/rekey/init" in log
        assert "sys/seal-status" not in log  # like every endpoint that is public even while sealed


@only_real
async def test_a_client_on_a_unix_socket_has_no_address(two, tmp_path):
    active, standby = two.nodes
    seen = []
    handle = active.core.handle

    async def spy(request):
        seen.append((request.remote_address, request.peer))
        return await handle(request)

    active.core.handle = spy
    listener = Listener(ListenerConfig(type="unix", address=str(tmp_path / "socket")))
    await asyncio.to_thread(listener.bind)
    await listener.serve(Edge(standby.core, listener.config).handle)
    reader, writer = await asyncio.open_unix_connection(listener.address)
    writer.write(b"DELETE /v1/kv-v2/data/a HTTP/1.1\r\nHost: h\r\nX-Vault-Token: %b\r\n\r\n" % standby.root.encode())
    assert b" 204 " in await reader.readline()
    assert seen == [("", "")]
    writer.close()
    await listener.stop(1)


async def test_the_original_client_identity_is_forwarded(two):
    active, standby = two.nodes
    seen = []
    handle = active.core.handle

    async def spy(request):
        seen.append(request)
        return await handle(request)

    active.core.handle = spy
    host, port = standby.client.listener.address.rsplit(":", 1)
    reader, writer = await asyncio.open_connection(host, int(port))
    body = b'{"data": {}}'
    writer.write(
        b"POST /v1/kv-v2/data/a?x=%%20y HTTP/1.1\r\nHost: h\r\nX-Vault-Token: %b\r\nX-Caveau-Client: 10.9.9.9 1\r\n"
        b"X-Caveau-Client-Certificate: MAAA\r\nX-Caveau-Request-Id: mine\r\nX-Own: here\r\nContent-Length: %d\r\n\r\n%b"
        % (standby.root.encode(), len(body), body)
    )
    assert b" 200 " in await reader.readline()
    (request,) = seen
    assert (request.remote_address, request.peer) == ("127.0.0.1", writer.get_extra_info("sockname"))
    assert request.peer_certificates == ()
    assert request.id != "mine"
    assert request.headers["x-own"] == "here"
    assert not [name for name in request.headers if name.lower().startswith("x-caveau")]
    writer.close()


async def test_the_head_of_a_forwarded_request_is_not_cached(two, monkeypatch):
    is_cached, store = [], HeadCache.store

    def spy(cache, data, request):
        store(cache, data, request)
        if b"/kv-v2/data/a" in data:
            is_cached.append(cache.lookup(data, request.protocol) is not None)

    monkeypatch.setattr(HeadCache, "store", spy)
    assert (await two.nodes[1].ask("DELETE", "kv-v2/data/a", new="header")).status == 204
    assert is_cached == [True, False]  # on the standby, and on the active node


async def test_a_request_may_have_as_many_headers_as_on_the_active_node(two):
    headers = {f"x-{number}": "v" for number in range(MAX_HEADERS - 3)}  # besides host, token and length
    for node in two.nodes:
        assert (await node.ask("POST", "kv-v2/data/a", {"data": {}}, **headers)).status == 200
        assert (await node.ask("POST", "kv-v2/data/a", {"data": {}}, **headers, more="v")).status == 431


async def test_only_members_may_forward(two):
    active, standby = two.nodes
    active.link.members = False
    response = await standby.ask("POST", "kv-v2/data/a", {"data": {}})
    assert response.status == 503
    assert "no longer a member" in response.errors[0]


async def test_a_stopping_node_rejects_forwarded_requests(two, monkeypatch):
    active, standby = two.nodes

    def member(transport):
        raise StoreError("this node is not open")

    monkeypatch.setattr(active.link, "find_member", member)
    response = await standby.ask("POST", "kv-v2/data/a", {"data": {}})
    assert response.status == 503
    assert "no longer the cluster leader" in response.errors[0]


async def test_a_forwarded_creation_replaces_nothing(two):
    for status in (200, 412):
        response = await two.nodes[1].ask("POST", "kv-v2/data/a", {"data": {}}, if_none_match="*")
        assert response.status == status


async def test_a_standby_rejects_forwarded_requests(two):
    active, standby = two.nodes
    two.log.leader = active.engine
    ports = standby.link._ports
    ports["a"].close()
    ports["a"] = ports["b"]  # The address of the active node now leads back to the standby.
    response = await standby.ask("POST", "kv-v2/data/a", {"data": {}})
    assert response.status == 503
    assert "no active node" in response.errors[0]


async def test_a_broken_idle_connection_is_replaced(two):
    _, standby = two.nodes
    await standby.ask("POST", "kv-v2/data/a", {"data": {}})
    forwarder = standby.core.role._forwarder
    for connection in forwarder._idle:
        connection.writer.transport.abort()
    await asyncio.sleep(0)
    assert (await standby.ask("POST", "kv-v2/data/a", {"data": {}})).status == 200


class BrokenLeader:
    """A fake leader that reads a request, sends the given raw bytes and closes the connection."""

    def __init__(self, raw_response: bytes) -> None:
        self.response = raw_response

    async def serve(self, reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(self.response)
        writer.close()

    async def connect_to_leader(self, protocol):
        accepted = asyncio.Event()

        async def serve(reader, writer):
            accepted.set()
            await self.serve(reader, writer)

        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        connection = await asyncio.get_running_loop().create_connection(protocol, *server.sockets[0].getsockname())
        await accepted.wait()
        server.close()
        return connection


@pytest.mark.parametrize(
    "raw_response", [b"", b"HTTP/1.1 200 OK\r\n", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx", b"?\r\n\r\n"]
)
async def test_a_truncated_response_returns_503(two, raw_response):
    _, standby = two.nodes
    standby.core.role._forwarder = RequestForwarder(BrokenLeader(raw_response))
    response = await standby.ask("POST", "kv-v2/data/a", {"data": {}})
    assert response.status == 503
    assert "may or may not have been stored" in response.errors[0]
    response = await standby.ask("GET", "kv-v2/data/a", x_vault_forward="active-node")
    assert response.status == 503
    assert "nothing was read" in response.errors[0]


async def test_chunked_responses(two):
    _, standby = two.nodes
    chunks = b"4\r\nabcd\r\n3\r\nefg\r\n"
    head = (
        b"HTTP/1.1 200 OK\r\nContent-Type: application/gzip\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n"
    )
    for end, complete in ((b"0\r\n\r\n", True), (b"", False)):
        standby.core.role._forwarder = forwarder = RequestForwarder(BrokenLeader(head + chunks + end))
        host, port = standby.client.listener.address.rsplit(":", 1)
        reader, writer = await asyncio.open_connection(host, int(port))
        writer.write(b"GET /v1/sys/storage/raft/snapshot HTTP/1.1\r\nHost: h\r\n\r\n")
        response = await reader.read()
        assert b"Content-Type: application/gzip\r\n" in response
        assert (response.partition(b"\r\n\r\n")[2] == chunks + b"0\r\n\r\n") == complete
        assert not forwarder._busy
        writer.close()


@pytest.mark.parametrize(
    "upgrade",
    [
        "",
        "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n",
    ],
    ids=["chunked", "websocket"],
)
async def test_a_stream_ends_on_the_active_node_if_its_client_leaves_before_the_headers(two, monkeypatch, upgrade):
    active, standby = two.nodes
    handle, forwarded = active.link.handle_forwarded, asyncio.get_running_loop().create_future()

    async def disconnect_the_client(request, request_id):
        (client,) = (each for each in standby.client.listener._server.connections if each.is_handling)
        client.transport.abort()
        await eventually(lambda: client.transport is None)
        forwarded.set_result(request.protocol)
        return await handle(request, request_id)

    monkeypatch.setattr(active.link, "handle_forwarded", disconnect_the_client)
    host, port = standby.client.listener.address.rsplit(":", 1)
    _, writer = await asyncio.open_connection(host, int(port))
    head = f"GET /v1/sys/events/subscribe/*?json=true HTTP/1.1\r\nHost: h\r\nX-Vault-Token: {standby.root}\r\n"
    writer.write(f"{head}{upgrade}\r\n".encode())
    connection = await forwarded
    await eventually(lambda: connection.transport is None)
    writer.close()


async def test_no_active_node():
    class Nobody:
        async def connect_to_leader(self, protocol):
            raise ConnectionRefusedError

    with pytest.raises(Unavailable, match="no active node"):
        await RequestForwarder(Nobody())._acquire_connection()


async def test_a_request_does_not_wait_for_the_former_active_node(two, monkeypatch):
    """If the former active node is paused or partitioned, connections to it neither complete nor fail."""
    _, standby = two.nodes
    connecting = asyncio.Event()

    async def connect(protocol):
        if connecting.is_set():
            raise NotLeader(standby.engine.server)
        connecting.set()
        await asyncio.Event().wait()

    monkeypatch.setattr("caveau.server.cluster.request_forwarder._CONNECT_TIMEOUT_SECONDS", 3600.0)
    monkeypatch.setattr(standby.link, "connect_to_leader", connect)
    request = asyncio.create_task(standby.ask("POST", "kv-v2/data/a", {"data": {}}))
    await connecting.wait()
    two.set_leader(1)
    assert (await request).status == 200


async def test_a_write_with_http_1_0_needs_no_host(two):
    _, standby = two.nodes
    host, port = standby.client.listener.address.rsplit(":", 1)
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(b"DELETE /v1/kv-v2/data/a HTTP/1.0\r\nX-Vault-Token: %b\r\n\r\n" % standby.root.encode())
    assert b" 204 " in await reader.readline()
    writer.close()


@pytest.mark.parametrize(
    ("method", "has_committed", "seconds", "expected"),
    [
        ("POST", True, 30, "client_token"),
        ("POST", False, 30, "max_request_duration, 5 seconds"),
        ("POST", True, 3000, "max_request_duration, 5 seconds"),  # as if the response were lost
        ("GET", True, 30, "max_request_duration, 5 seconds"),
    ],
)
async def test_the_time_limit_of_a_forwarded_request(two, monkeypatch, method, has_committed, seconds, expected):
    active, standby = two.nodes
    handle = active.core.handle

    async def slow(request):
        request.connection.has_no_limit = method == "GET"  # so that the standby's own limit applies
        response = await handle(request) if has_committed else None
        await asyncio.sleep(seconds)  # in simulated time
        return response

    monkeypatch.setattr(active.core, "handle", slow)
    async with serving(standby, max_request_duration=5) as http:
        address = http.listener.address.rsplit(":", 1)
        reader, writer = await asyncio.open_connection(address[0], int(address[1]))
        path = "auth/token/lookup-self" if method == "GET" else "auth/token/create"
        head = f"{method} /v1/{path} HTTP/1.0\r\nX-Vault-Token: {standby.root}\r\nX-Vault-Forward: active-node"
        writer.write(f"{head}\r\n\r\n".encode())
        assert expected in (await reader.read()).decode()
        writer.close()
