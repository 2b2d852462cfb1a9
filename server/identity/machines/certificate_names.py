"""Which DNS names a machine can have in its certificates. These functions are pure."""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from ....common.errors import InvalidRequest

MAX_NAMES: Final = 100  # of one machine
_LABEL: Final = r"(?!-)[a-z0-9-]{1,63}(?<!-)"
# Clients take a name whose last label begins with a digit, such as 127.1 or 0x7f000001, for an IP address.
_HOST_NAME: Final = re.compile(rf"(?=.{{1,253}}$)({_LABEL}\.)*(?=[a-z]){_LABEL}", re.ASCII | re.IGNORECASE)


class ServerNames(NamedTuple):
    """``hosts`` are the nodes' host names and addresses, and ``certified`` the names in the listeners' certificates."""

    hosts: list[str]
    certified: list[str]


def parse_name(text: str) -> str:
    """Return the only spelling under which a name is stored and compared. Raises InvalidRequest."""
    if not _HOST_NAME.fullmatch(name := text.strip().removesuffix(".")):
        raise InvalidRequest(
            f"{text[:256]!a} is not a DNS name such as nas.home.arpa. A machine cannot have a wildcard, an underscore "
            "or an IP address, and a name that is not ASCII must be in Punycode"
        )
    return name.lower()


def parse_names(texts: Iterable[str]) -> tuple[str, ...]:
    """Like ``parse_name``. The order is kept, because the first name becomes the common name."""
    names = tuple(dict.fromkeys(map(parse_name, texts)))
    if len(names) > MAX_NAMES:
        raise InvalidRequest(f"a machine can have at most {MAX_NAMES} names")
    return names


def forbid_server_names(names: Iterable[str], server_names: ServerNames) -> None:
    """Raise InvalidRequest if a certificate for one of ``names`` could impersonate the server."""
    for name in names:
        if is_server_name(name, server_names):
            raise InvalidRequest(
                f"{name} could be a name of this server, so no machine can have it. For a service on the server's "
                "host, add another name to your DNS, and use that"
            )


def is_server_name(name: str, server_names: ServerNames) -> bool:
    """Of a host, only the first label is compared, because mDNS, search domains and routers give it the same label in
    many domains, which the server cannot list. A certified name counts only as it is: clients accept no variant of it,
    and the certificate may also be for other services, or for the bare domain next to a wildcard.
    """
    labels = {host.lower().partition(".")[0] for host in ("localhost", *server_names.hosts)}
    certified = {each.lower().removesuffix(".") for each in server_names.certified}
    return name.partition(".")[0] in labels or name in certified or name.endswith(".localhost")
