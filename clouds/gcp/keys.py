"""Manages service account keys (cloud.google.com/iam/docs/reference/rest/v1/projects.serviceAccounts.keys).

``account`` parameters are service account paths, as returned by ``api.account_path``.
"""

from base64 import b64decode
from collections.abc import Mapping
from typing import Any

from ...common.clock import parse_rfc3339
from ...common.errors import InvalidRequest
from ...framework.clients.json_api import ApiError
from .api import GoogleClient

DEFAULT_KEY_ALGORITHM, DEFAULT_KEY_TYPE = "KEY_ALG_RSA_2048", "TYPE_GOOGLE_CREDENTIALS_FILE"
_MAX_KEYS = 10  # Google's limit on user-managed keys per account.


async def list_keys(google: GoogleClient, account: str) -> dict[str, float]:
    """Return the Unix time from which each of an account's user-managed keys is valid, by key ID.

    Raises ApiError or InvalidRequest on failure.
    """
    response = await google.request("GET", "iam", f"{account}/keys", {"keyTypes": "USER_MANAGED"})
    return {key["name"].rpartition("/")[2]: parse_rfc3339(key["validAfterTime"]) for key in response.get("keys", ())}


async def list_keys_before_create(google: GoogleClient, account: str) -> list[str]:
    """Return the IDs of an account's keys, after checking that there is room for another.

    Raises InvalidRequest if the account is at Google's limit, and ApiError if the request fails.
    """
    key_ids = [*await list_keys(google, account)]
    if len(key_ids) >= _MAX_KEYS:
        raise InvalidRequest(
            f"the service account has {_MAX_KEYS} keys already, which is Google's limit: revoke unused "
            "leases, or delete other keys"
        )
    return key_ids


async def create_key(
    google: GoogleClient,
    account: str,
    algorithm: str = DEFAULT_KEY_ALGORITHM,
    type: str = DEFAULT_KEY_TYPE,
    *,
    fresh: bool = False,
) -> Mapping[str, Any]:
    """Create a key and return Google's response. Set ``fresh`` if the account was just created.

    Raises ApiError or InvalidRequest on failure.
    """
    body = {"keyAlgorithm": algorithm, "privateKeyType": type}
    response = await google.request("POST", "iam", f"{account}/keys", body=body, repeatable=False, fresh=fresh)
    if not (isinstance(response.get("name"), str) and isinstance(response.get("privateKeyData"), str)):
        raise InvalidRequest("Google did not return a key")
    return response


def key_file(response: Mapping[str, Any]) -> str:
    """Return the JSON key file from the response of ``create_key``."""
    return b64decode(response["privateKeyData"]).decode()


async def delete_key(google: GoogleClient, account: str, id: str) -> None:
    """Delete a key if it still exists. Raises ApiError or InvalidRequest on failure."""
    try:
        await google.request("DELETE", "iam", f"{account}/keys/{id}")
    except ApiError as error:
        if not await is_deleted(google, account, error):
            raise


async def is_deleted(google: GoogleClient, account: str, error: ApiError) -> bool:
    """Return whether the ``error`` of a request for an account's keys means that they no longer exist.

    Google returns 403 for the keys of a deleted account, as it does for a missing permission.
    """
    if error.upstream_status != 403:
        return error.is_not_found
    try:
        await google.request("GET", "iam", account)
    except ApiError as lookup_error:
        return lookup_error.is_not_found
    return False
