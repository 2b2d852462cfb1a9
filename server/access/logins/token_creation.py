"""Creates tokens with the ``token`` auth method: ``create``, ``create-orphan`` and ``create/ROLE``."""

import re
from collections.abc import Callable, Sequence
from dataclasses import field
from functools import partial
from typing import Annotated, Any, NamedTuple

from ....common.errors import InvalidRequest, PermissionDenied
from ....framework import Field, Params, Response, update
from ....framework.leniency import vault_would_reject
from ....framework.toolkit.limits import min_limit
from ....framework.wire import DURATION_TEXT, PAIRS, STRINGS, parse_duration, whole_seconds
from ...mounts.layout import Namespace
from ...mounts.route_groups import RouteGroup
from ..expiry.ttl import Lifetime, calculate_ttl
from ..handler_checks import uses_sudo
from ..namespaces.routing import Routing
from ..policy.policies import RESERVED_POLICIES, PolicyStore, normalize_policy_names
from ..policy.subject import Subject, Subjects
from ..quotas.enforcement import QuotaEnforcer
from ..requests.privileged import root_view
from ..requests.request import CoreRequest
from ..tokens.entry import ALIAS_METADATA, ANCESTOR_POLICIES, CREATOR, ORIGIN
from ..tokens.tokens import BATCH_PREFIX, SERVICE_PREFIX, TokenEntry, TokenStore
from .logins import Logins, build_auth_response, token_type
from .token_roles import ROLES, Role, TokenRoles, matches

type Sudo = Callable[[], bool]
"""Whether the caller has sudo. It is only called for what needs that, because others may have to approve the use."""


class CreateParams(Params):
    id: Annotated[str, Field("Custom token ID to use instead of a random one. Requires sudo.", sensitive=True)] = ""
    policies: Annotated[tuple[str, ...], Field(
        "Policies of the token. Defaults to the policies of the calling token.", STRINGS,
        wrong_names=("policy", "token_policies"),  # as in the CLI's flag, and in the roles of auth methods
    )] = ()  # fmt: skip
    meta: Annotated[dict[str, str], Field("Metadata that is shown with the token and in audit logs.", PAIRS)] = field(
        default_factory=dict
    )
    display_name: Annotated[str, Field("Name of the token in audit logs.")] = ""
    ttl: Annotated[str, Field("Lifetime of the token.", DURATION_TEXT)] = ""
    lease: Annotated[str, Field("Deprecated alias of ttl.", DURATION_TEXT, deprecated=True, alias_of="ttl")] = ""
    explicit_max_ttl: Annotated[str, Field("Maximum lifetime, including renewals.", DURATION_TEXT)] = ""
    period: Annotated[
        str,
        Field(
            "Creates a periodic token, whose TTL is reset to this value at each renewal. Requires sudo.", DURATION_TEXT
        ),
    ] = ""
    renewable: Annotated[bool, Field("If true, the token can be renewed.")] = True
    num_uses: Annotated[int, Field("Maximum number of uses; 0 for no limit.")] = 0
    no_parent: Annotated[
        bool, Field("If true, creates an orphan token, which is not revoked with the calling token. Requires sudo.")
    ] = False
    no_default_policy: Annotated[bool, Field("Do not add the default policy.")] = False
    type: Annotated[str, Field("Type of token: service or batch.")] = ""
    entity_alias: Annotated[
        str, Field("Name of the entity alias to associate with the token. Requires a role that allows it.")
    ] = ""


class RoleCreateParams(CreateParams):
    role_name: Annotated[str, Field("Name of the token role.")]


class TokenCreation(RouteGroup, TokenRoles):
    routing: Routing
    tokens: TokenStore
    policies: PolicyStore
    entities: Subjects
    quotas: QuotaEnforcer
    logins: Logins

    @update("create")
    async def create(self, req: CoreRequest, p: CreateParams) -> Response:
        """Create a token as a child of the calling token."""
        return await self._create(req, p, None, orphan=False)

    @update("create-orphan")
    async def create_orphan(self, req: CoreRequest, p: CreateParams) -> Response:
        """Create a token without a parent."""
        return await self._create(req, p, None, orphan=True)

    @update("create/{role_name}")
    async def create_with_role(self, req: CoreRequest, p: RoleCreateParams) -> Response:
        """Create a token with the rules of a token role."""
        role = await ROLES.get(req.storage, p.role_name)
        if role is None:
            raise InvalidRequest(f"unknown role {p.role_name}")
        return await self._create(req, p, role, orphan=role.orphan)

    async def _create(self, req: CoreRequest, p: CreateParams, role: Role | None, *, orphan: bool) -> Response:
        """Create a token. ``orphan`` is true if the route or the role requires a token without a parent."""
        parent, now = req.caller, self.clock.time()
        namespace = req.namespace
        if parent.type == "batch":
            raise InvalidRequest("batch tokens cannot create more tokens")
        if parent.num_uses:
            raise InvalidRequest("restricted use token cannot generate child tokens")
        sudo = partial(uses_sudo, req)
        if p.num_uses < 0:
            raise InvalidRequest("number of uses cannot be negative")
        if p.id:
            _check_custom_id(p.id, sudo, in_root_namespace=not namespace.token_id)
        effective_parent = (
            parent if parent.namespace == namespace.token_id else _inheritable_from_parent_namespace(parent, p, sudo)
        )
        if p.no_parent and role is None:  # roles define whether their tokens are orphans
            if not sudo():
                raise InvalidRequest("root or sudo privileges required to create orphan token")
            orphan = True
        if orphan and not await self.tokens.trees.is_valid_at_commit(root_view(req), parent):
            raise PermissionDenied  # a child would be revoked with the caller, but an orphan would escape
        entity_id = "" if orphan else effective_parent.entity_id
        alias_metadata = parent.alias_metadata
        if p.entity_alias:
            entity = await _entity_of(req, self.entities, p.entity_alias, role)
            entity_id = entity.id
            if entity_id != parent.entity_id:
                alias_metadata = entity.alias_metadata
        extensions: dict[str, Any] = {} if parent.is_root else {ORIGIN: parent.origin}
        if entity_id and alias_metadata is not None:
            extensions[ALIAS_METADATA] = alias_metadata
        if not orphan and (creators := _creators(parent, entity_id, namespace)):
            extensions[CREATOR] = creators
        if p.type not in ("", "service", "batch"):
            raise InvalidRequest("invalid 'token_type' value")
        kind = token_type(role.token_type if role else None, p.type)
        requested = _requested_limits(p, kind, sudo)
        limits, warnings = (requested, list[str]()) if role is None else _apply_role_limits(requested, role)
        policies = _resolve_policies(p, role, effective_parent, sudo)
        if ancestor_policies := _ancestor_policies(effective_parent, entity_id, policies):
            extensions[ANCESTOR_POLICIES] = ancestor_policies
        if kind == "batch":
            if "root" in policies:
                raise InvalidRequest("batch tokens cannot be root tokens")
            _check_batch_limits(num_uses=limits.num_uses)  # uses of batch tokens are not counted
            if requested.period:
                vault_would_reject("a batch token cannot have a period")
                warnings.append("Batch tokens cannot be renewed: the period is the whole lifetime of the token")
            limits = limits._replace(ttl=min_limit(limits.ttl, limits.period), period=0)
        granted = _lifetime(req, self.routing, limits, policies, now)
        # A role can set other CIDRs. Otherwise, only an orphan does not inherit those of its creator.
        cidrs = (role.token_bound_cidrs if role else ()) or (() if orphan else parent.bound_cidrs)
        entry = TokenEntry(
            namespace=namespace.token_id,
            path=req.logical_request.path + (f"/{role.path_suffix}" if role and role.path_suffix else ""),
            policies=policies,
            creation_time=now,
            creation_ttl=granted.ttl,
            type=kind,
            parent="" if orphan else parent.key,
            display_name=re.sub(r"[^a-zA-Z0-9-]", "-", f"token-{p.display_name[:255]}").removesuffix("-"),
            meta=p.meta,
            num_uses=limits.num_uses,
            explicit_max_ttl=limits.explicit_max,
            period=limits.period if requested.period else 0,  # a role's period is read at each renewal
            renewable=bool(granted.ttl) and p.renewable and (role is None or role.renewable),
            bound_cidrs=cidrs,
            role=role.name if role else "",
            entity_id=entity_id,
            extensions=extensions,
        )
        if "root" not in policies:
            await self.quotas.enforce_lease_quota(req)
        entry, text = await self.tokens.create(root_view(req), entry, p.id)
        self.logins.count_token_creation(req, entry)
        warnings += granted.warnings
        for name in policies:
            if await self.policies.get(root_view(req), name) is None:
                warnings.append(f'Policy "{name}" does not exist')
        return Response(
            auth=build_auth_response(req, entry, text, await self.logins.identity_policies(req, entry)),
            warnings=warnings,
        )


class Limits(NamedTuple):
    """How long and how often a token can be used. 0: no limit. Times are in seconds."""

    ttl: int
    explicit_max: int
    period: int
    num_uses: int


def _requested_limits(p: CreateParams, kind: str, sudo: Sudo) -> Limits:
    """Parse and validate the limits in the request. Raises InvalidRequest."""
    period, explicit_max, ttl = (_parse_seconds(p, name) for name in ("period", "explicit_max_ttl", "ttl"))
    ttl = ttl or _parse_seconds(p, "lease")
    if period and not sudo():
        raise InvalidRequest("root or sudo privileges required to create periodic token")
    if kind == "batch":
        _check_batch_limits(num_uses=p.num_uses, explicit_max_ttl=explicit_max)
    return Limits(ttl, explicit_max, period, p.num_uses)


def _apply_role_limits(requested: Limits, role: Role) -> tuple[Limits, list[str]]:
    """Return the stricter of the requested and the role's limits, with warnings for those that both set."""
    explicit_max = min_limit(requested.explicit_max, role.token_explicit_max_ttl)
    period = min_limit(requested.period, role.token_period)
    warnings = [
        f"{name} specified both during creation call and in role; using the lesser value of {used} seconds"
        for name, used, both in (
            ("Explicit max TTL", explicit_max, requested.explicit_max and role.token_explicit_max_ttl),
            ("Period", period, requested.period and role.token_period),
        )
        if both
    ]
    return Limits(requested.ttl, explicit_max, period, min_limit(requested.num_uses, role.token_num_uses)), warnings


def _lifetime(req: CoreRequest, routing: Routing, limits: Limits, policies: Sequence[str], now: float) -> Lifetime:
    """Calculate the TTL of a new token. Only root tokens can be created without an expiry."""
    if "root" in policies and not (limits.ttl or limits.period or limits.explicit_max):
        if req.caller.expire_time:
            raise InvalidRequest("expiring root tokens cannot create non-expiring root tokens")
        return Lifetime(ttl=0)
    default, maximum = routing.ttls("auth/token/")
    return calculate_ttl(
        wanted=limits.ttl,
        default=default,
        system_max=maximum,
        explicit_max=limits.explicit_max,
        period=limits.period,
        start=now,
        now=now,
    )


def _inheritable_from_parent_namespace(parent: TokenEntry, p: CreateParams, sudo: Sudo) -> TokenEntry:
    """Return a parent namespace's token, reduced to what a child token in this namespace can inherit.

    Raises InvalidRequest without sudo, or if the root policy is requested.
    """
    if not sudo():
        raise InvalidRequest("root or sudo privileges required to directly generate a token in a child namespace")
    if "root" in normalize_policy_names(p.policies, default=False):
        raise InvalidRequest("root tokens may not be created from a parent namespace")
    # other policy names mean something else in this namespace
    return parent._replace(policies=("default",), entity_id="")


def _creators(parent: TokenEntry, entity_id: str, namespace: Namespace) -> list[str]:
    """Return ``TokenEntry.creators``, as it is stored, for a child token with this entity and namespace."""
    pairs = dict.fromkeys([(parent.entity_id, parent.namespace), *parent.creators])
    return [part for pair in pairs if pair[0] and pair != (entity_id, namespace.token_id) for part in pair]


def _ancestor_policies(parent: TokenEntry, entity_id: str, policies: Sequence[str]) -> dict[str, Sequence[str]]:
    """Return ``TokenEntry.ancestor_policies`` for a child token with this entity and these policies."""
    by_entity = dict(parent.ancestor_policies)
    if parent.entity_id and (parent.entity_id != entity_id or not set(parent.policies) <= set(policies)):
        by_entity[parent.entity_id] = sorted({*by_entity.get(parent.entity_id, ()), *parent.policies})
    return by_entity


def _parse_seconds(p: CreateParams, name: str) -> int:
    """Parse the duration parameter ``name`` as seconds, or 0 if it is unset. Raises InvalidRequest."""
    text = getattr(p, name)
    if not text:
        return 0
    try:
        seconds = parse_duration(text)
    except ValueError as error:
        raise InvalidRequest(f"error parsing {name}: {error}") from None
    if seconds < 0:
        raise InvalidRequest(f"{name} must be positive")
    return whole_seconds(seconds)


def _check_custom_id(text: str, sudo: Sudo, *, in_root_namespace: bool) -> None:
    """Raise InvalidRequest unless the caller may create a token with this custom ID."""
    if not sudo():
        raise InvalidRequest("root or sudo privileges required to specify token id")
    for prefix in (SERVICE_PREFIX, BATCH_PREFIX, "s.", "b.", "r."):
        if text.startswith(prefix):
            raise InvalidRequest(f"custom token ID cannot have the '{prefix}' prefix")
    if "." in text:
        raise InvalidRequest("custom token ID cannot have a '.' in the value")
    if len(text) > 1024 or not text.isprintable():
        raise InvalidRequest("custom token ID must be at most 1024 printable characters")
    if not in_root_namespace:
        raise InvalidRequest("token IDs can only be manually specified in the root namespace")


async def _entity_of(req: CoreRequest, entities: Subjects, alias: str, role: Role | None) -> Subject:
    """Return the entity with this alias on this mount, after creating it if necessary."""
    if role is None:
        raise InvalidRequest("'entity_alias' is only allowed in combination with token role")
    if not matches(alias.lower(), (), role.allowed_entity_aliases or ()):
        raise InvalidRequest("invalid 'entity_alias' value")
    try:
        return await entities.login(root_view(req), req.mount.entry, alias)
    except PermissionDenied:
        raise PermissionDenied("entity from given entity alias is disabled") from None


def _check_batch_limits(**limits: int) -> None:
    """Raise InvalidRequest if any of these limits, which batch tokens do not support, is set."""
    for name, value in limits.items():
        if value:
            raise InvalidRequest(f'batch tokens cannot have "{name}" set')


def _resolve_policies(p: CreateParams, role: Role | None, parent: TokenEntry, sudo: Sudo) -> tuple[str, ...]:
    """Return the policies of a new token. Raises InvalidRequest if its creator may not assign them."""
    default = not p.no_default_policy and not (role and role.token_no_default_policy)
    if role is not None and role.restricts_policies:
        chosen = _role_policies(p, role, parent, default)
        if p.no_default_policy:
            chosen = tuple(name for name in chosen if name != "default")
    else:
        requested = p.policies or parent.policies
        if not default:
            requested = tuple(name for name in requested if name.strip().lower() != "default")
        add_default = default and ("default" in parent.policies or (bool(p.policies) and sudo()))
        chosen = normalize_policy_names(requested, default=add_default)
        if not set(chosen) <= set(parent.policies) and not sudo():
            raise InvalidRequest("child policies must be subset of parent")
    if "root" in chosen and not parent.is_root:
        raise InvalidRequest("root tokens may not be created without parent token being root")
    for name in RESERVED_POLICIES:
        if name in chosen:
            raise InvalidRequest(f'cannot assign policy "{name}"')
    return chosen


def _role_policies(p: CreateParams, role: Role, parent: TokenEntry, default: bool) -> tuple[str, ...]:
    """Return a new token's policies under a role's allowed and disallowed lists. Raises InvalidRequest."""
    default = default and not matches("default", role.disallowed_policies, role.disallowed_policies_glob)
    if role.allowed_policies or role.allowed_policies_glob:
        allowed = normalize_policy_names(role.allowed_policies, default=default)
        chosen = normalize_policy_names(p.policies, default=default) if p.policies else allowed
        if p.policies and not all(matches(name, allowed, role.allowed_policies_glob) for name in chosen):
            raise InvalidRequest(
                f"token policies ({_format_quoted_list(chosen)}) must be subset of the role's allowed policies "
                f"({_format_quoted_list(allowed)}) or glob policies ({_format_quoted_list(role.allowed_policies_glob)})"
            )
    else:
        chosen = normalize_policy_names(p.policies or parent.policies, default=default)
    for name in chosen:
        if matches(name, role.disallowed_policies, role.disallowed_policies_glob):
            raise InvalidRequest(f'token policy "{name}" is disallowed by this role')
    return chosen


def _format_quoted_list(names: Sequence[str]) -> str:
    return "[" + " ".join(f'"{name}"' for name in names) + "]"
