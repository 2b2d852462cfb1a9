"""The cluster port can be paused and resumed at any time without losing a connection."""

import asyncio
import json
import resource
import ssl
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from caveau.framework.stored_record import to_stored
from caveau.server.cluster import port
from caveau.server.cluster.port import HELLO, CallbackProtocol, ClusterPort, NodeInfo
from caveau.tests.storage.raft.certificates import CertificateAuthority
from caveau.tests.support.waiting import eventually

DESCRIPTION = NodeInfo("a", "host", "", "", "")


@dataclass
class OpenPort:
    port: ClusterPort
    number: int
    context: ssl.SSLContext  # the client's TLS context

    async def fetch_description(self) -> NodeInfo:
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", self.number, ssl=self.context, server_hostname="127.0.0.1"
        )
        try:
            return NodeInfo(**json.loads(await reader.read()))
        finally:
            writer.close()


def send_description(transport: asyncio.Transport) -> None:
    transport.write(to_stored(DESCRIPTION))
    transport.close()


@pytest.fixture
async def opened(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[OpenPort]:
    monkeypatch.setattr(port, "_HANDSHAKE_TIMEOUT_SECONDS", 120.0)  # a busy machine can stall for seconds
    authority = await asyncio.to_thread(CertificateAuthority, tmp_path)
    client, server = await asyncio.to_thread(authority.contexts, "a")
    client.check_hostname = False
    client.set_alpn_protocols([HELLO])
    listener = ClusterPort(server)
    listener.protocols[HELLO] = lambda: CallbackProtocol(send_description)
    number = listener.bind("127.0.0.1", 0)
    listener.serve()
    yield OpenPort(listener, number, client)
    listener.close()


async def test_connections_wait_while_paused(opened: OpenPort) -> None:
    assert await opened.fetch_description() == DESCRIPTION
    opened.port.pause()
    requests = [asyncio.create_task(opened.fetch_description()) for _ in range(5)]
    assert not (await asyncio.wait(requests, timeout=0.1))[0]
    opened.port.serve()
    assert await asyncio.gather(*requests) == [DESCRIPTION] * 5


async def test_handshakes_in_progress_survive_a_pause(opened: OpenPort) -> None:
    requests = [asyncio.create_task(opened.fetch_description()) for _ in range(5)]
    await eventually(lambda: bool(opened.port._handshakes))
    opened.port.pause()
    opened.port.serve()
    assert await asyncio.gather(*requests) == [DESCRIPTION] * 5


async def test_connections_are_refused_after_close(opened: OpenPort) -> None:
    opened.port.close()
    with pytest.raises(ConnectionRefusedError):
        await opened.fetch_description()


async def test_accept_resumes_after_file_descriptor_exhaustion(
    opened: OpenPort, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(port, "_ACCEPT_RETRY_SECONDS", 0.01)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    request = asyncio.create_task(opened.fetch_description())
    await asyncio.sleep(0)  # Let the client create its socket first.
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        await eventually(lambda: "Too many open files" in caplog.text)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert await request == DESCRIPTION
