"""Creates and removes IAM users."""

from ...clouds.aws.access_keys import create_access_key, delete_access_key, list_access_keys
from ...clouds.aws.api import NO_SUCH_ENTITY, AwsApi, AwsError, Element
from ...clouds.aws.signature import Credentials
from ...common.clock import parse_rfc3339
from .config import RootConfig
from .roles import Role

_USER_ATTACHMENTS = (
    ("ListAttachedUserPolicies", "AttachedPolicies", "PolicyArn", "DetachUserPolicy"),
    ("ListUserPolicies", "PolicyNames", "", "DeleteUserPolicy"),
    ("ListGroupsForUser", "Groups", "GroupName", "RemoveUserFromGroup"),
)
"""What IAM requires to be removed before a user is deleted. Each row has the list action, the result element, the name
field and the removal action.
"""


async def create(api: AwsApi[RootConfig], name: str, role: Role) -> dict[str, str]:
    """Create a user without permissions, and return its ``user_id`` and ``account``. Raises AwsError."""
    path = {"Path": role.user_path} if role.user_path else {}
    boundary = {"PermissionsBoundary": role.permissions_boundary_arn} if role.permissions_boundary_arn else {}
    result = await api.iam("CreateUser", UserName=name, **path, **boundary)
    return {"user_id": result.findtext("User/UserId", ""), "account": account_of(result)}


async def own_account(api: AwsApi[RootConfig]) -> str:
    """Return the account of the configured IAM user, or "" if IAM does not reveal it. Raises AwsError in an outage."""
    try:
        return account_of(await api.iam("GetUser"))
    except AwsError as error:
        if error.refused:  # The credentials belong to an IAM role, or lack the permission.
            return ""
        raise


def account_of(result: Element) -> str:
    """Return the account of the user in a response of IAM."""
    return "".join(result.findtext("User/Arn", "").split(":")[4:5])


async def provision(api: AwsApi[RootConfig], name: str, role: Role, role_name: str) -> Credentials:
    """Attach a role's policies, groups and tags to a new user, and then create its access key. Raises AwsError."""
    for arn in role.policy_arns:
        await api.iam("AttachUserPolicy", UserName=name, PolicyArn=arn)
    if role.policy_document:
        await api.iam("PutUserPolicy", UserName=name, PolicyName=role_name, PolicyDocument=role.policy_document)
    for group in role.iam_groups:
        await api.iam("AddUserToGroup", UserName=name, GroupName=group)
    if role.iam_tags:
        await api.iam("TagUser", UserName=name, **tag_params(role.iam_tags))
    return await create_access_key(api, name)


async def creation_time(api: AwsApi[RootConfig], name: str) -> float | None:
    """Return when a user was created, in seconds since the epoch, or None if it does not exist. Raises AwsError."""
    try:
        await list_access_keys(api, name)  # fails fast; GetUser would retry for a missing user
        user = await api.iam("GetUser", UserName=name)
    except AwsError as error:
        if error.code == NO_SUCH_ENTITY:
            return None
        raise
    return parse_rfc3339(user.findtext("User/CreateDate", ""))


async def remove(api: AwsApi[RootConfig], name: str, user_id: str = "") -> bool:
    """Delete a user with its keys, policies and group memberships, and return whether it existed. Raises AwsError.

    If ``user_id`` is given, a later user with the same name is kept.
    """
    try:
        keys = await list_access_keys(api, name)
        if user_id and await _is_other_user(api, name, user_id):
            return False
        for key in keys:
            await delete_access_key(api, name, key)
        for action, items, field, removal in _USER_ATTACHMENTS:
            for item in await api.iam_list(action, items, UserName=name):
                part = (item.findtext(field, "") if field else item.text) or ""
                await _remove_if_exists(api, removal, name, **{field or "PolicyName": part})
        await api.iam("DeleteUser", UserName=name)
    except AwsError as error:
        if error.code != NO_SUCH_ENTITY:
            raise
        return False
    return True


async def remove_if_empty(api: AwsApi[RootConfig], name: str) -> None:
    """Delete a user, unless it has a key, a policy or a group. Raises AwsError."""
    try:
        await api.iam("DeleteUser", UserName=name)
    except AwsError as error:
        if error.code not in (NO_SUCH_ENTITY, "DeleteConflict"):
            raise


async def _is_other_user(api: AwsApi[RootConfig], name: str, user_id: str) -> bool:
    try:
        user = await api.iam("GetUser", UserName=name)
    except AwsError as error:
        if error.code in ("AccessDenied", NO_SUCH_ENTITY):  # Neither the permission nor a delay may stop a revocation.
            return False
        raise
    return user.findtext("User/UserId", "") not in ("", user_id)


async def _remove_if_exists(api: AwsApi[RootConfig], action: str, name: str, **part: str) -> None:
    """Call an IAM removal action for a user, and ignore the error if the item no longer exists."""
    try:
        await api.iam(action, UserName=name, **part)
    except AwsError as error:
        if error.code != NO_SUCH_ENTITY:
            raise


def tag_params(tag_values: dict[str, str]) -> dict[str, str]:
    """Convert tags to AWS query parameters."""
    pairs = [(f"Tags.member.{number}", pair) for number, pair in enumerate(tag_values.items(), 1)]
    return {
        f"{prefix}.{part}": text for prefix, pair in pairs for part, text in zip(("Key", "Value"), pair, strict=True)
    }
