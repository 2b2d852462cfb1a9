"""A seeded search for what a wrong clock loses, revives or blocks.

In each round, the clocks of some nodes are set forward or back, while the nodes run or while they are stopped. Users
keep working, and the leader may be paused or step down. Then the clocks are corrected in one of the same two ways.
"""

import asyncio
import random
import time
from collections.abc import Sequence
from typing import Any

from caveau.tests.support.clock_faults import DAY, HOUR, Household
from caveau.tests.support.waiting import NeverTrueError

from .servers import Node, ThreeServers, poll

_ERRORS = 2 * DAY, 400 * DAY, -2 * DAY, -400 * DAY, -1.7e9  # the last is a clock that has not been set
_REACTION_SECONDS = 3.0  # for the background work of a server
_RECOVERY_SECONDS = 20.0
_MAX_ROUNDS = 6
DURATION_SECONDS = _MAX_ROUNDS * 3.3 * HOUR
"""The search begins so long ago, because OpenSSL compares certificates with the real time."""


class ClockJumpSearch:
    """``history`` describes the faults so far."""

    def __init__(self, servers: ThreeServers, rng: random.Random) -> None:
        self.history: list[str] = []
        self._servers, self._nodes, self._rng = servers, list(servers.nodes.values()), rng
        self._leader = self._nodes[0]
        self._household = Household(self._send, lambda: time.time() + self._leader.machine.clock.skipped)

    async def run(self, rounds: int = _MAX_ROUNDS) -> list[str]:
        """Return the violations of the first round that has any."""
        await self._household.set_up()
        for _ in range(rounds):
            try:
                if violations := await self._run_round():
                    return violations
            except NeverTrueError:
                return ["the cluster has lost its quorum"]
        return []

    async def _run_round(self) -> list[str]:
        rng = self._rng
        await self._household.prepare()
        await self._skip(120)
        victims = rng.sample(self._nodes, rng.choice((1, 2, 3, 3)))
        await self._set_clocks(victims, rng.choice(_ERRORS))
        if (fault := rng.choice(("", "steps down", "is paused"))) == "steps down":
            await self._leader.request("PUT", "sys/step-down")
        elif fault:
            await self._leader.pause(6.0)
        self.history.append(f"the leader {self._leader.name} {fault or 'keeps running'}")
        await self._wait_for_cluster()
        violations = await self._household.use_with_wrong_clock()
        await asyncio.sleep(_REACTION_SECONDS)
        await self._set_clocks(victims, 0.0)
        for _ in range(3):
            await self._skip(HOUR + 60)
        violations += await self._household.check()
        statuses = {node.name: (await node.get("sys/seal-status"))[1] for node in self._nodes}
        return violations + [f"{name} is in doubt" for name, status in statuses.items() if "time_in_doubt" in status]

    async def _set_clocks(self, nodes: Sequence[Node], error: float) -> None:
        stopped = nodes if self._rng.random() < 0.5 else []
        names = " ".join(node.name for node in nodes)
        self.history.append(f"the clocks of {names} are off by {error / DAY:.0f} days{' at a start' * bool(stopped)}")
        for node in stopped:
            await node.stop()
        for node in nodes:
            node.machine.clock.error = error
        for node in stopped:
            await self._servers.start(node.name)
        await self._wait_for_cluster()

    async def _skip(self, seconds: float) -> None:
        self._servers.skip(seconds)
        await self._wait_for_cluster()

    async def _wait_for_cluster(self) -> None:
        """Wait until every node can write, and give the servers time to react."""
        await asyncio.sleep(_REACTION_SECONDS)
        for node in self._nodes:

            async def can_write(node: Node = node) -> bool:
                return (await node.request("POST", "notes/data/probe", {"data": {}}))[0] == 200

            await poll(can_write, seconds=_RECOVERY_SECONDS)
        self._leader = self._servers.nodes[await self._servers.leader()]

    async def _send(self, method: str, path: str, body: Any, token: str | None) -> tuple[int, Any]:
        return await self._leader.request(method, path, body, token)
