"""What the leader does by itself with the members of the cluster: a new node gets a vote when it has been healthy for a
while. If ``cleanup_dead_servers`` is set, a node that has been unreachable for a long time is removed."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Annotated, Any

from ...framework import Field
from ...framework.errors import CaveauError, InvalidRequest
from ...framework.metrics import Value, value
from ...framework.records import dataclass
from ...framework.settings import Settings
from ...framework.wire import SECONDS
from ...storage.raft.interface import Peer, Server, Status
from .local_node import LocalNode

_log = logging.getLogger(__name__)

SETTINGS = "core/raft/autopilot"
_SOONEST_REMOVAL = 60.0  # seconds without contact: a node that restarts must keep its place


@dataclass(frozen=True, slots=True, kw_only=True)
class AutopilotSettings(Settings):
    """Settings with the names and defaults of Vault. Durations are in seconds."""

    cleanup_dead_servers: Annotated[bool, Field("Remove dead nodes automatically.")] = False
    dead_server_last_contact_threshold: Annotated[
        float, Field("Time without contact after which a node is dead.", SECONDS)
    ] = 24 * 3600.0
    last_contact_threshold: Annotated[
        float, Field("Time without contact after which a node is unhealthy.", SECONDS)
    ] = 10.0
    max_trailing_logs: Annotated[int, Field("Maximum log entries that a healthy node can be behind.")] = 1000
    min_quorum: Annotated[int, Field("Minimum number of voters to keep.")] = 0
    server_stabilization_time: Annotated[float, Field("How long a node must be healthy before it votes.", SECONDS)] = (
        10.0
    )

    def check(self) -> None:
        if self.cleanup_dead_servers and self.min_quorum < 3:
            raise InvalidRequest(
                "min_quorum must be set when cleanup_dead_servers is set and it should at least be 3; "
                f"cleanup_dead_servers: true, min_quorum: {self.min_quorum}"
            )
        if self.max_trailing_logs < 0 or self.min_quorum < 0:
            raise InvalidRequest("max_trailing_logs and min_quorum are not below zero")


@dataclass(frozen=True, slots=True)
class Health:
    """The health of one member. ``silent``: seconds since the leader last heard from it. ``last``: index of the last
    log entry that it has. ``stable``: when ``healthy`` last changed, in seconds since the epoch."""

    server: Server
    silent: float
    connected: bool
    healthy: bool
    last: int
    stable: float


class Autopilot:
    """Promotes and removes members. Only knows what happened since this node became the leader."""

    def __init__(self, cluster: LocalNode) -> None:
        self._cluster = cluster
        self._since: dict[str, tuple[bool, float]] = {}  # by node: whether it is healthy, and since when
        self._known: dict[str, float] = {}  # by node: when this leader began to watch it
        self._last: list[Health] = []  # what ``tick`` has seen

    async def settings(self) -> AutopilotSettings:
        raw = await self._cluster.read(SETTINGS)
        return AutopilotSettings.load(raw) if raw else AutopilotSettings()

    async def configure(self, changes: Mapping[str, Any]) -> list[str]:
        """Change some settings, and return warnings. Raises InvalidRequest, and then changes nothing."""
        old, warnings = await self.settings(), []
        settings = replace(old, **{name: type(getattr(old, name))(value) for name, value in changes.items()})
        settings.check()
        if settings.cleanup_dead_servers and settings.dead_server_last_contact_threshold < _SOONEST_REMOVAL:
            settings = replace(settings, dead_server_last_contact_threshold=_SOONEST_REMOVAL)
            warnings.append("dead_server_last_contact_threshold is 1m, so that nodes that restart are not removed")
        await self._cluster.write({SETTINGS: settings.dump()})
        return warnings

    def forget(self) -> None:
        """Called when this node becomes the leader, since it did not watch the members before."""
        self._since.clear()
        self._known.clear()
        self._last = []

    @staticmethod
    def failure_tolerance(members: list[Health]) -> int:
        """How many healthy voters can fail before there is no majority."""
        voters = [each for each in members if each.server.voter]
        return max(sum(each.healthy for each in voters) - (len(voters) // 2 + 1), 0)

    def measure(self) -> Iterator[Value]:
        if self._last and self._cluster.engine.is_leader:
            yield value("autopilot.healthy", float(all(each.healthy for each in self._last)))
            yield value("autopilot.failure_tolerance", float(self.failure_tolerance(self._last)))
            for each in self._last:
                yield value("autopilot.node.healthy", float(each.healthy), node_id=each.server.id)

    def look(self, settings: AutopilotSettings) -> list[Health]:
        status, now = self._cluster.engine.status, self._cluster.clock.time()
        peers = {peer.id: peer for peer in status.peers}
        found = []
        for server in status.configuration.servers:
            itself = server.id == status.node
            peer = peers.get(server.id)
            known = self._known[server.id] = min(self._known.get(server.id, now), now)  # the clock may be set back
            healthy = itself or (peer is not None and _healthy(peer, status, settings))
            before = self._since.get(server.id)
            if before is None or before[0] != healthy or before[1] > now:
                before = self._since[server.id] = healthy, now
            found.append(
                Health(
                    server,
                    0.0 if itself or peer is None else min(peer.seconds_since_contact, now - known),
                    itself or (peer is not None and peer.connected),
                    healthy,
                    status.last_index if itself else peer.match_index if peer else 0,
                    before[1],
                )
            )
        members = {server.id for server in status.configuration.servers}
        for gone in self._known.keys() - members:
            del self._known[gone], self._since[gone]
        return found

    async def tick(self) -> None:
        """Promote or remove one member at most, because each change affects whether the next is safe."""
        if not self._cluster.engine.is_leader:
            return
        settings = await self.settings()
        members = self._last = self.look(settings)
        try:
            if not await self._promote(members, settings) and settings.cleanup_dead_servers:
                await self._clean_up(members, settings)
        except CaveauError as error:
            _log.info("autopilot: %s; it is tried again", error)

    async def _promote(self, members: list[Health], settings: AutopilotSettings) -> bool:
        now = self._cluster.clock.time()
        for each in members:
            stable = each.healthy and now - each.stable >= settings.server_stabilization_time
            if not each.server.voter and stable and not (await self._cluster.record(each.server.id)).non_voter:
                await self._cluster.engine.promote(each.server.id)
                _log.info("node %s is well and has the whole log: it votes from now on", each.server.id)
                return True
        return False

    async def _clean_up(self, members: list[Health], settings: AutopilotSettings) -> None:
        voters = [each for each in members if each.server.voter]
        dead = [each for each in members if each.silent > settings.dead_server_last_contact_threshold]
        dead_voters = [each for each in dead if each.server.voter]
        for each in dead:
            if each.server.voter and (
                len(voters) - 1 < settings.min_quorum or len(voters) - len(dead_voters) <= len(voters) // 2
            ):
                continue
            await self._cluster.remove(each.server.id)
            _log.warning("node %s was removed: nobody has heard of it for %.0f s", each.server.id, each.silent)
            return


def _healthy(peer: Peer, status: Status, settings: AutopilotSettings) -> bool:
    near = status.last_index - peer.match_index <= settings.max_trailing_logs
    return peer.connected and near and peer.seconds_since_contact <= settings.last_contact_threshold
