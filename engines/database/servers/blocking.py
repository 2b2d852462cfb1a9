"""The base class for databases with a blocking driver. Each call runs in a thread, on its own connection."""

import logging
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import ClassVar, override

from ....common.errors import InvalidRequest
from . import NO_CREDENTIAL, Credential, DatabaseFailed, Refused, UrlServer
from .root_user import RootSettings, RootUser, change_password

_log = logging.getLogger(__name__)

_DEFAULT_CONNECTIONS, _MAX_CONNECTIONS = 4, 100  # The default applies if max_open_connections is not set.


class BlockingServer(UrlServer):
    """Base class of plugins with a blocking driver. The ``__init__`` of a subclass must call ``prepare``."""

    driver_errors: ClassVar[tuple[type[Exception], ...]]
    """The exception types that the driver raises."""
    rotation_statements: tuple[str, ...]
    """The default statements that change a password."""

    def prepare(self, settings: RootSettings, user: str, password: str, *, reserved: int = 0) -> None:
        """Set up the root user and the thread pool. Raises InvalidRequest if the username is empty.

        ``user`` and ``password`` come from ``connection_url``, so they can be placeholders. ``reserved`` connections
        count toward ``max_open_connections``, but get no thread.
        """
        placeholders = {"{{username}}": settings.username, "{{password}}": settings.password}
        self.root = RootUser(placeholders.get(user, user), placeholders.get(password, password))
        if not self.root.name:
            raise InvalidRequest("username cannot be empty")
        size = settings.max_open_connections - reserved if settings.max_open_connections > 0 else _DEFAULT_CONNECTIONS
        # A dedicated pool, so that an unresponsive database cannot exhaust the server's shared threads.
        self.threads = ThreadPoolExecutor(min(size, _MAX_CONNECTIONS), "database")

    @override
    def is_root_user(self, username: str) -> bool:
        return username == self.root.name

    @abstractmethod
    async def log_in(self, username: str, password: str) -> None:
        """Test the credentials by logging in. Raises the driver's exceptions."""

    @abstractmethod
    async def run_statements(
        self,
        statements: Sequence[str],
        username: str,
        credential: Credential = NO_CREDENTIAL,
        expiration: float = 0.0,
    ) -> None:
        """Fill in the placeholders of statements, and run them as the root user."""

    @abstractmethod
    def is_login_rejected(self, error: Exception) -> bool:
        """Return whether ``error`` means that the database rejected the login."""

    @abstractmethod
    def is_statement_rejected(self, error: Exception) -> bool:
        """Return whether ``error`` means that the database definitely rejected a statement (see ``Refused``)."""

    @abstractmethod
    def format_error(self, error: Exception, secret: str = "") -> str:
        """Return the message for a driver error, with ``secret`` redacted."""

    async def run_as_root[Result](self, operation: Callable[[str, str], Awaitable[Result]], secret: str = "") -> Result:
        """Call ``operation`` with the root user's name and password, and return its result.

        Driver errors are converted to Refused or DatabaseFailed, with ``secret`` redacted from the message.
        """
        try:
            return await self.root.run(operation, self.is_login_rejected)
        except self.driver_errors as error:
            error_type = Refused if self.is_statement_rejected(error) else DatabaseFailed
            raise error_type(self.format_error(error, secret)) from None

    @override
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Try to log in as ``username`` with ``secret``, and return whether the database accepted it. Raises
        DatabaseFailed for errors other than a rejected login.
        """
        try:
            await self.log_in(username, secret)
        except self.driver_errors as error:
            if self.is_login_rejected(error):
                return False
            raise DatabaseFailed(self.format_error(error)) from None
        return True

    @override
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        await self.run_statements(statements, username, credential, expiration)

    @override
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Run the renew statements, if there are any. By default users do not expire, so there is nothing to extend.

        Vault never runs these statements, so a rejected one is only logged and does not fail the renewal.
        """
        try:
            if statements:
                await self.run_statements(statements, username, expiration=expiration)
        except Refused as error:
            _log.warning("the lease of %s is renewed, but its renew_statements have failed: %s", username, error)

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Set a user's credential with ``statements``, or with the plugin's default rotation statements. For the root
        user, later connections use the new password.
        """
        root = self.root.name, self.root.password
        change = partial(self.run_statements, statements or self.rotation_statements, username)
        async with self.root.track_rotation(username, credential.password):
            await change_password(self, root, username, credential, change)

    @override
    async def close(self) -> None:
        """Do nothing: every operation has its own connection."""
