"""The base class of auto-auth methods."""

from collections.abc import Iterator
from typing import Any

from ...cli.http.client import Client
from ...server.config.directives import directives

CREDENTIAL_POLL_SECONDS = 1.0


class NoCredentials(Exception):
    """No credentials are available for a login. The message gives the reason."""


class Method:
    """An auto-auth method, with default implementations."""

    required: tuple[str, ...] = ()
    """Directives that must not be empty."""
    check_seconds = CREDENTIAL_POLL_SECONDS
    """How often to poll for new credentials."""

    def problems(self) -> Iterator[str]:
        """Yield a message for each problem in the method's configuration."""
        table = directives(type(self))
        for name in self.required:
            if not getattr(self, table[name][0].name):
                yield f"needs {name} in its config"

    def login(self, client: Client) -> tuple[str, dict[str, Any]]:
        """Return the login path, relative to the mount, and the request parameters.

        An empty path means that the parameters contain an existing ``token``. Raises NoCredentials, OSError or
        ClientError if the credentials cannot be obtained.
        """
        raise NotImplementedError

    def client(self, client: Client) -> Client:
        """Return the client to log in with, which a method may adapt, for example with a TLS certificate."""
        return client

    def has_new_credentials(self) -> bool:
        """Return whether the credentials have changed since the last login."""
        return False
