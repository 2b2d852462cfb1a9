"""The addresses of nodes, and links between them that delay and lose data."""

import asyncio
import json
import random
import socket
import sys
from collections.abc import Iterator, Mapping
from itertools import cycle, islice, permutations
from typing import Protocol

from . import namespaces
from .relay import encode_link_changes
from .shape import Link, Pair

PORTS = (23000, 31999)  # below the ephemeral port range
_PORTS_PER_BLOCK = 50
_MAX_PORTS_PER_PROCESS = 1000
ANY_SOURCE = -1


class Network(Protocol):
    """The network of a cluster: the addresses of its nodes, numbered from 0, and their links. ``service`` names a port
    of a node.
    """

    def command_prefix(self, node: int) -> list[str]:
        """Return the command prefix that runs a process in the node's network."""
        ...

    def listen_address(self, node: int, service: str) -> tuple[str, int]:
        """Return the address on which a node listens for other nodes."""
        ...

    def peer_address(self, node: int, service: str, source: int = ANY_SOURCE) -> tuple[str, int]:
        """Return the address at which the node ``source`` reaches ``node`` over their link.

        Without ``source``, any node can use the address, once ``register_process`` has identified its process.
        """
        ...

    def direct_address(self, node: int, service: str) -> tuple[str, int]:
        """Return the address at which the lab reaches a node directly, bypassing the links."""
        ...

    async def start(self) -> None: ...

    async def set_links(self, links: Mapping[Pair, Link]) -> None:
        """Apply new properties to these links."""
        ...

    async def register_process(self, node: int, process: int) -> None:
        """Record the process ID of a node."""
        ...

    async def stop(self) -> None: ...


def network(nodes: int, link: Link, services: tuple[str, ...], *, shim: bool) -> Network:
    """Return a network of namespaces if they are available and ``shim`` is false, and otherwise one of relays."""
    if shim or namespaces.unsupported_reason(link):
        return RelayNetwork(nodes, link, services)
    return namespaces.Namespaces(nodes, link)


class RelayNetwork:
    """A ``Network`` on loopback, in which nodes reach each other through relays. With ``plain`` there are no relays,
    and the links cannot change.
    """

    def __init__(self, nodes: int, link: Link, services: tuple[str, ...], *, plain: bool = False) -> None:
        self._link = link
        self._ports = {(node, service): free_port() for node in range(nodes) for service in services}
        pairs = [*permutations(range(nodes), 2), *((ANY_SOURCE, node) for node in range(nodes))]
        self._relayed = {(*pair, service): free_port() for pair in pairs for service in services if not plain}
        self._process: asyncio.subprocess.Process | None = None

    def command_prefix(self, node: int) -> list[str]:
        return []

    def listen_address(self, node: int, service: str) -> tuple[str, int]:
        return "127.0.0.1", self._ports[node, service]

    direct_address = listen_address

    def peer_address(self, node: int, service: str, source: int = ANY_SOURCE) -> tuple[str, int]:
        return "127.0.0.1", self._relayed.get((source, node, service)) or self._ports[node, service]

    async def start(self) -> None:
        """Start the relay process, wait until it is ready, and apply the initial link conditions. Do nothing if no
        route is relayed.
        """
        if not self._relayed:
            return
        routes = [
            ("127.0.0.1", port, *self.listen_address(target, service), source, target)
            for (source, target, service), port in self._relayed.items()
        ]
        self._process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", f"{__package__}.relay", json.dumps(routes)),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            start_new_session=True,  # like the nodes
        )
        assert self._process.stdout is not None
        if await self._process.stdout.readline() != b"ready\n":
            raise RuntimeError("the relays did not start")
        pairs = {pair for source, target, _ in self._relayed for pair in ((source, target), (target, source))}
        await self.set_links(dict.fromkeys(pairs, self._link))

    async def set_links(self, links: Mapping[Pair, Link]) -> None:
        """Send new network conditions for the given node pairs to the relay process."""
        assert self._process is not None or not any(link.shaped for link in links.values())
        await self._send_command(encode_link_changes(links))

    async def register_process(self, node: int, process: int) -> None:
        await self._send_command(json.dumps({process: node}) + "\n")

    async def _send_command(self, line: str) -> None:
        """Send a line to the relay process, if there is one."""
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.write(line.encode())
            await self._process.stdin.drain()

    async def stop(self) -> None:
        """Make the relay process exit by closing its standard input, and wait for it."""
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.close()
            await self._process.wait()


def _unclaimed_ports() -> Iterator[int]:
    """Yield ports that no other lab on this machine can be given.

    A node binds its port some time after the port was chosen, and releases it while it is down, so finding the port
    free is not enough. A process therefore claims a whole block, by holding the UDP port with the block's first number.
    """
    blocks = range(PORTS[0], PORTS[1], _PORTS_PER_BLOCK)
    for first in random.sample(blocks, len(blocks)):
        with socket.socket(type=socket.SOCK_DGRAM) as claim:
            if not _bind(claim, first):
                continue
            claim.detach()  # It stays open until the process exits.
        yield from range(first, first + _PORTS_PER_BLOCK, 2)  # The default cluster port is the API port plus one.


_ports = cycle(islice(_unclaimed_ports(), _MAX_PORTS_PER_PROCESS))


def free_port() -> int:
    """Return a port that is not in use, and that neither another running process nor a recent call was given."""
    for port in islice(_ports, _MAX_PORTS_PER_PROCESS):
        with socket.socket() as probe:
            if _bind(probe, port):
                return port
    raise OSError(f"no port from {PORTS[0]} to {PORTS[1]} is free")


def _bind(unbound: socket.socket, port: int) -> bool:
    try:
        unbound.bind(("127.0.0.1", port))
    except OSError:
        return False
    return True
