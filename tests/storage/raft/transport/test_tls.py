"""The TLS transport: authentication of peers, reconnects, and malformed frames."""

import asyncio
import logging
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from caveau.storage.raft.interface import Server
from caveau.storage.raft.log.wal import Entry
from caveau.storage.raft.transport.codec import MAX_MESSAGE_BYTES, encode
from caveau.storage.raft.transport.connection import ALPN, node_id_of
from caveau.storage.raft.transport.gatekeeper import COPY
from caveau.storage.raft.transport.messages import (
    AppendEntries,
    AppendEntriesResponse,
    DiskClaim,
    Greeting,
    Message,
    Rejection,
    TimeoutNow,
)
from caveau.storage.raft.transport.tls import TlsTransport
from caveau.tests.support.peers import free_port
from caveau.tests.support.silent_peers import host_with_silent_first_address
from caveau.tests.support.waiting import eventually

from ..certificates import CertificateAuthority

MESSAGE = TimeoutNow(term=1)


def frame(message: object) -> bytes:
    return len(packed := encode(message)).to_bytes(4, "big") + packed


class RecordingReceiver:
    def __init__(self) -> None:
        self.messages: list[tuple[str, Message]] = []
        self.peers: set[str] = set()
        self.changes: list[bool] = []

    def on_message(self, node: str, message: Message) -> None:
        self.messages.append((node, message))

    def on_connection_change(self, node: str, connected: bool) -> None:
        (self.peers.add if connected else self.peers.discard)(node)
        self.changes.append(connected)


@pytest.fixture
async def ca(tmp_path: Path) -> CertificateAuthority:
    return await asyncio.to_thread(CertificateAuthority, tmp_path)


class Node:
    def __init__(self, transport: TlsTransport, port: int) -> None:
        self.transport, self.port, self.receiver = transport, port, RecordingReceiver()

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"


async def start(ca: CertificateAuthority, name: str) -> Node:
    port = free_port()
    contexts = await asyncio.to_thread(ca.contexts, name)
    node = Node(TlsTransport(*contexts, ("127.0.0.1", port)), port)
    await node.transport.start(node.receiver)
    return node


@pytest.fixture
async def node(ca: CertificateAuthority) -> AsyncIterator[Node]:
    node = await start(ca, "a")
    yield node
    await node.transport.close()


async def test_a_peer_is_reached_although_its_first_address_drops_packets(ca: CertificateAuthority, node: Node) -> None:
    other = await start(ca, "b")
    with host_with_silent_first_address(node.port) as host:
        other.transport.set_peers([Server("a", f"{host}:{node.port}")])
        await eventually(lambda: other.receiver.peers == {"a"}, 60)
    await other.transport.close()


async def test_one_connection_carries_messages_in_both_directions(ca: CertificateAuthority, node: Node) -> None:
    other = await start(ca, "b")
    other.transport.set_peers([Server("a", node.address)])
    await eventually(lambda: node.receiver.peers == {"b"} and other.receiver.peers == {"a"})
    other.transport.send("a", MESSAGE)
    node.transport.send("b", TimeoutNow(term=2))
    await eventually(lambda: bool(node.receiver.messages and other.receiver.messages))
    assert node.receiver.messages == [("b", MESSAGE)]
    assert other.receiver.messages == [("a", TimeoutNow(term=2))]
    await other.transport.close()
    await eventually(lambda: not node.receiver.peers)


@pytest.mark.parametrize(("disk_id", "received"), [("1" * 16, []), ("2" * 16, [MESSAGE])], ids=["dropped", "new"])
async def test_messages_from_a_dropped_disk_are_discarded(ca, node: Node, disk_id, received) -> None:
    node.transport.set_dropped_disks([("b", "1" * 16)])
    other = await start(ca, "b")
    other.transport.disk_id = disk_id
    other.transport.set_peers([Server("a", node.address)])
    await eventually(lambda: other.receiver.peers == {"a"})
    # A rejection is never discarded, so it shows that the message before it has arrived.
    for message in (MESSAGE, Rejection(COPY)):
        other.transport.connections_to("a")[0].send(encode(message))
    await eventually(lambda: node.transport.gatekeeper.rejected_by(COPY))
    await other.transport.close()
    assert [message for _, message in node.receiver.messages] == received


async def test_a_blocked_replication_stream_holds_up_no_other_message(ca: CertificateAuthority, node: Node) -> None:
    other = await start(ca, "b")
    other.transport.set_peers([Server("a", node.address)])
    await eventually(lambda: len(other.transport.connections_to("a")) == 2)
    stream = node.transport._connections["b"][0]
    stream._transport.pause_reading()
    heartbeat = AppendEntries(1, 0, 0, [], 0, 0, -1.0, 0.5, 0.8)
    for message in (AppendEntries(1, 1, 0, [], 0, 0, 1.0, 0.5, 0.8), heartbeat, MESSAGE):
        other.transport.send("a", message)
    await eventually(lambda: node.receiver.messages == [("b", heartbeat), ("b", MESSAGE)])
    stream.close()  # the sender must learn that its request may be lost
    await eventually(lambda: other.receiver.changes == [True, False, True])
    await other.transport.close()


@pytest.mark.parametrize("blocked", [0, 1], ids=["replication stream", "heartbeats"])
async def test_a_blocked_connection_holds_up_only_its_own_responses(ca, node: Node, blocked: int) -> None:
    other = await start(ca, "b")
    other.transport.set_peers([Server("a", node.address)])
    await eventually(lambda: len(other.transport.connections_to("a")) == 2)
    other.transport.send("a", AppendEntries(1, 1, 0, [], 0, 0, 1.0, 0.5, 0.8))
    await eventually(lambda: node.receiver.messages)
    other.transport._connections["a"][blocked]._transport.pause_reading()
    responses = [AppendEntriesResponse(1, True, 1, False, 0, sent_at) for sent_at in (1.0, -1.0)]
    for response in responses:
        node.transport.send("b", response)
    await eventually(lambda: other.receiver.messages == [("a", responses[1 - blocked])])
    await other.transport.close()


@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="needs Linux")
async def test_an_idle_connection_gets_several_probes_before_it_times_out(ca: CertificateAuthority, node: Node) -> None:
    other = await start(ca, "b")
    other.transport.set_peers([Server("a", node.address)])
    await eventually(lambda: node.receiver.peers == {"b"})
    connection = node.transport._connections["b"][0]._transport.get_extra_info("socket")
    options = socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_USER_TIMEOUT
    idle, interval, timeout_milliseconds = (connection.getsockopt(socket.IPPROTO_TCP, option) for option in options)
    await other.transport.close()
    assert idle + 5 * interval < timeout_milliseconds / 1000


async def test_a_peer_is_redialed_until_it_listens(ca: CertificateAuthority, node: Node) -> None:
    other = await start(ca, "b")
    await other.transport.close()
    node.transport.set_peers([Server("b", other.address)])
    await asyncio.sleep(0.15)
    await other.transport.start(other.receiver)
    await eventually(lambda: node.receiver.peers == {"b"})
    await other.transport.close()


async def test_a_peer_with_an_unexpected_id_is_rejected(ca: CertificateAuthority, node: Node) -> None:
    other = await start(ca, "c")
    node.transport.set_peers([Server("b", other.address)])
    await asyncio.sleep(0.3)
    assert not node.receiver.peers
    await other.transport.close()


async def send_raw(node: Node, context: ssl.SSLContext, data: bytes) -> bytes:
    context.check_hostname = False
    reader, writer = await asyncio.open_connection("127.0.0.1", node.port, ssl=context, server_hostname="a")
    writer.write(data)
    try:
        return await asyncio.wait_for(reader.read(), 60)
    finally:
        writer.close()


@pytest.fixture
def elsewhere(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("elsewhere")


async def test_a_client_without_a_cluster_certificate_is_rejected(node: Node, elsewhere: Path) -> None:
    foreign = await asyncio.to_thread(CertificateAuthority, elsewhere)
    client, _ = await asyncio.to_thread(foreign.contexts, "b")
    client.verify_mode = ssl.CERT_NONE
    client.set_alpn_protocols([ALPN])
    bare = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    bare.check_hostname, bare.verify_mode = False, ssl.CERT_NONE
    bare.set_alpn_protocols([ALPN])
    for context in (client, bare):
        with suppress(ssl.SSLError, ConnectionError):
            assert await send_raw(node, context, b"") == b""
    assert not node.receiver.peers


@pytest.mark.parametrize(
    "data",
    [
        (MAX_MESSAGE_BYTES + 1).to_bytes(4, "big"),
        (3).to_bytes(4, "big") + b"abc",
        b"GET / HTTP/1.1\r\n\r\n" * 1000,
        frame(Greeting("host:1\nforged log line", "0b")),
        frame(MESSAGE),
    ],
    ids=["too long", "no message", "another protocol", "bad address", "no greeting"],
)
async def test_a_malformed_frame_closes_the_connection(ca: CertificateAuthority, node: Node, data: bytes) -> None:
    client, _ = await asyncio.to_thread(ca.contexts, "b")
    client.set_alpn_protocols([ALPN])
    with suppress(ConnectionError):
        assert await send_raw(node, client, data) == b""
    assert not node.receiver.messages
    await eventually(lambda: not node.receiver.peers)


async def test_a_disk_claim_after_the_greeting_closes_the_connection(ca: CertificateAuthority, node: Node) -> None:
    client, _ = await asyncio.to_thread(ca.contexts, "b")
    client.set_alpn_protocols([ALPN])
    with suppress(ConnectionError):
        await send_raw(node, client, frame(Greeting("", "0b")) + frame(DiskClaim("0a")) + frame(MESSAGE))
    await eventually(lambda: node.receiver.changes == [True, False])
    assert not node.receiver.messages


async def test_a_message_before_the_admission_closes_the_connection(ca: CertificateAuthority, node: Node) -> None:
    node.transport.gatekeeper.probe = lambda _: asyncio.get_running_loop().create_future()
    node.transport.set_peers([Server("b", f"127.0.0.1:{free_port()}")])
    client, _ = await asyncio.to_thread(ca.contexts, "b")
    client.set_alpn_protocols([ALPN])
    with suppress(ConnectionError):
        assert await send_raw(node, client, frame(Greeting("", "0b")) + frame(MESSAGE)) == b""
    assert node.receiver.messages == node.receiver.changes == []


async def test_the_first_messages_after_a_late_admission_arrive(ca: CertificateAuthority, node: Node) -> None:
    other = await start(ca, "b")
    node.transport.gatekeeper.probe = lambda _: asyncio.to_thread(lambda: other.transport.greeting)
    node.transport.set_peers([Server("b", f"127.0.0.1:{free_port()}")])
    node.receiver.on_connection_change = lambda peer, _: node.transport.send(peer, MESSAGE)
    other.receiver.on_connection_change = lambda peer, _: other.transport.send(peer, MESSAGE)
    other.transport.set_peers([Server("a", node.address)])
    await eventually(lambda: (node.receiver.messages, other.receiver.messages) == ([("b", MESSAGE)], [("a", MESSAGE)]))
    await other.transport.close()


async def test_a_rejected_certificate_is_logged_once(
    node: Node, elsewhere: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    other = await start(await asyncio.to_thread(CertificateAuthority, elsewhere), "b")
    node.transport.set_peers([Server("b", other.address)])
    await eventually(lambda: caplog.text.count("cannot be reached") >= 2)
    assert caplog.text.count(f"certificate of node b at {other.address}: certificate signature failure") == 1
    await other.transport.close()


@pytest.mark.simulated
async def test_a_node_whose_certificate_is_rejected_backs_off(ca: CertificateAuthority, node: Node) -> None:
    attempts = []

    def reject(certificate: object) -> str:
        attempts.append(certificate)
        raise ValueError("expired")

    node.transport.identify = reject
    stranger = await start(ca, "b")
    began = asyncio.get_running_loop().time()
    stranger.transport.set_peers([Server("a", node.address)])
    await eventually(lambda: len(attempts) == 4)
    assert not stranger.receiver.changes
    assert asyncio.get_running_loop().time() - began >= 0.6 * (0.1 + 0.2 + 0.4)  # jitter removes up to 40%
    await stranger.transport.close()


async def test_a_fragmented_frame_is_reassembled(ca: CertificateAuthority, node: Node) -> None:
    client, _ = await asyncio.to_thread(ca.contexts, "b")
    client.set_alpn_protocols([ALPN])
    _, writer = await asyncio.open_connection("127.0.0.1", node.port, ssl=client, server_hostname="a")
    for byte in frame(Greeting("", "0b")) + frame(MESSAGE) * 2:
        writer.write(bytes([byte]))
        await writer.drain()
    await eventually(lambda: node.receiver.messages == [("b", MESSAGE)] * 2)
    writer.close()


def test_contexts_that_require_no_certificate_are_rejected() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with pytest.raises(ValueError, match="must use mutual TLS"):
        TlsTransport(context, context)


def test_a_certificate_names_one_node() -> None:
    assert node_id_of({"subjectAltName": (("DNS", "node-1"), ("IP Address", "127.0.0.1"))}) == "node-1"
    for names in ((), (("DNS", "a"), ("DNS", "b"))):
        with pytest.raises(ValueError, match="one DNS name"):
            node_id_of({"subjectAltName": names})


async def test_a_connection_that_completes_at_the_timeout_is_treated_as_closed(
    ca: CertificateAuthority, node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    other, loop = await start(ca, "b"), asyncio.get_running_loop()
    create_connection = loop.create_connection

    async def too_late(*arguments: Any, **options: Any) -> None:
        """Imitate uvloop, which closes the connection without notifying the protocol."""
        monkeypatch.undo()
        transport, _ = await create_connection(*arguments, **options)
        await eventually(lambda: node.receiver.peers == {"b"})
        transport.set_protocol(asyncio.Protocol())
        transport.abort()
        raise TimeoutError

    monkeypatch.setattr(loop, "create_connection", too_late)
    node.transport.set_peers([Server("b", other.address)])
    await eventually(lambda: node.receiver.changes == [True, False, True], 60)
    await other.transport.close()


async def test_a_transport_closes_at_the_moment_that_its_handshake_ends(tmp_path):
    authority, port = await asyncio.to_thread(CertificateAuthority, tmp_path), free_port()
    dialer = TlsTransport(*await asyncio.to_thread(authority.contexts, "a"))
    listener = TlsTransport(*await asyncio.to_thread(authority.contexts, "b"), ("127.0.0.1", port))
    connected = asyncio.Event()
    await listener.start(Mock())
    await dialer.start(Mock(on_connection_change=lambda *_: connected.set()))
    dialer.set_peers([Server("b", f"127.0.0.1:{port}")])
    await connected.wait()  # This resumes before the task that has dialed.
    await dialer.close()
    await listener.close()
    assert not dialer.can_send("b")


@pytest.mark.simulated
@pytest.mark.parametrize(("seconds_later", "changes"), [(0, [True]), (60, [True, False, True])])
async def test_a_later_connection_supersedes_those_that_the_peer_has_lost(ca, node, seconds_later, changes) -> None:
    client, _ = await asyncio.to_thread(ca.contexts, "b")
    client.set_alpn_protocols([ALPN])
    streams = []
    for pause in (0, 0, seconds_later):
        await asyncio.sleep(pause)
        streams.append(await asyncio.open_connection("127.0.0.1", node.port, ssl=client, server_hostname="a"))
        streams[-1][1].write(frame(Greeting("", "0b")))
        await streams[-1][0].readexactly(len(frame(node.transport.greeting)))
    assert node.receiver.changes == changes
    node.transport.send("b", request := AppendEntries(1, 1, 0, [], 0, 0, 1.0, 0.5, 0.8))
    assert await streams[-1 if seconds_later else 0][0].readexactly(len(frame(request))) == frame(request)
    for _, writer in streams:
        writer.close()


async def test_a_part_of_a_large_message_gets_a_receipt(ca: CertificateAuthority, node: Node) -> None:
    other = await start(ca, "b")
    other.transport.set_peers([Server("a", node.address)])
    await eventually(lambda: other.transport.count_receipts("a") == 0)
    request = AppendEntries(1, 1, 0, [Entry(bytes(50_000), 2, 1)], 0, 0, 1.0, 0.5, 0.8)
    other.transport._connections["a"][0]._transport.write(frame(request)[:20_000])
    await eventually(lambda: other.transport.count_receipts("a"))
    assert node.receiver.messages == other.receiver.messages == []
    await other.transport.close()
