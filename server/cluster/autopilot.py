"""Autopilot: automatic membership management on the leader.

A new node is promoted to voter once it has been healthy for a while. If ``cleanup_dead_servers`` is set, a node that
has been unreachable for a long time is removed.
"""

import logging
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any, override

from ...common.errors import CaveauError, InvalidRequest
from ...common.records import record_class
from ...framework import Field
from ...framework.metrics import Value, value
from ...framework.settings import Settings
from ...framework.wire import SECONDS

if TYPE_CHECKING:  # every server imports this module, and only one with Raft storage should load the Raft driver
    from ...storage.raft.interface import Peer, Server, Status
    from .addresses import MemberAddresses
    from .local_node import LocalNode

_log = logging.getLogger(__name__)

SETTINGS_KEY = "core/raft/autopilot"
_MIN_DEAD_SECONDS = 60.0  # so that a node that only restarts is not removed


@record_class(frozen=True, slots=True, kw_only=True)
class AutopilotSettings(Settings):
    """Settings with the names and defaults of Vault. Durations are in seconds."""

    cleanup_dead_servers: Annotated[bool, Field("Remove dead nodes automatically.")] = False
    dead_server_last_contact_threshold: Annotated[
        float, Field("Time without contact after which a node is considered dead.", SECONDS)
    ] = 24 * 3600.0
    last_contact_threshold: Annotated[
        float, Field("Time without contact after which a node is considered unhealthy.", SECONDS)
    ] = 10.0
    max_trailing_logs: Annotated[
        int, Field("Maximum number of log entries that a node can lag behind the leader and still be healthy.")
    ] = 1000
    min_quorum: Annotated[int, Field("Minimum number of voters to keep.")] = 0
    server_stabilization_time: Annotated[
        float, Field("How long a node must be healthy before it is promoted to voter.", SECONDS)
    ] = 10.0

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a limit is negative, or if dead server cleanup is enabled with a ``min_quorum`` below
        3.
        """
        if self.cleanup_dead_servers and self.min_quorum < 3:
            raise InvalidRequest(
                "min_quorum must be set when cleanup_dead_servers is set and it should at least be 3; "
                f"cleanup_dead_servers: true, min_quorum: {self.min_quorum}"
            )
        if self.max_trailing_logs < 0 or self.min_quorum < 0:
            raise InvalidRequest("max_trailing_logs and min_quorum must not be negative")


@record_class(frozen=True, slots=True)
class MemberHealth:
    """The health of one member.

    ``seconds_since_contact`` is the time since the leader last heard from it. ``last_index`` is the index of its last
    log entry. ``stable_since`` is the monotonic time at which ``healthy`` last changed.
    """

    server: Server
    seconds_since_contact: float
    connected: bool
    healthy: bool
    last_index: int
    stable_since: float
    storage_damaged: bool = False


class Autopilot:
    """Promotes and removes members. Only knows what happened since this node became the leader."""

    def __init__(self, cluster: LocalNode, addresses: MemberAddresses) -> None:
        self._addresses = addresses
        self._cluster = cluster
        self._health_since: dict[str, tuple[bool, float]] = {}  # by node: whether it is healthy, and since when
        self._first_seen: dict[str, float] = {}  # by node: when this leader first saw it
        self._last_health: list[MemberHealth] = []  # from the latest ``tick``

    async def settings(self) -> AutopilotSettings:
        """Return the stored autopilot settings, or the defaults."""
        raw = await self._cluster.read(SETTINGS_KEY)
        return AutopilotSettings.load(raw) if raw else AutopilotSettings()

    async def configure(self, changes: Mapping[str, Any]) -> list[str]:
        """Update the settings and return warnings. Raises InvalidRequest, and changes nothing, if they are invalid."""
        old, warnings = await self.settings(), []
        settings = replace(old, **{name: type(getattr(old, name))(value) for name, value in changes.items()})
        settings.check()
        if settings.cleanup_dead_servers and settings.dead_server_last_contact_threshold < _MIN_DEAD_SECONDS:
            settings = replace(settings, dead_server_last_contact_threshold=_MIN_DEAD_SECONDS)
            warnings.append(
                "dead_server_last_contact_threshold was raised to 1m, so that nodes that restart are not removed"
            )
        await self._cluster.write({SETTINGS_KEY: settings.dump()})
        return warnings

    def reset(self) -> None:
        """Discard the health history. Called when this node becomes the leader, because it did not track the members
        before.
        """
        self._health_since.clear()
        self._first_seen.clear()
        self._last_health = []

    @staticmethod
    def failure_tolerance(members: list[MemberHealth]) -> int:
        """Return how many healthy voters can fail without losing quorum."""
        voters = [member for member in members if member.server.voter]
        return max(sum(member.healthy for member in voters) - (len(voters) // 2 + 1), 0)

    def gauges(self) -> Iterator[Value]:
        """Yield the autopilot gauges, if this node is the leader."""
        if self._last_health and self._cluster.engine.is_leader:
            yield value("autopilot.healthy", float(all(member.healthy for member in self._last_health)))
            yield value("autopilot.failure_tolerance", float(self.failure_tolerance(self._last_health)))
            for member in self._last_health:
                yield value("autopilot.node.healthy", float(member.healthy), node_id=member.server.id)

    def check_health(self, settings: AutopilotSettings) -> list[MemberHealth]:
        """Evaluate and return the health of every member, and record when it changed."""
        status, now = self._cluster.engine.status, self._cluster.clock.monotonic()
        peers = {peer.id: peer for peer in status.peers}
        health = []
        for server in status.configuration.servers:
            is_self = server.id == status.node
            peer = peers.get(server.id)
            first_seen = self._first_seen.setdefault(server.id, now)
            damaged = status.damaged if is_self else peer is not None and peer.damaged
            healthy = not damaged and (is_self or (peer is not None and _is_healthy(peer, status, settings)))
            healthy = healthy and server.id not in self._addresses.failures
            before = self._health_since.get(server.id)
            if before is None or before[0] != healthy:
                before = self._health_since[server.id] = healthy, now
            health.append(
                MemberHealth(
                    server,
                    0.0 if is_self or peer is None else min(peer.seconds_since_contact, now - first_seen),
                    is_self or (peer is not None and peer.connected),
                    healthy,
                    status.last_index if is_self else peer.match_index if peer else 0,
                    before[1],
                    damaged,
                )
            )
        members = {server.id for server in status.configuration.servers}
        for removed in self._first_seen.keys() - members:
            del self._first_seen[removed], self._health_since[removed]
        return health

    def failures(self) -> dict[str, str]:
        """Return what is wrong with each member that has been unhealthy for longer than a restart takes."""
        now, failures = self._cluster.clock.monotonic(), {}
        for member in self._last_health:
            if not member.healthy and now - member.stable_since >= _MIN_DEAD_SECONDS:
                state = "is lagging behind" if member.connected else "is unreachable"
                state = "has damaged storage" if member.storage_damaged else state
                failures[member.server.id] = f"node {member.server.id} at {member.server.address} {state}"
        return failures | self._addresses.failures

    async def tick(self) -> None:
        """Promote or remove one member at most, because each change affects whether the next is safe."""
        if not self._cluster.engine.is_leader:
            return
        settings = await self.settings()
        members = self._last_health = self.check_health(settings)
        try:
            if not await self._promote(members, settings) and settings.cleanup_dead_servers:
                await self._remove_dead_server(members, settings)
        except CaveauError as error:
            _log.info("autopilot: %s; will retry", error)

    async def _promote(self, members: list[MemberHealth], settings: AutopilotSettings) -> bool:
        """Promote the first non-voter that has been healthy long enough and may vote. Returns whether there was one."""
        now = self._cluster.clock.monotonic()
        caught_up = {peer.id for peer in self._cluster.engine.status.peers if peer.caught_up}
        for member in members:
            stable = member.healthy and now - member.stable_since >= settings.server_stabilization_time
            if (
                not member.server.voter
                and stable
                and member.server.id in caught_up
                and not (await self._cluster.read_member_record(member.server.id)).non_voter
            ):
                await self._cluster.engine.promote(member.server.id)
                _log.info("promoting node %s to voter: it is healthy and has caught up with the log", member.server.id)
                return True
        return False

    async def _remove_dead_server(self, members: list[MemberHealth], settings: AutopilotSettings) -> None:
        """Remove at most one dead member. A voter is kept if that would violate ``min_quorum`` or if there is no live
        majority.
        """
        voters = [member for member in members if member.server.voter]
        dead = [
            member for member in members if member.seconds_since_contact > settings.dead_server_last_contact_threshold
        ]
        dead_voters = [member for member in dead if member.server.voter]
        for member in dead:
            if member.server.voter and (
                len(voters) - 1 < settings.min_quorum or len(voters) - len(dead_voters) <= len(voters) // 2
            ):
                continue
            await self._cluster.remove(member.server.id)
            _log.warning("removed dead node %s: no contact for %.0f s", member.server.id, member.seconds_since_contact)
            return


def _is_healthy(peer: Peer, status: Status, settings: AutopilotSettings) -> bool:
    """Return whether a peer is connected, is not far behind, and has recently responded and made progress."""
    is_near = status.last_index - peer.match_index <= settings.max_trailing_logs and not peer.needs_snapshot
    idle_seconds = max(peer.seconds_since_contact, peer.seconds_without_progress)
    return peer.connected and is_near and idle_seconds <= settings.last_contact_threshold
