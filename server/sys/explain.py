"""``sys/internal/acl/explain``: shows which policy rule allows or denies an operation."""

from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any

from ...common.errors import InvalidRequest, PermissionDenied
from ...framework import Field, Params, Response, update
from ...framework.wire import SECONDS, TOKEN
from ..access.logins.token_lookup import RedactedTokenLookup
from ..access.policy import Decision
from ..access.policy.merged_rule import OPERATIONS
from ..access.requests.request import CoreRequest
from ..access.tokens.entry import TokenEntry
from ..mounts.route_groups import RouteGroup
from ..namespaces.inspector import Inspector

_ANY_PATH = "{path:path}"
"""The catch-all route with which KV version 2 responds to clients that use the paths of version 1."""
_UNKNOWN_OPERATION_WARNING = (
    "The server has no such operation at this path. To see the path that a command uses, add -output-policy to it."
)


class ExplainParams(Params):
    token: Annotated[str, Field("The token.", TOKEN, sensitive=True)] = ""
    accessor: Annotated[str, Field("Accessor of the token, instead of the token.")] = ""
    path: Annotated[str, Field("The path of the request. It may start with a namespace.")] = ""
    operation: Annotated[str, Field("Operation to check: create, read, update, patch, delete, list or scan.")] = "read"
    parameters: Annotated[dict[str, Any], Field("Body or query of the request, for rules about parameters.")] = field(
        default_factory=dict
    )
    wrap_ttl: Annotated[int | None, Field("Value of X-Vault-Wrap-TTL.", SECONDS)] = None


class ExplainRoutes(RouteGroup):
    """Explains policy decisions to operators. A client whose request is denied never gets such an explanation."""

    inspector: Inspector
    tokens: RedactedTokenLookup

    @update("internal/acl/explain", writes=False, sudo=True, in_namespaces=True, node="any", not_in_vault=True)
    async def explain(self, req: CoreRequest, p: ExplainParams) -> Response:
        """Check whether a token may perform an operation, and which policy rule decides.

        The response contains the path of the rule, and what each policy contributes to it. If the path lacks the
        data/ or metadata/ that KV version 2 requires, suggested_path has it.
        """
        token, warnings = await self._requested_token(req, p), []
        explanation = await explain_decision(self.inspector, req, token, p.path, p.operation, p.parameters, p.wrap_ttl)
        target, relative_path = await self.inspector.locate(explanation["path"])
        route = (await target.resolve(req, relative_path, explanation["operation"])).route
        if route is None or (route.hidden and route.template == _ANY_PATH):
            warnings.append(_UNKNOWN_OPERATION_WARNING)
            if route is not None and (mount := target.routing.mount_of(relative_path)):
                explanation |= _kv_v2_suggestion(explanation, relative_path.removeprefix(mount.point))
        if not explanation["allowed"] and (missing := await self.inspector.missing_policies(req, token)):
            warnings.append(f"The token has policies that do not exist: {', '.join(missing)}")
        return Response(explanation, warnings=warnings)

    async def _requested_token(self, req: CoreRequest, p: ExplainParams) -> TokenEntry:
        """Return the token that the request names by value or by accessor. Raises InvalidRequest if it is invalid."""
        if bool(p.token) == bool(p.accessor):
            raise InvalidRequest("provide either a token or an accessor")
        if p.accessor:
            return await self.tokens.by_accessor(req, p.accessor)
        token = await self.tokens.related(req, p.token)
        if token is None:
            raise InvalidRequest("invalid token")
        return token


async def explain_decision(
    inspector: Inspector,
    req: CoreRequest,
    token: TokenEntry,
    path: str,
    operation: str,
    parameters: Mapping[str, Any] | None = None,
    wrap_ttl: int | None = None,
) -> dict[str, Any]:
    """Return whether a token may perform an operation, with the deciding rule, its policies and the reason.

    Raises InvalidRequest if the operation is unknown or the path is empty.
    """
    if operation not in OPERATIONS:
        raise InvalidRequest(f"operation must be one of {', '.join(sorted(OPERATIONS))}")
    path = path.lstrip("/")
    if not path:
        raise InvalidRequest("path must be supplied")
    if operation in ("list", "scan") and not path.endswith("/"):
        path += "/"
    target, relative_path = await inspector.locate(path)
    resolved = await target.resolve(req, relative_path, operation)
    route = resolved.route
    result: dict[str, Any] = {"operation": operation, "path": path, "sudo_required": bool(route and route.sudo),
                             "allowed": False, "rule": "", "policies": {}}  # fmt: skip
    if not resolved.needs_token:
        return result | {"allowed": True, "reason": "the path does not require a token"}
    try:
        acl = await target.token_acl(token)
    except PermissionDenied:
        return result | {"reason": "the entity of the token is disabled or deleted, or its policies cannot be compiled"}
    if not target.routing.accepts_token(token):
        return result | {"reason": "the token belongs to another namespace, which is not a parent of this one"}
    acl_path = target.routing.acl_path(token, resolved.path)
    decision = acl.decide(operation, acl_path, route, names=resolved.names, data=parameters or {}, wrap_ttl=wrap_ttl)
    granted = acl.kv_grant_sources(operation, acl_path)
    return result | {
        "allowed": decision.allowed,
        "rule": decision.path,
        "policies": {"root": ["root"]} if decision.root else acl.sources(decision.path) | granted,
        "reason": decision.reason or _allow_reason(decision, operation, sudo=bool(route and route.sudo)),
    }


def _kv_v2_suggestion(explanation: Mapping[str, Any], name: str) -> dict[str, str]:
    """Return the field with the API path for the secret or folder ``name``, with which the explained path ends."""
    section = "metadata" if explanation["operation"] in ("list", "scan") else "data"
    if not name or name.startswith(("data/", "metadata/")):  # Then the operation is what is wrong.
        return {}
    return {"suggested_path": f"{explanation['path'].removesuffix(name)}{section}/{name}"}


def _allow_reason(decision: Decision, operation: str, *, sudo: bool) -> str:
    """Describe why an operation is allowed, including any control group approvals that it needs."""
    if decision.root:
        return "the token is root"
    factors = decision.control.required_factors(sudo=sudo) if decision.control is not None else ()
    names = ", ".join(factor.name for factor in factors)
    return f"the rule grants {operation}" + (f", after approval by: {names}" if names else "")
