"""A worker's audit entries reach the device that they were written for. If they cannot, the request is forwarded to the
server.
"""

import asyncio
import socket
from functools import partial
from types import SimpleNamespace

import pytest
from caveau.framework import Response
from caveau.server.access.requests.request import LogicalRequest
from caveau.server.audit import AuditFailed
from caveau.server.cluster.standby_reloader import StandbyReloader
from caveau.server.config import ListenerConfig
from caveau.server.process.workers.relay import Relay, RelayReceiver
from caveau.server.process.workers.worker_role import WorkerRole
from caveau.tests.server.harness import Server


@pytest.fixture
async def server():
    server = await Server().start(("kv-v1",))
    yield server
    await server.seal()


async def enable(server, log):
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})


async def test_entries_for_a_disabled_device_are_rejected(server, tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    await enable(server, first)
    record = partial(server.core.audit.write_relayed, "file/", server.core.audit.devices["file/"].entry.salt)
    loop, (ours, theirs) = asyncio.get_running_loop(), socket.socketpair()
    recorder, _ = await loop.create_unix_connection(partial(RelayReceiver, record), sock=theirs)
    _, relay = await loop.create_unix_connection(Relay, sock=ours)

    async def error(entry):
        acknowledged = loop.create_future()
        relay.send([entry], acknowledged.set_result)
        return await acknowledged

    long = b"x" * (1 << 20) + b"\n"  # This takes several event loop iterations to arrive.
    assert [await error(entry) for entry in (b"one\n", long, b"two\n")] == ["", "", ""]
    assert (await asyncio.to_thread(first.read_bytes)).endswith(b"one\n" + long + b"two\n")
    await server.call("delete", "sys/audit/file")
    assert await error(b"three\n") == "it was disabled"
    await enable(server, second)  # The new device has the same path.
    assert await error(b"four\n") == "it was disabled"
    assert "four" not in await asyncio.to_thread(second.read_text)
    relay.close()
    recorder.close()


async def test_the_server_handles_requests_that_a_worker_cannot_audit(server, tmp_path):
    log = tmp_path / "log"
    await server.call("update", "kv-v1/a", {"x": 1})
    await enable(server, log)
    await asyncio.to_thread(log.unlink)
    await asyncio.to_thread(log.mkdir)  # A directory in place of the file makes writes fail.
    with pytest.raises(AuditFailed):
        await server.call("read", "kv-v1/a")
    listener, by_the_server = ListenerConfig(), Response(data={"x": 1})

    async def send(request, incoming):
        return by_the_server

    upstream = SimpleNamespace(changes=SimpleNamespace(alone=True), is_up_to_date=True)
    following = StandbyReloader(server.core, server.core.settings, server.core.seal, server.core.audit)
    role = WorkerRole(server.core, following, upstream, [(listener, SimpleNamespace(send=send))])
    request = SimpleNamespace(protocol=SimpleNamespace(listener=listener, forwarded=0))
    assert await role.handle(request, LogicalRequest("id", "read", "kv-v1/a", token=server.root)) is by_the_server
