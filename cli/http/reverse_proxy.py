"""Credentials for a reverse proxy with its own login, which the CLI and the agent send with every request."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Mapping
from urllib.parse import unquote, urljoin, urlsplit

from .. import environment
from .transport import Address, TransportError

HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
LOGIN_HINT = (
    "A reverse proxy in front of the server may require a login. Set its headers in VAULT_HEADERS, or its username "
    "and password in VAULT_ADDR."
)


def environment_headers() -> dict[str, str]:
    """Return the headers in ``VAULT_HEADERS``, a JSON object of strings.

    Raises TransportError if the variable is invalid. The message never contains a value, which may be a secret.
    """
    variable = environment.variable_name("HEADERS")
    try:
        headers = json.loads(environment.lookup("HEADERS") or "null")
    except (ValueError, RecursionError):
        headers = False
    if headers is None:
        return {}
    if not isinstance(headers, dict) or not all(isinstance(value, str) for value in headers.values()):
        raise TransportError(f'{variable} must be a JSON object of strings, such as {{"X-Api-Key": "value"}}')
    for name, value in headers.items():
        if not (HEADER_NAME.fullmatch(name) and value.isprintable()):
            raise TransportError(f"{variable} has a header with an invalid character in its name or value")
        if name.lower().startswith("x-vault-"):
            raise TransportError(f"{variable} cannot set {name}: names that start with X-Vault- are reserved")
    return headers


def proxy_headers(address: Address, flag_headers: Mapping[str, str]) -> dict[str, str]:
    """Return the headers from the URL's password, ``VAULT_HEADERS`` and ``-header``. A later source takes precedence.

    Raises TransportError if the variable is invalid.
    """
    sources = address_headers(address), environment_headers(), flag_headers
    return dict({name.lower(): (name, value) for source in sources for name, value in source.items()}.values())


def address_headers(address: Address) -> dict[str, str]:
    """Return the Authorization header for the username and password in the server's URL, if it has any."""
    return {"Authorization": address.authorization} if address.authorization else {}


def is_login_redirect(status: int, url: str, location: str) -> bool:
    """Return whether a response redirects the request for ``url`` to a login page, which must not receive the token.

    A standby node keeps the API path, and a login proxy does not. With any status but 302 and 303, the same server may
    also send the request to another path of its API.
    """
    try:
        source, target = urlsplit(url), urlsplit(urljoin(url, location))
    except ValueError:
        return True
    source_path, target_path = (posixpath.normpath(unquote(parts.path)) for parts in (source, target))
    prefix, _, api_path = source_path.partition("/v1/")
    keeps_api_path = target_path.endswith(f"/v1/{api_path}")
    stays_in_api = target.netloc == source.netloc and target_path.startswith(f"{prefix}/v1/")
    return status == 303 or not (keeps_api_path or (stays_in_api and status != 302))
