"""The Duo MFA client, which uses version 2 of the Auth API (https://duo.com/docs/authapi)."""

import base64
import email.utils
import hmac
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from ....framework.formats import jsontext
from ..store.mfa_records import DuoSettings
from .remote import PUSH_TIMEOUT_SECONDS, RESPONSE_TIMEOUT_SECONDS, MfaFailed, call_provider


def encode_params(params: Mapping[str, str]) -> str:
    """Encode parameters for sending and signing: sorted, and percent-encoded as in RFC 3986."""
    return "&".join(f"{quote(name, safe='~')}={quote(params[name], safe='~')}" for name in sorted(params))


def authorization_header(settings: DuoSettings, date: str, method: str, path: str, params: Mapping[str, str]) -> str:
    """Return the Authorization header for a Duo request, which contains an HMAC-SHA1 of the canonical request."""
    lines = (date, method, settings.api_hostname.lower(), path, encode_params(params))
    signature = hmac.new(settings.secret_key.encode(), "\n".join(lines).encode(), "sha1").hexdigest()
    return "Basic " + base64.b64encode(f"{settings.integration_key}:{signature}".encode()).decode()


async def confirm(settings: DuoSettings, user: str, passcode: str, address: str) -> None:
    """Verify a passcode, or send a push notification and wait for approval. Raises MfaFailed if the user is not
    authenticated.
    """
    if settings.use_passcode and not passcode:
        raise MfaFailed("a Duo passcode is required, but the request contains none")
    params = {"username": user, "ipaddr": address}
    preauth = await _post(settings, "/auth/v2/preauth", params)
    if preauth.get("result") == "allow":  # this user has a bypass in Duo
        return
    if preauth.get("result") == "enroll":
        raise MfaFailed("the user is not enrolled in Duo")
    if preauth.get("result") != "auth":
        raise MfaFailed("Duo denied access")
    if settings.use_passcode:
        params |= {"factor": "passcode", "passcode": passcode}
    else:
        params |= {"factor": "push", "device": "auto"}
        if settings.push_info:
            params["pushinfo"] = settings.push_info
    response = await _post(settings, "/auth/v2/auth", params, PUSH_TIMEOUT_SECONDS)
    if response.get("result") != "allow":
        raise MfaFailed("Duo denied access")


async def _post(
    settings: DuoSettings, path: str, params: Mapping[str, str], timeout_seconds: float = RESPONSE_TIMEOUT_SECONDS
) -> dict[str, Any]:
    """Send a signed request to Duo and return its ``response`` object. Raises MfaFailed if the call fails."""
    date = email.utils.formatdate()
    headers = {
        "Date": date,
        "Authorization": authorization_header(settings, date, "POST", path, params),
        "Content-Type": "application/x-www-form-urlencoded",
    }
    url = f"https://{settings.api_hostname}{path}"
    status, raw = await call_provider(
        "POST", url, headers=headers, body=encode_params(params).encode(), seconds=timeout_seconds
    )
    try:
        body = jsontext.loads(raw)
        if status != 200 or body["stat"] != "OK" or not isinstance(body["response"], dict):
            raise ValueError
    except ValueError, KeyError, TypeError:
        raise MfaFailed(f"Duo returned an error: status {status}") from None
    response: dict[str, Any] = body["response"]
    return response
