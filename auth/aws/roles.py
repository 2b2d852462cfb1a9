"""Roles (``role/NAME``), which define the IAM principals or EC2 instances that may log in, and their token settings."""

import secrets
import uuid
from dataclasses import field, replace
from typing import Annotated, Any, override

from ...clouds.aws.api import AwsError
from ...clouds.aws.arn import Principal
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field, Request, list_, update
from ...framework.params import PageParams
from ...framework.storage import ReadView
from ...framework.token_params import TokenParams
from ...framework.wire import LIMITS, LOWER_NAME
from ..roles import PolicyRoles, RoleName, StoredRole
from .accounts import Accounts
from .client import ConfiguredClient
from .identity import ConfiguredIdentity

EC2_ENTITY_TYPE = "ec2_instance"
_INSTANCE_BINDINGS = (
    "bound_account_id", "bound_ami_id", "bound_iam_instance_profile_arn", "bound_ec2_instance_id",
    "bound_iam_role_arn", "bound_vpc_id", "bound_subnet_id",
)  # fmt: skip
_EC2_ONLY_FIELDS = ("bound_region", "role_tag", "disallow_reauthentication", "allow_instance_migration")
_MAX_TAG_KEY_LENGTH = 127  # EC2's limit, in characters.


@record_class(frozen=True, slots=True)
class Role(StoredRole):
    """A stored role. ``role_id`` is random, and ``tag_key`` is the HMAC key for its role tags."""

    role_id: str = ""
    tag_key: str = field(default="", repr=False)
    auth_type: Annotated[str, Field("Auth type: iam or ec2. It cannot be changed.", form_choices=("iam", "ec2"))] = (
        "iam"
    )
    bound_iam_principal_arn: Annotated[
        tuple[str, ...], Field("ARNs of the IAM users and roles that may log in. A trailing * is a wildcard.", LIMITS)
    ] = ()
    bound_iam_principal_id: tuple[str, ...] = ()
    resolve_aws_unique_ids: Annotated[
        bool,
        Field(
            "If true, bind to the unique IDs of the principals, so that one recreated with the same name cannot log in."
        ),
    ] = True
    inferred_entity_type: Annotated[
        str,
        Field(
            "If set to ec2_instance, only instances may log in. The session name of the iam login is used as "
            "the instance ID."
        ),
    ] = ""
    inferred_aws_region: Annotated[str, Field("Region in which to look up inferred instances.")] = ""
    bound_account_id: Annotated[
        tuple[str, ...], Field("If set, the instance must belong to one of these AWS accounts.", LIMITS)
    ] = ()
    bound_ami_id: Annotated[tuple[str, ...], Field("If set, the instance must use one of these AMIs.", LIMITS)] = ()
    bound_region: Annotated[
        tuple[str, ...], Field("If set, the instance must be in one of these regions.", LIMITS)
    ] = ()
    bound_vpc_id: Annotated[tuple[str, ...], Field("If set, the instance must be in one of these VPCs.", LIMITS)] = ()
    bound_subnet_id: Annotated[
        tuple[str, ...], Field("If set, the instance must be in one of these subnets.", LIMITS)
    ] = ()
    bound_iam_role_arn: Annotated[
        tuple[str, ...],
        Field("If set, the instance must have one of these IAM role ARNs. A trailing * is a wildcard.", LIMITS),
    ] = ()
    bound_iam_instance_profile_arn: Annotated[
        tuple[str, ...],
        Field("If set, the instance must have one of these instance profile ARNs. A trailing * is a wildcard.", LIMITS),
    ] = ()
    bound_ec2_instance_id: Annotated[tuple[str, ...], Field("Instances that may log in.", LIMITS)] = ()
    role_tag: Annotated[
        str, Field("Key of the instance tag that restricts tokens further. role/NAME/tag creates its value.")
    ] = ""
    allow_instance_migration: Annotated[
        bool, Field("If true, accept a new nonce from an instance that was stopped and started again.")
    ] = False
    disallow_reauthentication: Annotated[
        bool, Field("Allow an instance to log in only once, until its entry in identity-accesslist is deleted.")
    ] = False

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, including its role ID and the IDs of its bound IAM principals."""
        return StoredRole.wire(self) | {
            "role_id": self.role_id, "bound_iam_principal_id": self.bound_iam_principal_id
        }  # fmt: skip

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid or conflicts with another."""
        ec2 = self.auth_type == "ec2"
        if self.auth_type not in ("iam", "ec2"):
            raise InvalidRequest(f"unrecognized auth_type: {self.auth_type[:64]}")
        if self.inferred_entity_type:
            if ec2:
                raise InvalidRequest("specified inferred_entity_type but didn't allow iam auth_type")
            if self.inferred_entity_type != EC2_ENTITY_TYPE:
                raise InvalidRequest(f"specified invalid inferred_entity_type: {self.inferred_entity_type[:64]}")
        if bool(self.inferred_entity_type) != bool(self.inferred_aws_region):
            raise InvalidRequest("inferred_entity_type and inferred_aws_region must be set together")
        for name in _INSTANCE_BINDINGS:
            if getattr(self, name) and not (ec2 or self.inferred_entity_type):
                raise InvalidRequest(
                    f"specified {name} but not specifying ec2 auth_type or inferring {EC2_ENTITY_TYPE}"
                )
        for name in _EC2_ONLY_FIELDS:
            if getattr(self, name) and not ec2:
                raise InvalidRequest(f"specified {name} but not specifying ec2 auth_type")
        if self.bound_iam_principal_arn and ec2:
            raise InvalidRequest("specified bound_iam_principal_arn but not specifying iam auth_type")
        if not any(getattr(self, name) for name in ("bound_iam_principal_arn", "bound_region", *_INSTANCE_BINDINGS)):
            raise InvalidRequest("at least one bound parameter should be specified on the role")
        if self.allow_instance_migration and self.disallow_reauthentication:
            raise InvalidRequest("cannot specify both disallow_reauthentication=true and allow_instance_migration=true")
        if len(self.role_tag) > _MAX_TAG_KEY_LENGTH:
            raise InvalidRequest(f"length of role tag exceeds the EC2 key limit of {_MAX_TAG_KEY_LENGTH} characters")


class RoleParams(RoleName, TokenParams, fields_of=Role, old=("max_ttl", "period", "policies", "ttl")):
    name: Annotated[str, Field("Name of the role; not case-sensitive.", LOWER_NAME, aliases=("role",))]


class Roles(PolicyRoles[Role], ConfiguredClient, ConfiguredIdentity, Accounts):
    """Role endpoints."""

    stored = Role

    @list_("roles")
    async def list_all_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles."""
        return await self.list_roles(req, p)

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: RoleParams) -> None:
        """Create or update a role. Settings that are omitted keep their values.

        If resolve_aws_unique_ids is true, the users and roles in bound_iam_principal_arn are resolved to their unique
        IDs in IAM.
        """
        old = await self.get_role(req.storage, p.name)
        new = Role(role_id=str(uuid.uuid4()), tag_key=secrets.token_urlsafe(32))
        role = (old or new).changed(p, req.data)
        if old is not None and role.auth_type != old.auth_type:
            raise InvalidRequest("changing auth_type on a role is not allowed")
        if not role.resolve_aws_unique_ids:
            if role.bound_iam_principal_id:
                raise InvalidRequest("changing resolve_aws_unique_ids from true to false is not allowed")
        elif "bound_iam_principal_arn" in p.given or not role.bound_iam_principal_id:
            ids = [
                await self._resolve_unique_id(req.storage, arn)
                for arn in role.bound_iam_principal_arn
                if arn[-1] != "*"
            ]
            role = replace(role, bound_iam_principal_id=tuple(ids))
        req.storage.put(f"role/{p.name}", role.dump())

    async def _resolve_unique_id(self, storage: ReadView, arn: str) -> str:
        """Resolve the ARN of an IAM user or role to its unique ID. Raises InvalidRequest on failure."""
        principal = Principal.parse(arn)
        if principal.kind not in ("user", "role"):
            raise InvalidRequest(f'"{arn}" in bound_iam_principal_arn is not a user or role')
        try:
            return (await self.describe_principal(storage, principal)).id
        except AwsError as error:
            raise InvalidRequest(f'unable to resolve ARN "{arn}" to internal ID: {error}') from None

    async def describe_principal(self, storage: ReadView, principal: Principal) -> Principal:
        """Look up the full ARN and unique ID of an IAM user or role. Raises InvalidRequest on failure."""
        kind = "User" if principal.kind == "user" else "Role"
        api, account = await self.api(storage), await self.get_account(storage, principal.account)
        response = await api.iam(f"Get{kind}", account.role, principal.partition, **{f"{kind}Name": principal.name})
        arn, id = (response.findtext(f"{kind}/{name}", "") for name in ("Arn", f"{kind}Id"))
        resolved = Principal.parse(arn, id)
        # IAM returned a principal with the same name in the account of the configured credentials.
        if resolved.account != principal.account:
            raise AwsError(
                "the configured AWS credentials belong to a different account than the principal: set "
                f"config/sts/{principal.account}",
                status=403,
            )
        return resolved
