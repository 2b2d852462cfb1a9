"""Decides which process counts as a member, because a copy of its machine has the same certificate and disk ID.

The member is the process that responds at the recorded address. If none responds there, the first to connect counts, as
after a move or behind NAT. Without this rule, a copy would acknowledge writes that the member does not have.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Protocol

from ..interface import DiskIdentity, Server
from .codec import encode
from .connection import PeerConnection
from .messages import Greeting, Rejection

COPY, DROPPED, HAS_COPY = "copy", "dropped", "has_copy"
"""The reasons in a ``Rejection``. The last one informs the original, to which its copy never connects."""
_WAIT_SECONDS = 1.0  # for a sign of life from the member
_REPORT_SECONDS = 15.0  # a rejected node dials again well within this time

Probe = Callable[[Server], Awaitable[Greeting | None]]
"""Returns the greeting of the member that responds at the address, or None. It takes a few seconds at most."""


class GuardedTransport(Protocol):
    """Implemented by ``TlsTransport``."""

    dropped_disks: Collection[DiskIdentity]
    open_connections: dict[PeerConnection, None]

    def name_of(self, connection: PeerConnection) -> str: ...
    def member(self, peer: str) -> Server | None: ...
    def connections_to(self, peer: str) -> Sequence[PeerConnection]: ...
    def reconnect(self, peer: str) -> None: ...


class Gatekeeper:
    """Two greetings are from one process if they are equal."""

    def __init__(self, transport: GuardedTransport) -> None:
        self._transport = transport
        self.probe: Probe | None = None
        """Must not use the Raft protocol, in which a new connection supersedes the working ones. Without a probe, the
        process that has connected last counts."""
        self.tasks: set[asyncio.Task[None]] = set()
        self._accepted: dict[str, Greeting] = {}  # by peer: the process that counts, even while it is disconnected
        self._copies: dict[str, tuple[str, float]] = {}  # by peer: the copy's IP address, and when it was rejected
        self._rejections: dict[str, tuple[str, float]] = {}  # by reason: who has rejected this node, and when

    def judge(self, connection: PeerConnection, greeting: Greeting) -> None:
        """Accept or reject a connection, possibly later."""
        peer = self._transport.name_of(connection)
        member = self._transport.member(peer)
        # A non-member has no vote and no recorded address, and this node has dialed the recorded address itself.
        if member is None or self.probe is None or not connection.is_inbound or self._accepted.get(peer) == greeting:
            self._accept(connection, greeting)
            return
        task = asyncio.create_task(self._compare(connection, greeting, member, self.probe))
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)

    async def _compare(self, connection: PeerConnection, greeting: Greeting, member: Server, probe: Probe) -> None:
        def rivals() -> list[PeerConnection]:
            return [other for other in self._transport.connections_to(member.id) if other.greeting != greeting]

        def has_live_rival() -> bool:
            return any(other.received_at > connection.opened_at for other in rivals())

        probing = asyncio.ensure_future(probe(member))
        try:
            await asyncio.wait([probing], timeout=_WAIT_SECONDS)
            if not probing.done() and not rivals():
                self._accept(connection, greeting)  # A slow member's response can still revoke this.
            responder = await probing
        finally:
            probing.cancel()
        if responder is None and rivals():  # the probe can fail faster than a live process sends its next message
            await asyncio.sleep(connection.opened_at + _WAIT_SECONDS - _now())
        # Silent connections are left from before a power cut, and the kernel would take ten seconds to close them.
        if responder == greeting or (responder is None and not has_live_rival()):
            self._accept(connection, greeting)
            return
        # Another process was alive after this one had connected, so this is not a restart.
        if self._accepted.get(member.id) == greeting:
            del self._accepted[member.id]
            if established := self._transport.connections_to(member.id):
                established[0].reject(Rejection(COPY))
        self._copies[member.id] = connection.host, _now()
        connection.reject(Rejection(COPY))
        for original in rivals()[:1]:
            original.send(encode(Rejection(HAS_COPY)))

    def _accept(self, connection: PeerConnection, greeting: Greeting) -> None:
        if not connection.is_open or connection.accepted.done():
            return
        peer = self._transport.name_of(connection)
        if any(other.greeting != greeting for other in self._transport.connections_to(peer)):
            self._transport.reconnect(peer)
        self._accepted[peer] = greeting
        connection.accept()
        if connection.identity in self._transport.dropped_disks:
            # The connection stays open, so that Raft can send NodeRemoved.
            connection.send(encode(Rejection(DROPPED)))

    def on_rejected_by(self, peer: str, rejection: Rejection) -> None:
        if rejection.reason in (COPY, DROPPED, HAS_COPY):
            self._rejections[rejection.reason] = peer, _now()

    def copies(self) -> dict[str, str]:
        """Return the IP address of each copy that was rejected recently, by node ID."""
        return {peer: host for peer, (host, at) in self._copies.items() if _now() < at + _REPORT_SECONDS}

    def rejected_by(self, reason: str) -> str:
        """Return a peer that is rejecting this node for ``reason``, or ""."""
        if reason not in self._rejections:
            return ""
        peer, at = self._rejections[reason]
        # A recovered node has a new disk ID, so its connections are not registered under its node ID.
        is_connected = any(connection.identity[0] == peer for connection in self._transport.open_connections)
        is_current = _now() < at + _REPORT_SECONDS or (reason == DROPPED and is_connected)
        return peer if is_current else ""


def _now() -> float:
    return asyncio.get_running_loop().time()
