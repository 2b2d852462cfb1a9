"""Fault injection on three servers under load, which are killed, paused and partitioned.

The client histories must be linearizable, and every acknowledged write must be on every node.

    python tests/server/cluster/rounds.py --rounds 200 --seed 1     # about forty minutes
    python tests/server/cluster/rounds.py --fault "all killed" --minutes 45
    python tests/server/cluster/rounds.py --store postgresql

Each round injects one fault, lets the cluster recover, and verifies every secret on every node. Partitions need
permission to create network namespaces, and are skipped without it.
"""

import argparse
import asyncio
import itertools
import json
import random
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from typing import Any

import aiohttp
from caveau.lab.links import network
from caveau.lab.namespaces import Namespaces
from caveau.lab.shape import Link
from caveau.tests.server.cluster.linearizable import Kind, Operation, is_linearizable
from caveau.tests.server.cluster.servers import PostgresqlCluster, ServerCluster
from caveau.tests.support import postgresql as postgresql_server

NODES = range(3)
KEYS_PER_ROUND = 24  # Each round uses new keys.
CLIENTS_PER_NODE = 4  # per node
PAUSE_SECONDS = 0.06  # the longest pause between a client's operations
MAX_CONCURRENT_READS = 16  # concurrent requests during verification
TIMEOUTS_SECONDS = (0.7, 4.0)  # A paused node queues requests, and responds to some of them in time.
MAX_ATTEMPTS = 400
MAX_RECOVERY_SECONDS = 15.0  # from when a majority is unsealed again to the next write
MAX_STALL_SECONDS = 0.5  # After a longer stall of the machine, the timings of a round are meaningless.

WRITES = (Kind.WRITE, Kind.CAS, Kind.DELETE)
Action = tuple[Any, ...]


def faults(leader: int, one: int, other: int) -> dict[str, list[Action]]:
    """Return the actions of each fault by name. An action is a signal to a node, a step-down, a one-way link cut,
    or a failure of the database or of a node's link to it.
    """
    one_side: dict[str, list[Action]] = {
        "nothing from the leader arrives": [("cut", leader, one), ("cut", leader, other)],
        "nothing arrives at the leader": [("cut", one, leader), ("cut", other, leader)],
        "nothing from a follower arrives": [("cut", one, leader), ("cut", one, other)],
        "nothing arrives at a follower": [("cut", leader, one), ("cut", other, one)],
    }
    killed = [(signal.SIGKILL, node) for node in (leader, one, other)]
    return one_side | {
        "leader killed": killed[:1],
        "follower killed": killed[1:2],
        "leader and a follower killed": killed[:2],
        "both followers killed": killed[1:],
        "all killed": killed,
        "leader stopped": [(signal.SIGTERM, leader)],
        "leader paused": [(signal.SIGSTOP, leader)],
        "follower paused": [(signal.SIGSTOP, one)],
        "leader cut off": [*one_side["nothing from the leader arrives"], *one_side["nothing arrives at the leader"]],
        "follower cut off": [*one_side["nothing from a follower arrives"], *one_side["nothing arrives at a follower"]],
        "leader and a follower cut": [("cut", leader, one), ("cut", one, leader)],
        "leader steps down": [("step down", leader)],
        "leader loses the database": [("cut database", leader)],
        "follower loses the database": [("cut database", one)],
        "database crashes": [("stop database", 0)],
    }


KINDS = list(faults(0, 1, 2))
QUORUM_LOSS_FAULTS = {kind for kind in KINDS if sum(act[0] is signal.SIGKILL for act in faults(0, 1, 2)[kind]) > 1}
"""The faults after which no write can be acknowledged until nodes are unsealed again."""


@dataclass
class Round:
    """The history, timings and violations of one round."""

    kind: str
    history: dict[str, list[Operation]] = field(default_factory=lambda: defaultdict(list))
    versions: dict[str, dict[int, str]] = field(default_factory=lambda: defaultdict(dict))  # acknowledged, by key
    final: dict[str, tuple[int | None, str | None]] = field(default_factory=dict)
    writes: list[float] = field(default_factory=list)  # when they were acknowledged
    counts: Counter[str] = field(default_factory=Counter)
    began: float = 0.0  # when the fault was injected
    ended: float = 0.0  # when the fault was lifted
    healing: float = 0.0  # seconds from then until all nodes accepted writes
    quorum_restored: float = 0.0  # when a majority was running and unsealed again
    violations: list[str] = field(default_factory=list)
    stall: float = 0.0  # the longest stall of this process itself

    async def monitor_stalls(self) -> None:
        """Record the longest stall of the event loop in ``stall``, until cancelled."""
        while True:
            before = time.monotonic()
            await asyncio.sleep(0.05)
            self.stall = max(self.stall, time.monotonic() - before - 0.05)

    @property
    def outage(self) -> float:
        """The longest time without an acknowledged write, since just before the fault."""
        last = max((at for at in self.writes if at <= self.began), default=self.began)
        after = sorted(at for at in self.writes if at > last)
        return max((b - a for a, b in itertools.pairwise([last, *after])), default=0.0)

    @property
    def resumed(self) -> float:
        """The time from when a majority was available again to the next write."""
        return (
            min((at for at in self.writes if at >= self.quorum_restored), default=float("inf")) - self.quorum_restored
        )

    @property
    def restarted(self) -> float:
        """The time from when the killed nodes were restarted to the next write."""
        return self.quorum_restored - self.ended + self.resumed

    def add(self, key: str, operation: Operation) -> None:
        self.history[key].append(operation)
        self.counts[operation.kind.value if operation.has_response else "no answer"] += 1
        if operation.has_response and operation.kind in WRITES:
            self.writes.append(operation.ended)
        if operation.has_response and operation.value is not None and operation.version is not None:
            self.versions[key][operation.version] = operation.value


class Rounds:
    """Runs rounds of faults and client load against a cluster."""

    def __init__(
        self, cluster: ServerCluster, cuts: Namespaces | None, rng: random.Random, kinds: Sequence[str] = KINDS
    ) -> None:
        self._cluster = cluster
        self._cuts = cuts
        self._rng = rng
        self._values = itertools.count()
        self._down: set[int] = set()
        self._paused: set[int] = set()
        self._writer: aiohttp.ClientSession
        self._reader: aiohttp.ClientSession
        self._database_is_down = False
        self._is_postgresql = isinstance(cluster, PostgresqlCluster)
        impossible = {*(() if cuts else ("cut",)), *(() if self._is_postgresql else ("cut database", "stop database"))}
        self.kinds = [kind for kind in kinds if not any(act[0] in impossible for act in faults(0, 1, 2)[kind])]
        self.done: list[Round] = []

    async def start(self) -> None:
        # Writes do not reuse connections, because aiohttp may resend a request when a reused connection breaks.
        self._writer = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0, force_close=True))
        self._reader = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0))
        await self._cluster.request_with_retries(
            0, "POST", "sys/mounts/kv", {"type": "kv", "options": {"version": "2"}}
        )
        await self._cluster.request_with_retries(0, "POST", "kv/config", {"max_versions": 1000})

    async def close(self) -> None:
        await self._writer.close()
        await self._reader.close()

    async def run(self, count: int, kinds: Sequence[str]) -> AsyncIterator[Round]:
        upcoming = _shuffled(self._rng, list(kinds))
        for _ in range(count):
            self.done.append(await self._run_round(len(self.done), next(upcoming)))
            yield self.done[-1]

    async def _run_round(self, number: int, kind: str) -> Round:
        """Inject one fault under load, recover, and verify the data and the histories."""
        round_, rng = Round(kind), self._rng
        keys = [f"r{number}/k{n}" for n in range(KEYS_PER_ROUND)]
        leader = await self._cluster.wait_for_leader()
        actions = faults(leader, *rng.sample([n for n in NODES if n != leader], 2))[kind]
        stop = asyncio.Event()
        stall_monitor = asyncio.create_task(round_.monitor_stalls())
        clients = [
            asyncio.create_task(self._run_client(round_, n, keys, stop)) for n in NODES for _ in range(CLIENTS_PER_NODE)
        ]
        try:
            await asyncio.sleep(rng.uniform(0.5, 1.0))
            round_.began = time.monotonic()
            for action in actions:
                await self._inject_fault(*action)
            if len(self._down) < len(NODES):
                await asyncio.sleep(rng.uniform(1.5, 7.0 if self._is_postgresql else 4.0))  # its lease is longer
            await self._recover(round_)
            await _retry(lambda: _as_coroutine(max(round_.writes, default=0.0) > round_.ended + round_.healing))
            await asyncio.sleep(0.5)
        finally:
            stop.set()
            await asyncio.gather(*clients)
            stall_monitor.cancel()
        if kind in QUORUM_LOSS_FAULTS and round_.resumed > MAX_RECOVERY_SECONDS + round_.stall:
            round_.violations.append(f"no write for {round_.resumed:.1f} s after two nodes were unsealed")
        await self._verify_round(round_, keys)
        for key, operations in round_.history.items():
            if not await asyncio.to_thread(is_linearizable, operations):
                round_.violations.append(f"{key}: not linearizable:\n{_format_history(operations)}")
        return round_

    # Fault injection

    async def _inject_fault(self, action: Any, node: int, other: int = 0) -> None:
        if action == "cut":
            assert self._cuts is not None
            await self._cuts.cut(node, other)
        elif action == "step down":
            await self._cluster.request_with_retries(node, "POST", "sys/step-down")
        elif action == "cut database":
            self._cluster.relays[node].cut()
        elif action == "stop database":
            self._database_is_down = True
            await asyncio.to_thread(self._cluster.postgresql.stop, "immediate")
        else:
            self._cluster.servers[node].signal(action)
            (self._paused if action == signal.SIGSTOP else self._down).add(node)

    async def _recover(self, round_: Round) -> None:
        """Undo all faults, and wait until every node accepts writes."""
        round_.ended = time.monotonic()
        if self._cuts is not None:
            await self._cuts.heal()
        for relay in self._cluster.relays:
            relay.heal()
        if self._database_is_down:
            self._database_is_down = False
            await asyncio.to_thread(self._cluster.postgresql.start)
        while self._paused:
            self._cluster.servers[self._paused.pop()].signal(signal.SIGCONT)
        up = len(NODES) - len(self._down)

        async def restart(n: int) -> None:
            nonlocal up
            await self._cluster.servers[n].wait()
            await self._cluster.launch(n)
            key = {"key": self._cluster.key}
            await self._post_with_retries(round_, n, "sys/unseal", key, lambda response: not response["sealed"])
            up += 1
            if up == 2:
                round_.quorum_restored = time.monotonic()

        await asyncio.gather(*map(restart, self._down))
        self._down.clear()
        for n in NODES:
            await self._post_with_retries(round_, n, "kv/data/probe", {"data": {}})
        round_.healing = time.monotonic() - round_.ended

    async def _post_with_retries(
        self, round_: Round, node: int, path: str, body: Any, enough: Callable[[Any], bool] = lambda _: True
    ) -> None:
        """Retry a POST request until it succeeds and ``enough`` accepts the response. Record a violation if it never
        does.
        """
        response: Any = None

        async def attempt() -> bool:
            nonlocal response
            try:
                status, response = await self._request(node, "POST", path, body, TIMEOUTS_SECONDS[-1])
            except (OSError, aiohttp.ClientError, TimeoutError) as error:
                response = repr(error)
                return False
            return status < 400 and enough(response)

        if not await _retry(attempt):
            round_.violations.append(f"node {node} said for too long to {path}: {response}")

    # Client load

    async def _run_client(self, round_: Round, node: int, keys: list[str], stop: asyncio.Event) -> None:
        """Send random operations to one node and record them, until ``stop`` is set."""
        rng = random.Random(self._rng.random())
        last = dict.fromkeys(keys, 0)  # the latest versions that this client has seen
        while not stop.is_set():
            key = rng.choice(keys)
            kind = rng.choices((Kind.READ, Kind.WRITE, Kind.CAS, Kind.DELETE), (9, 6, 4, 1))[0]
            operation = await self._operate(round_, node, kind, key, last[key], rng.choice(TIMEOUTS_SECONDS))
            if operation is None:
                await asyncio.sleep(4 * PAUSE_SECONDS)  # The node is down, or there is no leader.
                continue
            round_.add(key, operation)
            last[key] = max(last[key], operation.version or 0)
            await asyncio.sleep(rng.uniform(0, PAUSE_SECONDS))

    async def _operate(
        self,
        round_: Round,
        node: int,
        kind: Kind,
        key: str,
        expected: int = 0,
        timeout_seconds: float = TIMEOUTS_SECONDS[-1],
    ) -> Operation | None:
        """Perform one operation and return its record. Return None if it gave no information or definitely failed."""
        method = {Kind.READ: "GET", Kind.DELETE: "DELETE"}.get(kind, "POST")
        value = str(next(self._values)) if method == "POST" else None
        body: dict[str, Any] = {"data": {"value": value}}
        if kind is Kind.CAS:
            body["options"] = {"cas": expected}
        round_.counts["asked"] += 1
        began = time.monotonic()
        try:
            status, response = await self._request(
                node, method, f"kv/data/{key}", body if value else None, timeout_seconds
            )
        except aiohttp.ClientConnectorError:
            if kind is not Kind.DELETE:
                return None
            return Operation(kind, began)  # aiohttp retries DELETE, so a first attempt may have arrived.
        except OSError, aiohttp.ClientError, TimeoutError:
            return None if kind is Kind.READ else Operation(kind, began, value=value, expected=expected)
        ended = time.monotonic()
        if kind is Kind.READ and status in (200, 404):
            return Operation(kind, began, ended, *_parse_read_response(response))
        if status in (200, 204):
            version = response["data"]["version"] if response else None
            return Operation(kind, began, ended, value, version, expected)
        text = str(response)
        if status == 400 and kind is Kind.CAS and "check-and-set" in text:
            return Operation(Kind.REFUSED, began, ended, expected=expected)
        if status != 503:
            round_.violations.append(f"{method} {key} of node {node}: {status} {text}")
        if kind is Kind.READ or "may or may not have been stored" not in text:
            return None  # A definite failure, so it must not take effect.
        return Operation(kind, began, value=value, expected=expected)

    async def _read(self, node: int, key: str) -> Operation:
        """Read a key, retrying until it succeeds. With few CPUs, leadership can change at any time."""
        operation: Operation | None = None

        async def read() -> bool:
            nonlocal operation
            operation = await self._operate(Round(""), node, Kind.READ, key)
            return operation is not None

        if not await _retry(read):
            raise RuntimeError(f"{key} cannot be read on node {node}")
        assert operation is not None
        return operation

    async def _request(self, node: int, method: str, path: str, body: Any, timeout_seconds: float) -> tuple[int, Any]:
        url, headers = f"{self._cluster.url(node)}/v1/{path}", {"X-Vault-Token": self._cluster.token}
        timeout = aiohttp.ClientTimeout(total=timeout_seconds)
        client = self._reader if method == "GET" else self._writer
        async with client.request(method, url, json=body, headers=headers, timeout=timeout) as response:
            return response.status, json.loads(await response.read() or b"null")

    # Verification

    async def _verify_round(self, round_: Round, keys: list[str]) -> None:
        """Read all keys on every node, and every version that was acknowledged."""
        versions = [
            (key, version, value)
            for key, by_version in round_.versions.items()
            for version, value in by_version.items()
        ]

        async def read(node: int, key: str) -> None:
            operation = await self._read(node, key)
            round_.history[key].append(operation)
            round_.final[key] = operation.version, operation.value

        async def find(node: int, key: str, version: int, value: str) -> None:
            stored = await self._read(node, f"{key}?version={version}")
            if (stored.value, stored.version) not in ((value, version), (None, version)):  # it may be deleted
                round_.violations.append(f"{key} on node {node}: {stored}, and not {value} of version {version}")

        await _gather_limited(read(node, key) for node in NODES for key in keys)
        await _gather_limited(find(node, *expected) for node in NODES for expected in versions)

    async def verify_all_rounds(self) -> list[str]:
        """Read the keys of all rounds again, and return the violations.

        An operation without a response may have taken effect after its round, because nodes can be slow on a busy
        machine.
        """
        violations: list[str] = []

        async def read(node: int, round_: Round, key: str) -> None:
            operation = await self._read(node, key)
            if (operation.version, operation.value) == round_.final[key]:
                return
            operations = [*round_.history[key], operation]
            if not await asyncio.to_thread(is_linearizable, operations):
                violations.append(
                    f"{key} on node {node}: {operation}, and was {round_.final[key]}:\n{_format_history(operations)}"
                )

        targets = [(round_, key) for round_ in self.done for key in round_.final]
        await _gather_limited(read(number % 3, *target) for number, target in enumerate(targets))
        return violations


async def _retry(attempt: Callable[[], Awaitable[bool]]) -> bool:
    """Retry ``attempt`` until it returns true, and return whether it did.

    The limit is a number of attempts rather than a timeout, because the whole machine may stall for minutes.
    """
    for _ in range(MAX_ATTEMPTS):
        if await attempt():
            return True
        await asyncio.sleep(PAUSE_SECONDS)
    return False


async def _as_coroutine(value: bool) -> bool:
    return value


def _parse_read_response(response: Any) -> tuple[str | None, int]:
    """Return the value and version from the response to a read."""
    data = (response or {}).get("data") or {"data": None, "metadata": {"version": 0}}
    return data["data"] and data["data"]["value"], data["metadata"]["version"]


async def _gather_limited(awaitables: Any) -> None:
    limit = asyncio.Semaphore(MAX_CONCURRENT_READS)

    async def run_limited(work: Any) -> None:
        async with limit:
            await work

    await asyncio.gather(*map(run_limited, awaitables))


def _shuffled(rng: random.Random, kinds: list[str]) -> Iterator[str]:
    """Yield ``kinds`` endlessly in random order, using all of them before any repeats."""
    while True:
        yield from rng.sample(kinds, len(kinds))


def _format_history(operations: list[Operation]) -> str:
    return "\n".join(f"    {operation}" for operation in sorted(operations, key=lambda operation: operation.began))


@asynccontextmanager
async def three_servers(
    folder: Path, postgresql: postgresql_server.Cluster | None = None
) -> AsyncIterator[tuple[ServerCluster, Namespaces | None]]:
    """Run three servers on Raft or on ``postgresql``. Yield them, and their network if its links can be cut."""
    net = network(len(NODES), Link(), ServerCluster.services, shim=False)
    if postgresql is None:
        cluster = ServerCluster(len(NODES), net, folder / "nodes")
    else:
        cluster = PostgresqlCluster(len(NODES), net, folder / "nodes", postgresql)
    try:
        await net.start()
        await cluster.start()
        yield cluster, net if isinstance(net, Namespaces) else None
    finally:
        await cluster.stop()
        await net.stop()


@asynccontextmanager
async def servers(
    folder: Path, seed: int, kinds: Sequence[str] = KINDS, postgresql: postgresql_server.Cluster | None = None
) -> AsyncIterator[Rounds]:
    """Run a cluster of three servers, and yield the ``Rounds`` for it."""
    async with three_servers(folder, postgresql) as (cluster, cuts):
        rounds = Rounds(cluster, cuts, random.Random(seed), kinds)
        await rounds.start()
        try:
            yield rounds
        finally:
            await rounds.close()


def format_summary(done: list[Round]) -> str:
    """Return a table of request counts and outage durations for each kind of fault."""
    counts = sum((round_.counts for round_ in done), Counter[str]())
    acknowledged = sum(counts[kind.value] for kind in WRITES)
    lines = [
        f"{len(done)} rounds: {counts['asked']} requests, {acknowledged} writes acknowledged, {counts['no answer']}"
        f" of unknown outcome, {counts[Kind.READ.value]} reads, {counts[Kind.REFUSED.value]} cas refused",
        f"{'seconds without an acknowledged write':40} {'rounds':>6} {'median':>7} {'max':>7}",
    ]
    stalled = [round_ for round_ in done if round_.stall > MAX_STALL_SECONDS]
    done = [round_ for round_ in done if round_.stall <= MAX_STALL_SECONDS]
    for kind in sorted({round_.kind for round_ in done}):
        matching = [round_ for round_ in done if round_.kind == kind]
        rows = {kind: [round_.outage for round_ in matching]}
        if kind in QUORUM_LOSS_FAULTS:
            rows["  from when they were started again"] = [round_.restarted for round_ in matching]
            rows["  from when two were unsealed again"] = [round_.resumed for round_ in matching]
        lines += [f"{name:40} {len(matching):6} {median(row):7.2f} {max(row):7.2f}" for name, row in rows.items()]
    if stalled:
        lines.append(
            f"{len(stalled)} more, in which the machine stood still for {max(round_.stall for round_ in stalled):.0f} s"
        )
    return "\n".join(lines)


async def main(
    count: int, minutes: float, seed: int, kinds: Sequence[str], postgresql: postgresql_server.Cluster | None
) -> int:
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    folder = Path(tempfile.mkdtemp(prefix="caveau-rounds-"))
    deadline = time.monotonic() + minutes * 60
    violations: list[str] = []
    async with servers(folder, seed, kinds, postgresql) as rounds:
        async for round_ in rounds.run(count, rounds.kinds):
            took = f"{round_.outage:6.2f} {round_.healing:6.2f}" + f" {round_.resumed:6.2f}" * (
                round_.kind in QUORUM_LOSS_FAULTS
            )
            print(f"{len(rounds.done):4} {round_.kind:40} {took} {dict(round_.counts)}", flush=True)
            for violation in round_.violations:
                print(f"WRONG: {violation}", flush=True)
            violations += round_.violations
            if time.monotonic() > deadline:
                break
        violations += await rounds.verify_all_rounds()
    print(format_summary(rounds.done), f"{len(violations)} wrong", sep="\n")
    if violations:
        print(*violations, f"The nodes' stores and logs are in {folder}.", sep="\n")
        return 1
    shutil.rmtree(folder)
    return 0


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Rounds of faults on a cluster of three servers under load.")
    parser.add_argument("--rounds", type=int, default=200)
    parser.add_argument("--minutes", type=float, default=float("inf"), help="begin no round later than that")
    parser.add_argument(
        "--seed", type=int, default=0, help="of the order of faults and of the load, not of their times"
    )
    parser.add_argument("--fault", action="append", choices=KINDS, help="only this, or these")
    parser.add_argument("--store", choices=("raft", "postgresql"), default="raft")
    options = parser.parse_args()
    with postgresql_server.cluster() if options.store == "postgresql" else nullcontext() as database:
        sys.exit(asyncio.run(main(options.rounds, options.minutes, options.seed, options.fault or KINDS, database)))
