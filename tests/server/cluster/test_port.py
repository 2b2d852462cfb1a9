"""The cluster port can be paused and resumed at any time without losing a connection."""

from __future__ import annotations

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
from caveau.server.cluster.hello import Answering, Description
from caveau.server.cluster.port import HELLO, Port
from caveau.tests.storage.raft.certificates import CertificateAuthority
from caveau.tests.storage.raft.cluster import until

ABOUT = Description("a", "host", "", "", "")


@dataclass
class Opened:
    port: Port
    number: int
    context: ssl.SSLContext  # the client's TLS context

    async def ask(self) -> Description:
        reader, writer = await asyncio.open_connection(
            "127.0.0.1", self.number, ssl=self.context, server_hostname="127.0.0.1"
        )
        try:
            return Description(**json.loads(await reader.read()))
        finally:
            writer.close()


def introduce(transport: asyncio.Transport) -> None:
    transport.write(to_stored(ABOUT))
    transport.close()


@pytest.fixture
async def opened(tmp_path: Path) -> AsyncIterator[Opened]:
    authority = await asyncio.to_thread(CertificateAuthority, tmp_path)
    client, server = await asyncio.to_thread(authority.contexts, "a")
    client.check_hostname = False
    client.set_alpn_protocols([HELLO])
    listener = Port(server)
    listener.protocols[HELLO] = lambda: Answering(introduce)
    number = listener.bind("127.0.0.1", 0)
    listener.serve()
    yield Opened(listener, number, client)
    listener.close()


async def test_who_comes_while_it_is_closed_waits(opened: Opened) -> None:
    assert await opened.ask() == ABOUT
    opened.port.pause()
    requests = [asyncio.create_task(opened.ask()) for _ in range(5)]
    assert not (await asyncio.wait(requests, timeout=0.1))[0]
    opened.port.serve()
    assert await asyncio.gather(*requests) == [ABOUT] * 5


async def test_who_has_just_come_when_it_closes_is_not_lost(opened: Opened) -> None:
    requests = [asyncio.create_task(opened.ask()) for _ in range(5)]
    await until(lambda: bool(opened.port._handshakes))
    opened.port.pause()
    opened.port.serve()
    assert await asyncio.gather(*requests) == [ABOUT] * 5


async def test_nobody_is_accepted_after_its_end(opened: Opened) -> None:
    opened.port.close()
    with pytest.raises(ConnectionRefusedError):
        await opened.ask()


async def test_it_goes_on_when_there_are_files_to_open_again(
    opened: Opened, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(port, "_AGAIN", 0.01)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    request = asyncio.create_task(opened.ask())
    await asyncio.sleep(0)  # Let the client create its socket first.
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        await asyncio.sleep(0.05)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert "Too many open files" in caplog.text
    assert await request == ABOUT
