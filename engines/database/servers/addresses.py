"""Validation of the address and root user settings that most plugins have."""

import re

from ....common.errors import InvalidRequest
from ....framework import Params


def check_address(settings: Params, *required: str) -> None:
    """Raise InvalidRequest if one of the ``required`` settings is empty, or the port is out of range."""
    for name in required:
        if not getattr(settings, name):
            raise InvalidRequest(f"{name} cannot be empty")
    if not 0 < getattr(settings, "port", 1) < 65536:
        raise InvalidRequest("port must be between 1 and 65535")


def parse_host_port(text: str, port: int) -> tuple[str, int]:
    """Parse ``HOST`` or ``HOST:PORT``, with ``port`` as the default. Raises InvalidRequest if the port is out of
    range.
    """
    match = re.fullmatch(r"(?:\[(?P<six>[^]]+)\]|(?P<host>[^:]+))(?::(?P<port>\d{1,5}))?", text)
    if match is None:
        return text, port  # an IPv6 address
    parsed_port = int(match["port"] or port)
    if not 0 < parsed_port < 65536:
        raise InvalidRequest("ports must be between 1 and 65535")
    return match["six"] or match["host"], parsed_port
