"""The database plugins. Each has the same name as in Vault.

A plugin is a subclass of ``DatabaseServer``, registered as an entry point in the group ``caveau.databases``. The test
suite ``tests/engines/database/conformance.py`` runs on every one of them.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import field
from functools import cache
from importlib.metadata import entry_points
from typing import Any, ClassVar, override

from ....common.errors import InvalidRequest
from ....common.records import record_class
from ....framework import Params
from ....framework.overrides import reject_skipped_overrides
from ....framework.server_files import NO_FILES, ServerFiles
from ... import accounts


class DatabaseFailed(accounts.AccountError):
    """A database operation failed with an unknown outcome, for example because the connection was lost.

    The statement may still take effect, so a new password must be kept. The message never contains a password.
    """


class Refused(DatabaseFailed, accounts.ChangeRejected):
    """The database has definitely rejected a statement, and would reject it again on a retry.

    A pending password is discarded after this error, so raise it only for conclusive failures such as syntax errors.
    Timeouts, lock errors and conflicts are not conclusive: the database may still be processing an earlier attempt.
    """


class PluginRolledBack(DatabaseFailed):
    """An external plugin returned an error, and has rolled back its partial work."""


@record_class(frozen=True, slots=True)
class Credential:
    """The part of a credential that is sent to the database. One field is set, depending on the credential type."""

    password: str = field(default="", repr=False)
    public_key: str = ""  # of an RSA key, in PEM
    subject: str = ""  # of a client certificate, such as CN=app (RFC 4514)

    @property
    def placeholders(self) -> dict[str, str]:
        """The values for ``{{password}}``, ``{{public_key}}`` or ``{{subject}}`` in statements."""
        values = {"password": self.password, "public_key": self.public_key, "subject": self.subject}
        return {name: value for name, value in values.items() if value}


NO_CREDENTIAL = Credential()


class DatabaseServer(ABC):
    """Base class of database plugins. An instance manages the users of one database server.

    ``statements`` come from the role or connection. The plugin substitutes names and passwords, quoted to prevent
    injection. If there are no statements, the plugin's defaults are used. The statements of one call are atomic if the
    database supports that. All methods raise DatabaseFailed on failure, Refused if the database definitely rejected the
    operation, and InvalidRequest if the statements or settings are invalid.
    """

    settings: ClassVar[type[Params]]
    """The connection settings that the plugin supports. Any others cause a warning."""
    credential_types: ClassVar[frozenset[str]] = frozenset({"password"})
    """The supported credential types, out of ``password``, ``rsa_private_key`` and ``client_certificate``. The methods
    are never called with another type.
    """
    username_template: ClassVar[str]
    """The template for names of new users, unless the connection has its own. See ``templates``."""
    max_username_bytes: ClassVar[int] = 0
    """The length in bytes to which the database silently truncates usernames, or 0 if it does not."""
    creation_statements: ClassVar[tuple[str, ...]] = ()
    """The default creation statements. If there are none, the role must provide its own."""
    generates_usernames: ClassVar[bool] = False
    """Whether the plugin chooses the names of new users. If so, ``create_with_generated_name`` replaces ``create``."""
    drop_ends_sessions: ClassVar[bool] = False
    """Whether the open sessions of a user lose their access when it is dropped."""
    confirms_disconnection: ClassVar[bool] = False
    """Whether ``drop_and_disconnect`` always returns True if the root user has sufficient privileges."""

    warnings: Sequence[str] = ()
    """Warnings for the client that writes these settings. They are set by ``__init__`` and ``verify``."""
    config_error: str = ""
    """An error that rejects a write of these settings because a security option in them cannot be enforced. Connections
    that are already stored keep working.
    """
    derived_settings: Sequence[tuple[str, list[str], str]] = ()
    """Values that the plugin takes from another setting or supplies itself, as for ``Request.authorize_parameter``."""
    converted_settings: Sequence[tuple[str, list[str]]] = ()
    """Settings in the form in which the plugin uses them, as for ``Request.authorize_spelling``."""
    version: str = ""
    """The version of the external plugin, or empty for a built-in one."""
    details_to_store: Mapping[str, Any] | None = None
    """Settings to store instead of those in the request, if any. They are set by ``check`` and ``verify``."""

    @override
    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        reject_skipped_overrides(cls, longest_name="max_username_bytes", problem="config_error")

    @abstractmethod
    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        """Check the settings of a connection, without connecting. This may read ``files``, so it runs in a thread."""

    @abstractmethod
    async def verify(self) -> None:
        """Verify the connection by logging in as the root user."""

    async def check(self) -> None:  # noqa: B027
        """Run the checks that ``__init__`` cannot, without connecting.

        This is called instead of ``verify`` if ``verify_connection`` is false.
        """

    @abstractmethod
    async def exists(self, username: str) -> bool:
        """Return whether the user exists. Raises Refused if the root user lacks the permission to check."""

    @abstractmethod
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Return whether the user can log in with this password, or with this private key in PEM."""

    @abstractmethod
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        """Create a user that is valid until ``expiration``, in seconds since the epoch."""

    async def create_with_generated_name(
        self, statements: Sequence[str], display_name: str, role: str, credential: Credential, expiration: float
    ) -> str:
        """Create a user with a name that the plugin chooses, and return that name.

        This replaces ``create`` if ``generates_usernames`` is set. The name may include ``display_name`` and ``role``.
        """
        raise NotImplementedError

    @abstractmethod
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Extend the validity of a user until ``expiration``."""

    @abstractmethod
    async def drop(self, statements: Sequence[str], username: str) -> None:
        """Remove a user if it exists."""

    async def drop_and_disconnect(self, statements: Sequence[str], username: str) -> bool:
        """Remove a user, end its open sessions, and return whether they are known to have ended."""
        await self.drop(statements, username)
        return self.drop_ends_sessions

    async def has_replicas(self) -> bool:
        """Return whether there are replicas, on which ``drop_and_disconnect`` cannot close sessions."""
        return False

    async def resolve_leftover(self, description: str, username: str) -> None:  # noqa: B027
        """Withdraw what ``report_leftover`` has listed, if anything. The engine provides this method too."""

    async def report_leftover(self, description: str, username: str) -> None:  # noqa: B027
        """List what a successful operation has left as a problem. The engine provides this method for each instance.

        ``description`` is a constant text with the remedy, which the usernames follow.
        """

    @abstractmethod
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Set the password or public key of a user. For the root user, this instance then logs in with the new
        password.
        """

    @abstractmethod
    async def close(self) -> None:
        """Close all connections."""


class UrlServer(DatabaseServer):
    """Its root user can come from ``connection_url``. Other plugins may have a helper with the name of its method."""

    @abstractmethod
    def is_root_user(self, username: str) -> bool:
        """Return whether this instance logs in with the password of ``username``."""


class HostedServer(DatabaseServer):
    """Implemented by an external process. Other plugins may already have helpers with the names of its methods."""

    @abstractmethod
    def stop_sharing_process(self) -> None:
        """Make future instances start a new process instead of joining this one."""

    @abstractmethod
    async def start(self) -> None:
        """Start the plugin and send it the settings, without connecting to the database."""


def is_installed(name: str) -> bool:
    """Return whether ``name`` is a built-in plugin or that of a Python package. This blocks."""
    return bool(entry_points(group="caveau.databases", name=name))


@cache
def _load_plugin_class(name: str) -> type[DatabaseServer]:
    """Load the plugin class ``name`` from its entry point. Raises InvalidRequest if there is none."""
    for entry_point in entry_points(group="caveau.databases", name=name):
        try:
            plugin_class: type[DatabaseServer] = entry_point.load()
        except ImportError as error:
            raise InvalidRequest(f"database plugin {name!r} cannot be loaded: {error}") from error
        return plugin_class
    raise InvalidRequest(f"plugin not found in the catalog: {name[:64]}")


def open_server(plugin: str, details: Mapping[str, Any], files: ServerFiles) -> DatabaseServer:
    """Create an instance of a built-in plugin. Raises InvalidRequest if the name or the settings are invalid.

    The settings can refer to ``files``, which this reads, so do not call it on the event loop.
    """
    server = _load_plugin_class(plugin)(details, files)
    if hasattr(server, "longest_name"):  # assigned by ``__init__``, so the check of the class has not seen it
        raise InvalidRequest(f"database plugin {plugin!r} must rename its attribute longest_name to max_username_bytes")
    return server
