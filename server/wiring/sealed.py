"""The ``sys/`` groups that have routes for a sealed server. They load at startup, because the edge reads their
flags."""

from __future__ import annotations

from ..mounts.route_groups import GroupTable
from ..sys.health import HealthRoutes
from ..sys.leader import LeaderRoutes
from ..sys.metrics import MetricsRoutes
from ..sys.pprof import ProfileRoutes
from ..sys.raft import RaftRoutes
from ..sys.rekey import RekeyRoutes
from ..sys.seal import SealRoutes
from ..sys.snapshots import SnapshotRoutes
from .services import Factory, Services

GROUPS = GroupTable[Services]()


@GROUPS.at("ha-status", "leader")
def _leader() -> Factory:
    return LeaderRoutes, lambda s: LeaderRoutes(
        s.context, s.core.ha, s.core.role, s.core.seal.storage_type, lambda: s.core.sealed, lambda: s.core.config
    )


@GROUPS.at("health", "replication")
def _health() -> Factory:
    return HealthRoutes, lambda s: HealthRoutes(
        s.context,
        s.core.role,
        s.core.problems,
        s.core.seal.initialized,
        lambda: s.core.sealed,
        lambda: s.core.current.cluster,
        lambda: s.core.timekeeper.skew,
        shares_database=s.core.ha is not None and s.core.seal.storage_type == "postgresql",
    )


@GROUPS.at("in-flight-req", "metrics")
def _metrics() -> Factory:
    return MetricsRoutes, lambda s: MetricsRoutes(
        s.context, s.core.metrics, s.core.in_flight_requests, lambda: s.core.config
    )


@GROUPS.at("pprof")
def _pprof() -> Factory:
    return ProfileRoutes, lambda s: ProfileRoutes(s.context)


@GROUPS.at("storage/raft")
def _raft() -> Factory:
    return RaftRoutes, lambda s: RaftRoutes(s.context, s.core.raft, s.core.role)


@GROUPS.at("rekey", "rekey-recovery-key", "rotate/recovery", "rotate/root")
def _rekey() -> Factory:
    return RekeyRoutes, lambda s: RekeyRoutes(
        s.context, s.core.rekey, s.core.rekey_recovery, lambda: s.core.sealed, lambda: s.core.config
    )


@GROUPS.at(
    "decode-token",
    "generate-root",
    "generate-root-token",
    "init",
    "key-status",
    "rotate",
    "seal",
    "seal-backend-status",
    "seal-status",
    "step-down",
    "unseal",
)
def _seal() -> Factory:
    return SealRoutes, lambda s: SealRoutes(
        s.context, s.core.seal, s.core.generate_root, s.core.role, s.core.metrics, lambda: s.core.sealed
    )


@GROUPS.at("storage/raft/snapshot", "storage/raft/snapshot-force")
def _snapshots() -> Factory:
    return SnapshotRoutes, lambda s: SnapshotRoutes(s.context, s.core.snapshots)
