"""Selects the request headers that an engine receives (``passthrough_request_headers``), without any credentials for
this server."""

import base64
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

from ..access.requests.request import LogicalRequest

_CREDENTIAL_HEADERS: Final = frozenset({"x-vault-token", "x-vault-mfa"})
_GENERATED_TOKEN: Final = re.compile(r"(?<![\w.-])(?:hv[sbr]\.[\w-]{24}|[sbr]\.[A-Za-z0-9]{24}|b\.AAAA[\w-]{20})")
"""Matches the start of a token that Caveau, Vault or OpenBao generated."""
_JWT: Final = re.compile(r"eyJ[\w-]+\.[\w-]+\.[\w-]*")


def passthrough_headers(request: LogicalRequest, names: Iterable[str], *, needs_token: bool) -> dict[str, str]:
    """Return the headers in ``names`` that contain no token or MFA passcode, with their names in lower case."""
    token = request.token
    if not needs_token and _JWT.fullmatch(token):
        # A login with "Authorization: Bearer JWT". This is a credential for the auth method, and never one of our
        # tokens, because a custom token ID cannot contain a dot.
        token = ""
    return {
        name: value
        for name in map(str.lower, names)
        if name not in _CREDENTIAL_HEADERS
        and (value := request.headers.get(name)) is not None
        and not _contains_token(value, token)
    }


def _contains_token(value: str, token: str) -> bool:
    """Check for ``token`` or another generated token, also percent-encoded (cookies) and in Basic authentication."""
    forms = [value, unquote(value)]
    scheme, _, credentials = value.partition(" ")
    if scheme.lower() == "basic":
        with suppress(ValueError):
            forms.append(base64.b64decode(credentials + "==").decode(errors="replace"))
    return any((token and token in form) or _GENERATED_TOKEN.search(form) for form in forms)
