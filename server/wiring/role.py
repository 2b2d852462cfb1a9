"""Connects a server to its cluster, and chooses its high-availability role from the capabilities of its store."""

from functools import partial
from typing import TYPE_CHECKING

from ...framework import Response
from ...framework.storage import ExclusiveStore
from ..access.requests.request import LogicalRequest, new_request_id
from ..audit.hashing import PublicText
from ..cluster.ha_lock import HaLock
from ..cluster.lock_holder import LockHolder, ReconnectingStore
from ..cluster.role import Role

if TYPE_CHECKING:
    from .components import Components


def create_role(core: Components) -> Role:
    physical, ha, raft = core.physical, core.ha, core.raft
    if ha is not None:
        ha.attach(core.seal, core.metrics, partial(_audit_peer_unseal, core))
    if (engine := getattr(physical, "engine", None)) is not None:  # several nodes share this store
        from ..cluster.leadership import Leadership
        from ..cluster.standby_reloader import StandbyReloader

        if raft is not None:  # before the role subscribes, so that it sees the findings that a snapshot has cleared
            from ..damage.healing import Healer

            core.healer = raft.healer = Healer(raft.store, core.seal)
        role = Leadership(
            core,
            engine,
            StandbyReloader(core, core.settings, core.seal, core.audit),
            seal=core.seal,
            audit=core.audit,
            setup_failures=core.metrics.timing("core.leadership_setup_failed"),
            standby_reads=not core.config.disable_standby_reads,
        )
        if ha is not None:
            role.start_forwarding(ha)
        if raft is not None and (healer := core.healer):
            from ..damage.failover import handle_with_failover
            from ..snapshots.own_raft import RaftOwnSnapshot

            core.schedules.writer.own = RaftOwnSnapshot(raft, core.seal, healer.local)
            core.failover = partial(handle_with_failover, healer, core, role)
            role.has_unreliable_data = healer.has_unreliable_data
            healer.transfer_leadership = partial(role.step_down, 0, healer.wait_for_commits)
            healer.local.reload = role.reload
            healer.local.raise_alarm = lambda: core.lost_writes.raise_alarm(core.clock.time())
        return role
    if isinstance(physical, ExclusiveStore) and physical.waits:
        return HaLock(core, physical, core.clock)
    return LockHolder(core, physical) if isinstance(physical, ReconnectingStore) else Role(core)


async def _audit_peer_unseal(core: Components, node: str, peer: tuple[str, int]) -> None:
    """Write an audit entry for sending the root key to ``node``. Raises AuditFailed."""
    if not core.audit.devices:
        return
    path, data = "sys/storage/raft/open-member", {"server_id": PublicText(node)}
    request = LogicalRequest(new_request_id(), "update", path, data=data, remote_address=peer[0], peer=peer)

    async def empty_handler(request: LogicalRequest) -> Response:
        return Response()

    await core.audit.record(empty_handler, core.unsealed(), request)
