"""``sys/leader`` and ``sys/ha-status``: the active node and the other nodes of the cluster."""

import asyncio
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ... import VAULT_VERSION
from ...common.clock import rfc3339
from ...common.errors import Sealed
from ...framework import NoParams, Response, read
from ..access.requests.request import CoreRequest
from ..cluster.ha_lock import HaLock
from ..config import ServerConfig
from ..mounts.route_groups import RouteGroup

if TYPE_CHECKING:
    from ..cluster.node import ClusterNode
    from ..cluster.role import Role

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


class LeaderRoutes(RouteGroup):
    ha: ClusterNode | None
    role: Role
    storage_type: str
    is_sealed: Callable[[], bool]
    config: Callable[[], ServerConfig]

    @read("leader", auth=False, sealed=True, in_namespaces=True, node="this")
    async def leader(self, req: CoreRequest, p: NoParams) -> Response:
        """Show which node is active."""
        ha = self.ha
        if ha is None:
            return Response(data=await self._leader_without_cluster(), bare=True)
        is_raft = self.storage_type != "postgresql"
        if self.is_sealed() and is_raft:  # a sealed server can still read the lease in a shared database
            raise Sealed
        status, is_self, role = ha.engine.status, ha.engine.is_leader, self.role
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
        body, role = dict(_NO_CLUSTER), self.role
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
        config, ha = self.config(), self.ha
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
