"""The port of a cluster opens and closes at any moment, and nobody who comes is lost."""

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
    context: ssl.SSLContext  # of who asks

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
    made = Port(server)
    made.protocols[HELLO] = lambda: Answering(introduce)
    number = made.bind("127.0.0.1", 0)
    made.serve()
    yield Opened(made, number, client)
    made.close()


async def test_who_comes_while_it_is_closed_waits(opened: Opened) -> None:
    assert await opened.ask() == ABOUT
    opened.port.pause()
    asking = [asyncio.create_task(opened.ask()) for _ in range(5)]
    assert not (await asyncio.wait(asking, timeout=0.1))[0]
    opened.port.serve()
    assert await asyncio.gather(*asking) == [ABOUT] * 5


async def test_who_has_just_come_when_it_closes_is_not_lost(opened: Opened) -> None:
    asking = [asyncio.create_task(opened.ask()) for _ in range(5)]
    await until(lambda: bool(opened.port._handshakes))
    opened.port.pause()
    opened.port.serve()
    assert await asyncio.gather(*asking) == [ABOUT] * 5


async def test_nobody_is_accepted_after_its_end(opened: Opened) -> None:
    opened.port.close()
    with pytest.raises(ConnectionRefusedError):
        await opened.ask()


async def test_it_goes_on_when_there_are_files_to_open_again(
    opened: Opened, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(port, "_AGAIN", 0.01)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    asking = asyncio.create_task(opened.ask())
    await asyncio.sleep(0)  # its socket is there
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        await asyncio.sleep(0.05)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert "Too many open files" in caplog.text
    assert await asking == ABOUT
