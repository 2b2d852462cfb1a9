"""A write is not started or committed after its client has gone. A client that only half-closes is still there."""

from __future__ import annotations

import asyncio
import socket
import struct

import pytest
from caveau.framework.formats import jsontext
from caveau.tests.server.harness import Server
from caveau.tests.server.interleaving import run_after
from caveau.tests.server.overhttp import serving
from caveau.tests.support.waiting import eventually


@pytest.fixture
async def client():
    server = await Server().start(("kv-v1",))
    async with serving(server) as client:
        assert (await client.request("PUT", "/v1/kv-v1/a", {"v": "old"})).status == 204
        yield client
    await server.seal()


def request(client, path="kv-v1/a", body='{"v": "new"}', headers=""):
    head = f"PUT /v1/{path} HTTP/1.1\r\nHost: h\r\nX-Vault-Token: {client.server.root}\r\n{headers}"
    return f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode()


async def connect(client):
    """Return a socket whose calls take effect before the server's event loop continues."""
    host, port = client.listener.address.rsplit(":", 1)
    sock = await asyncio.to_thread(socket.create_connection, (host, int(port)))
    sock.setblocking(False)
    await eventually(lambda: client.listener.connections == 2)
    return sock


async def stored_after_disconnect(client, path="kv-v1/a"):
    await eventually(lambda: client.listener.connections == 1)
    return await client.request("GET", f"/v1/{path}")


async def read_all(sock):
    received = b""
    while data := await asyncio.get_running_loop().sock_recv(sock, 4096):
        received += data
    return received


@pytest.mark.parametrize("resets", [False, True])
async def test_a_write_that_waited_in_the_socket_is_not_started(client, resets):
    with await connect(client) as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
        sock.send(request(client))
    assert (await stored_after_disconnect(client)).json["data"] == {"v": "old"}


async def test_a_request_without_a_transaction_is_not_started_either(client):
    with await connect(client) as sock:
        sock.send(request(client, "sys/seal", ""))
    assert (await stored_after_disconnect(client)).status == 200


@pytest.mark.parametrize(
    ("path", "body"), [("kv-v1/b", '{"v": "new"}'), ("sys/policies/acl/b", '{"policy": "# nothing"}')]
)
async def test_a_write_is_not_committed_if_its_client_leaves_meanwhile(client, monkeypatch, path, body):
    sock = await connect(client)

    async def leave():
        sock.close()

    run_after(monkeypatch, client.server.core.pipeline, "_call_engine", leave)
    sock.send(request(client, path, body))
    assert (await stored_after_disconnect(client, path)).status == 404


async def test_a_write_is_not_committed_if_its_client_leaves_while_the_commit_waits(client, monkeypatch):
    sock = await connect(client)
    (connection,) = [each for each in client.listener._server.connections if each.peername == sock.getsockname()]

    async def leave():
        sock.close()
        await eventually(lambda: connection.transport is None)

    monkeypatch.setattr("caveau.storage.transaction.LARGE_VALUE_BYTES", 0)
    monkeypatch.setattr("caveau.storage.transaction._COPY_THRESHOLD_BYTES", 0)
    run_after(monkeypatch, client.server.tenant.store, "_encrypt_large", leave)
    sock.send(request(client))
    assert (await stored_after_disconnect(client)).json["data"] == {"v": "old"}


async def test_a_write_that_has_timed_out_is_not_committed(client, monkeypatch):
    """Requests to ``sys/`` are not interrupted by the timeout."""
    resumed, ended = asyncio.Event(), asyncio.Event()
    server, path = client.server, "/v1/sys/policies/acl/b"
    run_after(monkeypatch, server.core.pipeline, "_call_engine", resumed.wait)
    async with serving(server, max_request_duration=0.05) as impatient:
        response = await impatient.request("PUT", path, {"policy": "# nothing"})
    assert (response.status, response.headers["x-caveau-outcome"]) == (503, "unknown")
    end = server.tenant.in_progress.end
    monkeypatch.setattr(type(server.tenant.in_progress), "end", lambda _, key: (end(key), ended.set()))
    resumed.set()
    await ended.wait()
    assert (await client.request("GET", path)).status == 404


async def test_reads_wait_for_a_commit_whose_client_has_gone(client, monkeypatch):
    physical, durable = client.server.store, asyncio.Event()
    commit, commits = physical.commit, []

    async def commit_slowly(batch):
        commits.append(batch)
        await durable.wait()
        await commit(batch)

    assert (await client.request("GET", "/v1/kv-v1/a")).json["data"] == {"v": "old"}
    monkeypatch.setattr(physical, "commit", commit_slowly)
    with await connect(client) as sock:
        sock.send(request(client))
        await eventually(lambda: commits)
        assert (await client.request("GET", "/v1/kv-v1/a")).json["data"] == {"v": "old"}
    await eventually(lambda: any(each.transport is None for each in client.listener._server.connections))
    read = asyncio.ensure_future(client.server.call("read", "kv-v1/a"))
    asyncio.get_running_loop().call_soon(durable.set)
    assert jsontext.loads(jsontext.dumps((await read).data)) == {"v": "new"}


@pytest.mark.parametrize("last", [b" HTTP/1.1", b" HTTP/1.0", b" HTTP/1.1\r\nConnection: close"])
async def test_a_client_that_half_closes_gets_intact_responses(client, last):
    with await connect(client) as sock:
        sock.send(request(client, "kv-v1/b") + request(client).replace(b" HTTP/1.1", last))
        sock.shutdown(socket.SHUT_WR)
        responses = (await read_all(sock)).split(b"\r\n\r\n")
    assert [response[:13] for response in responses] == [b"HTTP/1.1 204 ", b"HTTP/1.1 204 ", b""]
    assert (await stored_after_disconnect(client)).json["data"] == {"v": "new"}


async def test_after_a_pause_a_client_whose_fin_was_lost_is_probed(client, monkeypatch):
    sock = await connect(client)
    (connection,) = [each for each in client.listener._server.connections if each.peername == sock.getsockname()]
    monkeypatch.setattr("caveau.server.http.client_presence.has_peer_closed", lambda descriptor: False)
    connection.transport.pause_reading()
    sock.close()
    connection._server._sweep_due -= 60
    connection.data_received(request(client))
    assert (await stored_after_disconnect(client)).json["data"] == {"v": "old"}


@pytest.mark.parametrize(("leaves", "value"), [(True, "old"), (False, "new")])
@pytest.mark.parametrize("is_paused_at_commit", [False, True])
async def test_a_fin_that_follows_a_probe_is_probed_again(client, monkeypatch, is_paused_at_commit, leaves, value):
    sock = await connect(client)
    (connection,) = [each for each in client.listener._server.connections if each.peername == sock.getsockname()]

    async def pause():
        connection._server._sweep_due -= 60

    def close_after_probe():
        connection.loop.remove_reader(sock)
        assert sock.recv(1) == b"H"  # With unread data, the kernel would send a reset instead of FIN.
        sock.close() if leaves else sock.shutdown(socket.SHUT_WR)

    if is_paused_at_commit:
        run_after(monkeypatch, client.server.core.pipeline, "_call_engine", pause)
    else:
        await pause()
    with sock:
        connection.loop.add_reader(sock, close_after_probe)
        sock.send(request(client))
        assert (await stored_after_disconnect(client)).json["data"] == {"v": value}


@pytest.mark.parametrize(("leaves", "value"), [(True, "old"), (False, "new")])
async def test_a_probe_is_repeated_after_a_pause_during_its_wait(client, monkeypatch, leaves, value):
    sock = await connect(client)
    (connection,) = [each for each in client.listener._server.connections if each.peername == sock.getsockname()]
    monkeypatch.setattr("caveau.server.http.client_presence.has_peer_closed", lambda descriptor: False)

    async def pause():
        connection._server._sweep_due -= 60

    def pause_again():
        connection.loop.remove_reader(sock)
        assert sock.recv(1) == b"H"
        connection._probed_at -= 60
        if leaves:
            connection.transport.pause_reading()  # the FIN is lost
            sock.close()

    run_after(monkeypatch, client.server.core.pipeline, "_call_engine", pause)
    with sock:
        connection.loop.add_reader(sock, pause_again)
        sock.send(request(client, headers="Connection: close\r\n"))
        assert (await stored_after_disconnect(client)).json["data"] == {"v": value}


async def test_a_fin_is_probed_after_any_number_of_earlier_probes(client, monkeypatch):
    sock = await connect(client)
    (connection,) = [each for each in client.listener._server.connections if each.peername == sock.getsockname()]

    async def leave():
        for _ in range(20):
            connection._probe()
        sock.recv(20)
        sock.close()

    run_after(monkeypatch, client.server.core.pipeline, "_call_engine", leave)
    sock.send(request(client))
    assert (await stored_after_disconnect(client)).json["data"] == {"v": "old"}


async def test_after_a_pause_a_waiting_client_notices_nothing(client):
    for _ in range(2):  # the second request is in the head cache
        (connection,) = client.listener._server.connections
        connection._server._sweep_due -= 60
        connection._probed_at -= 60
        assert (await client.request("PUT", "/v1/auth/token/create", {"ttl": 60})).status == 200
