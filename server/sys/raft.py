"""``sys/storage/raft``: cluster membership, joining, and autopilot health."""

from contextlib import suppress
from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Any

from ...common.clock import Clock, rfc3339
from ...common.durations import MICROSECOND, format_duration, format_go
from ...common.errors import CaveauError, InvalidRequest, NeedsLeader, StoreError, UnsupportedPath
from ...framework import Field, NoParams, Params, Response, delete, read, update
from ...framework.params import specs_of
from ...framework.wire import BOOL, INT, SECONDS
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.tokens.join_tokens import revoke_all_join_tokens
from ..cluster.autopilot import AutopilotSettings, MemberHealth
from ..cluster.proof import JoinRequest
from ..cluster.settings import JoinTarget
from ..mounts.route_groups import RouteGroup

if TYPE_CHECKING:
    from ..cluster.cluster import Cluster
    from ..cluster.role import Role
    from ..seal.unseal import SealCore

_JOIN_TOKEN_TTL_SECONDS = 3600

_ALREADY_INITIALIZED_WARNING = (
    "this node is already initialized as its own cluster and has not joined another one: to join, stop "
    "it, empty its data directory, and start it again"
)


class JoinParams(Params, fields_of=JoinTarget):
    retry: Annotated[bool, Field("If true, retries until the join succeeds.", BOOL)] = False
    non_voter: Annotated[bool, Field("Join as a non-voter.", BOOL)] = False


class AnswerParams(Params, fields_of=JoinRequest): ...


class TokenParams(Params):
    ttl: Annotated[int, Field("Lifetime of the token.", SECONDS)] = _JOIN_TOKEN_TTL_SECONDS


class PeerParams(Params):
    server_id: Annotated[str, Field("ID of the node.")] = ""


class RemoveParams(PeerParams):
    dr_operation_token: Annotated[str, Field("Accepted for Vault's clients; ignored.", deprecated=True)] = ""


class AutopilotParams(Params, fields_of=AutopilotSettings):
    disable_upgrade_migration: Annotated[
        bool, Field("Accepted for Vault's clients; ignored.", BOOL, deprecated=True)
    ] = False


class CommitsParams(Params):
    limit: Annotated[int, Field("Number of latest commits to show; 0 for all.", INT)] = 0


class RaftRoutes(RouteGroup):
    """The cluster of this node, if it uses Raft storage."""

    cluster: Cluster | None
    role: Role
    seal_core: SealCore

    @property
    def raft(self) -> Cluster:
        """This node's Raft cluster. Raises UnsupportedPath if the server uses another storage backend."""
        if self.cluster is None:
            raise UnsupportedPath
        return self.cluster

    # Joining

    @update("storage/raft/join", auth=False, sealed=True, writes=False, node="this")
    async def join(self, req: CoreRequest, p: JoinParams) -> Response:
        """Join this new node to a Raft cluster."""
        raft = self.raft
        if (status := raft.engine.status).removed:
            raise InvalidRequest(status.failure)
        if raft.joining.is_member:
            single_node = len(status.configuration.servers) == 1
            return Response(
                data={"joined": True} | ({"warnings": [_ALREADY_INITIALIZED_WARNING]} if single_node else {}), bare=True
            )
        await self.seal_core.check_clients_may_initialize()
        target = JoinTarget.from_options({name: getattr(p, name) or "" for name in specs_of(JoinTarget)})
        try:
            await raft.joining.join(target, non_voter=p.non_voter)
        except InvalidRequest:
            raise
        except CaveauError as error:
            if not p.retry:
                raise StoreError(f"failed to join raft cluster: {error}") from None
            raft.joining.start_retry_join(target, non_voter=p.non_voter)
            return Response(data={"joined": False}, bare=True)
        return Response(data={"joined": True}, bare=True)

    @update("storage/raft/bootstrap/challenge", auth=False, writes=False)
    async def challenge(self, req: CoreRequest, p: PeerParams) -> dict[str, Any]:
        """Return a challenge for a node that wants to join. Solving it needs the unseal keys."""
        return await self.raft.admission.create_challenge(p.server_id)

    @update("storage/raft/bootstrap/answer", auth=False, writes=False)
    async def answer(self, req: CoreRequest, p: AnswerParams) -> dict[str, Any]:
        """Admit a node that has solved its challenge or presents a join token."""
        return await self.raft.admission.admit(JoinRequest.given(p))

    @update("storage/raft/join-token", sudo=True, not_in_vault=True)
    async def make_join_token(self, req: CoreRequest, p: TokenParams) -> dict[str, Any]:
        """Create a token that lets one new node join without the unseal keys."""
        if not 0 < p.ttl <= 7 * 86400:
            raise InvalidRequest("ttl must be positive and at most seven days")
        from ..cluster.admission import create_join_token  # only a server with Raft storage should load the driver

        issuers = {req.caller.entity_id, *(entity_id for entity_id, _ in req.caller.creators)} - {""}
        token = await create_join_token(root_view(req), self.raft.clock.time() + p.ttl, issuers)
        return {"join_token": token, "ttl": p.ttl}

    @delete("storage/raft/join-token", sudo=True, revokes=True, not_in_vault=True)
    async def revoke_join_tokens(self, req: CoreRequest, p: NoParams) -> None:
        """Revoke all unused join tokens. Nodes that have already joined stay members."""
        if self.cluster is None:
            raise UnsupportedPath
        await revoke_all_join_tokens(root_view(req))

    # Members

    @read("storage/raft/configuration")
    async def read_members(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the members of the cluster."""
        status = self.raft.engine.status
        leader = status.leader.id if status.leader else ""
        servers = [
            {
                "node_id": server.id,
                "address": server.address,
                "leader": server.id == leader,
                "protocol_version": "3",
                "voter": server.voter,
            }
            for server in status.committed_configuration.servers
        ]
        return {"config": {"index": status.committed_configuration.index, "servers": servers}}

    @update("storage/raft/remove-peer", writes=False)
    async def remove_peer(self, req: CoreRequest, p: RemoveParams) -> None:
        """Remove a node from the cluster. Does nothing if it is not a member."""
        node = _require_server_id(p)
        await self._step_down_if_target(node)
        await self.raft.remove(node)

    @update("storage/raft/promote", sudo=True, writes=False, not_in_vault=True)
    async def promote(self, req: CoreRequest, p: PeerParams) -> None:
        """Make a non-voter a voter."""
        await self.raft.promote(_require_server_id(p))

    @update("storage/raft/demote", sudo=True, writes=False, not_in_vault=True)
    async def demote(self, req: CoreRequest, p: PeerParams) -> None:
        """Make a voter a non-voter."""
        node = _require_server_id(p)
        await self._step_down_if_target(node)
        await self.raft.demote(node)

    async def _step_down_if_target(self, node: str) -> None:
        """If ``node`` is this node and it is the leader, transfer leadership and raise NeedsLeader, because a leader
        cannot remove or demote itself.
        """
        role = self.role
        if node == role.node and role.is_leader and not role.is_sole_writer:
            await role.step_down(waiting_requests=1)
            with suppress(StoreError):
                # Wait for the new leader, which may not know yet that it has been elected.
                await self.raft.engine.read_index()
            raise NeedsLeader

    # The certificate authority

    @read("storage/raft/authority", not_in_vault=True)
    async def read_authority(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the certificate authority that the members trust, and whether they still trust the previous one."""
        return self.raft.rotation.describe()

    @update("storage/raft/authority/rotate", sudo=True, writes=False, not_in_vault=True)
    async def rotate_authority(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Replace the cluster's certificate authority."""
        await self.raft.rotation.rotate()
        return self.raft.rotation.describe()

    # Autopilot

    @read("storage/raft/autopilot/configuration")
    async def read_autopilot(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read the autopilot configuration."""
        settings = (await self.raft.autopilot.settings()).wire()
        return {
            name: format_duration(int(value)) if isinstance(value, float) else value for name, value in settings.items()
        }

    @update("storage/raft/autopilot/configuration", writes=False)
    async def write_autopilot(self, req: CoreRequest, p: AutopilotParams) -> Response | None:
        """Update the autopilot configuration."""
        changes = {name: getattr(p, name) for name in p.given & AutopilotSettings.specs().keys()}
        warnings = await self.raft.autopilot.configure(changes)
        return Response(warnings=warnings) if warnings else None

    @read("storage/raft/autopilot/state")
    async def autopilot_state(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read the health of each cluster member, which only the leader tracks."""
        raft = self.raft
        if not raft.engine.is_leader:
            return {}
        settings = await raft.autopilot.settings()
        members = raft.autopilot.check_health(settings)
        term = raft.engine.status.term
        servers = {}
        for member in members:
            info = await raft.fetch_node_info(member.server, again=False) if member.connected else None
            version = info.version if info else ""
            servers[member.server.id] = _format_member_state(member, raft.node, term, version, raft.clock)
            if member.server.id in raft.reports.sealed:
                servers[member.server.id]["sealed"] = True
        non_voters = [member.server.id for member in members if not member.server.voter]
        return {
            "healthy": all(member.healthy for member in members),
            "failure_tolerance": raft.autopilot.failure_tolerance(members),
            "leader": raft.node,
            "voters": [member.server.id for member in members if member.server.voter],
            "servers": servers,
            **({"non_voters": non_voters} if non_voters else {}),
        }

    # Commits

    @read("storage/raft/commits", node="this", not_in_vault=True)
    async def read_commits(self, req: CoreRequest, p: CommitsParams) -> dict[str, Any]:
        """Read how long each stage of the most recent commits took, in seconds. Only includes commits made while this
        node was the leader.
        """
        if p.limit < 0:
            raise InvalidRequest("limit must not be negative")
        commits = self.raft.engine.commit_traces
        return {"commits": [asdict(commit) for commit in commits[-p.limit :]]}


def _require_server_id(p: PeerParams) -> str:
    """Return the ``server_id`` parameter. Raises InvalidRequest if it is empty."""
    if not p.server_id:
        raise InvalidRequest("server_id must be provided")
    return p.server_id


def _format_member_state(health: MemberHealth, leader: str, term: int, version: str, clock: Clock) -> dict[str, Any]:
    server = health.server
    kind = "voter" if server.voter else "non-voter"
    return {
        "id": server.id,
        "name": server.id,
        "address": server.address,
        "node_status": "alive" if health.connected else "left",
        "last_contact": format_go(round(health.seconds_since_contact * 1_000_000) * MICROSECOND),
        "last_term": term,
        "last_index": health.last_index,
        "healthy": health.healthy,
        "stable_since": rfc3339(round(clock.time_at(health.stable_since), 3)),
        "status": "leader" if server.id == leader else kind,
        "version": version,
        "node_type": kind,
        **({"storage_damaged": True} if health.storage_damaged else {}),
    }
