"""MySQL and MariaDB: ``mysql-database-plugin``, and the plugins for Aurora, RDS and versions before 5.7."""

import asyncio
import logging
import re
import ssl
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Annotated, Any, NoReturn, override
from urllib.parse import parse_qsl

import pymysql

from ....common.errors import InvalidRequest
from ....framework import Field
from ....framework.messages import Advice
from ....framework.server_files import NO_FILES, ServerFiles
from ....framework.wire import parse_duration
from ...client_tls import load_client_certificate, tls_context
from . import NO_CREDENTIAL, Credential, DatabaseFailed, Refused
from .blocking import BlockingServer
from .root_user import RootSettings
from .statements import MYSQL, decode_statements, fill_placeholders, placeholder_values, redact_secret, sql_quote

_log = logging.getLogger(__name__)

_CONNECT_TIMEOUT_SECONDS, _RESPONSE_TIMEOUT_SECONDS = 5, 50
_ADDRESS = re.compile(r"(?P<user>[^:]*)(?::(?P<password>.*))?@(?P<network>tcp|unix)?(?:\((?P<address>[^()]*)\))?/"
                      r"(?P<database>[^?/]*)(?:\?(?P<query>.*))?", re.DOTALL)  # fmt: skip
_HOST = re.compile(r"\[?(?P<host>[^]]*?)\]?(?::(?P<port>\d{1,5}))?")
_IGNORED_PARAMETERS = {
    "allowAllFiles", "allowCleartextPasswords", "allowFallbackToPlaintext", "allowNativePasswords", "allowOldPasswords",
    "charset", "checkConnLiveness", "clientFoundRows", "collation", "columnsWithAlias", "compress",
    "connectionAttributes", "interpolateParams", "loc", "maxAllowedPacket", "multiStatements", "parseTime",
    "readTimeout", "rejectReadOnly", "timeTruncate", "timeout", "writeTimeout",
}  # fmt: skip
"""Parameters of the Go driver that Vault uses, most of which are ignored here. That driver treats any other parameter
as a session variable.
"""
_CLEARTEXT_LOGIN_METHODS = ("mysql_clear_password", "dialog")
_NATIVE_PASSWORDS_WARNING = "allowNativePasswords=false has no effect: use tls=true to protect the password"
_TLS_MODES = {**dict.fromkeys(("1", "true"), "true"), **dict.fromkeys(("0", "false"), "false"),
        **{name: name for name in ("", "skip-verify", "preferred")}}  # fmt: skip
_NO_TLS = pymysql.constants.CR.CR_SSL_CONNECTION_ERROR  # the server does not support it
_REJECTION_ERRORS = (pymysql.ProgrammingError, pymysql.DataError, pymysql.IntegrityError, pymysql.NotSupportedError)
_REJECTION_CODES = {1044, 1094, 1095, 1109, 1142, 1143, 1227, 1370, 1396, 1524, 1644, 1819}
"""Error codes that are also definite rejections: missing privileges, tables, users, sessions or plugins, a procedure's
SIGNAL, and password policy violations.
"""
_DEADLOCK, _MAX_ATTEMPTS = 1213, 5  # Deadlocks also occur between the nodes of a Galera cluster.
_LOGIN_REJECTED_CODES = {1044, 1045, 1698, 1862, 3118, 4151}  # wrong password, locked or expired
_NO_FREE_CONNECTION_CODES = {1040, 1203, 1226}  # the limits of the server and of the root user
_MAX_IDLE_SECONDS = 365 * 86400  # the maximum of wait_timeout
_EXIT_POLLS, _EXIT_POLL_SECONDS = 20, 0.1
_DISABLE_BACKSLASH_ESCAPES = "SET SESSION sql_mode = CONCAT_WS(',', @@sql_mode, 'NO_BACKSLASH_ESCAPES')"


class Settings(RootSettings):
    connection_url: Annotated[str, Field("Address: {{username}}:{{password}}@tcp(HOST:3306)/")] = ""
    tls_ca: Annotated[str, Field("CA certificates of the server, in PEM.")] = ""
    tls_skip_verify: Annotated[bool, Field("If true, skip verification of the server's TLS certificate.")] = False
    tls_server_name: Annotated[str, Field("The name in the server's certificate, if it is not the host.")] = ""
    tls_certificate_key: Annotated[
        str, Field("Certificate and private key of the root user, in PEM.", sensitive=True)
    ] = ""
    auth_type: Annotated[str, Field("Not supported.")] = ""


def _reject_cleartext_login(connection: object) -> NoReturn:
    raise pymysql.OperationalError(
        pymysql.constants.CR.CR_AUTH_PLUGIN_CANNOT_LOAD,
        "the database requests the password in clear text: set allowCleartextPasswords=true in connection_url, or "
        "omit that parameter and use tls=true",
    )


class MySql(BlockingServer):
    """Manages the users of a MySQL or MariaDB server."""

    settings = Settings
    confirms_disconnection = True
    driver_errors = (pymysql.Error, OSError, ValueError)  # ValueError: the host name is invalid.
    rotation_statements = ("ALTER USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'",)
    credential_types = frozenset({"password", "client_certificate"})
    username_template = (
        '{{printf "v-%s-%s-%s-%s" (.DisplayName | truncate 10) (.RoleName | truncate 10) (random 20) (unix_time)'
        " | truncate 32}}"
    )

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        if not settings.connection_url:
            raise InvalidRequest("connection_url cannot be empty")
        if settings.auth_type:
            raise InvalidRequest(f"auth_type {settings.auth_type[:64]!r} is not supported")
        match = _ADDRESS.fullmatch(settings.connection_url)
        if match is None:
            raise InvalidRequest("connection_url must have the form {{username}}:{{password}}@tcp(HOST:3306)/")
        # Users can take all of the database's connections, so one stays open for their revocation.
        self._keeps_reserve = settings.max_idle_connections >= 0 and settings.max_open_connections != 1
        self._reserve: pymysql.Connection[Any] | None = None
        self._reserve_lock, self._reserve_seconds = threading.Lock(), _MAX_IDLE_SECONDS
        with suppress(ValueError):  # Stored connections have never been validated.
            self._reserve_seconds = int(parse_duration(settings.max_connection_lifetime)) or _MAX_IDLE_SECONDS
        self.prepare(settings, match["user"], match["password"] or "", reserved=self._keeps_reserve)
        self._address_options, self._name = _parse_address(match["network"], match["address"], files)
        self._database, parameters = match["database"], dict(parse_qsl(match["query"] or ""))
        self._tls, self._needs_tls = _build_tls_context(settings, parameters.pop("tls", ""))
        self._init_command = _build_init_command(parameters)
        disabled = {name for name, value in parameters.items() if value.lower() in ("0", "false")}
        self._cleartext_with_tls = "allowCleartextPasswords" not in disabled
        self._cleartext_without_tls = self._cleartext_with_tls and (
            match["network"] == "unix" or parameters.get("allowCleartextPasswords", "").lower() in ("1", "true")
        )
        if "allowNativePasswords" in disabled:  # PyMySQL uses that method in its first packet, and has no hook there.
            self.warnings = [Advice(f"connection_url: {_NATIVE_PASSWORDS_WARNING}")]
            _log.warning("%s: %s", self._name, _NATIVE_PASSWORDS_WARNING)  # most clients receive no advice

    @override
    async def verify(self) -> None:
        await self._run(())

    @override
    async def exists(self, username: str) -> bool:
        return bool(await self._accounts(username))

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Set a user's credential. For the root user without custom ``statements``, change only the ``user@host``
        account that this connection is logged in as.
        """
        if username == self.root.name and not statements:
            # There can be several accounts with this name, each for another host, and with a password of its own.
            # MariaDB accepts ALTER USER CURRENT_USER(), but does nothing.
            [(account,)] = await self._run(["SELECT CURRENT_USER()"])
            host = sql_quote(account.rpartition("@")[2], "'")
            statements = [f"ALTER USER '{{{{name}}}}'@{host} IDENTIFIED BY '{{{{password}}}}'"]
        await super().set_credential(statements, username, credential)

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        """Run the revocation ``statements`` or, if there are none, drop the user's accounts for all hosts. Does nothing
        if the user does not exist. If that fails, the user is locked out before the error is raised.
        """
        try:
            accounts = await self._accounts(username)
        except Refused:  # Assume the usual host '%'. If the user has another one, the database rejects the statement.
            accounts = [f"{sql_quote(username, chr(39))}@'%'"]
        if not accounts:
            return
        try:
            if statements:
                await self.run_statements(statements, username)
            else:
                await self._run([f"DROP USER {', '.join(accounts)}"])
        except DatabaseFailed, InvalidRequest:  # For example, MySQL does not drop the definer of a view.
            await self._lock_out(username, ", ".join(accounts), revoke=not statements)
            raise

    @override
    async def drop_and_disconnect(self, statements: Sequence[str], username: str) -> bool:
        await self.drop(statements, username)  # first, so that the user cannot reconnect
        with suppress(DatabaseFailed):
            # This needs PROCESS, without which the process list silently omits the sessions of other users.
            await self._run(["SELECT 1 FROM information_schema.innodb_trx LIMIT 1"])
            for _ in range(_EXIT_POLLS):
                await self._close_sessions(username)
                if not await self._sessions(username):
                    return True
                await asyncio.sleep(_EXIT_POLL_SECONDS)
        return False

    @override
    async def close(self) -> None:
        self._keeps_reserve = False
        if self._reserve is not None:
            await asyncio.to_thread(self._replace_reserve, None)

    async def _lock_out(self, username: str, accounts: str, *, revoke: bool) -> None:
        """Lock a user's accounts, and close its sessions if the root user may.

        ``revoke`` also removes its privileges, after which a retry of an operator's own REVOKE would always fail.
        """
        await self._close_sessions(username)  # A query of the grant tables blocks all changes to accounts.
        revocations = [f"REVOKE ALL PRIVILEGES, GRANT OPTION FROM {accounts}"] if revoke else []
        for statement in (f"ALTER USER {accounts} ACCOUNT LOCK", *revocations):
            try:
                await self._run([statement])
            except DatabaseFailed as error:
                _log.warning("failed to disable the user %r: %s", username, error)
        await self._close_sessions(username)

    async def _sessions(self, username: str) -> Sequence[Any]:
        user = f"BINARY {sql_quote(username, chr(39))}"
        listed = f"SELECT id FROM information_schema.processlist WHERE user = {user}"  # noqa: S608
        # The process list attributes a session to the definer of the routine that it is running.
        threads = f"SELECT processlist_id FROM performance_schema.threads WHERE processlist_user = {user}"  # noqa: S608
        with suppress(Refused):
            return await self._run([f"{listed} UNION {threads}"])
        return await self._run([listed])

    async def _close_sessions(self, username: str) -> None:
        with suppress(DatabaseFailed):
            for (session,) in await self._sessions(username):
                with suppress(DatabaseFailed):  # It has closed, or the root user lacks the privilege.
                    await self._run([f"KILL {int(session)}"])

    async def _accounts(self, username: str) -> list[str]:
        """Return the quoted ``'user'@'host'`` accounts of a user. Raises Refused if the root user may not list them."""
        user = sql_quote(username, "'")
        try:
            hosts = await self._run([f"SELECT host FROM mysql.user WHERE user = {user}"], keep=True)  # noqa: S608
        except Refused as refused:  # MySQL, but not MariaDB, also lists them for anyone who may create users.
            try:
                query = f"SELECT host FROM information_schema.user_attributes WHERE user = {user}"  # noqa: S608
                hosts = await self._run([query])
            except Refused:
                raise refused from None
        return [f"{user}@{sql_quote(host, chr(39))}" for (host,) in hosts]

    @override
    async def log_in(self, username: str, password: str) -> None:
        loop = asyncio.get_running_loop()
        await loop.run_in_executor(self.threads, lambda: self._connect(username, password, "").close())

    @override
    async def run_statements(
        self,
        statements: Sequence[str],
        username: str,
        credential: Credential = NO_CREDENTIAL,
        expiration: float = 0.0,
    ) -> None:
        """Fill in the username, credential and expiration placeholders of the SQL statements, and execute them."""
        values = placeholder_values(username, credential, expiration)
        if credential.subject:
            values["subject"] = f"/CN={username}"  # the notation of REQUIRE SUBJECT
        await self._run(
            [fill_placeholders(statement, values, MYSQL) for statement in decode_statements(statements)],
            credential.password,
        )

    async def _run(self, statements: Sequence[str], secret: str = "", *, keep: bool = False) -> Sequence[Any]:
        """Run statements as the root user, and return the rows of the last one. ``secret`` is redacted from errors.

        With ``keep``, the connection becomes the reserve, so the statements must not change the session's state.
        """
        execute = partial(self._execute_blocking, statements=statements, keep=keep)
        return await self.run_as_root(
            partial(asyncio.get_running_loop().run_in_executor, self.threads, execute), secret
        )

    @contextmanager
    def _root_connection(self, user: str, password: str, *, keep: bool) -> Iterator[pymysql.Connection[Any]]:
        """Yield a new connection, or the reserve if the database has no other. Blocks."""
        try:
            connection = self._connect(user, password, self._database)
        except pymysql.OperationalError as error:
            with self._reserve_lock:
                if error.args[0] not in _NO_FREE_CONNECTION_CODES or self._reserve is None or not self._reserve.open:
                    raise
                yield self._reserve
            return
        try:
            yield connection
        finally:
            if keep and self._keeps_reserve and self._prepare_reserve(connection):
                self._replace_reserve(connection)
            else:
                connection.close()

    def _prepare_reserve(self, connection: pymysql.Connection[Any]) -> bool:
        """Return whether the connection can stay open. It must not be the only one that the root user may have."""
        with suppress(pymysql.Error), connection.cursor() as cursor:
            cursor.execute("SELECT @@max_user_connections")
            if cursor.fetchone() == (1,):
                return False
            cursor.execute(f"SET SESSION wait_timeout = {self._reserve_seconds}")
        return bool(connection.open)

    def _replace_reserve(self, connection: pymysql.Connection[Any] | None) -> None:
        with self._reserve_lock:
            old, self._reserve = self._reserve, connection
        if old is not None:
            old.close()

    def _execute_blocking(self, user: str, password: str, statements: Sequence[str], keep: bool) -> Sequence[Any]:
        """Execute statements, and return the rows of the last one. Blocks."""
        rows: Sequence[Any] = ()
        with self._root_connection(user, password, keep=keep) as connection, connection.cursor() as cursor:
            try:
                if statements:
                    cursor.execute(_DISABLE_BACKSLASH_ESCAPES)
                for statement in statements:
                    _execute(cursor, statement)
                    rows = cursor.fetchall()
                    while cursor.nextset():  # otherwise errors of later statements are not reported
                        rows = cursor.fetchall()
            except pymysql.Error as error:
                # Kill the session: a statement that timed out, say during a backup, could otherwise take effect later.
                if not self.is_statement_rejected(error):
                    with suppress(*self.driver_errors), self._connect(user, password, "") as other:
                        other.query(f"KILL {connection.thread_id()}")
                raise
        return rows

    def _connect(self, user: str, password: str, database: str) -> pymysql.Connection[Any]:
        """Open a connection, falling back to plaintext if TLS is optional and the server does not support it."""
        connect = partial(
            pymysql.connect,
            **self._address_options,
            user=user,
            password=password.encode(),  # type str would become Latin-1
            database=database or None,
            charset="utf8mb4",
            autocommit=True,
            init_command=self._init_command,
            connect_timeout=_CONNECT_TIMEOUT_SECONDS,
            read_timeout=_RESPONSE_TIMEOUT_SECONDS,
            write_timeout=_RESPONSE_TIMEOUT_SECONDS,
            client_flag=pymysql.constants.CLIENT.MULTI_STATEMENTS,
        )
        no_cleartext = dict.fromkeys(_CLEARTEXT_LOGIN_METHODS, _reject_cleartext_login)
        if self._tls:
            try:
                return connect(ssl=self._tls, auth_plugin_map={} if self._cleartext_with_tls else no_cleartext)
            except pymysql.OperationalError as error:
                if self._needs_tls or error.args[0] != _NO_TLS:
                    raise
        return connect(ssl_disabled=True, auth_plugin_map={} if self._cleartext_without_tls else no_cleartext)

    @override
    def is_login_rejected(self, error: Exception) -> bool:
        return isinstance(error, pymysql.OperationalError) and error.args[0] in _LOGIN_REJECTED_CODES

    @override
    def is_statement_rejected(self, error: Exception) -> bool:
        """Return whether a driver error means that MySQL rejected the statement, as opposed to a failure with an
        unknown outcome.
        """
        return isinstance(error, _REJECTION_ERRORS) or (
            isinstance(error, pymysql.Error) and error.args[0] in _REJECTION_CODES
        )

    @override
    def format_error(self, error: Exception, secret: str = "") -> str:
        """Return a one-line message for a driver error, with the server's name and the error code, and with ``secret``
        redacted.
        """
        text = (
            redact_secret(str(error.args[-1] if error.args else error), secret).partition("\n")[0]
            or type(error).__name__
        )
        code = f" (error {error.args[0]})" if len(error.args) > 1 else ""
        return f"MySQL at {self._name}: {text}{code}"


def _execute(cursor: pymysql.cursors.Cursor, statement: str) -> None:
    """Execute a statement, and retry it after a deadlock."""
    for attempts_left in reversed(range(_MAX_ATTEMPTS)):
        try:
            cursor.execute(statement)
            return
        except pymysql.OperationalError as error:
            if not attempts_left or error.args[0] != _DEADLOCK:
                raise


class LegacyMySql(MySql):
    """The plugin for old MySQL servers, whose usernames have at most 16 characters."""

    username_template = '{{printf "v-%s-%s" (.RoleName | truncate 4) (random 20) | truncate 16}}'


def _parse_address(network: str | None, address: str | None, files: ServerFiles) -> tuple[dict[str, Any], str]:
    """Return the driver arguments for a TCP address or Unix socket, and its display name for error messages.

    Raises InvalidRequest if the address is invalid or not allowed.
    """
    if network == "unix":
        path = address or "/tmp/mysql.sock"  # noqa: S108 - MySQL's default
        files.check_url([path], {})
        return {"unix_socket": path}, path
    match = _HOST.fullmatch(address or "127.0.0.1")
    if match is None or not match["host"]:
        raise InvalidRequest("connection_url must have the form {{username}}:{{password}}@tcp(HOST:3306)/")
    host, port = match["host"], int(match["port"] or 3306)
    if port > 65535:
        raise InvalidRequest("connection_url: the port must be at most 65535")
    return {"host": host, "port": port}, f"{host}:{port}"


def _build_init_command(parameters: Mapping[str, str]) -> str | None:
    """Return a SET statement for the session variables among the URL parameters, or None if there are none.

    Raises InvalidRequest if a variable name is invalid.
    """
    variables = {name: value for name, value in parameters.items() if name not in _IGNORED_PARAMETERS}
    if invalid_names := [name for name in variables if not re.fullmatch(r"\w+", name)]:
        raise InvalidRequest(f"connection_url: the parameter {invalid_names[0][:64]!r} is not supported")
    return "SET " + ", ".join(f"{name} = {value}" for name, value in variables.items()) if variables else None


def _build_tls_context(settings: Settings, mode: str) -> tuple[ssl.SSLContext | None, bool]:
    """Return the TLS context (None if TLS is off) and whether TLS is required. ``mode`` is the URL's ``tls`` value.

    The context is created once, because that is the slowest part of connecting. Raises InvalidRequest if the TLS
    settings are invalid.
    """
    if mode.lower() not in _TLS_MODES:
        raise InvalidRequest("connection_url: tls must be true, false, preferred or skip-verify; or set tls_ca")
    mode = _TLS_MODES[mode.lower()]
    required = bool(settings.tls_ca or settings.tls_certificate_key) or mode in ("true", "skip-verify")
    if not required and mode == "false":
        return None, False
    insecure = not required or settings.tls_skip_verify or mode == "skip-verify"
    context = tls_context(settings.tls_ca, "tls_ca", insecure=insecure)
    if settings.tls_certificate_key:
        load_client_certificate(context, settings.tls_certificate_key, "tls_certificate_key")
    if settings.tls_server_name:  # The driver can only verify the certificate against the host.
        wrap = context.wrap_socket
        setattr(context, "wrap_socket", lambda sock, **_: wrap(sock, server_hostname=settings.tls_server_name))  # noqa: B010
    return context, required
