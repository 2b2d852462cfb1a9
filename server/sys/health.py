"""``sys/health``, ``sys/leader`` and ``sys/ha-status``: the state of the server, for load balancers and monitoring."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Any, Protocol

from ... import VAULT_VERSION, __version__
from ...framework import Field, NoParams, Params, Response, read
from ...framework.clock import rfc3339
from ...framework.errors import InvalidRequest, Sealed, StoreError
from ...framework.wire import parse_bool
from ..access.requests.request import CoreRequest
from ..cluster.ha_lock import HaLock
from ..maintenance.problems.reports import status_fields
from .base import CommonDependencies, SystemRoutes

if TYPE_CHECKING:
    from ...framework.problems import Problems
    from ..cluster.node import ClusterNode
    from ..cluster.role import Role
    from ..seal.unseal import SealCore


class HealthParams(Params):
    standbyok: Annotated[str, Field("If true, a standby returns the active status code.")] = ""
    perfstandbyok: Annotated[str, Field("If true, a standby that serves reads returns the active status code.")] = ""
    activecode: Annotated[str, Field("Status code for an active node.")] = ""
    standbycode: Annotated[str, Field("Status code for a standby node.")] = ""
    sealedcode: Annotated[str, Field("Status code for a sealed node.")] = ""
    uninitcode: Annotated[str, Field("Status code for an uninitialized node.")] = ""
    drsecondarycode: Annotated[str, Field("Status code for a disaster recovery secondary. Not used.")] = ""
    haunhealthycode: Annotated[str, Field("Status code for a node that has lost its storage or its cluster.")] = ""
    removedcode: Annotated[str, Field("Status code for a node that was removed from its cluster.")] = ""
    performancestandbycode: Annotated[str, Field("Status code for a standby that serves reads.")] = ""


_DEFAULT_STATUS_CODES = {
    "activecode": 200,
    "standbycode": 429,
    "sealedcode": 503,
    "uninitcode": 501,
    "drsecondarycode": 472,
    "performancestandbycode": 473,
    "haunhealthycode": 474,
    "removedcode": 530,
}
_ZERO_TIME = "0001-01-01T00:00:00Z"
_NO_CLUSTER = {
    "ha_enabled": False,
    "is_self": False,
    "active_time": _ZERO_TIME,
    "leader_address": "",
    "leader_cluster_address": "",
    "performance_standby": False,
    "performance_standby_last_remote_wal": 0,
}


class Dependencies(CommonDependencies, Protocol):
    seal: SealCore
    role: Role
    ha: ClusterNode | None
    problems: Problems

    @property
    def sealed(self) -> bool: ...

    @property
    def cluster(self) -> Mapping[str, str]: ...


class HealthRoutes(SystemRoutes):
    server: Dependencies

    @read("health", auth=False, sealed=True, node="this")
    async def health(self, req: CoreRequest, p: HealthParams) -> Response:
        """Show whether the server is initialized, unsealed and active. The status code depends on this."""
        server, role = self.server, self.server.role
        shares_database = server.ha is not None and server.seal.storage_type == "postgresql"
        codes = _status_codes(p, shares_database=shares_database)
        try:
            initialized = await server.seal.initialized()
        except StoreError:
            if not shares_database:
                raise
            # A liveness probe that accepts a sealed server must pass during a database outage. The state is unknown,
            # but reporting the server as uninitialized could make a script initialize it.
            initialized = True
        mode = "unknown" if server.sealed else "disabled"
        body: dict[str, Any] = {
            "initialized": initialized,
            "sealed": server.sealed,
            "standby": server.sealed or role.is_standby,
            "performance_standby": role.is_standby and role.standby_reads,
            "replication_performance_mode": mode,
            "replication_dr_mode": mode,
            "server_time_utc": int(self.clock.time()),
            "version": VAULT_VERSION,
            "caveau_version": __version__,
            "enterprise": False,
            "echo_duration_ms": 0,  # only Vault's nodes measure these three values
            "clock_skew_ms": 0,
            "replication_primary_canary_age_ms": 0,
        }
        if not server.sealed:
            body |= server.cluster
        body |= status_fields(server.problems)
        if role.removed:
            body["removed_from_cluster"] = True
        elif role.failure or server.problems.of_kind("disconnected"):
            body["ha_connection_healthy"] = False
        if seals := server.problems.of_kind("seal"):
            body["seal_failing"] = sorted(seals)
        if devices := server.problems.of_kind("audit"):
            body["audit_failing"] = {path: problem.cause for path, problem in devices.items()}
        # A probe that accepts a sealed server only checks that the process responds. If it failed without a quorum,
        # Kubernetes would restart the remaining nodes, and thereby seal them.
        checks_liveness = codes["sealedcode"] < 400 and not p.haunhealthycode
        return Response(data=body, status=codes[self._health_state(initialized, checks_liveness)], bare=True)

    def _health_state(self, initialized: bool, checks_liveness: bool) -> str:
        """Return the name of the status code parameter that matches the server's current state, such as
        ``sealedcode``.
        """
        server, role = self.server, self.server.role
        if role.removed:
            return "removedcode"
        if not initialized:
            return "uninitcode"
        if server.sealed and not role.is_standby:  # a server that waits for an HA lock is both
            return "sealedcode"
        if role.failure or (role.is_cut_off and not checks_liveness):
            return "haunhealthycode"
        if not role.is_standby:
            return "activecode"
        return "performancestandbycode" if role.standby_reads else "standbycode"

    @read("leader", auth=False, sealed=True, in_namespaces=True, node="this")
    async def leader(self, req: CoreRequest, p: NoParams) -> Response:
        """Show which node is active."""
        ha = self.server.ha
        if ha is None:
            return Response(data=await self._leader_without_cluster(), bare=True)
        is_raft = self.server.seal.storage_type != "postgresql"
        if self.server.sealed and is_raft:  # a sealed server can still read the lease in a shared database
            raise Sealed
        status, is_self, role = ha.engine.status, ha.engine.is_leader, self.server.role
        leader = None if status.leader is None else await ha.fetch_node_info(status.leader, again=False)
        body = {
            "ha_enabled": True,
            "is_self": is_self,
            "leader_address": leader.api_addr if leader else "",
            "leader_cluster_address": leader.cluster_addr if leader else "",
            "performance_standby": role.is_standby and role.standby_reads,
            "performance_standby_last_remote_wal": 0,
        }
        if is_raft:
            body |= {"raft_committed_index": status.commit_index, "raft_applied_index": status.last_applied}
        if is_self:
            body["active_time"] = rfc3339(ha.active_since)
        return Response(data=body, bare=True)

    async def _leader_without_cluster(self) -> dict[str, Any]:
        """Return the ``sys/leader`` response of a server that is standalone, or uses a third-party store's HA lock."""
        body, role = dict(_NO_CLUSTER), self.server.role
        if isinstance(role, HaLock):
            body |= {"ha_enabled": True, "is_self": not role.is_standby, "leader_address": await role.leader_address()}
            if role.is_standby:
                del body["active_time"]
            else:
                body["active_time"] = rfc3339(role.active_since)
        return body

    @read("ha-status", in_namespaces=True)
    async def ha_status(self, req: CoreRequest, p: NoParams) -> Response:
        """List the nodes of the cluster."""
        config, ha = self.server.config, self.server.ha
        if ha is not None:
            return Response(data={"nodes": await self._ha_nodes(ha)}, flat=True)
        node = {
            "active_node": True,
            "api_address": config.api_addr,
            "cluster_address": config.cluster_addr,
            "hostname": socket.gethostname(),
            "last_echo": None,
            "version": VAULT_VERSION,
        }
        return Response(data={"nodes": [node]}, flat=True)

    async def _ha_nodes(self, ha: ClusterNode) -> list[dict[str, Any]]:
        """Query all cluster nodes concurrently, and return the ``sys/ha-status`` entries of those that respond."""
        members, leader = await ha.members(), ha.engine.leader
        node_infos = await asyncio.gather(*map(ha.fetch_node_info, members))
        now = rfc3339(self.clock.time())
        return [
            {
                "hostname": info.hostname,
                "api_address": info.api_addr,
                "cluster_address": info.cluster_addr,
                "active_node": leader is not None and info.id == leader.id,
                "last_echo": None if info.id == ha.node else now,
                "version": info.version,
                "upgrade_version": info.version,
            }
            for info in node_infos
            if info is not None
        ]

    @read("replication/status", auth=False, in_namespaces=True, setting="disable_replication_status_endpoints")
    async def replication(self, req: CoreRequest, p: NoParams) -> Response:
        """Show the replication status: there is no replication to other clusters."""
        # Vault Community reports the mode at the top level, and Vault Enterprise for each kind of replication.
        disabled = {"mode": "disabled"}
        return Response(data=disabled | {"dr": disabled, "performance": disabled})


def _status_codes(p: HealthParams, *, shares_database: bool) -> dict[str, int]:
    """Return the HTTP status code for each server state, by parameter name. Raises InvalidRequest for an invalid
    parameter.
    """
    codes = {name: _parse_status_code(getattr(p, name), default) for name, default in _DEFAULT_STATUS_CODES.items()}
    for standby_ok, standby in ((p.standbyok, "standbycode"), (p.perfstandbyok, "performancestandbycode")):
        try:
            if parse_bool(standby_ok):
                codes[standby] = codes["activecode"]
        except ValueError:
            raise InvalidRequest("") from None
    # Health checks written for PostgreSQL storage expect an ordinary standby, as in Vault Community and Caveau 0.1.0.
    if shares_database and not p.performancestandbycode and not parse_bool(p.perfstandbyok):
        codes["performancestandbycode"] = codes["standbycode"]
    return codes


def _parse_status_code(raw: str, default: int) -> int:
    """Parse an HTTP status code, or return ``default`` if ``raw`` is empty. Raises InvalidRequest unless it is 200 to
    599.
    """
    if not raw:
        return default
    if not (raw.isascii() and raw.isdigit() and len(raw) < 20 and 200 <= int(raw) <= 599):
        raise InvalidRequest("")
    return int(raw)
