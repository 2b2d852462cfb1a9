"""Manages the access keys of IAM users. A user can have at most two."""

from ...common.clock import parse_rfc3339
from ...framework.clients.json_api import settle
from ...framework.engine import System
from ...framework.messages import Intent
from .api import NO_SUCH_ENTITY, AssumedRole, AwsApi, AwsError
from .config import AwsConfig
from .signature import Credentials


async def list_access_keys[C: AwsConfig](
    api: AwsApi[C], user: str, role: AssumedRole | None = None
) -> dict[str, float]:
    """Return the creation time of each of a user's access keys, by key ID. Raises AwsError on failure."""
    items = await api.iam_list("ListAccessKeys", "AccessKeyMetadata", role, UserName=user)
    return {item.findtext("AccessKeyId", ""): parse_rfc3339(item.findtext("CreateDate", "")) for item in items}


async def create_access_key[C: AwsConfig](api: AwsApi[C], user: str, role: AssumedRole | None = None) -> Credentials:
    """Create an access key for an IAM user. Raises AwsError on failure."""
    result = await api.iam("CreateAccessKey", role, UserName=user)
    key, secret = (result.findtext(f"AccessKey/{name}", "") for name in ("AccessKeyId", "SecretAccessKey"))
    if not (key and secret):
        raise AwsError("AWS did not return an access key")
    return Credentials(key, secret)


async def create_intended_key[C: AwsConfig](
    system: System, intent: Intent, api: AwsApi[C], user: str, role: AssumedRole | None = None
) -> Credentials:
    """Create the access key of ``intent``. If AWS rejects that, settle the intent, whose recovery could only find
    somebody else's key.
    """
    try:
        return await create_access_key(api, user, role)
    except AwsError as error:
        if error.refused and error.code:  # Without a code, the response may be a success that was cut off.
            await settle(system, intent)
        raise


async def delete_access_key[C: AwsConfig](api: AwsApi[C], user: str, key: str, role: AssumedRole | None = None) -> bool:
    """Delete an access key, and return whether it existed. Raises AwsError on failure."""
    try:
        await api.iam("DeleteAccessKey", role, UserName=user, AccessKeyId=key)
    except AwsError as error:
        if error.code != NO_SUCH_ENTITY:
            raise
        return False
    return True
