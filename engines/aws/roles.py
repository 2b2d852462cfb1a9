"""Roles, which define the credentials that may be requested: ``roles``."""

import re
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, Request, Response, update
from ...framework.formats.jsontext import dumps, loads
from ...framework.settings import Settings
from ...framework.wire import LIMITS, PAIRS, SECONDS
from ..stored_roles import RoleName, RoleRoutes

USER, ASSUMED, FEDERATION, SESSION = TYPES = "iam_user", "assumed_role", "federation_token", "session_token"
_USER_PATH = re.compile(r"/([\x21-\x7f]{0,510}/)?")
_POLICY_ARN = re.compile(r"arn:[\w-]+:iam::\w*:policy/.+")
_ALLOWED_TYPES_BY_SETTING = {
    "role_arns": (ASSUMED,),
    "session_tags": (ASSUMED,),
    "external_id": (ASSUMED,),
    "user_path": (USER,),
    "permissions_boundary_arn": (USER,),
    "default_sts_ttl": (ASSUMED, FEDERATION, SESSION),
    "max_sts_ttl": (ASSUMED, FEDERATION, SESSION),
    "policy_document": (USER, ASSUMED, FEDERATION),
    "policy_arns": (USER, ASSUMED, FEDERATION),
    "iam_groups": (USER, ASSUMED, FEDERATION),
}
"""The credential types for which each setting is allowed."""
_LEGACY_WARNING = (
    "policy and arn are deprecated parameters: use policy_document, policy_arns or role_arns, with a credential_type"
)


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A stored role. ``legacy`` means that it was created with ``policy`` or ``arn``. Such a role can have two
    credential types, and the request path selects one.
    """

    credential_types: tuple[str, ...] = ()
    role_arns: Annotated[tuple[str, ...], Field("ARNs of the AWS roles that may be assumed.")] = ()
    policy_arns: Annotated[
        tuple[str, ...],
        Field("ARNs of managed policies. They are attached to new users, or restrict temporary credentials.", LIMITS),
    ] = ()
    policy_document: Annotated[
        str, Field("JSON policy document. It is attached to new users, or restricts temporary credentials.")
    ] = ""
    iam_groups: Annotated[
        tuple[str, ...], Field("Groups of new users. Temporary credentials are limited to their policies.", LIMITS)
    ] = ()
    iam_tags: Annotated[dict[str, str], Field("Tags of new users.", PAIRS)] = field(default_factory=dict)
    session_tags: Annotated[dict[str, str], Field("Tags of the sessions of assumed roles.", PAIRS)] = field(
        default_factory=dict
    )
    external_id: Annotated[str, Field("External ID that the assumed role requires.")] = ""
    default_sts_ttl: Annotated[int, Field("Default TTL of temporary credentials. 0 means one hour.", SECONDS)] = 0
    max_sts_ttl: Annotated[int, Field("Maximum TTL of temporary credentials. 0 uses the mount's setting.", SECONDS)] = 0
    user_path: Annotated[str, Field("Path of new users, such as /apps/.")] = ""
    permissions_boundary_arn: Annotated[str, Field("Policy that limits the permissions of new users.")] = ""
    mfa_serial_number: Annotated[
        str,
        Field("ARN or serial number of the MFA device for session_token, if the user of access_key has one."),
    ] = ""
    legacy: bool = False

    @classmethod
    def from_legacy(cls, text: str) -> Role:
        """Build a role from the deprecated ``policy`` or ``arn`` parameter. Raises InvalidRequest if it is invalid."""
        if not text.startswith("arn:"):
            return cls((USER, FEDERATION), policy_document=minify_policy(text), legacy=True)
        kind = text.split(":", 5)[-1].partition("/")[0]
        if kind == "role":
            return cls((ASSUMED,), role_arns=(text,), legacy=True)
        if kind == "policy":
            return cls((USER,), policy_arns=(text,), legacy=True)
        raise InvalidRequest(f"unable to parse supplied data: {text[:256]!r} is not the ARN of a role or policy")

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the credential type is missing, a setting does not apply to it, or the STS TTLs, user
        path or permissions boundary are invalid.
        """
        if not self.credential_types:
            raise InvalidRequest("did not supply credential_type")
        for name, types in _ALLOWED_TYPES_BY_SETTING.items():
            if getattr(self, name) and not set(types) & set(self.credential_types):
                raise InvalidRequest(f"{name} parameter only valid for the credential type {' or '.join(types)}")
        if 0 < self.max_sts_ttl < self.default_sts_ttl:
            raise InvalidRequest("default_sts_ttl must be less than or equal to max_sts_ttl")
        if self.user_path and not _USER_PATH.fullmatch(self.user_path):
            raise InvalidRequest("user_path must begin and end with a slash, such as /apps/")
        if self.permissions_boundary_arn and not _POLICY_ARN.fullmatch(self.permissions_boundary_arn):
            raise InvalidRequest("permissions_boundary_arn must be the ARN of a policy")

    def warnings(self) -> list[str]:
        """Return warnings about settings that are accepted but are deprecated, incomplete or without effect."""
        warnings = []
        if self.legacy:
            warnings.append(_LEGACY_WARNING)
        elif self.credential_types == (ASSUMED,) and not self.role_arns:
            warnings.append("role_arns is missing: no credentials can be issued until it is set.")
        elif self.credential_types == (USER,) and not (self.policy_document or self.policy_arns or self.iam_groups):
            warnings.append("New users have no permissions: set policy_arns, policy_document or iam_groups.")
        if self.mfa_serial_number and SESSION not in self.credential_types:
            warnings.append("mfa_serial_number has no effect: it applies only to session_token.")
        return warnings

    @override
    def wire(self) -> dict[str, Any]:
        return {"credential_type": ",".join(self.credential_types), **Settings.wire(self)}


class RoleParams(RoleName, fields_of=Role):
    credential_type: Annotated[str, Field("Type of credentials to issue.", choices=TYPES, form_required=True)] = ""
    policy: Annotated[str, Field("Use policy_document.", deprecated=True, alias_of="policy_document")] = ""
    arn: Annotated[str, Field("Use role_arns or policy_arns.", deprecated=True)] = ""


class AwsRoles(RoleRoutes[Role]):
    role_record = Role
    event_family = "aws"

    @update("roles/{name:account}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> Response | None:
        """Create or update a role. Settings that are omitted keep their values."""
        if old := p.policy or p.arn:
            role = _legacy_role(p, old)
        else:
            role = await self.role(req.storage, p.name) or Role()
            if p.credential_type:
                role = replace(role, credential_types=(p.credential_type,))
            role = replace(role, legacy=False).changed(p)
            if "policy_document" in p.given and role.policy_document:
                role = replace(role, policy_document=minify_policy(role.policy_document))
        self.store_role(req, p.name, role)
        warnings = role.warnings()
        return Response(warnings=warnings) if warnings else None


def _legacy_role(p: RoleParams, text: str) -> Role:
    """Build a role from ``policy`` or ``arn``. Raises InvalidRequest if any other setting is present."""
    if p.policy and p.arn:
        raise InvalidRequest("only one of policy or arn should be provided")
    others = sorted(name for name in p.given - {"name", "policy", "arn"} if getattr(p, name))
    if others:
        raise InvalidRequest(f"cannot supply deprecated policy or arn parameters with {others[0]}")
    return Role.from_legacy(text)


def minify_policy(document: str) -> str:
    """Minify a policy document, because whitespace counts toward AWS's size limits.

    Raises InvalidRequest if it is not a JSON object.
    """
    try:
        parsed = loads(document.encode())
    except ValueError:
        parsed = None
    if not isinstance(parsed, dict):
        raise InvalidRequest("cannot parse policy document: it must be a JSON object")
    return dumps(parsed, sort_keys=False).decode()
