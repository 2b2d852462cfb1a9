"""CEL roles, as in OpenBao (``cel/role`` and ``cel/login``).

A role's CEL program decides who can log in, and returns the token settings.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import field, replace
from typing import Annotated, Any, Final, override

import orjson

from ...common.errors import InvalidRequest, existing
from ...common.formats.cidr import check_cidrs
from ...common.formats.globs import matches
from ...framework import Auth, Field, Params, Request, Response, delete, list_, patch, read, update
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.storage import ReadView
from ...framework.toolkit.cel.evaluator import Message, Schema
from ...framework.toolkit.cel.roles import CEL_ROLES, CelEngine, ProgramParams
from ...framework.wire import LIMITS, LOWER_NAME, SIGNED_SECONDS
from . import claims
from .oidc import OidcLogins

SCHEMA: Final = Schema(
    package="openbao.jwt",
    names=("claims",),
    enums={},
    messages={
        "logical.Alias": {"name": "string", "metadata": "map"},
        "pb.LeaseOptions": {"TTL": "int", "MaxTTL": "int", "renewable": "bool", "issue_time": "time"},
        "pb.Auth": {
            "policies": "string*", "no_default_policy": "bool", "display_name": "string", "metadata": "map",
            "alias": "logical.Alias", "group_aliases": "logical.Alias*", "lease_options": "pb.LeaseOptions",
            "period": "int", "explicit_max_ttl": "int", "num_uses": "int", "bound_cidrs": "string*",
            "token_type": "uint",
        },
    },
)  # fmt: skip
"""OpenBao's types, without the fields that it ignores and without ``entity_id``, which would allow impersonating any
entity. Durations are in nanoseconds. ``issue_time`` has no effect, but OpenBao requires it."""
_TOKEN_TYPES = {0: "default", 1: "service", 2: "batch"}
_ERROR_PREFIX = "error executing cel program: "


class CelRoleName(Params):
    name: Annotated[str, Field("Name of the role; not case-sensitive.", LOWER_NAME)]


class CelRole(CelRoleName, ProgramParams):
    message: Annotated[str, Field("Error message if the program returns false.")] = ""
    bound_audiences: Annotated[
        list[str], Field("If set, the JWT's aud claim must contain one of these audiences.", LIMITS)
    ] = field(default_factory=list)
    clock_skew_leeway: Annotated[
        int, Field("Allowed clock skew, in seconds. A negative value disables it.", SIGNED_SECONDS)
    ] = 60
    expiration_leeway: Annotated[
        int, Field("Assumed lifetime of JWTs without an exp claim. A negative value disables it.", SIGNED_SECONDS)
    ] = 150
    not_before_leeway: Annotated[
        int,
        Field(
            "How long before exp a JWT without nbf and iat claims becomes valid. A negative value disables it.",
            SIGNED_SECONDS,
        ),
    ] = 150


class CelLoginParams(Params):
    role: Annotated[str, Field("Name of the role.", LOWER_NAME)] = ""
    jwt: Annotated[str, Field("The signed JWT.", sensitive=True)] = ""


class CelLogins(CelEngine, OidcLogins):
    """Endpoints for CEL roles and CEL login."""

    schema = SCHEMA

    @list_("cel/role", not_in_vault=True)
    async def list_cel_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the CEL roles."""
        return await list_response(req, CEL_ROLES, p)

    @read("cel/role/{name}", not_in_vault=True)
    async def read_cel_role(self, req: Request, p: CelRoleName) -> dict[str, Any]:
        """Read a CEL role."""
        role = existing(await self.cel_role(req.storage, p.name))
        return {"name": p.name, **role}

    @update("cel/role/{name}", not_in_vault=True)
    async def write_cel_role(self, req: Request, p: CelRole) -> dict[str, Any]:
        """Create or replace a CEL role. Its program decides who can log in, and with which policies."""
        return await self._store_cel_role(req, p, {name: getattr(p, name) for name in CelRole.specs if name != "name"})

    @patch("cel/role/{name}", not_in_vault=True)
    async def patch_cel_role(self, req: Request, p: CelRole) -> dict[str, Any]:
        """Update a CEL role. Settings that are omitted keep their values."""
        role = await self.cel_role(req.storage, p.name)
        if role is None:
            raise InvalidRequest("Unable to fetch cel role entry to patch")
        return await self._store_cel_role(req, p, role | {name: getattr(p, name) for name in p.given - {"name"}})

    @delete("cel/role/{name}", loses="nothing", not_in_vault=True)
    async def delete_cel_role(self, req: Request, p: CelRoleName) -> None:
        """Delete a CEL role. Existing tokens remain valid, but cannot be renewed."""
        req.storage.delete(CEL_ROLES + p.name)

    @update("cel/login", auth=False, not_in_vault=True)
    async def log_in_by_cel(self, req: Request, p: CelLoginParams) -> Response:
        """Log in with a JWT, which the role's CEL program evaluates."""
        config = await self.require_config(req.storage)
        name = p.role or config.default_role
        if not name:
            raise InvalidRequest("missing role")
        role = await self.cel_role(req.storage, name)
        if role is None:
            raise InvalidRequest(f'role "{name}" could not be found')
        leeways = role["clock_skew_leeway"], role["expiration_leeway"], role["not_before_leeway"]
        payload = await self.verify_jwt(config, p.jwt, *leeways)
        if role["bound_audiences"]:
            claims.check_audience(payload, role["bound_audiences"])
        result = await self.programs.evaluate(role["cel_program"], self.clock.time(), {"claims": payload})
        if isinstance(result, str):
            raise InvalidRequest(f"{_ERROR_PREFIX}CEL role '{name}' blocked authorization with message: {result}")
        if result is False:
            reason = role["message"] or f"CEL role '{name}' blocked authorization with boolean false return"
            raise InvalidRequest(_ERROR_PREFIX + reason)
        if not isinstance(result, Message) or result.name != "Auth":
            raise InvalidRequest(f"{_ERROR_PREFIX}CEL program '{name}' must return a pb.Auth, a string or false")
        return Response(auth=_build_auth(result.value, name))

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Return ``auth`` with the TTLs for a token renewal. A token from a CEL role keeps the TTLs of its login, and
        the program does not run again. Raises InvalidRequest if the role was deleted.
        """
        if "cel_role" not in auth.internal:
            return await super().renew_login(req, auth)
        if await self.cel_role(req.storage, auth.internal["cel_role"]) is None:
            raise InvalidRequest("the role of this token has been deleted, so the token cannot be renewed")
        ttl, max_ttl = (auth.internal.get(name, 0) for name in ("ttl", "max_ttl"))  # Older tokens lack these fields.
        return replace(auth, ttl=ttl, max_ttl=max_ttl)

    @override
    def login_account(self, internal: Mapping[str, Any]) -> tuple[str, ...]:
        return ("cel", internal["cel_role"]) if "cel_role" in internal else super().login_account(internal)

    @override
    async def has_account(self, storage: ReadView, account: tuple[str, ...]) -> bool:
        match account:
            case "cel", name:
                return await self.cel_role(storage, name) is not None
        return await super().has_account(storage, account)

    @override
    async def account_policies(
        self, storage: ReadView, account: tuple[str, ...], issued: Collection[str]
    ) -> Sequence[str] | None:
        """The claims of the login are unknown, so a policy counts if a CEL program or template may have produced it."""
        match account:
            case "cel", name:
                return None if await self.cel_role(storage, name) is None else list(issued)
        role = await self.get_role(storage, account[0])
        if role is None or not role.token_policies_template_claims:
            return await super().account_policies(storage, account, issued)
        patterns = [claims.template_pattern(policy).lower() for policy in role.settings.token_policies]
        return [*(name for name in patterns if "*" not in name), *(name for name in issued if matches(name, patterns))]

    async def _store_cel_role(self, req: Request, p: CelRole, role: dict[str, Any]) -> dict[str, Any]:
        """Validate the role's CEL program, store the role, and return it as response data."""
        old = await self.cel_role(req.storage, p.name) or {}
        role["cel_program"] = await self.validate_program(role["cel_program"], old.get("cel_program"))
        req.storage.put(CEL_ROLES + p.name, orjson.dumps(role))
        return {"name": p.name, **role}


def _build_auth(message: Mapping[str, Any], role: str) -> Auth:
    """Convert the ``pb.Auth`` returned by a CEL program to an ``Auth``. Raises InvalidRequest if a field is invalid."""
    lease, alias = message.get("lease_options", {}), message.get("alias")
    if alias is not None and not alias.get("name"):
        raise InvalidRequest("missing name in alias")
    token_type, uses = int(message.get("token_type", 0)), int(message.get("num_uses", 0))
    if token_type not in _TOKEN_TYPES:
        raise InvalidRequest("token_type must be 0 (default), 1 (service) or 2 (batch)")
    if uses < 0:
        raise InvalidRequest("num_uses cannot be negative")
    bound_cidrs = message.get("bound_cidrs", [])
    check_cidrs(bound_cidrs)
    groups = [group["name"] for group in message.get("group_aliases", ()) if group.get("name")]
    ttl, max_ttl = _duration_seconds(lease, "TTL"), _duration_seconds(lease, "MaxTTL")
    return Auth(
        message.get("policies", []),
        display_name=message.get("display_name", ""),
        meta=message.get("metadata", {}),
        ttl=ttl,
        max_ttl=max_ttl,
        explicit_max_ttl=_duration_seconds(message, "explicit_max_ttl"),
        period=_duration_seconds(message, "period"),
        renewable=lease.get("renewable", False),
        num_uses=uses,
        bound_cidrs=bound_cidrs,
        token_type=_TOKEN_TYPES[token_type],
        no_default_policy=message.get("no_default_policy", False),
        alias_name=alias["name"] if alias else "",
        alias_meta=alias.get("metadata", {}) if alias else {},
        group_aliases=groups if alias else None,
        internal={"cel_role": role, "ttl": ttl, "max_ttl": max_ttl},
    )


def _duration_seconds(message: Mapping[str, Any], name: str) -> int:
    """Return the nanosecond field ``name`` in seconds, rounded up. Raises InvalidRequest if it is negative."""
    nanoseconds = int(message.get(name, 0))
    if nanoseconds < 0:
        raise InvalidRequest(f"{name} cannot be negative")
    return math.ceil(nanoseconds / 1e9)
