"""Validates the client of a protected application, and keeps each host with one application."""

import math
from dataclasses import replace
from typing import Final
from urllib.parse import urlsplit

from ....common.errors import InvalidRequest
from ....framework import View
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import IntactView
from ...config.public_address import parse_url
from .protected_addresses import MAX_PUBLIC_PATHS, PLAIN_PATH, WILDCARD, host_of, is_wildcard, origin_at
from .records import GATE_LOGIN_SECONDS, Client

_MIN_LOGIN_TTL_SECONDS: Final = 60  # A shorter login could expire before the browser has returned.


def validate(client: Client) -> Client:
    """Return a client with its protected address, if any, as a browser spells it. Raises InvalidRequest."""
    if not client.protected_address:
        if client.public_paths or client.require_mfa or client.login_ttl or client.upstream:
            raise InvalidRequest(
                "only a client with a protected_address can have public_paths, require_mfa, login_ttl or upstream"
            )
        return client
    address = _parse_address(client.protected_address)
    if client.redirect_uris or client.client_credentials or client.refresh_token_ttl:
        raise InvalidRequest(
            "a client with a protected_address gets no tokens, so it cannot have redirect_uris, client_credentials "
            "or refresh_token_ttl"
        )
    if client.public_paths and is_wildcard(address):
        raise InvalidRequest("a wildcard address cannot have public_paths: add an application for the one host")
    if len(client.public_paths) > MAX_PUBLIC_PATHS or not all(map(_is_public_path, client.public_paths)):
        raise InvalidRequest(
            "each of public_paths must be an exact path such as /health, or a prefix such as /api/*, and there can be "
            f"at most {MAX_PUBLIC_PATHS}"
        )
    if client.login_ttl and not _MIN_LOGIN_TTL_SECONDS <= client.login_ttl <= GATE_LOGIN_SECONDS:
        raise InvalidRequest("login_ttl must be between one minute and 30 days, or 0 for the default")
    upstream = client.upstream and parse_origin("upstream", client.upstream)
    return replace(client, protected_address=address, upstream=upstream)


def parse_origin(field: str, text: str) -> str:
    """Return a URL without a path, in which the scheme defaults to HTTP. Raises InvalidRequest."""
    try:
        url = parse_url(text if "://" in text else f"http://{text}")
    except InvalidRequest:
        url = ""
    if not url or urlsplit(url).path:
        raise InvalidRequest(f"{field} must be a URL without a path, such as http://127.0.0.1:8080")
    return url


def is_stricter(new: Client, old: Client) -> bool:
    """Return whether a change would not have allowed some of the existing logins."""
    return new.require_mfa > old.require_mfa or (new.login_ttl or math.inf) < (old.login_ttl or math.inf)


def _parse_address(text: str) -> str:
    address = text.strip().lower().removesuffix("/").removesuffix(":443")
    try:
        url = urlsplit(parse_url(address.replace(WILDCARD, "https://host.", 1)))
    except InvalidRequest:
        url = urlsplit("")
    if url.scheme != "https" or url.path:
        raise InvalidRequest(
            "protected_address must be an HTTPS URL without a path, such as https://app.example.com or "
            "https://*.example.com"
        )
    return url.geturl().replace("https://host.", WILDCARD, 1) if is_wildcard(address) else url.geturl()


def _is_public_path(path: str) -> bool:
    return path != "/*" and PLAIN_PATH.fullmatch(path[:-1] if path.endswith("/*") else path) is not None


async def update_wildcards(view: View, clients: Folder[Client]) -> None:
    """Record in each wildcard the hosts that other applications have, so that a check needs to read only one client."""
    intact = IntactView(view)
    protected = {name: client async for name, client in clients.items(intact) if client.protected_address}
    hosts = {host_of(client.protected_address) for client in protected.values()}
    for name, client in protected.items():
        if is_wildcard(client.protected_address):
            excluded = {host for host in hosts if origin_at(client.protected_address, host)}
            if intact.skipped:  # A damaged client may be the one that has a host.
                excluded.update(client.excluded_hosts)
            if excluded != set(client.excluded_hosts):
                clients.put(view, name, replace(client, excluded_hosts=tuple(sorted(excluded))))
