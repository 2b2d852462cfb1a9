"""Token roles: rules for new tokens, for users who may not choose all settings themselves."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Any, override

from ....common.errors import InvalidRequest, existing
from ....common.formats.cidr import check_cidrs, format_cidrs
from ....common.formats.globs import matches as fits
from ....common.records import record_class
from ....framework import Engine, Field, NoParams, Params, Response, delete, list_, read, update
from ....framework.leniency import vault_would_reject
from ....framework.settings import Settings
from ....framework.toolkit.folder import Folder
from ....framework.vault_types import empty_item_problem, empty_problem
from ....framework.wire import COMMA_STRINGS, LIMITS, SECONDS
from ..policy.policies import normalize_policy_names
from ..requests.request import CoreRequest

_DEPRECATED_FIELDS = ("bound_cidrs", "explicit_max_ttl", "period")
TOKEN_TYPES = ("", "service", "batch", "default-service", "default-batch")
_SUFFIX = re.compile(r"\w[\w.-]+\w", re.ASCII)


def _is_valid_suffix(suffix: str) -> bool:
    """As in Vault, a part must match. The rest must be a path that a revocation by prefix can name."""
    segments = suffix.split("/")
    return suffix.isprintable() and all(each.strip(". ") for each in segments) and bool(_SUFFIX.search(suffix))


class RoleName(Params):
    role_name: Annotated[str, Field("Name of the token role.")]


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A stored token role, with lifetimes in seconds. ``old_names`` are the settings that were set by their deprecated
    names."""

    name: str
    allowed_policies: Annotated[
        tuple[str, ...], Field("Policies that tokens created with this role may have.", names_policy="acl")
    ] = ()
    allowed_policies_glob: Annotated[
        tuple[str, ...], Field("Glob patterns of policies that tokens created with this role may have.")
    ] = ()
    disallowed_policies: Annotated[
        tuple[str, ...], Field("Policies that tokens created with this role must not have.", names_policy="acl")
    ] = ()
    disallowed_policies_glob: Annotated[
        tuple[str, ...], Field("Glob patterns of policies that tokens created with this role must not have.")
    ] = ()
    orphan: Annotated[bool, Field("If true, the role creates orphan tokens.")] = False
    renewable: Annotated[bool, Field("If true, the role creates renewable tokens.")] = True
    path_suffix: Annotated[
        str, Field("Suffix that is appended to the path of each token, so that tokens can be revoked by prefix.")
    ] = ""
    allowed_entity_aliases: Annotated[
        tuple[str, ...] | None,
        Field("Entity aliases that tokens created with this role may be associated with.", COMMA_STRINGS),
    ] = None
    token_explicit_max_ttl: Annotated[
        int, Field("Explicit maximum TTL of tokens created with this role.", SECONDS, aliases=("explicit_max_ttl",))
    ] = 0
    token_period: Annotated[
        int,
        Field(
            "If set, the role creates periodic tokens with this period. Renewals use its current value, unless the "
            "token was created with a shorter period.",
            SECONDS,
            aliases=("period",),
        ),
    ] = 0
    token_bound_cidrs: Annotated[
        tuple[str, ...],
        Field(
            "CIDR blocks from which tokens created with this role can be used.",
            LIMITS,
            aliases=("bound_cidrs",),
            vault_check=empty_item_problem,
        ),
    ] = ()
    token_num_uses: Annotated[int, Field("Maximum number of uses of each token; 0 for no limit.")] = 0
    token_no_default_policy: Annotated[bool, Field("Do not add the default policy.")] = False
    token_type: Annotated[str, Field("Type of the tokens created with this role.", vault_check=empty_problem)] = (
        "default-service"
    )
    old_names: tuple[str, ...] = ()

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role in the format of the API, including deprecated field names that were used to set it."""
        data = {"name": self.name, **Settings.wire(self), "period": 0, "explicit_max_ttl": 0}
        data["token_bound_cidrs"] = format_cidrs(self.token_bound_cidrs)
        data |= {name: data[f"token_{name}"] for name in self.old_names}
        for name in ("bound_cidrs", "token_bound_cidrs", "token_num_uses"):
            if not data.get(name):
                data.pop(name, None)
        return data

    @property
    def restricts_policies(self) -> bool:
        return bool(
            self.allowed_policies
            or self.allowed_policies_glob
            or self.disallowed_policies
            or self.disallowed_policies_glob
        )

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid, or if the role issues batch tokens with a feature that they do
        not support.
        """
        if self.token_type not in TOKEN_TYPES:
            raise InvalidRequest(f"invalid 'token_type' value \"{self.token_type[:64]}\"")
        if self.path_suffix and not _is_valid_suffix(self.path_suffix):
            raise InvalidRequest("given role path suffix contains invalid characters; must match \\w[\\w-.]+\\w")
        if self.token_num_uses < 0:
            raise InvalidRequest("error parsing role fields: 'token_num_uses' cannot be negative")
        try:
            check_cidrs(self.token_bound_cidrs)
        except InvalidRequest as error:
            raise error.during("error parsing role fields") from None
        if self.token_type == "batch":
            for conflicts, description in (
                (not self.orphan, "non-orphan tokens"),
                (self.token_period, "periodic tokens"),
                (self.renewable, "renewable tokens"),
                (self.token_explicit_max_ttl, "tokens with an explicit max TTL"),
                (self.token_num_uses, "tokens with limited uses"),
            ):
                if conflicts:
                    raise InvalidRequest(f"'token_type' cannot be 'batch' when role is set to generate {description}")


ROLES = Folder("roles/", Role)


class RoleParams(RoleName, fields_of=Role): ...


class TokenRoles(Engine):
    @list_("roles")
    async def list_roles(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the token roles."""
        return {"keys": existing(await ROLES.names(req.storage))}

    @read("roles/{role_name}")
    async def read_role(self, req: CoreRequest, p: RoleName) -> dict[str, Any]:
        """Read a token role."""
        return existing(await ROLES.get(req.storage, p.role_name)).wire()

    @update("roles/{role_name}", exists="role_exists")
    async def write_role(self, req: CoreRequest, p: RoleParams) -> Response | None:
        """Create or update a token role. Omitted fields keep their values."""
        role = await ROLES.get(req.storage, p.role_name) or Role(p.role_name)
        changes: dict[str, Any] = {
            name: _canonical(name, value) if isinstance(value := getattr(p, name), tuple) else value
            for name in p.given - {"role_name"}
        }
        old = {name for name in _DEPRECATED_FIELDS if f"token_{name}" not in p.given and name in role.old_names}
        old |= {name for name in _DEPRECATED_FIELDS if name in req.data and f"token_{name}" not in req.data}
        role = replace(role, **changes, old_names=tuple(sorted(old)))
        role.check()
        vault_would_reject("path_suffix must not contain ..", when=".." in str(changes.get("path_suffix")))
        ROLES.put(req.storage, p.role_name, role)
        warnings = [
            f"Both 'token_{name}' and deprecated '{name}' value supplied, ignoring the deprecated value"
            for name in _DEPRECATED_FIELDS
            if name in req.data and f"token_{name}" in req.data
        ]
        return Response(warnings=warnings) if warnings else None

    async def role_exists(self, req: CoreRequest, p: RoleParams) -> bool:
        return await ROLES.get(req.storage, p.role_name) is not None

    @delete("roles/{role_name}", loses="nothing")
    async def delete_role(self, req: CoreRequest, p: RoleName) -> None:
        """Delete a token role. Its tokens remain valid, but cannot be renewed."""
        ROLES.delete(req.storage, p.role_name)


def matches(name: str, names: Sequence[str], globs: Sequence[str]) -> bool:
    return name in names or fits(name, globs)


def _canonical(name: str, values: tuple[str, ...]) -> tuple[str, ...]:
    """Return the stored form of the list field ``name``. Policy names must match the output of `normalise`."""
    if name == "token_bound_cidrs":
        return values
    if name == "allowed_policies":
        return normalize_policy_names(values, default=False)
    return tuple(sorted({value.lower() for value in values}))
