"""A cluster in one thread, with a clock, disks and links that do the worst that real ones do, all by one seed.

Found wrong is: an acknowledged write that is lost or not on the disks of a majority, states that differ at one index,
two leaders in one term, a read that is older than an acknowledgement, and success for something else than was proposed.
"""

from __future__ import annotations

import hashlib
import random
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from caveau.framework.errors import StoreError
from caveau.framework.storage import Batch
from caveau.lab.simulation.disk import SimulatedDisk
from caveau.lab.simulation.machine import State
from caveau.storage.raft.consensus import membership, raft, replication
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.consensus.raft import Raft, Removed
from caveau.storage.raft.consensus.timeouts import Timeouts
from caveau.storage.raft.interface import Configuration, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Wal
from caveau.storage.raft.recovery import recover
from caveau.storage.raft.state_machine.base import Step
from caveau.storage.raft.transport import messages

_steps = raft.steps
KEYS = 20

# How likely a step brings what, by what a run is to be about.
_RARE = {
    "crash": 0.006,
    "restart": 0.02,
    "cut": 0.008,
    "block": 0.006,
    "link": 0.024,
    "power": 0.001,
    "pause": 0.003,
    "hang": 0.003,
    "change": 0.005,
    "transfer": 0.003,
}
_ABOUT: list[dict[str, float]] = [
    {},
    {"power": 0.008, "restart": 0.2, "link": 0.1},
    {"crash": 0.03, "restart": 0.2, "link": 0.1},
    {"cut": 0.03, "block": 0.03, "link": 0.05, "crash": 0.002},
    {"pause": 0.03, "block": 0.01},
    {"hang": 0.01, "crash": 0.004, "restart": 0.1, "link": 0.1, "power": 0.0, "cut": 0.001, "block": 0.001},
    {"change": 0.06, "cut": 0.02, "link": 0.06},
    {"transfer": 0.05, "block": 0.01, "pause": 0.005},
]


class Node:
    """A process that comes and goes, and the disk that stays."""

    def __init__(self, world: World, name: str, members: Configuration) -> None:
        self.world, self.name = world, name
        self.disk = SimulatedDisk()
        self.state = State(members, padding=3_000_000, room=10)  # so that sending it takes several parts
        self.raft: Raft | None = None
        self.inbox: deque[tuple[str, bytes | bool]] = deque()
        self.tasks: list[tuple[Callable[[], object], Callable[[object], None]]] = []
        self.flushing = False
        self.flushes: list[Callable[[], None]] = []  # asked for, and not on disk yet
        self.paused = 0.0
        self.hangs = 0.0  # until when its disk does
        self.work: list[Callable[[], object]] = []
        self.pace = world.rng.uniform(0.9, 1.1)  # of its clock
        self.multiplier = world.rng.choice((1, 1, 2))
        self.start()

    def now(self) -> float:
        return self.world.now * self.pace

    def start(self) -> None:
        world = self.world
        self.inbox.clear()
        self.tasks.clear()
        self.flushing = False
        self.flushes.clear()
        log = recover(Wal(self.disk, 4096, clock=self.now), self.state)
        self.raft = Raft(
            self.name,
            log,
            self.state,
            self,
            deliver=self.deliver,
            room=lambda node: True,
            background=lambda work, then: self.tasks.append((work, then)),
            clock=self.now,
            chance=world.rng.random,
            timeouts=Timeouts(self.multiplier),
            tail=12,
        )

    def stop(self, power: bool) -> None:
        assert self.raft is not None
        if self.raft.applied > self.raft.log.on_disk:
            self.world.seen["crashes of a leader that lacks committed entries on its disk"] += 1
        if power:
            self.disk.cut_power(self.world.rng)
        self.state.end(power)
        self.raft = None

    def lacks(self, index: int, term: int | None) -> bool:
        """Whether this entry is certainly not on its disk. It may be on that of a node that has ended."""
        log = None if self.raft is None else self.raft.log
        return log is not None and (log.on_disk < index or log.term(index) not in (None, term))

    def deliver(self, node: str, message: messages.Message) -> None:
        self.world.send(self.name, node, messages.encode(message))

    def run(self) -> None:
        """A half of a round: what is in between happens to others."""
        node, rng = self.raft, self.world.rng
        assert node is not None
        if self.flushing:
            if rng.random() < self.world.disk or self.hangs > self.world.now:
                self.read()
                if rng.random() < 0.2:
                    node.beat()
                if self.work or not node.replication.others_suffice:
                    return  # it takes its time
                self.world.seen["rounds ahead of the disk"] += 1
            else:
                self.flush()
            for work in self.work:
                work()
            done = node.settle()
            self.state.apply(done)
            node.finish(done)
            self.flushing = False
            self.world.look(self)
            return
        while self.inbox:
            peer, what = self.inbox.popleft()
            if isinstance(what, bool):
                node.connected(peer, what)
                continue
            asks = node.election._asking
            try:
                node.receive(peer, message := messages.decode(what))
                if asks and message["type"] == "ask_vote" and not node.election._asking:
                    self.world.seen["yields to another that asks for votes"] += 1
            except Removed as error:  # it stays here, to be added again with what it has
                self.world.told(self.name, error.index)
        if self.tasks and rng.random() < 0.5 and self.state.index <= node.log.on_disk:
            work, then = self.tasks.pop(0)
            then(work())
        node.advance()
        self.work = node.take_work()
        if node.log.dirty or not (node.log.written or node.is_leader):
            self.flushes.append(node.log.flushing())
        self.flushing = True

    def flush(self) -> None:
        for flush in self.flushes:
            flush()
        self.flushes.clear()

    def read(self) -> None:
        """Messages that need not wait for the disk, while it writes."""
        assert self.raft is not None
        others = []
        for peer, what in self.inbox:
            message = None if isinstance(what, bool) else messages.decode(what)
            if message is not None and message["type"] in raft.OF_READS:
                self.raft.receive_read(peer, message)
            elif message is not None and message["type"] == "next_node_idx":
                self.raft.receive(peer, message)
            else:
                if message is not None and message["type"] == "append_entries":
                    self.raft.replication.still_here(peer, message)
                others.append((peer, what))
        self.inbox = deque(others)

    # Listener

    def leading(self, term: int) -> None:
        self.world.seen["leading"] += 1

    def following(self, term: int, leader: Server | None) -> None: ...

    def applied(self, index: int, keys: Collection[str] | None) -> None:
        if keys is None:
            self.world.seen["snapshots installed"] += 1

    def configured(self, configuration: Configuration) -> None: ...

    def failed(self, reason: str) -> None: ...


class World:
    def __init__(self, seed: int, nodes: int, about: dict[str, float] | None = None, spare: int = 2) -> None:
        self.rng = random.Random(seed)
        self.now = 1000.0
        self.reorder = self.rng.random() < 0.2
        self.slow = self.rng.choice([0.0, 0.0, 0.005, 0.05, 0.4])
        self.disk = self.rng.choice([0.02, 0.02, 0.5, 0.9])
        self.odds = _RARE | (self.rng.choice(_ABOUT) if about is None else about)
        replication._BATCH = self.rng.choice([120, 1 << 20])
        self.wrong: Counter[str] = Counter()
        self.seen: Counter[str] = Counter()
        self.applied: dict[int, tuple[int, bytes]] = {}
        self.states: dict[int, frozenset[tuple[str, bytes]]] = {}
        self.acked: dict[int, bytes] = {}
        self.last_acked = 0
        self.leaders: dict[int, str] = {}
        self.count = 0
        self.trace = hashlib.sha256()  # of all that arrives and is applied, in order
        self.links: set[frozenset[str]] = set()
        self.blocked: dict[tuple[str, str], None] = {}  # a set has another order in every process
        self.wires: dict[tuple[str, str], deque[tuple[float, bytes]]] = defaultdict(deque)
        raft.steps = self.record
        names = [f"n{i}" for i in range(nodes + spare)]
        members = self.first = Configuration(tuple(Server(name, name) for name in names[:nodes]), 1)
        self.nodes = {name: Node(self, name, members if name in names[:nodes] else Configuration()) for name in names}
        for a in names:
            for b in names:
                self.link(a, b)

    # Links

    def link(self, a: str, b: str) -> None:
        if a == b or frozenset((a, b)) in self.links or not self.nodes[a].raft or not self.nodes[b].raft:
            return
        self.links.add(frozenset((a, b)))
        self.nodes[a].inbox.append((b, True))
        self.nodes[b].inbox.append((a, True))

    def cut(self, a: str, b: str) -> None:
        if frozenset((a, b)) not in self.links:
            return
        self.links.discard(frozenset((a, b)))
        for one, other in ((a, b), (b, a)):
            self.wires.pop((one, other), None)
            self.blocked.pop((one, other), None)
            self.nodes[one].inbox.append((other, False))

    def send(self, source: str, target: str, data: bytes) -> None:
        if frozenset((source, target)) in self.links:
            delay = self.rng.choice((0.0, 0.0, 0.001, self.slow))
            self.wires[source, target].append((self.now + delay, data))

    def carry(self) -> None:
        for _ in range(self.rng.randrange(1, 8)):
            ready = [k for k, wire in self.wires.items() if wire and k not in self.blocked and wire[0][0] <= self.now]
            if not ready:
                return
            source, target = self.rng.choice(ready)
            wire = self.wires[source, target]
            for _ in range(
                self.rng.choice((1, 1, 2, 5, 20)) + len(wire) // 20
            ):  # what has piled up cannot grow for ever
                if not wire or wire[0][0] > self.now:
                    break
                if self.reorder and len(wire) > 1 and self.rng.random() < 0.3:
                    wire.rotate(-1)
                _, data = wire.popleft()
                self.trace.update(b"%s %s %s" % (source.encode(), target.encode(), data))
                self.nodes[target].inbox.append((source, data))

    # What must hold

    def record(self, entries: Sequence[Any], known: Mapping[int, Batch]) -> list[Step]:
        for entry in entries:
            if self.applied.setdefault(entry.idx, (entry.term, entry.command)) != (entry.term, entry.command):
                self.wrong["another entry applied at the same index"] += 1
        return _steps(entries, known)

    def told(self, name: str, index: int) -> None:
        """A node hears that it is no member from the entry ``index`` on."""
        self.seen["told that it was removed"] += 1
        members = self.first if index == 1 else commands.members(self.applied[index][1], index)
        if members.find(name) is not None:
            self.wrong["a member was told that it is none"] += 1

    def look(self, node: Node) -> None:
        state = frozenset(node.state.rows.items())
        self.trace.update(b"%r %s %d" % (self.now, node.name.encode(), node.state.index))
        if self.states.setdefault(node.state.index, state) != state:
            self.wrong["states differ"] += 1
        assert node.raft is not None
        if node.raft.is_leader and self.leaders.setdefault(node.raft.term, node.name) != node.name:
            self.wrong["two leaders in a term"] += 1

    def put(self, node: Node) -> None:
        self.count += 1
        rows = {f"k{self.rng.randrange(KEYS)}": b"%d" % self.count}
        command = commands.batch(rows)

        def done(index: int, error: Exception | None) -> None:
            if error is not None:
                self.seen[type(error).__name__] += 1
            elif self.applied.get(index, (0, b""))[1] != command:
                self.wrong["success for something else"] += 1
            else:
                if not self.stored(node, index):
                    self.wrong["acknowledged without a majority of disks"] += 1
                self.acked[index] = command
                self.last_acked = max(self.last_acked, index)

        assert node.raft is not None
        node.raft.propose(Proposal(command, done, rows=rows))

    def stored(self, leader: Node, index: int) -> bool:
        """Whether a majority has an acknowledged entry on disk, of the members before or after a change that has just
        begun."""
        assert leader.raft is not None
        log = leader.raft.log
        lack = {name for name, node in self.nodes.items() if node.lacks(index, log.term(index))}
        return any(
            2 * sum(server.id not in lack for server in members.voters) > len(members.voters)
            for members in (log.members, log.agreed)
        )

    def read(self, node: Node) -> None:
        least = self.last_acked
        assert node.raft is not None

        def answer(index: int | None) -> None:
            if index is None:
                self.seen["reads refused"] += 1
            elif index < least:
                self.wrong["stale read"] += 1
            elif node.state.index < index:
                self.wrong["read answered before it was applied"] += 1
            else:
                self.seen["reads"] += 1

        reads = node.raft.reads
        reads.ask(lambda index: answer(None) if index is None else reads.when_applied(index, answer))

    # Faults

    def change(self, leader: Node, kind: str) -> None:
        node = leader.raft
        if node is None:
            return  # it has just crashed
        name = self.rng.choice(list(self.nodes))
        if kind == "change":
            kind = self.rng.choice(("add", "promote", "promote", "demote", "remove"))

        def done(index: int, error: Exception | None) -> None:
            self.seen[f"{kind}: {'done' if error is None else type(error).__name__}"] += 1

        if kind == "transfer":
            node.handover.begin(self.rng.choice((name, None)), lambda error: done(0, error))
            return
        replication = node.replication
        change = {
            "add": lambda: membership.adding(Server(name, name)),
            "promote": lambda: membership.promoting(name, lambda n: replication.match_index(n) + 20 > node.log.last),
            "demote": lambda: membership.demoting(name, leader.name),
            "remove": lambda: membership.removing(name, leader.name),
        }[kind]()
        node.propose(Proposal(b"", done, change=change))

    def crash(self, node: Node) -> None:
        if node.raft is None:
            return
        for other in self.nodes:
            self.cut(node.name, other)
        node.stop(self.rng.random() < 0.6)
        self.seen["crashes"] += 1

    def restart(self, node: Node) -> None:
        if node.raft is None:
            node.start()
            for other in self.nodes:
                self.link(node.name, other)

    def fault(self, leaders: list[Node]) -> None:
        for kind, odds in self.odds.items():
            if self.rng.random() < odds:
                self.befall(kind, leaders)

    def befall(self, kind: str, leaders: list[Node]) -> None:
        rng = self.rng
        nodes = list(self.nodes.values())
        a, b = rng.sample(list(self.nodes), 2)
        one = rng.choice(leaders if leaders and rng.random() < 0.6 else nodes)
        if kind == "crash":
            self.crash(one)
        elif kind == "restart":
            self.restart(rng.choice([node for node in nodes if node.raft is None] or nodes))
        elif kind == "cut":
            self.cut(one.name, b)
        elif kind == "block":
            self.blocked[rng.choice([(one.name, b), (b, one.name)])] = None  # nothing arrives, and nobody is told
        elif kind == "link":
            self.link(a, b)
            self.blocked.pop(rng.choice(list(self.blocked) or [(a, b)]), None)
        elif kind == "power":
            for node in nodes:
                self.crash(node)
        elif kind == "pause":
            pause = rng.choice((0.3, 1.0, 3.0))
            one.paused = self.now + pause  # a machine that is suspended
            if one.raft is not None and rng.random() < 0.7:  # and mostly notices it
                one.raft.slept(pause)
        elif kind == "hang":
            one.hangs = self.now + rng.choice((0.1, 1.0, 6.0))
        elif leaders:
            self.change(rng.choice(leaders), kind)

    # Running

    def step(self, faults: bool) -> None:
        rng = self.rng
        self.now += rng.choice((0.001, 0.003, 0.01, 0.03))
        self.carry()
        for node in self.nodes.values():
            if node.raft is not None and node.paused <= self.now and rng.random() < 0.6:
                node.run()
        live = [node for node in self.nodes.values() if node.raft is not None and node.paused <= self.now]
        leaders = [node for node in live if node.raft is not None and node.raft.is_leader]
        for _ in range(rng.choice((0, 0, 1, 3))):
            if leaders:
                self.put(rng.choice(leaders))
        if live and rng.random() < 0.2:
            self.read(rng.choice(leaders if leaders and rng.random() < 0.5 else live))
        if faults:
            self.fault(leaders)

    def heal(self) -> None:
        self.blocked.clear()
        for node in self.nodes.values():
            node.paused = node.hangs = 0.0
            self.restart(node)
        for a in self.nodes:
            for b in self.nodes:
                self.link(a, b)

    def run(self, steps: int) -> None:
        for _ in range(steps):
            self.step(faults=True)
        self.heal()
        for _ in range(20_000):
            self.step(faults=False)
            if self.now > 1e9 or self.settled():
                break
        else:
            self.wrong["does not settle after all is healed"] += 1
        if self.wrong:
            return

    def settled(self) -> bool:
        """Whether some time after healing every member has all that was acknowledged when it had a leader again."""
        leaders = [n.raft for n in self.nodes.values() if n.raft is not None and n.raft.replication.ready]
        if not leaders:
            return False
        leader = max(leaders, key=lambda r: r.term)
        members = [self.nodes[server.id] for server in leader.log.members.servers]
        if not self.count_at_end:
            self.count_at_end = self.last_acked + 5
        return all(node.state.index >= self.count_at_end for node in members)

    count_at_end = 0


def simulate(seed: int, nodes: int, steps: int = 3000, about: dict[str, float] | None = None) -> World:
    """A run; raises AssertionError with what is wrong. ``about``: what there is more of than in others."""
    batch = replication._BATCH
    try:
        world = World(seed, nodes, about)
        world.run(steps)
    finally:
        raft.steps, replication._BATCH = _steps, batch
    assert not world.wrong, f"seed {seed}: {dict(world.wrong)}"
    return world


__all__ = ["StoreError", "World", "simulate"]
