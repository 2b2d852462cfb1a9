"""Blocking clients reach a host whose first address drops packets. Raft's transport has such a test too."""

import asyncio

import pytest
from caveau.framework.clients.dialing import connect_blocking
from caveau.server.audit.socket import SocketDevice
from caveau.storage.seals.vault_client import VaultClient
from caveau.tests.support.silent_peers import host_with_silent_first_address, silent_peer


@pytest.fixture
async def peer():
    """The address of an HTTP server, and a queue with the first line that it receives on each connection."""
    lines = asyncio.Queue()

    async def respond(reader, writer):
        lines.put_nowait((await reader.readuntil(b"\r\n\r\n")).splitlines()[0])
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1") as server:
        port = server.sockets[0].getsockname()[1]
        with host_with_silent_first_address(port) as host:
            yield f"{host}:{port}", lines


async def test_the_client_of_the_transit_seal(peer, monkeypatch):
    monkeypatch.setattr("caveau.storage.seals.vault_client._TIMEOUT_SECONDS", 60.0)
    address, lines = peer
    assert await asyncio.to_thread(VaultClient(f"http://{address}", "token").request, "GET", "sys/health") == {}
    assert await lines.get() == b"GET /v1/sys/health HTTP/1.1"


async def test_an_audit_socket(peer):
    address, lines = peer
    device = SocketDevice("tcp", address, 3600.0)
    async with asyncio.timeout(60):
        await asyncio.to_thread(device.write, [b"entry\r\n\r\n"])
    assert await lines.get() == b"entry"
    device.close()


async def test_the_timeout_applies_if_all_addresses_drop_packets():
    with (
        silent_peer("drops packets") as port,
        host_with_silent_first_address(port) as host,
        pytest.raises(TimeoutError),
    ):
        await asyncio.to_thread(connect_blocking, (host, port), 0.3)
