"""The PingID MFA client. Requests and responses of its online authentication API are JWTs (RFC 7519) signed with
HS256.
"""

import time
from typing import Any

from ....common.errors import InvalidRequest
from ....framework.formats.base64text import decode
from ....framework.formats.web_tokens import decode_hs256, sign_token
from ....framework.wire import parse_bool
from ..store.mfa_records import PingIdSettings
from .remote import PUSH_TIMEOUT_SECONDS, MfaFailed, call_provider

_SETTING_NAMES = ("use_base64_key", "use_signature", "token", "idp_url", "org_alias", "admin_url", "authenticator_url")
_API_VERSION = "4.9"
_SUCCESS_CODE = 200  # the value of errorId
_MIN_KEY_BYTES = 32  # RFC 7518, section 3.2


def parse_settings(encoded: str) -> dict[str, Any]:
    """Parse a base64-encoded PingID settings file with ``key=value`` lines.

    Raises InvalidRequest if the file is malformed. The message never contains the values.
    """
    if not encoded:
        raise InvalidRequest("settings_file_base64 is empty")
    try:
        text = decode(encoded).decode()
    except InvalidRequest, UnicodeDecodeError:
        raise InvalidRequest("settings_file_base64 must be base64-encoded text") from None
    values: dict[str, Any] = {}
    for line in filter(None, map(str.strip, text.splitlines())):
        if line.startswith("#"):
            continue
        key, separator, value = line.partition("=")
        key = key.strip()
        if not separator:
            raise InvalidRequest(
                "pingid settings file contains a non-empty non-comment line that is not in key=value format"
            )
        if key not in _SETTING_NAMES:
            raise InvalidRequest(f'unknown key "{key[:64]}" in pingid settings file')
        values[key] = value.strip()
    if "use_signature" in values:
        try:
            values["use_signature"] = parse_bool(values["use_signature"])
        except ValueError:
            raise InvalidRequest("error parsing use_signature value in pingid settings file") from None
    return values


async def confirm(settings: PingIdSettings, user: str, now: float) -> None:
    """Prompt the user for approval on their device, and wait for it. Raises MfaFailed on denial or any error."""
    if not settings.idp_url.startswith("https://"):
        raise MfaFailed("the PingID settings have no idp_url that begins with https://")
    try:
        key = decode(settings.use_base64_key.replace("\\", ""))
    except InvalidRequest:
        key = b""
    if len(key) < _MIN_KEY_BYTES:
        raise MfaFailed("use_base64_key in the PingID settings must be a base64-encoded key of at least 256 bits")
    header = {"org_alias": settings.org_alias, "token": settings.token}
    payload = {
        "reqHeader": {
            "locale": "en",
            "orgAlias": settings.org_alias,
            "secretKey": settings.token,
            "timestamp": time.strftime("%Y-%m-%d %H:%M:%S.000", time.gmtime(now)),
            "version": _API_VERSION,
        },
        "reqBody": {"authType": "CONFIRM", "spAlias": "web", "userName": user},
    }
    status, raw = await call_provider(
        "POST",
        f"{settings.idp_url.rstrip('/')}/rest/4/authonline/do",
        headers={"Content-Type": "application/json"},
        body=sign_token(payload, key, "HS256", header).encode(),
        seconds=PUSH_TIMEOUT_SECONDS,
    )
    try:
        body = decode_hs256(raw, key)["responseBody"]
        result = int(body["errorId"])
    except KeyError, TypeError, ValueError:
        raise MfaFailed(f"PingID returned an error: status {status}") from None
    if result != _SUCCESS_CODE:
        raise MfaFailed("PingID denied access")
