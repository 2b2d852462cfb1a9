"""Temporary STS credentials. They expire automatically and cannot be revoked earlier."""

from collections.abc import Iterable
from typing import Any
from urllib.parse import unquote

from ...clouds.aws.api import AwsApi, AwsError, Element, parse_sts_credentials
from ...common.clock import parse_rfc3339
from ...common.errors import InvalidRequest
from ...framework.formats.jsontext import dumps, loads
from .config import RootConfig
from .roles import Role, minify_policy
from .users import tag_params

_POLICY_LANGUAGE_VERSION = "2012-10-17"
_MAX_NAME_LENGTH = 32  # of a federated user


async def assume_role(api: AwsApi[RootConfig], role: Role, arn: str, session: str, ttl: int) -> dict[str, Any]:
    """Call AssumeRole, and return the credentials. ``session`` is the session name, and ``ttl`` is in seconds.

    Raises InvalidRequest on failure.
    """
    external = {"ExternalId": role.external_id} if role.external_id else {}
    result = await api.sts(
        "AssumeRole", RoleArn=arn, RoleSessionName=session, DurationSeconds=str(ttl),
        **external, **tag_params(role.session_tags), **await _session_policy_params(api, role),
    )  # fmt: skip
    return {**_to_response_data(result, api, ttl), "arn": result.findtext("AssumedRoleUser/Arn", "")}


async def get_federation_token(api: AwsApi[RootConfig], role: Role, name: str, ttl: int) -> dict[str, Any]:
    """Call GetFederationToken, and return credentials with a subset of the configured user's permissions.

    Raises InvalidRequest if the name is too long or the role has no policies.
    """
    if len(name) > _MAX_NAME_LENGTH:
        raise InvalidRequest(
            f"username_template produces a name with more than {_MAX_NAME_LENGTH} characters for .Type "
            "STS: use truncate"
        )
    limits = await _session_policy_params(api, role)
    if not limits:  # the credentials would have all permissions of the configured user
        raise InvalidRequest("must specify at least one of policy_arns or policy_document with federation_token")
    return _to_response_data(
        await api.sts("GetFederationToken", Name=name, DurationSeconds=str(ttl), **limits), api, ttl
    )


async def get_session_token(api: AwsApi[RootConfig], role: Role, mfa_code: str, ttl: int) -> dict[str, Any]:
    """Call GetSessionToken, and return credentials with all of the configured user's permissions.

    Raises InvalidRequest if the role has ``iam_groups``, or if a required MFA code is missing.
    """
    if role.iam_groups:  # only in roles stored by older versions
        raise InvalidRequest("a session_token cannot be limited to the policies of iam_groups: use federation_token")
    code = {}
    if role.mfa_serial_number:
        if not mfa_code:
            raise InvalidRequest("mfa_code is required: the role has an mfa_serial_number")
        code = {"SerialNumber": role.mfa_serial_number, "TokenCode": mfa_code}
    return _to_response_data(await api.sts("GetSessionToken", DurationSeconds=str(ttl), **code), api, ttl)


def _to_response_data(result: Element, api: AwsApi[RootConfig], ttl: int) -> dict[str, Any]:
    """Convert an STS result to response data. ``security_token`` is the older name of ``session_token``."""
    credentials = parse_sts_credentials(result)
    remaining = parse_rfc3339(result.findtext("Credentials/Expiration", "")) - api.now()
    return {
        "access_key": credentials.key_id,
        "secret_key": credentials.secret,
        "session_token": credentials.session,
        "security_token": credentials.session,
        "ttl": max(min(int(remaining), ttl), 1),
    }


async def _session_policy_params(api: AwsApi[RootConfig], role: Role) -> dict[str, str]:
    """Return the STS parameters that restrict credentials to the policies of a role and its IAM groups."""
    documents, arns = [role.policy_document] if role.policy_document else [], list(role.policy_arns)
    for group in role.iam_groups:
        attached = await api.iam_list("ListAttachedGroupPolicies", "AttachedPolicies", GroupName=group)
        arns += [policy.findtext("PolicyArn", "") for policy in attached]
        for policy in await api.iam_list("ListGroupPolicies", "PolicyNames", GroupName=group):
            result = await api.iam("GetGroupPolicy", GroupName=group, PolicyName=policy.text or "")
            documents.append(minify_policy(unquote(result.findtext("PolicyDocument", ""))))
    if role.iam_groups and not (arns or documents):  # without any policy, there would be no limit
        raise InvalidRequest(
            "the groups in iam_groups have no policies: attach a policy to one of them, or add one to the role"
        )
    limits = {f"PolicyArns.member.{number}.arn": arn for number, arn in enumerate(dict.fromkeys(arns), 1)}
    if documents:
        limits["Policy"] = documents[0] if len(documents) == 1 else _merge_policies(documents)
    return limits


def _merge_policies(documents: Iterable[str]) -> str:
    """Merge the statements of several policies into one. Raises AwsError if one has no statement."""
    statements: list[Any] = []
    for document in documents:
        try:
            statement = loads(document.encode())["Statement"]
        except ValueError, TypeError, LookupError:
            raise AwsError("an IAM policy document is not a JSON object with a Statement element", status=400) from None
        statements += statement if isinstance(statement, list) else [statement]
    # IAM rejects a repeated Sid, which is only a label.
    statements = [
        {key: value for key, value in each.items() if key != "Sid"} if isinstance(each, dict) else each
        for each in statements
    ]
    return dumps({"Version": _POLICY_LANGUAGE_VERSION, "Statement": statements}).decode()
