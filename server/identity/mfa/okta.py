"""The Okta MFA client, which sends a push to Okta Verify through the Factors API
(https://developer.okta.com/docs/reference/api/factors/).
"""

import asyncio
from typing import Any
from urllib.parse import quote

from ....framework.formats import jsontext
from ..store.mfa_records import OktaSettings
from .remote import PUSH_TIMEOUT_SECONDS, MfaFailed, call_provider

POLL_INTERVAL_SECONDS = 2.0


async def confirm(settings: OktaSettings, user: str) -> None:
    """Send a push notification and poll until the user approves it. Raises MfaFailed on denial, timeout or any
    error.
    """
    base = f"https://{settings.org_name}.{settings.base_url}/api/v1/users"
    if settings.primary_email:
        query = quote(f'profile.email eq "{user}"', safe="")
        results = await _call_api(settings, "GET", f"{base}?limit=2&search={query}")
        users = results if isinstance(results, list) and '"' not in user else []
        okta_user = users[0] if len(users) == 1 else None
    else:
        okta_user = await _call_api(settings, "GET", f"{base}/{quote(user, safe='')}")
    if not isinstance(okta_user, dict) or not isinstance(id_ := okta_user.get("id"), str):
        raise MfaFailed("user not found in Okta")
    factors_url = f"{base}/{quote(id_, safe='')}/factors"
    pushes = [
        candidate for candidate in await _call_api(settings, "GET", factors_url)
        if isinstance(candidate, dict) and candidate.get("factorType") == "push" and candidate.get("status") == "ACTIVE"
    ]  # fmt: skip
    if not pushes:
        raise MfaFailed("the user has no active Okta Verify push factor")
    factor_url = f"{factors_url}/{quote(str(pushes[0].get('id')), safe='')}"
    transaction = await _call_api(settings, "POST", f"{factor_url}/verify")
    poll_url = _poll_url(transaction, factor_url)
    for _ in range(int(PUSH_TIMEOUT_SECONDS / POLL_INTERVAL_SECONDS)):
        result = transaction.get("factorResult") if isinstance(transaction, dict) else None
        if result == "SUCCESS":
            return
        if result not in ("WAITING", "CHALLENGE"):
            raise MfaFailed("Okta denied access")
        await asyncio.sleep(POLL_INTERVAL_SECONDS)
        transaction = await _call_api(settings, "GET", poll_url)
    raise MfaFailed("the user did not confirm in time")


def _poll_url(transaction: Any, factor_url: str) -> str:
    """Return the URL to poll for the result. It must be under ``factor_url``, because the request carries the API
    token.
    """
    try:
        url = str(transaction["_links"]["poll"]["href"])
    except KeyError, TypeError:
        return factor_url
    if not url.startswith(f"{factor_url}/"):
        raise MfaFailed("invalid response from Okta: the polling link points to a different address")
    return url


async def _call_api(settings: OktaSettings, method: str, url: str) -> Any:
    """Call the Okta API and return the parsed JSON body. Raises MfaFailed if the call fails."""
    headers = {"Authorization": f"SSWS {settings.api_token}", "Accept": "application/json"}
    body = b"{}" if method == "POST" else None
    if body:
        headers["Content-Type"] = "application/json"
    status, raw = await call_provider(method, url, headers=headers, body=body)
    if status not in (200, 201):
        raise MfaFailed(f"Okta returned an error: status {status}")
    try:
        return jsontext.loads(raw)
    except ValueError:
        raise MfaFailed("invalid response from Okta: not JSON") from None
