"""PostgreSQL: ``postgresql-database-plugin``."""

import asyncio
import contextlib
import csv
import io
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from functools import partial
from typing import Annotated, Any, override

import asyncpg

from ....common.errors import InvalidRequest
from ....common.trust import read_certificates
from ....framework import Field
from ....framework.clients.postgresql_url import NO_HOST, VERIFIED, Connection, Url, is_login_rejected
from ....framework.server_files import NO_FILES, ServerFiles
from ....framework.wire import parse_duration
from ...client_tls import load_client_certificate, tls_context
from . import NO_CREDENTIAL, Credential, DatabaseFailed, Refused, UrlServer
from .connection_pool import ConnectionPool
from .postgresql_passwords import accepts_hash, scram_hash
from .postgresql_revocation import SAFE_SEARCH_PATH, LockTimeout, Revocation, limits_lock_wait
from .root_user import RootSettings, RootUser, change_password
from .statements import decode_statements, fill_placeholders, placeholder_values, redact_secret

_DRIVER_ERRORS = (asyncpg.PostgresError, asyncpg.InterfaceError, OSError, TimeoutError)
_REJECTION_ERRORS = (
    asyncpg.SyntaxOrAccessError, asyncpg.DataError, asyncpg.IntegrityConstraintViolationError,
    asyncpg.FeatureNotSupportedError, asyncpg.PLPGSQLError,
)  # fmt: skip
# the first: "tuple concurrently updated"
_CONFLICT_ERRORS = (asyncpg.InternalServerError, asyncpg.DeadlockDetectedError)
_MAX_ATTEMPTS = 10
_NO_LOCK = contextlib.nullcontext()
_DEFAULT_CONNECTIONS = 4  # if no number is set

_EXTEND = ("""ALTER ROLE "{{name}}" VALID UNTIL '{{expiration}}'""",)
_SET_PASSWORD = ("""ALTER ROLE "{{name}}" WITH PASSWORD '{{password}}'""",)
_ROTATION_HINT = "check root_rotation_statements; PgBouncer needs auth_query to learn new passwords"
_HASH_HINT = "if the database does not accept password hashes, set password_authentication=password on the connection"
_USES_SCRAM = "SELECT 1 WHERE pg_catalog.current_setting('password_encryption') OPERATOR(pg_catalog.=) 'scram-sha-256'"
_STANDBYS = (
    "SELECT pid FROM pg_stat_replication EXCEPT SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical'"
)
_KEPT_ROLES = (
    "these revoked PostgreSQL users own objects, so they stay as disabled roles, which can break pg_dump and GRANT ON "
    "ALL TABLES (review the objects, and then run REASSIGN OWNED, DROP OWNED and DROP ROLE as a superuser)"
)
_RESET = "SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; DISCARD TEMP"
"""Resets any session state that the statements have changed, such as the current role."""
_EXISTS = "SELECT 1 FROM pg_catalog.pg_roles WHERE rolname OPERATOR(pg_catalog.=) '{{name}}'"


class _Conflict(DatabaseFailed):
    """The statements had no effect because of a conflict with a concurrent transaction."""


class Session(Connection):
    """A connection without prepared statements, which PgBouncer does not support in its transaction mode."""

    async def fetch_column(self, query: str) -> list[str]:
        """Return the first column of a query as text, without nulls."""
        output = io.BytesIO()  # COPY is the only statement whose rows asyncpg reads without preparing it.
        await self.copy_from_query(query, output=output, format="csv")
        return [row[0] for row in csv.reader(io.StringIO(output.getvalue().decode())) if row]

    async def fetchval(self, query: str) -> Any:
        """Return the first value of a query as a string or bool, or None."""
        value = next(iter(await self.fetch_column(query)), None)
        return {"t": True, "f": False}.get(str(value), value)


class Settings(RootSettings):
    connection_url: Annotated[str, Field("URL of the database, with {{username}} and {{password}}.")] = ""
    tls_ca: Annotated[str, Field("CA certificates of the server, in PEM.")] = ""
    tls_certificate: Annotated[str, Field("Certificate of the root user, in PEM.")] = ""
    private_key: Annotated[str, Field("The certificate's private key, in PEM.", sensitive=True)] = ""
    auth_type: Annotated[str, Field("Not supported.")] = ""
    self_managed: Annotated[
        bool, Field("If true, no root user is used: each static role's user logs in and rotates its own password.")
    ] = False
    password_authentication: Annotated[
        str,
        Field(
            "How new passwords are sent: scram-sha-256 (as hashes) or password (as plain text, which the database may "
            "log). By default, they are hashed if the database's password_encryption is scram-sha-256.",
            choices=("", "password", "scram-sha-256"),
        ),
    ] = ""


class PostgreSql(UrlServer):
    """Manages the users of a PostgreSQL server. Its roles apply to all databases of the server."""

    settings = Settings
    credential_types = frozenset({"password", "client_certificate"})
    confirms_disconnection = True
    max_username_bytes = 63
    username_template = (
        '{{printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time)'
        " | truncate 63}}"
    )

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        if not settings.connection_url:
            raise InvalidRequest("connection_url cannot be empty")
        if settings.auth_type:
            raise InvalidRequest(f"auth_type {settings.auth_type[:64]!r} is not supported")
        self._url = Url(settings.connection_url, {"username": settings.username, "password": settings.password}, files)
        if self._url.host == NO_HOST:
            raise InvalidRequest(
                "connection_url: must contain the host of the database, or the directory of its socket"
            )
        user = (self._url.user, self._url.password) if self._url.user else (settings.username, settings.password)
        self._root = RootUser(*user)
        if not self._root.name:
            raise InvalidRequest("connection_url: must contain a user: postgres://{{username}}:{{password}}@HOST/DB")
        self._options: dict[str, Any] = {"connection_class": Session}
        if settings.tls_ca or settings.tls_certificate or settings.private_key:
            self._options["ssl"] = _build_tls_context(settings, self._url)
        self._password_authentication = settings.password_authentication
        size = settings.max_open_connections if settings.max_open_connections > 0 else _DEFAULT_CONNECTIONS
        idle = max(settings.max_idle_connections, 0) if settings.max_idle_connections else None
        try:
            lifetime = parse_duration(settings.max_connection_lifetime)
        except ValueError as error:
            raise InvalidRequest(f"max_connection_lifetime: {error}") from None
        self._pool = ConnectionPool(size, idle, lifetime)
        # PostgreSQL cannot change the privileges on a table in two concurrent transactions. Statements that have had
        # such a conflict get a lock here, and from then on run for one user at a time.
        self._statement_locks: dict[tuple[str, ...], contextlib.AbstractAsyncContextManager[None]] = {}

    @override
    def is_root_user(self, username: str) -> bool:
        # With trust, peer or certificate authentication, a new password does not affect the connection.
        return username == self._root.name and bool(self._root.password)

    @override
    async def verify(self) -> None:
        async with self._session():
            pass

    @override
    async def exists(self, username: str) -> bool:
        """Return whether PostgreSQL has a role named ``username``. Raises InvalidRequest if the name is so long that it
        would be truncated.
        """
        if len(username.encode()) > self.max_username_bytes:  # the database would truncate it, and not find this name
            raise InvalidRequest(f"PostgreSQL names must be at most {self.max_username_bytes} bytes long")
        return await self._has_role(username)

    async def _has_role(self, username: str) -> bool:
        async with self._session() as session:
            # "SELECT" and the number of rows
            status: str = await session.execute(fill_placeholders(_EXISTS, {"name": username}))
        return status != "SELECT 0"

    @override
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Return whether PostgreSQL accepts the password ``secret`` for the user, even if the user may not connect to
        this database. Raises DatabaseFailed for errors other than a rejected login.
        """
        login: dict[str, Any] = {"user": username, "password": secret}
        try:
            session = await self._url.connect(**self._options | login)
        except asyncpg.InsufficientPrivilegeError:  # the password is right, but the user may not use this database
            return True
        except _DRIVER_ERRORS as error:
            if is_login_rejected(error):
                return False
            raise DatabaseFailed(self._format_error(error)) from None
        session.terminate()
        return True

    @override
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        await self._run(statements, username, credential, expiration)

    @override
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        await self._run(statements or _EXTEND, username, expiration=expiration)

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        """Revoke the user with ``statements``, or in the default way. Does nothing if the user does not exist."""
        if not await self._has_role(username):
            return
        revocation = Revocation(username, self._execute, self._query)
        if statements:
            await revocation.run_custom(partial(self._run, username=username), statements)
        elif not await revocation.run_default():
            await self.report_leftover(_KEPT_ROLES, username)

    @override
    async def drop_and_disconnect(self, statements: Sequence[str], username: str) -> bool:
        """Close the sessions first, because those of a dropped role no longer have a name."""
        is_closed = True
        if await self._has_role(username):
            try:
                await Revocation(username, self._execute, self._query).lock_out()
            except Refused:  # After any other failure, the retry of the revocation can still find the sessions.
                is_closed = False
        await self.drop(statements, username)
        return is_closed

    @override
    async def has_replicas(self) -> bool:
        try:
            return bool(await self._query(_STANDBYS))
        except Refused:  # The root user may not see them.
            return True

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Set a user's password with ``statements``, or with the default statement. For the root user, later
        connections use the new password.
        """
        change = partial(self._run, statements or _SET_PASSWORD, username)
        root = self._root.name, self._root.password
        async with self._root.track_rotation(username, credential.password):
            await change_password(self, root, username, credential, change, _ROTATION_HINT)

    @override
    async def close(self) -> None:
        await self._pool.close()

    async def _run(
        self,
        statements: Sequence[str],
        username: str,
        credential: Credential = NO_CREDENTIAL,
        expiration: float = 0.0,
    ) -> None:
        """Fill in the placeholders of the statements and run them in one transaction."""
        values = placeholder_values(username, credential, expiration)
        decoded = decode_statements(statements)
        is_hashed = bool(credential.password) and await self._should_hash(decoded)
        if is_hashed:
            values["password"] = scram_hash(credential.password)
        filled = [fill_placeholders(statement, values) for statement in decoded]
        try:
            await self._execute(filled, tuple(statements), values.get("password", ""))
        except DatabaseFailed as error:
            # Neon and password checkers need the plain text, and have no SQLSTATE in common.
            if is_hashed and "password" in str(error).lower():
                raise type(error)(f"{error}; {_HASH_HINT}") from None
            raise

    async def _should_hash(self, statements: Sequence[str]) -> bool:
        """Unless the connection chooses, send a hash only if the database would store the same kind of hash anyway."""
        if self._password_authentication:
            return self._password_authentication == "scram-sha-256"
        if not accepts_hash(statements):
            return False
        try:
            async with self._session() as session:
                status: str = await session.execute(_USES_SCRAM)
        except Refused:  # Some compatible databases lack the setting.
            return False
        return status == "SELECT 1"

    async def _execute(self, statements: Sequence[str], lock_key: tuple[str, ...], secret: str = "") -> None:
        """Run statements in one transaction. After a conflict, retry, and serialize the calls with ``lock_key``."""
        filled = list(statements) or [""]
        # A user can lock its own role and then renew its lease repeatedly. That must leave a connection to lock it out.
        may_block = not limits_lock_wait(filled[0])
        # BEGIN and COMMIT are sent with the first and the last statement, which halves the time. Two of the operator's
        # statements are never sent together: unbalanced quotes in one would allow injection through the other's values.
        filled[0] = f"BEGIN; {filled[0]}"
        filled[-1] += f"\n; COMMIT; {_RESET}"  # on its own line, because a statement can end with a comment
        for attempts_left in reversed(range(_MAX_ATTEMPTS)):
            try:
                async with (
                    self._statement_locks.get(lock_key, _NO_LOCK),
                    self._session(secret, may_block=may_block) as session,
                ):
                    for statement in filled:
                        await session.execute(statement)
                return
            except _Conflict:
                if not attempts_left:
                    raise
                self._statement_locks.setdefault(lock_key, asyncio.Lock())

    async def _query(self, query: str) -> list[str]:
        """Return the first column of a query of the system catalogs."""
        async with self._session() as session:
            await session.execute(f"BEGIN; {SAFE_SEARCH_PATH}")
            column: list[str] = await session.fetch_column(query)
            await session.execute("COMMIT")
        return column

    @contextlib.asynccontextmanager
    async def _session(self, secret: str = "", *, may_block: bool = False) -> AsyncIterator[Any]:
        """Yield a pooled connection of the root user, and convert driver errors, redacting ``secret`` from them."""
        try:
            async with self._pool.acquire(self._connect, may_block=may_block) as session:
                yield session
        except (asyncpg.LockNotAvailableError, asyncpg.QueryCanceledError) as error:
            raise LockTimeout(self._format_error(error, secret)) from None
        except _DRIVER_ERRORS as error:
            error_type = _Conflict if isinstance(error, _CONFLICT_ERRORS) else DatabaseFailed
            raise (Refused if isinstance(error, _REJECTION_ERRORS) else error_type)(
                self._format_error(error, secret)
            ) from None

    async def _connect(self) -> Any:
        """Open and return an asyncpg connection as the root user."""
        # Without a password, asyncpg would look for one in the server's environment and home directory.
        return await self._root.run(
            lambda user, password: self._url.connect(**self._options, user=user, password=password),
            is_login_rejected,
        )

    def _format_error(self, error: BaseException, secret: str = "") -> str:
        """Return a one-line message with the SQLSTATE for a driver error, with ``secret`` redacted."""
        state = getattr(error, "sqlstate", None)
        text = str(getattr(error, "message", None) or error).partition("\n")[0] or type(error).__name__
        if isinstance(error, TimeoutError):
            text = "timed out"
        return f"PostgreSQL at {self._url.host}: {redact_secret(text, secret)}" + (
            f" (SQLSTATE {state})" if state else ""
        )


def _build_tls_context(settings: Settings, url: Url) -> ssl.SSLContext:
    """Return a TLS context with the certificates in the settings. Raises InvalidRequest if they are invalid."""
    trusted = settings.tls_ca or (read_certificates(url.sslrootcert) if url.sslrootcert else "")
    context = tls_context(trusted, "tls_ca", insecure=not settings.tls_ca and url.sslmode not in VERIFIED)
    if url.sslmode == "verify-ca":
        context.check_hostname = False
    if settings.tls_certificate or settings.private_key:
        load_client_certificate(
            context, f"{settings.tls_certificate}\n{settings.private_key}", "tls_certificate and private_key"
        )
    return context
