"""A seeded search for writes that take effect after their client has seen them fail.

Clients write to random nodes while the nodes are paused and step down. Each write has its own path, so that no later
write can hide it. After a failure, the client reads that path, as the error message advises.

A write that timed out may still be applied, unless its node was in a long pause from the write until the read.
"""

import asyncio
import random
from itertools import count

import aiohttp

from .servers import Node, ThreeServers, poll

_CLIENTS = 6
_THINK_SECONDS = 0.0, 2.0  # minimum and maximum
_PATIENCE_SECONDS = 0.5, 3.0, 60.0
_PAUSE_SECONDS = 0.3, 2.0, 6.0, 15.0  # below and above the election timeout
_LONG_PAUSE_SECONDS = 3.0  # a standby notices it
_SETTLE_SECONDS = 7.0  # longer than a server retries a request
_WRITES = ("kv/{}", {"v": "1"}), ("sys/policies/acl/{}", {"policy": "# nothing"})


class LateWriteSearch:
    """``history`` describes the faults and failed writes so far."""

    def __init__(self, servers: ThreeServers, rng: random.Random) -> None:
        self.history: list[str] = []
        self.failed_writes: list[str] = []
        self._servers, self._nodes, self._rng = servers, list(servers.nodes.values()), rng
        self._numbers = count()
        self._is_stored: dict[str, bool] = {}  # what the client of each write has concluded
        self._long_pauses: dict[Node, object] = {}  # identifies each one that is in progress
        self._is_done = False

    async def run(self, faults: int) -> list[str]:
        """Inject that many faults, or a few times as many until one makes a write fail, and return the violations."""
        await self._nodes[0].write("sys/mounts/kv", type="kv")
        async with asyncio.TaskGroup() as clients:
            for _ in range(_CLIENTS):
                clients.create_task(self._run_client())
            for number in range(4 * faults):
                if number >= faults and self.failed_writes:
                    break
                await self._inject_fault()
                await asyncio.sleep(self._rng.uniform(*_THINK_SECONDS))
            self._is_done = True
        await asyncio.sleep(_SETTLE_SECONDS)
        return [
            f"{path} was {'lost' if is_stored else 'written late'}"
            for path, is_stored in self._is_stored.items()
            if await self._exists(path) != is_stored
        ]

    def _note(self, event: str) -> None:
        self.history.append(f"{asyncio.get_running_loop().time():.3f} {event}")

    async def _inject_fault(self) -> None:
        rng, leader = self._rng, self._servers.nodes[await self._servers.leader()]
        if rng.random() < 0.2:
            self._note(f"{leader.name} steps down")
            await self._send(leader, "PUT", "sys/step-down")
            return
        victims = dict.fromkeys(rng.choices([leader, leader, *self._nodes], k=rng.choice((1, 1, 2))))
        await asyncio.gather(*map(self._pause, victims))

    async def _pause(self, node: Node) -> None:
        seconds, with_kernel = self._rng.choice(_PAUSE_SECONDS), self._rng.random() < 0.5
        self._note(f"{node.name} is paused for {seconds} s{' with its kernel' * with_kernel}")
        if seconds > _LONG_PAUSE_SECONDS:
            self._long_pauses[node] = object()
        await node.pause(seconds, with_kernel=with_kernel)
        self._long_pauses.pop(node, None)

    async def _run_client(self) -> None:
        while not self._is_done:
            node, (template, body) = self._rng.choice(self._nodes), self._rng.choice(_WRITES)
            path = template.format(next(self._numbers))
            pause = self._long_pauses.get(node)
            status = await self._send(node, "PUT", path, body)
            if status in (200, 204):
                self._is_stored[path] = True
            else:
                self._note(f"the write of {path} on {node.name} fails: {status or 'no response'}")
                self.failed_writes.append(path)
                exists = await self._exists(path)
                self._note(f"a read {'finds' if exists else 'does not find'} {path}")
                if exists or status or (pause and pause is self._long_pauses.get(node)):
                    self._is_stored[path] = exists
            await asyncio.sleep(self._rng.uniform(*_THINK_SECONDS))

    async def _exists(self, path: str) -> bool:
        async def read() -> int | None:
            status = await self._send(self._rng.choice(self._nodes), "GET", path)
            return status if status in (200, 404) else None

        return await poll(read) == 200

    async def _send(self, node: Node, method: str, path: str, body: object = None) -> int | None:
        """Return the status of the response, or None if the client gave up or the connection broke."""
        try:
            async with asyncio.timeout(self._rng.choice(_PATIENCE_SECONDS)):
                return (await node.request(method, path, body))[0]
        except TimeoutError, aiohttp.ClientError:
            return None
