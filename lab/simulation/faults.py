"""Carries out the statements that only a simulation supports."""

import asyncio
from collections.abc import Iterable, Mapping
from functools import partial

from ...storage.raft.consensus import membership
from ...storage.raft.consensus.proposals import Proposal
from ..traced_raft import TracedRaft
from .hosts import SimulatedHost
from .invariants import Invariants
from .machine import DAMAGED_KEY
from .wires import Wires

_SCRUB_INTERVAL_SECONDS = 0.3
_REPAIR_TIMEOUT_SECONDS = 60.0


class SimulatedFaults:
    """The ``Simulator`` of one run."""

    def __init__(self, hosts: Mapping[str, SimulatedHost], wires: Wires, invariants: Invariants) -> None:
        self._hosts, self._wires, self._invariants = hosts, wires, invariants
        self._loop = asyncio.get_running_loop()

    def start(self, began: float) -> None:
        self._invariants.began = began

    def set_clock_rate(self, node: str, rate: float) -> None:
        self._hosts[node].set_clock_rate(rate)

    def cut_power(self, node: str) -> None:
        self._hosts[node].cut_power()

    def act_on_links(self, action: str, links: Iterable[tuple[str, str]]) -> None:
        names = list(self._hosts)
        for source, target in links:
            pair = names.index(source), names.index(target)
            (self._wires.stall if action == "stall" else self._wires.disconnect)(pair)

    def act_on_node(self, action: str, node: str, leader: str) -> None:
        if action == "corrupt-state":
            self._hosts[node].state.rows[DAMAGED_KEY] = node.encode()
            self._loop.call_later(_SCRUB_INTERVAL_SECONDS, self._scrub, self._hosts[node])
        else:
            self._hosts[leader].run(partial(_propose_change, action, node))

    def _scrub(self, host: SimulatedHost) -> None:
        """Find damaged data and give up the leadership, as a server's scrub and its ``Healer`` do."""

        def report_damage(raft: TracedRaft) -> None:
            if DAMAGED_KEY in host.state.rows:
                if raft.is_leader and raft.damage.state_damaged:
                    raft.leadership_transfer.start(None, lambda error: None)
                host.engine.set_state_damaged(True)

        host.run(report_damage)
        self._loop.call_later(_SCRUB_INTERVAL_SECONDS, self._scrub, host)

    async def check_repairs(self, leader: str) -> None:
        """Check that every damaged member of a recovered cluster is repaired."""
        configuration = self._hosts[leader].state.configuration
        if len(configuration.voters) < 2:
            return  # no other node can repair a sole voter
        deadline = self._loop.time() + _REPAIR_TIMEOUT_SECONDS
        for server in configuration.servers:
            host = self._hosts[server.id]
            while host.engine.is_damaged or DAMAGED_KEY in host.state.rows:
                if self._loop.time() > deadline:
                    self._invariants.report("a node was not repaired", f"{server.id} was still damaged")
                    return
                await asyncio.sleep(_SCRUB_INTERVAL_SECONDS)


def _propose_change(action: str, node: str, raft: TracedRaft) -> None:
    """Bypass the driver, whose lock and health checks would hide a mistake in Raft's own rules."""

    def explain(index: int, error: Exception | None) -> None:
        if error:
            raft.record_decision("membership", f"fails to {action} {node}: {error}")

    if action == "promote":
        change = membership.promote(node, raft.replication.is_caught_up)
    else:
        change = membership.demote(node, raft.node_id)
    raft.propose(Proposal(b"", explain, change=change))
