"""What the configuration of a reverse proxy needs to know about a protected application.

Values are restricted to characters that need no quoting in any proxy's format.
"""

from typing import Final, NamedTuple

from ..protected_addresses import is_wildcard

IDENTITY_HEADERS: Final = ("Remote-User", "Remote-Name", "Remote-Email", "Remote-Groups")
PROOF_HEADER: Final = "Remote-Admitted"
"""Caveau sends ``yes`` in it with each admission. Without that, a 2xx from any other server would admit the visitor."""


class Site(NamedTuple):
    """``server`` is the origin of this server, and ``gate`` the path of the check.

    ``ca_file`` may be empty. ``public_paths`` are exact, and the proxy skips the check for them.
    """

    name: str
    address: str
    upstream: str
    server: str
    gate: str
    ca_file: str
    public_paths: tuple[str, ...]

    @property
    def is_wildcard(self) -> bool:
        return is_wildcard(self.address)
