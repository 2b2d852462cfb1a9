"""The addresses at which browsers allow passkeys."""

import re
from typing import Final
from urllib.parse import urlsplit

from ....common.errors import InvalidRequest
from ..store.passkey_records import RelyingParty

_HOST_NAME: Final = re.compile(r"(?=.{1,253}$)([a-z0-9_-]+\.)*[a-z][a-z0-9-]*")  # the last label is never a number
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


def with_public_address(party: RelyingParty, public_url: str) -> RelyingParty | None:
    """Complete a configuration that has no origins. Returns None if passkeys cannot work at the public address."""
    if party.origins:
        return party
    try:
        origin, host = parse_origin(public_url)
    except InvalidRequest:
        return None
    return RelyingParty(party.rp_id if is_in_domain(host, party.rp_id) else host, (origin,))


def is_in_domain(host: str, rp_id: str) -> bool:
    return host == rp_id or ("." in rp_id and host.endswith(f".{rp_id}"))


def parse_origin(address: str) -> tuple[str, str]:
    """Return the origin of a URL as browsers write it, and its host name. Raises InvalidRequest if browsers do not
    allow passkeys there.
    """
    try:
        url = urlsplit(address.strip())
        port = url.port
    except ValueError:
        raise InvalidRequest(f"the origin {address[:100]!r} is not a valid URL") from None
    if url.scheme not in _DEFAULT_PORTS or not url.hostname:
        raise InvalidRequest(f"the origin {address[:100]!r} must be a URL, such as https://vault.example.com")
    host = ascii_host(url.hostname)
    if url.scheme == "http" and host.rpartition(".")[2] != "localhost":
        raise InvalidRequest(f"browsers allow passkeys only over HTTPS, or on localhost; use https://{host}")
    return f"{url.scheme}://{host}" + ("" if port in (None, _DEFAULT_PORTS[url.scheme]) else f":{port}"), host


def ascii_host(name: str) -> str:
    """Return a host name in lowercase. Raises InvalidRequest if it is an IP address or malformed."""
    if not _HOST_NAME.fullmatch(name.lower()):
        raise InvalidRequest(
            f"passkeys need a host name in ASCII, and do not work with an IP address; {name[:100]!r} is not one"
        )
    return name.lower()
