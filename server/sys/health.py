"""``sys/health``: the state of the server, for load balancers and monitoring."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Annotated, Any

from ... import VAULT_VERSION, __version__
from ...common.errors import InvalidRequest, StoreError
from ...framework import Field, NoParams, Params, Response, read
from ...framework.problems import Problems
from ...framework.wire import parse_bool
from ..access.requests.request import CoreRequest
from ..cluster.role import RoleStatus
from ..mounts.route_groups import RouteGroup
from ..problems.problems import status_fields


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


class HealthRoutes(RouteGroup):
    role: RoleStatus
    problems: Problems
    is_initialized: Callable[[], Awaitable[bool]]
    is_sealed: Callable[[], bool]
    cluster: Callable[[], Mapping[str, str]]
    instance_id: Callable[[], str]
    clock_skew: Callable[[], float]  # in seconds
    shares_database: bool  # with the other nodes of a cluster

    @read("health", auth=False, sealed=True, node="this")
    async def health(self, req: CoreRequest, p: HealthParams) -> Response:
        """Show whether the server is initialized, unsealed and active. The status code depends on this."""
        role = self.role
        codes = _status_codes(p, shares_database=self.shares_database)
        try:
            initialized = await self.is_initialized()
        except StoreError:
            if not self.shares_database:
                raise
            # A liveness probe that accepts a sealed server must pass during a database outage. The state is unknown,
            # but reporting the server as uninitialized could make a script initialize it.
            initialized = True
        mode = "unknown" if self.is_sealed() else "disabled"
        body: dict[str, Any] = {
            "initialized": initialized,
            "sealed": self.is_sealed(),
            "standby": self.is_sealed() or role.is_standby,
            "performance_standby": role.is_standby and role.standby_reads,
            "replication_performance_mode": mode,
            "replication_dr_mode": mode,
            "server_time_utc": int(self.clock.time()),
            "version": VAULT_VERSION,
            "caveau_version": __version__,
            "enterprise": False,
            "clock_skew_ms": round(self.clock_skew() * 1000),
            "echo_duration_ms": 0,  # only Vault's nodes measure these two values
            "replication_primary_canary_age_ms": 0,
        }
        if not self.is_sealed():
            body |= self.cluster()
            if instance_id := self.instance_id():  # by which a restored copy tells its own nodes from the original's
                body["caveau_instance_id"] = instance_id
        body |= status_fields(self.problems)
        if role.removed:
            body["removed_from_cluster"] = True
        elif role.failure or self.problems.of_kind("disconnected"):
            body["ha_connection_healthy"] = False
        if seals := self.problems.of_kind("seal"):
            body["seal_failing"] = sorted(seals)
        if devices := self.problems.of_kind("audit"):
            body["audit_failing"] = {path: problem.cause for path, problem in devices.items()}
        # A probe that accepts a sealed server only checks that the process responds. If it failed without a quorum,
        # Kubernetes would restart the remaining nodes, and thereby seal them.
        checks_liveness = codes["sealedcode"] < 400 and not p.haunhealthycode
        return Response(data=body, status=codes[self._health_state(initialized, checks_liveness)], bare=True)

    def _health_state(self, initialized: bool, checks_liveness: bool) -> str:
        """Return the name of the status code parameter that matches the server's current state, such as
        ``sealedcode``.
        """
        role = self.role
        if role.removed:
            return "removedcode"
        if not initialized:
            return "uninitcode"
        if self.is_sealed() and not role.is_standby:  # a server that waits for an HA lock is both
            return "sealedcode"
        if role.failure or ((role.is_cut_off or role.must_step_down) and not checks_liveness):
            return "haunhealthycode"
        if not role.is_standby:
            return "activecode"
        return "performancestandbycode" if role.standby_reads else "standbycode"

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
    # Health checks written for PostgreSQL storage expect an ordinary standby, as in Vault Community.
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
