"""The URL at which people and applications reach the server. It is stored with the data, so snapshots include it."""

import re
from collections.abc import Mapping
from dataclasses import field
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.stored_record import StoredRecord, later_field

ADDRESS_KEY: Final = "core/address"
UI_PATH: Final = "/ui/"
_MAX_URL_LENGTH: Final = 512
# The URL is copied into certificates, links and shell commands, so it has no character that would need escaping.
_URL: Final = r"https?://(?:\[(?P<ip>[^\]:]*:[^\]]*)\]|(?P<name>[^/:]+))(?::(?P<port>\d+))?(?:/[\w~-][\w.~-]*)*"
_HOST_NAME: Final = r"(?=.{1,253}$)([\w-]{1,63}\.)*(?!\d+$)[\w-]{1,63}"


@record_class(frozen=True, slots=True)
class PublicAddress(StoredRecord):
    """``url`` has no trailing slash, and is empty if no address is set."""

    url: str = ""
    other_names: tuple[str, ...] = ()
    metadata: Mapping[str, str] = field(default_factory=dict)
    instance: str = later_field("", ignorable=True)  # random for each new host, so that a former one revives no login

    @property
    def names(self) -> tuple[str, ...]:
        """The host names and IP addresses that the server's certificate needs."""
        return (urlsplit(self.url).hostname or "", *self.other_names) if self.url else ()

    @property
    def other_urls(self) -> tuple[str, ...]:
        """The URL with each of the other names in place of its host."""
        url = urlsplit(self.url)
        hosts = (f"[{name}]" if ":" in name else name for name in self.other_names)
        return tuple(url._replace(netloc=f"{host}:{url.port}" if url.port else host).geturl() for host in hosts)


def parse_url(text: str) -> str:
    """Return a public address without trailing slashes. Raises InvalidRequest.

    Its spelling is otherwise kept, because applications compare the OIDC issuer character by character.
    """
    url = text.strip().rstrip("/")
    match = re.fullmatch(_URL, url, re.ASCII) if len(url) <= _MAX_URL_LENGTH else None
    if not match or not is_host(match["ip"] or match["name"]) or not 0 < int(match["port"] or 1) < 1 << 16:
        raise InvalidRequest(
            "the address must be an ASCII URL without credentials or a query, such as https://vault.example.com:8200"
        )
    return url


def path_warning(url: str) -> str:
    """Return the end of a sentence if ``url`` is that of a page of the UI or of the API, and otherwise ""."""
    path = f"{url.partition('://')[2].strip()}/"
    for start in (UI_PATH, "/v1/"):
        if start in path:
            return f"contains {start}, which the server appends itself, so its links will not work. Remove that part."
    return ""


def is_host(name: str) -> bool:
    """Return whether ``name`` is an ASCII host name, or an IP address without a zone."""
    try:
        ip_address(name)
    except ValueError:
        return re.fullmatch(_HOST_NAME, name, re.ASCII) is not None
    return "%" not in name
