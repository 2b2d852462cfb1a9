"""A deterministic simulation of a cluster in one thread, with faulty clocks, disks and links, all driven by one seed.

It reports these violations: an acknowledged write that is lost or not durable on a quorum, state machines that differ
at the same index, two leaders in one term, a stale read, success for a command other than the proposed one, a second
vote in a term, and damage that spreads to another node or is never repaired.
"""

from __future__ import annotations

import hashlib
import random
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from caveau.framework.errors import StorageDamaged
from caveau.framework.storage import Batch
from caveau.lab.simulation.disk import SimulatedDisk
from caveau.lab.simulation.machine import State
from caveau.storage.raft.consensus import membership, raft, replication
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.consensus.raft import Raft, RemovedFromCluster
from caveau.storage.raft.consensus.timeouts import Timeouts
from caveau.storage.raft.interface import Configuration, Role, Server
from caveau.storage.raft.log import commands
from caveau.storage.raft.log.wal import Wal, mark_incomplete
from caveau.storage.raft.node_storage import recover_log
from caveau.storage.raft.state_machine.base import Update
from caveau.storage.raft.transport import codec, messages

_to_updates = raft.to_updates
KEYS = 20
DAMAGED = "damaged"  # a row that stands for damage to a state machine

# The probability of each fault in one step. Each run overrides some of them with one profile.
_FAULT_PROBABILITIES = {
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
_FAULT_PROFILES: list[dict[str, float]] = [
    {},
    {"power": 0.008, "restart": 0.2, "link": 0.1},
    {"crash": 0.03, "restart": 0.2, "link": 0.1},
    {"cut": 0.03, "block": 0.03, "link": 0.05, "crash": 0.002},
    {"pause": 0.03, "block": 0.01},
    {"hang": 0.01, "crash": 0.004, "restart": 0.1, "link": 0.1, "power": 0.0, "cut": 0.001, "block": 0.001},
    {"change": 0.06, "cut": 0.02, "link": 0.06},
    {"transfer": 0.05, "block": 0.01, "pause": 0.005},
    {"lose log": 0.01, "damage state": 0.005, "restart": 0.1, "link": 0.1},
    {"lose log": 0.02, "block": 0.02, "pause": 0.01, "restart": 0.2, "link": 0.1, "change": 0.03},
]


class VerifiedState(State):
    """A state machine that does not create snapshots of damaged data."""

    def create_snapshot(self):
        if DAMAGED in self.rows:
            raise StorageDamaged("damaged")
        return super().create_snapshot()


def new_state_machine(configuration: Configuration) -> State:
    return VerifiedState(configuration, padding=3_000_000, room=10)  # so that sending it takes several chunks


class Node:
    """A process that crashes and restarts, and its disk."""

    def __init__(self, world: World, name: str, configuration: Configuration) -> None:
        self.world, self.name = world, name
        self.disk = SimulatedDisk()
        self.state_machine = new_state_machine(configuration)
        self.lost_log = False  # and has not recovered yet
        self.raft: Raft | None = None
        self.inbox: deque[tuple[str, bytes | bool]] = deque()
        self.tasks: list[tuple[Callable[[], object], Callable[[object], None]]] = []
        self.flushing = False
        self.flushes: list[Callable[[], None]] = []  # prepared, but not run yet
        self.paused_until = 0.0
        self.disk_stalled_until = 0.0
        self.work: list[Callable[[], object]] = []
        self.clock_rate = world.rng.uniform(0.9, 1.1)
        self.multiplier = world.rng.choice((1, 1, 2))
        self.start()

    def now(self) -> float:
        return self.world.now * self.clock_rate

    def start(self) -> None:
        world = self.world
        self.inbox.clear()
        self.tasks.clear()
        self.flushing = False
        self.flushes.clear()
        log = recover_log(Wal(self.disk, 4096, clock=self.now), self.state_machine)
        self.raft = Raft(
            self.name,
            log,
            self.state_machine,
            self,
            send=self.deliver,
            can_send=lambda node: True,
            run_in_background=lambda work, callback: self.tasks.append((work, callback)),
            clock=self.now,
            random=world.rng.random,
            timeouts=Timeouts(self.multiplier),
            max_trailing_entries=12,
        )

    def stop(self, power: bool) -> None:
        assert self.raft is not None
        if self.raft.log.last_applied > self.raft.log.durable_index:
            self.world.counts["crashes of a leader that lacks committed entries on its disk"] += 1
        if power:
            self.disk.cut_power(self.world.rng)
        self.state_machine.crash(power)
        self.raft = None

    @property
    def is_damaged(self) -> bool:
        marked = "recovering" in self.disk.names()
        return marked or DAMAGED in self.state_machine.rows or DAMAGED in self.state_machine._durable[-1]

    def may_still_win(self, term: int) -> bool:
        """Return whether this node has led in ``term``, or is a candidate in it with a committed membership."""
        is_member = self.world.latest_configuration().find(self.name) is not None
        is_candidate = self.raft is not None and (self.raft.role, self.raft.term) == (Role.CANDIDATE, term)
        return self.world.leaders.get(term) == self.name or (is_member and is_candidate)

    def lose_log(self) -> None:
        """Discard the log, the term, the vote and the state of a stopped node, as it does when it finds damage."""
        self.disk, self.lost_log = SimulatedDisk(), True
        mark_incomplete(self.disk)
        self.state_machine = new_state_machine(self.state_machine.configuration)

    def lacks(self, index: int, term: int | None) -> bool:
        """Return whether this entry is certainly not on the node's disk. For a crashed node, that is unknown. A node
        that has lost its log may have had the entry when it acknowledged it."""
        log = None if self.raft is None or self.lost_log else self.raft.log
        return log is not None and (log.durable_index < index or log.term_at(index) not in (None, term))

    def deliver(self, node: str, message: messages.Message) -> None:
        if isinstance(message, messages.RequestVoteResponse | messages.RequestVote):
            candidate = self.name if isinstance(message, messages.RequestVote) else node
            self.world.check_vote(self.name, message.term, candidate)
        self.world.send(self.name, node, codec.encode(message))

    def run(self) -> None:
        """Run half a cycle, up to or after the flush, so that other nodes can act in between."""
        node, rng = self.raft, self.world.rng
        assert node is not None
        if self.flushing:
            if rng.random() < self.world.disk or self.disk_stalled_until > self.world.now:
                self.handle_messages_during_flush()
                if rng.random() < 0.2:
                    node.send_heartbeats()
                if self.work or not node.replication.followers_form_quorum:
                    return  # the flush is still in progress
                self.world.counts["cycles ahead of the disk"] += 1
            else:
                self.flush()
            for work in self.work:
                work()
            updates = node.commit()
            self.state_machine.apply(updates)
            node.finish_cycle(updates)
            self.flushing = False
            self.world.check_invariants(self)
            return
        while self.inbox:
            peer, event = self.inbox.popleft()
            if isinstance(event, bool):
                node.on_connection_change(peer, event)
                continue
            pre_vote_term = node.election._pre_vote_term
            try:
                node.step(peer, message := codec.decode(event))
                if pre_vote_term and isinstance(message, messages.PreVote) and not node.election._pre_vote_term:
                    self.world.counts["pre-votes withdrawn"] += 1
            except RemovedFromCluster as error:  # it keeps running, and may be added again with its data
                self.world.check_removal(self.name, error.index)
        if self.tasks and rng.random() < 0.5 and self.state_machine.index <= node.log.durable_index:
            work, callback = self.tasks.pop(0)
            callback(work())
        node.begin_cycle()
        self.work = node.take_blocking_tasks()
        if node.log.dirty or not (node.log.is_durable or node.is_leader):
            self.flushes.append(node.log.prepare_flush())
        self.flushing = True

    def flush(self) -> None:
        for flush in self.flushes:
            flush()
        self.flushes.clear()

    def handle_messages_during_flush(self) -> None:
        """Handle the messages that need not wait for the disk, as ``NodeLoop.on_message`` does."""
        assert self.raft is not None
        others = []
        for peer, event in self.inbox:
            message = None if isinstance(event, bool) else codec.decode(event)
            if isinstance(message, raft.SAFE_DURING_CYCLE):
                self.raft.step(peer, message)
            else:
                if isinstance(message, messages.AppendEntries):
                    self.raft.step(peer, raft.AppendEntriesDelayed(message))
                others.append((peer, event))
        self.inbox = deque(others)

    # Listener

    def on_leader_ready(self, term: int) -> None:
        self.world.counts["leading"] += 1

    def on_follower(self, term: int, leader: Server | None) -> None: ...

    def on_applied(self, index: int, keys: Collection[str] | None) -> None:
        if keys is None:
            self.world.counts["snapshots installed"] += 1

    def on_configuration_change(self, configuration: Configuration) -> None: ...

    def on_failure(self, reason: str) -> None: ...


class World:
    def __init__(self, seed: int, nodes: int, profile: dict[str, float] | None = None, spare: int = 2) -> None:
        self.rng = random.Random(seed)
        self.now = 1000.0
        self.reorder = self.rng.random() < 0.2
        self.slow = self.rng.choice([0.0, 0.0, 0.005, 0.05, 0.4])
        self.disk = self.rng.choice([0.02, 0.02, 0.5, 0.9])
        self.odds = _FAULT_PROBABILITIES | (self.rng.choice(_FAULT_PROFILES) if profile is None else profile)
        self.unlimited_damage = bool(self.odds.pop("unlimited damage", False))
        replication._MAX_APPEND_BYTES = self.rng.choice([120, 1 << 20])
        self.violations: Counter[str] = Counter()
        self.counts: Counter[str] = Counter()
        self.applied: dict[int, tuple[int, bytes]] = {}
        self.states: dict[int, frozenset[tuple[str, bytes]]] = {}
        self.acked: dict[int, bytes] = {}
        self.last_acked = 0
        self.leaders: dict[int, str] = {}
        self.votes: dict[tuple[str, int], str] = {}
        self.count = 0
        self.trace = hashlib.sha256()  # of all that arrives and is applied, in order
        self.links: set[frozenset[str]] = set()
        self.blocked: dict[tuple[str, str], None] = {}  # a set has another order in every process
        self.wires: dict[tuple[str, str], deque[tuple[float, bytes]]] = defaultdict(deque)
        raft.to_updates = self.record_applied
        names = [f"n{i}" for i in range(nodes + spare)]
        configuration = self.first = Configuration(tuple(Server(name, name) for name in names[:nodes]), 1)
        self.nodes = {
            name: Node(self, name, configuration if name in names[:nodes] else Configuration()) for name in names
        }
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
        for victim, other in ((a, b), (b, a)):
            self.wires.pop((victim, other), None)
            self.blocked.pop((victim, other), None)
            self.nodes[victim].inbox.append((other, False))

    def send(self, source: str, target: str, data: bytes) -> None:
        if frozenset((source, target)) in self.links:
            delay = self.rng.choice((0.0, 0.0, 0.001, self.slow))
            self.wires[source, target].append((self.now + delay, data))

    def deliver_messages(self) -> None:
        for _ in range(self.rng.randrange(1, 8)):
            ready = [k for k, wire in self.wires.items() if wire and k not in self.blocked and wire[0][0] <= self.now]
            if not ready:
                return
            source, target = self.rng.choice(ready)
            wire = self.wires[source, target]
            for _ in range(self.rng.choice((1, 1, 2, 5, 20)) + len(wire) // 20):  # a backlog drains faster
                if not wire or wire[0][0] > self.now:
                    break
                if self.reorder and len(wire) > 1 and self.rng.random() < 0.3:
                    wire.rotate(-1)
                _, data = wire.popleft()
                self.trace.update(b"%s %s %s" % (source.encode(), target.encode(), data))
                self.nodes[target].inbox.append((source, data))

    # Invariants

    def record_applied(self, entries: Sequence[Any], decoded_rows: Mapping[int, Batch]) -> list[Update]:
        for entry in entries:
            if self.applied.setdefault(entry.index, (entry.term, entry.command)) != (entry.term, entry.command):
                self.violations["another entry applied at the same index"] += 1
        return _to_updates(entries, decoded_rows)

    def check_removal(self, name: str, index: int) -> None:
        """Check that a node that got NodeRemoved is really not in the configuration at ``index``."""
        self.counts["removal notices"] += 1
        configuration = self.first if index == 1 else commands.decode_configuration(self.applied[index][1], index)
        if configuration.find(name) is not None:
            self.violations["a member got a removal notice"] += 1

    def check_vote(self, voter: str, term: int, candidate: str) -> None:
        """Check that a node votes once in a term. A vote for itself is void once the node has restarted."""
        earlier = self.votes.get((voter, term), voter)
        if earlier not in (voter, candidate) and self.nodes[earlier].may_still_win(term):
            self.violations["two votes in a term"] += 1
        self.votes[voter, term] = candidate

    def check_invariants(self, node: Node) -> None:
        rows = node.state_machine.rows
        if rows.get(DAMAGED, node.name.encode()) != node.name.encode():
            self.violations["damage has spread"] += 1
        if node.lost_log and not node.raft.damage.log_incomplete:
            node.lost_log = False
            self.counts["logs recovered"] += 1
        if DAMAGED in rows and self.rng.random() < 0.05:  # a read or the scrub finds it
            node.raft.damage.found_in_state = True
        state = frozenset(row for row in rows.items() if row[0] != DAMAGED)
        self.trace.update(b"%r %s %d" % (self.now, node.name.encode(), node.state_machine.index))
        if self.states.setdefault(node.state_machine.index, state) != state:
            self.violations["states differ"] += 1
        assert node.raft is not None
        if node.raft.is_leader and self.leaders.setdefault(node.raft.term, node.name) != node.name:
            self.violations["two leaders in a term"] += 1

    def put(self, node: Node) -> None:
        self.count += 1
        rows = {f"k{self.rng.randrange(KEYS)}": b"%d" % self.count}
        command = commands.encode_batch(rows)

        def done(index: int, error: Exception | None) -> None:
            if error is not None:
                self.counts[type(error).__name__] += 1
            elif self.applied.get(index, (0, b""))[1] != command:
                self.violations["success for something else"] += 1
            else:
                if not self.is_on_quorum(node, index):
                    self.violations["acknowledged without a majority of disks"] += 1
                self.acked[index] = command
                self.last_acked = max(self.last_acked, index)

        assert node.raft is not None
        node.raft.propose(Proposal(command, done, rows=rows))

    def is_on_quorum(self, leader: Node, index: int) -> bool:
        """Return whether a quorum of the latest or the applied configuration has an acknowledged entry on disk."""
        assert leader.raft is not None
        log = leader.raft.log
        lack = {name for name, node in self.nodes.items() if node.lacks(index, log.term_at(index))}
        return any(
            2 * sum(server.id not in lack for server in configuration.voters) > len(configuration.voters)
            for configuration in (log.configuration, log.applied_configuration)
        )

    def read(self, node: Node) -> None:
        min_index = self.last_acked
        assert node.raft is not None

        def on_read(index: int | None) -> None:
            if index is None:
                self.counts["reads refused"] += 1
            elif index < min_index:
                self.violations["stale read"] += 1
            elif node.state_machine.index < index:
                self.violations["read answered before it was applied"] += 1
            else:
                self.counts["reads"] += 1

        reads = node.raft.reads
        reads.request(lambda index: on_read(None) if index is None else reads.call_when_applied(index, on_read))

    # Faults

    def change(self, leader: Node, kind: str) -> None:
        node = leader.raft
        if node is None:
            return  # it has just crashed
        name = self.rng.choice(list(self.nodes))
        if kind == "change":
            kind = self.rng.choice(("add", "promote", "promote", "demote", "remove"))
        is_recovering = any(other.lost_log for other in self.nodes.values())
        if kind in ("demote", "remove") and is_recovering and len(node.log.configuration.voters) <= 3:
            return  # one intact voter would remain, and the cluster may then need an operator after its next crash

        def done(index: int, error: Exception | None) -> None:
            self.counts[f"{kind}: {'done' if error is None else type(error).__name__}"] += 1

        if kind == "transfer":
            node.leadership_transfer.start(self.rng.choice((name, None)), lambda error: done(0, error))
            return
        replication = node.replication
        change = {
            "add": lambda: membership.add_learner(Server(name, name)),
            "promote": lambda: membership.promote(
                name, lambda n: replication.match_index(n) + 20 > node.log.last_index
            ),
            "demote": lambda: membership.demote(name, leader.name),
            "remove": lambda: membership.remove(name, leader.name),
        }[kind]()
        node.propose(Proposal(b"", done, change=change))

    def crash(self, node: Node) -> None:
        if node.raft is None:
            return
        for other in self.nodes:
            self.cut(node.name, other)
        node.stop(self.rng.random() < 0.6)
        self.counts["crashes"] += 1

    def latest_configuration(self) -> Configuration:
        """Return the latest configuration that any node has applied."""
        applied = (node.state_machine.configuration for node in self.nodes.values())
        return max(applied, key=lambda configuration: configuration.index)

    def can_survive_damage(self, victim: Node) -> bool:
        """Return whether the other voters can repair ``victim``. One damaged node at a time is always repairable,
        unless it is or becomes the sole voter. Two of five are too, while the membership does not change."""
        damaged = {node for node in self.nodes.values() if node.is_damaged} | {victim}
        latest = self.latest_configuration()
        if not self.odds["change"] and 2 * len(damaged) < len(latest.voters):
            return True
        pending = [node.raft.log.configuration for node in self.nodes.values() if node.raft is not None]
        pending = [configuration for configuration in pending if configuration.index > latest.index]
        has_three_voters = all(len(configuration.voters) >= 3 for configuration in (latest, *pending))
        return has_three_voters and (len(damaged) == 1 or self.unlimited_damage)

    def restart(self, node: Node) -> None:
        if node.raft is None:
            node.start()
            for other in self.nodes:
                self.link(node.name, other)

    def inject_random_faults(self, leaders: list[Node]) -> None:
        for kind, odds in self.odds.items():
            if self.rng.random() < odds:
                self.inject_fault(kind, leaders)

    def inject_fault(self, kind: str, leaders: list[Node]) -> None:
        rng = self.rng
        nodes = list(self.nodes.values())
        a, b = rng.sample(list(self.nodes), 2)
        victim = rng.choice(leaders if leaders and rng.random() < 0.6 else nodes)
        if kind == "crash":
            self.crash(victim)
        elif kind == "restart":
            self.restart(rng.choice([node for node in nodes if node.raft is None] or nodes))
        elif kind == "cut":
            self.cut(victim.name, b)
        elif kind == "block":
            self.blocked[rng.choice([(victim.name, b), (b, victim.name)])] = None  # drops messages silently
        elif kind == "link":
            self.link(a, b)
            self.blocked.pop(rng.choice(list(self.blocked) or [(a, b)]), None)
        elif kind == "power":
            for node in nodes:
                self.crash(node)
        elif kind == "pause":
            pause = rng.choice((0.3, 1.0, 3.0))
            victim.paused_until = self.now + pause  # a machine that is suspended
            if victim.raft is not None and rng.random() < 0.7:  # and mostly notices it
                victim.raft.discount_pause(pause)
        elif kind == "hang":
            victim.disk_stalled_until = self.now + rng.choice((0.1, 1.0, 6.0))
        elif kind == "lose log":
            if self.can_survive_damage(victim):
                self.crash(victim)
                victim.lose_log()
                if rng.random() < 0.7:  # so that its old votes and acknowledgements still count
                    self.restart(victim)
        elif kind == "damage state":
            if self.can_survive_damage(victim):
                victim.state_machine.rows[DAMAGED] = victim.name.encode()
                self.counts["states damaged"] += 1
        elif leaders:
            self.change(rng.choice(leaders), kind)

    # Running

    def step(self, faults: bool) -> None:
        rng = self.rng
        self.now += rng.choice((0.001, 0.003, 0.01, 0.03))
        self.deliver_messages()
        for node in self.nodes.values():
            if node.raft is not None and node.paused_until <= self.now and rng.random() < 0.6:
                node.run()
        live = [node for node in self.nodes.values() if node.raft is not None and node.paused_until <= self.now]
        leaders = [node for node in live if node.raft is not None and node.raft.is_leader]
        for _ in range(rng.choice((0, 0, 1, 3))):
            if leaders:
                self.put(rng.choice(leaders))
        if live and rng.random() < 0.2:
            self.read(rng.choice(leaders if leaders and rng.random() < 0.5 else live))
        for leader in leaders:
            if leader.raft.damage.state_damaged and rng.random() < 0.01:  # as the server's ``Healer`` does
                leader.raft.leadership_transfer.start(None, lambda error: None)
        if faults:
            self.inject_random_faults(leaders)

    def heal(self) -> None:
        self.blocked.clear()
        for node in self.nodes.values():
            node.paused_until = node.disk_stalled_until = 0.0
            self.restart(node)
        for a in self.nodes:
            for b in self.nodes:
                self.link(a, b)

    def run(self, steps: int) -> None:
        for _ in range(steps):
            self.step(faults=True)
        if self.unlimited_damage:
            return  # the cluster may have stopped for good, which is the safe outcome
        self.heal()
        for _ in range(20_000):
            self.step(faults=False)
            if self.now > 1e9 or self.has_converged():
                break
        else:
            self.violations["no convergence after all faults are healed"] += 1

    def has_converged(self) -> bool:
        """Return whether every member has applied several writes that were acknowledged after the faults were
        healed."""
        leaders = [
            n.raft for n in self.nodes.values() if n.raft is not None and n.raft.replication.has_committed_in_term
        ]
        if not leaders:
            return False
        leader = max(leaders, key=lambda r: r.term)
        configuration = [self.nodes[server.id] for server in leader.log.configuration.servers]
        if not self.convergence_index:
            self.convergence_index = self.last_acked + 5
        if len(leader.log.configuration.voters) == 1 and leader.damage.state_damaged:
            return True  # no other node can repair it
        return all(node.state_machine.index >= self.convergence_index and not node.is_damaged for node in configuration)

    convergence_index = 0


def simulate(seed: int, nodes: int, steps: int = 3000, profile: dict[str, float] | None = None) -> World:
    """Run one simulation, and raise AssertionError with its violations. ``profile`` overrides fault probabilities."""
    batch = replication._MAX_APPEND_BYTES
    try:
        world = World(seed, nodes, profile)
        world.run(steps)
    finally:
        raft.to_updates, replication._MAX_APPEND_BYTES = _to_updates, batch
    assert not world.violations, f"seed {seed}: {dict(world.violations)}"
    return world
