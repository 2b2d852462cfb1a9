"""A seeded search for violations of Raft's guarantees, on the lab's simulated hosts, disks and links.

Each run injects random faults while clients write and read, then ends all faults and waits until the cluster has
converged. ``invariants`` lists what must hold throughout.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import random
from functools import partial
from itertools import count
from pathlib import Path
from unittest.mock import patch

from caveau.lab.experiments.run import Fault
from caveau.lab.simulation import loop
from caveau.lab.traced_raft import TracedRaft
from caveau.storage.raft.consensus import append_sender, membership, progress
from caveau.storage.raft.consensus.proposals import Proposal
from caveau.storage.raft.interface import Configuration, Server
from caveau.tests.simulation.timeline import write_timeline

from .invariants import DAMAGED, Invariants
from .unreliable import Node, UnreliableWires

_KEYS = 20
_SPARE_NODES = 2
_MAX_STEPS_TO_CONVERGE = 20_000

# The probability of each fault in one step. Consecutive seeds override them with each profile in turn.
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
_NO_FAULTS = dict.fromkeys(_FAULT_PROBABILITIES, 0.0)
FAULT_PROFILES: dict[str, dict[str, float]] = {
    "mixed": {},
    "power": {"power": 0.008, "restart": 0.2, "link": 0.1},
    "crashes": {"crash": 0.03, "restart": 0.2, "link": 0.1},
    "partitions": {"cut": 0.03, "block": 0.03, "link": 0.05, "crash": 0.002},
    "pauses": {"pause": 0.03, "block": 0.01},
    "disks": {"hang": 0.01, "crash": 0.004, "restart": 0.1, "link": 0.1, "power": 0.0, "cut": 0.001, "block": 0.001},
    "membership": {"change": 0.06, "cut": 0.02, "link": 0.06},
    "transfers": {"transfer": 0.05, "block": 0.01, "pause": 0.005},
    "damage": {"lose log": 0.01, "damage state": 0.005, "restart": 0.1, "link": 0.1},
    "lost logs": {"lose log": 0.02, "block": 0.02, "pause": 0.01, "restart": 0.2, "link": 0.1, "change": 0.03},
    "elections": {"timeout": 0.1, "crash": 0.02, "restart": 0.2, "link": 0.1, "change": 0.0},
    # Leaders are cut off just after their election or their first commit, as in figure 8 of the Raft paper.
    "figure 8": _NO_FAULTS | {"ambush": 0.4},
    "isolation": _NO_FAULTS | {"isolate": 0.01},
}


class World:
    """One run. ``profile`` overrides fault probabilities, and is otherwise chosen by the seed."""

    def __init__(self, seed: int, voters: int, profile: dict[str, float] | None, raft_class: type[TracedRaft]) -> None:
        self.rng = rng = random.Random(seed)
        self.loop = asyncio.get_running_loop()
        self._began = self._ended = self.loop.time()
        self.title = f"Seed {seed} with {voters} voters"
        self.slow_disks = rng.choice((0.02, 0.02, 0.5, 0.9))
        profile = list(FAULT_PROFILES.values())[seed % len(FAULT_PROFILES)] if profile is None else profile
        self.odds = _FAULT_PROBABILITIES | profile
        self._unlimited_damage = bool(self.odds.pop("unlimited damage", False))
        self._ambush_odds = self.odds.pop("ambush", 0.0)
        self._commit_index_at_election: dict[int, int] = {}  # by term
        self._moments: set[tuple[int, bool]] = set()  # at which a leader could be ambushed
        self.max_append_bytes = 60 if self._ambush_odds else rng.choice((120, 1 << 20))
        self.names = [f"n{number + 1}" for number in range(voters + _SPARE_NODES)]
        self.wires = UnreliableWires(len(self.names), rng)
        self.nodes: dict[str, Node] = {}
        first = Configuration(tuple(Server(name, name) for name in self.names[:voters]), 1)
        self.invariants = Invariants(self.nodes, first, self.clock)
        self.counts, self.violations = self.invariants.counts, self.invariants.violations
        self.raft_class = self.invariants.observed(raft_class)
        self.nodes |= {name: Node(self, name, first if first.find(name) else Configuration()) for name in self.names}
        self._faults: list[Fault] = []
        self._values = count()
        self.steps = 0
        self.loop.set_exception_handler(self._on_exception)

    def clock(self) -> float:
        return self.loop.time() - self._began

    def _on_exception(self, _, context) -> None:
        if "exception" in context:  # otherwise it is a task of a killed process
            self.invariants.report(f"unhandled {context['exception']!r}", "any node")

    def _rows(self) -> list[tuple]:
        return [row for node in self.nodes.values() for row in node.trace_rows()]

    def describe(self) -> str:
        return f"{self.title}: {'; '.join(map(str, self.violations.values()))}"

    def trace(self) -> str:
        """Return a hash of all messages and all changes of the nodes, with their times."""
        return hashlib.sha256(repr(self._rows()).encode()).hexdigest()

    def write_timeline(self, path: Path) -> None:
        violations = list(self.violations.values())
        write_timeline(path, self.title, self._rows(), self._began, self._ended + 0.1, self._faults, violations)

    # Faults

    def _inject(self, kind: str, leaders: list[Node]) -> None:
        rng, nodes, wires = self.rng, list(self.nodes.values()), self.wires
        victim, other = rng.choice(leaders if leaders and rng.random() < 0.6 else nodes), rng.choice(nodes)
        match kind:
            case "crash":
                self._crash(victim)
            case "power":
                for node in nodes:
                    self._crash(node)
            case "restart":
                rng.choice([node for node in nodes if not node.is_up] or nodes).start()
            case "cut" | "block" if victim is not other:
                source, target = rng.sample((victim, other), 2)
                self._note(f"{kind} {source.name} -> {target.name}")
                getattr(wires, kind)((source.number, target.number))
            case "link" if wires.broken:
                wires.mend(pair := rng.choice(wires.broken))
                self._note(f"mend {self.names[pair[0]]} -> {self.names[pair[1]]}")
            case "pause":
                self._pause(victim, rng.choice((0.3, 1.0, 3.0)))
            case "hang":
                seconds = rng.choice((0.1, 1.0, 6.0))
                self._note(f"stall the disk of {victim.name}", seconds)
                victim.disk_stalled_until = self.clock() + seconds
            case "timeout" if not leaders:  # on several nodes concurrently, so that they compete
                for node in [node for node in self._running() if rng.random() < 0.6]:
                    node.run(lambda node: node.engine.force_election_timeout())
            case "isolate":
                self._isolate(victim)
                self._pause(victim, rng.uniform(0.3, 2.0))
            case "lose log" if self._can_survive_damage(victim):
                self._crash(victim)
                self._note(f"{victim.name} loses its log")
                victim.lose_log()
                if rng.random() < 0.7:  # so that its old votes and acknowledgements still count
                    victim.start()
            case "damage state" if self._can_survive_damage(victim):
                self._note(f"damage the state of {victim.name}")
                victim.state.rows[DAMAGED] = victim.name.encode()
                self.counts["states damaged"] += 1
            case "change" | "transfer" if leaders:
                rng.choice(leaders).run(partial(self._change, kind))

    def _note(self, text: str, seconds: float = 0.0) -> None:
        self._faults.append(Fault(self.clock(), self.clock() + seconds, text))

    def _pause(self, node: Node, seconds: float) -> None:
        self._note(f"pause {node.name}", seconds)
        node.suspend(seconds)

    def _crash(self, node: Node) -> None:
        if node.is_up:
            power = self.rng.random() < 0.6
            self._note(f"{'cut the power of' if power else 'kill'} {node.name}")
            node.stop(power)
            self.counts["crashes"] += 1

    def _isolate(self, victim: Node) -> None:
        """Close all connections of ``victim``, and mend all other links."""
        self._note(f"isolate only {victim.name}")
        self._mend_all()
        for node in self.nodes.values():
            self.wires.cut((victim.number, node.number))

    def _mend_all(self) -> None:
        for pair in list(self.wires.broken):
            self.wires.mend(pair)

    def consider_ambush(self, node: Node) -> None:
        """Isolate a leader at the moment of its election, or else at that of its first commit."""
        raft = node.raft
        if not (raft.is_leader and self._ambush_odds):
            return
        first_commit_index = self._commit_index_at_election.setdefault(raft.term, raft.replication.commit_index)
        has_committed = raft.replication.commit_index > first_commit_index
        moment = raft.term, has_committed
        if moment not in self._moments:
            self._moments.add(moment)
            if has_committed or self.rng.random() < self._ambush_odds:
                self._isolate(node)

    def _can_survive_damage(self, victim: Node) -> bool:
        """Return whether the other voters can repair ``victim``. One damaged node at a time is always repairable,
        unless it is or becomes the sole voter. Two of five are too, while the membership does not change."""
        damaged = {node for node in self.nodes.values() if node.is_damaged} | {victim}
        latest = self.invariants.latest_configuration()
        if not self.odds["change"] and latest.find(victim.name) is None:
            return False  # it would never be added, and so never be repaired
        if not self.odds["change"] and 2 * len(damaged) < len(latest.voters):
            return True
        pending = [node.raft.log.configuration for node in self._running()]
        pending = [configuration for configuration in pending if configuration.index > latest.index]
        has_three_voters = all(len(configuration.voters) >= 3 for configuration in (latest, *pending))
        return has_three_voters and (len(damaged) == 1 or self._unlimited_damage)

    def _change(self, kind: str, leader: Node) -> None:
        raft, name = leader.raft, self.rng.choice(self.names)
        if kind == "change":
            kind = self.rng.choice(("add", "promote", "promote", "demote", "remove"))
        is_recovering = any(node.lost_log for node in self.nodes.values())
        if kind in ("demote", "remove") and is_recovering and len(raft.log.configuration.voters) <= 3:
            return  # one intact voter would remain, and the cluster may then need an operator after its next crash

        def done(index: int, error: Exception | None) -> None:
            self.counts[f"{kind}: {'done' if error is None else type(error).__name__}"] += 1

        def is_caught_up(learner: str) -> bool:
            return raft.replication.match_index(learner) + 20 > raft.log.last_index

        if kind == "transfer":
            raft.leadership_transfer.start(self.rng.choice((name, None)), partial(done, 0))
            return
        changes = {
            "add": membership.add_learner(Server(name, name)),
            "promote": membership.promote(name, is_caught_up),
            "demote": membership.demote(name, leader.name),
            "remove": membership.remove(name, leader.name),
        }
        raft.propose(Proposal(b"", done, change=changes[kind]))

    # Running

    def _running(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.raft is not None]

    async def _step(self) -> list[Node]:
        """Let some time pass, send client requests, and return the nodes that consider themselves leaders."""
        rng, invariants = self.rng, self.invariants
        await asyncio.sleep(rng.choice((0.001, 0.003, 0.01, 0.03)))
        self._ended, self.steps = self.loop.time(), self.steps + 1
        running = self._running()
        leaders = [node for node in running if node.raft.is_leader]
        awake = [node for node in leaders if node.paused_until <= self.clock()]
        for _ in range(rng.choice((0, 0, 0, 0, 0, 0, 1, 3)) if awake else 0):
            rows = {f"k{rng.randrange(_KEYS)}": b"%d" % next(self._values)}
            rng.choice(awake).run(partial(invariants.write, rows=rows))
        if running and rng.random() < 0.2:  # a paused node finds these requests when it resumes
            rng.choice(leaders if leaders and rng.random() < 0.5 else running).run(invariants.read)
        for node in running:
            if DAMAGED in node.state.rows and rng.random() < 0.05:  # a read or the scrub finds it
                node.run(lambda node: DAMAGED in node.state.rows and node.engine.set_state_damaged(True))
            if node in awake and node.raft.damage.state_damaged and rng.random() < 0.01:  # as ``Healer`` does
                node.run(lambda node: node.raft.leadership_transfer.start(None, lambda error: None))
        return leaders

    async def run(self, steps: int) -> None:
        """Inject faults for ``steps`` steps, and wait until the cluster converges. Stops at the first violation."""
        for node in self.nodes.values():
            node.start()
        for _ in range(steps):
            leaders = await self._step()
            if self.violations:
                return
            for kind, odds in self.odds.items():
                if self.rng.random() < odds:
                    self._inject(kind, leaders)
        if self._unlimited_damage:
            return  # the cluster may have stopped for good, which is the safe outcome
        self._note("all faults end")
        self._ambush_odds = 0.0
        self._mend_all()
        for node in self.nodes.values():
            node.disk_stalled_until = 0.0
            node.start()
        target_index = max(self.invariants.applied, default=0) + 5
        for _ in range(_MAX_STEPS_TO_CONVERGE):
            await self._step()
            if self.violations or self._has_converged(target_index):
                return
        self.invariants.report("no convergence after all faults have ended", "the cluster")

    def _has_converged(self, target_index: int) -> bool:
        """Return whether every member is intact and has applied ``target_index``."""
        leaders = [node.raft for node in self._running() if node.raft.replication.has_committed_in_term]
        if not leaders:
            return False
        leader = max(leaders, key=lambda raft: raft.term)
        if len(leader.log.configuration.voters) == 1 and leader.damage.state_damaged:
            return True  # no other node can repair it
        members = [self.nodes[server.id] for server in leader.log.configuration.servers]
        return all(node.state.index >= target_index and not node.is_damaged for node in members)


def simulate(
    seed: int,
    voters: int,
    steps: int = 3000,
    profile: dict[str, float] | None = None,
    raft_class: type[TracedRaft] = TracedRaft,
) -> World:
    """Run one simulation, and return it with its ``violations``. The same arguments give the same run."""

    async def run() -> World:
        world = World(seed, voters, profile, raft_class)
        with (
            patch.object(append_sender, "_MAX_APPEND_BYTES", world.max_append_bytes),
            patch.object(progress, "_MAX_INFLIGHT_BYTES", 8 * world.max_append_bytes),
        ):
            await world.run(steps)
        return world

    logging.disable()  # the nodes would report every fault
    try:
        return loop.simulate(run())
    finally:
        logging.disable(logging.NOTSET)
