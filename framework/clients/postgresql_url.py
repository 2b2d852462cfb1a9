"""Connects to the PostgreSQL server that a connection string names, as libpq would.

asyncpg makes each connection, and knows the parameters for users and TLS. It sends all others to the server as
settings, so this module removes those that libpq does not send. It also tries the hosts itself, because asyncpg has
one timeout for all of them, and so never gets past a host that does not respond.
"""

import asyncio
import logging
import os
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlencode

import asyncpg

from ...common.trust import without_certificate
from ..messages import NOTHING
from ..server_files import ServerFiles
from .postgresql_parameters import hosts_and_ports, invalid_url, parse_connection_string, with_defaults

_log = logging.getLogger("caveau.framework.postgresql_url")

COMMAND_TIMEOUT_SECONDS = 60.0
"""A connection that is silent for this time counts as broken."""
NOT_WRITABLE = "the database does not accept writes: is it a replica, or read-only?"
_IS_WRITABLE_SQL = "current_setting('transaction_read_only') = 'off'"
_NUMERIC_DEFAULTS = {
    "connect_timeout": 5,  # seconds for each address; 0: no limit
    "keepalives": 1,
    "keepalives_idle": 4,  # seconds
    "keepalives_interval": 2,  # seconds
    "keepalives_count": 3,
    "tcp_user_timeout": 10_000,  # milliseconds
}
"""The defaults of the numeric parameters. With them, a peer that loses power or network is detected in about ten
seconds: by keepalives on an idle connection, and by ``tcp_user_timeout`` while data is unacknowledged, because Linux
sends no keepalives then.
"""
_SOCKET_OPTIONS = {"keepalives_idle": "TCP_KEEPIDLE", "keepalives_interval": "TCP_KEEPINTVL",
            "keepalives_count": "TCP_KEEPCNT", "tcp_user_timeout": "TCP_USER_TIMEOUT"}  # fmt: skip
_FILE_PARAMS = ("sslrootcert", "sslcert", "sslkey", "sslcrl")
_IGNORED_PARAMS = {"client_encoding", "gssdelegation", "load_balance_hosts", "max_protocol_version",
                   "min_protocol_version", "sslcompression", "sslkeylogfile", "sslsni",
                   # These tune Go's drivers, pgx and pq.
                   "binary_parameters", "default_query_exec_mode", "description_cache_capacity",
                   "disable_prepared_binary_result", "min_read_buffer_size", "prefer_simple_protocol",
                   "statement_cache_capacity", "statement_cache_mode"}  # fmt: skip
_NOT_SUPPORTED: dict[str, tuple[str, ...]] = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "hostaddr": (),
    "krbspn": (),
    "replication": ("false", "off", "no", "0"),
    "require_auth": (),
    "requirepeer": (),
    "scram_client_key": (),
    "scram_server_key": (),
    "servicefile": (),
    "sslcertmode": ("disable", "allow"),
    "sslcrldir": (),
}
"""Unsupported parameters, each with the values that need no support and are therefore accepted."""
_NEXT_HOST_ERRORS = (OSError, asyncpg.CannotConnectNowError, asyncpg.PostgresConnectionError)
"""The last includes a pooler that cannot reach its database. As in libpq, a rejected login or any other error is final.
"""
VERIFIED = ("verify-ca", "verify-full")
"""The values of ``sslmode`` that require a certificate from a trusted CA."""
_SYSTEM_CA_BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
"""The system CA bundles of Debian, Red Hat, SUSE and Alpine. OpenSSL may know only a directory, but asyncpg needs a
file.
"""
NO_HOST = "local socket"
"""The ``host`` of a connection string without one: the environment of the server then decides."""


class Endpoint(NamedTuple):
    """One address of a host. ``address`` is empty for a Unix socket."""

    host: str
    port: int
    address: str


Prepare = Callable[[asyncpg.Connection, Endpoint], Awaitable[None]]


def is_login_rejected(error: BaseException) -> bool:
    """Return whether the database or a pooler has rejected the user or the password."""
    # PgBouncer uses one SQLSTATE for all of its errors, so only the message distinguishes these.
    return isinstance(error, asyncpg.InvalidAuthorizationSpecificationError) or (
        isinstance(error, asyncpg.ProtocolViolationError)
        and str(error).endswith(("authentication failed", "no such user"))
    )


async def is_true(connection: asyncpg.Connection, condition: str) -> bool:
    """Evaluate an SQL condition without a prepared statement, which would stay in a session that a pooler shares."""
    return bool(await connection.execute(f"SELECT 1 WHERE {condition}") != "SELECT 0")


class Url:
    """A parsed and validated PostgreSQL connection string."""

    def __init__(self, text: str, values: Mapping[str, str] = NOTHING, files: ServerFiles | None = None) -> None:
        """Parse ``text``, filling placeholders such as ``{{password}}`` from ``values``.

        ``files`` restricts the files that it may name, unless it comes from the server's own configuration. Raises
        InvalidRequest if it is invalid. The message never contains the password.
        """
        written = parse_connection_string(text, values)
        if files is not None:
            _check_files(written, files)
        # These three ignore the environment, so that a mount cannot learn or use the server's own credentials.
        self.host = _describe_hosts(written) if "host" in written else NO_HOST
        self.user, self.password = written.get("user", ""), written.get("password", "")
        restricted = files is not None and not files.allows_all
        params = with_defaults(written, restricted=restricted)
        self._hosts = hosts_and_ports(params)
        self._last_address = ""  # of the last connection; the first of ``_hosts`` is its host
        self._numbers = {
            name: _parse_number(name, params.pop(name, default)) for name, default in _NUMERIC_DEFAULTS.items()
        }
        fallback = params.pop("fallback_application_name", "caveau")
        self._settings = {
            "application_name": params.pop("application_name", fallback),
            "standard_conforming_strings": "on",  # otherwise, a backslash would have a meaning in quoted values
        }
        self._files = files
        self._omit_client_cert = params.get("sslcertmode") == "disable" or (restricted and "sslcert" not in written)
        if self._omit_client_cert:
            params = {name: value for name, value in params.items() if name not in ("sslcert", "sslkey")}
        _normalize_params(params, written)
        self.sslmode, self.sslrootcert = params.get("sslmode", "prefer"), params.get("sslrootcert", "")
        self._sslcrl = params.get("sslcrl", "")
        self._text = "postgres://?" + urlencode({name: params[name] for name in params.keys() - {"host", "port"}})

    @property
    def session(self) -> dict[str, str]:
        """Session settings that let the database detect a dead client, mirroring the client's socket options."""
        return {f"tcp_{name.removeprefix('tcp_')}": str(self._numbers[name]) for name in _SOCKET_OPTIONS}

    async def connect(self, prepare: Prepare | None = None, **options: Any) -> asyncpg.Connection:
        """Connect to the first address that accepts writes, starting with the one that did so last.

        ``prepare`` runs on the new connection within ``connect_timeout``, because a pooler accepts logins even if it
        has no database. ``options`` of asyncpg have priority over the URL. Raises InvalidRequest, PostgresError,
        InterfaceError and OSError.
        """
        timeout = self._numbers["connect_timeout"] or None
        failure: Exception = ConnectionError("the host has no address")
        for host, port in self._hosts:
            try:
                async with asyncio.timeout(timeout):
                    addresses = await _resolve(host, port)
            except OSError as error:
                failure = error
                continue
            for address in sorted(addresses, key=lambda address: address != self._last_address):
                try:
                    async with asyncio.timeout(timeout):
                        connection = await self._connect_if_writable(Endpoint(host, port, address), prepare, options)
                except asyncpg.TargetServerAttributeNotMatched:
                    failure = asyncpg.InterfaceError(NOT_WRITABLE)
                except _NEXT_HOST_ERRORS as error:
                    if is_login_rejected(error):
                        raise
                    failure = error
                else:
                    self._hosts = sorted(self._hosts, key=lambda other: other != (host, port))
                    self._last_address = address
                    return connection
        raise failure

    async def _connect_if_writable(
        self, endpoint: Endpoint, prepare: Prepare | None, options: Mapping[str, Any]
    ) -> asyncpg.Connection:
        connection = await self.connect_to(endpoint, **options)
        try:
            # A pooler repeats the status that it saw at its first login, even after a promotion, so only a query is
            # reliable. But a query can wait for a free session, and the timeout allows for that only with ``prepare``.
            is_assumed_writable = prepare is None and _reports_writable(connection)
            if not (is_assumed_writable or await is_true(connection, _IS_WRITABLE_SQL)):
                raise asyncpg.TargetServerAttributeNotMatched(NOT_WRITABLE)
            if prepare is not None:
                await prepare(connection, endpoint)
        except BaseException:
            connection.terminate()
            raise
        return connection

    async def connect_to(self, endpoint: Endpoint, **options: Any) -> asyncpg.Connection:
        """Log in at one address, without a timeout and whether or not it accepts writes."""
        host, port, address = endpoint
        options.setdefault("connection_class", Connection)
        replace_context = self._without_client_cert if self._omit_client_cert and "ssl" not in options else None
        try:
            return await asyncpg.connect(
                self._text,
                host=host or None,
                port=port,
                timeout=None,
                command_timeout=COMMAND_TIMEOUT_SECONDS,
                target_session_attrs="any",
                server_settings=self._settings,
                loop=_LoopProxy(address, self._set_socket_options, replace_context, self._files),
                **options,
            )
        except ssl.SSLError:  # may also be a ValueError, although nothing is wrong with the URL
            raise
        except ValueError as error:  # asyncpg's ClientConfigurationError
            raise invalid_url(str(error)) from None

    def _without_client_cert(self, context: ssl.SSLContext) -> ssl.SSLContext:
        """Return a copy of asyncpg's TLS context without a client certificate."""
        anonymous = without_certificate(context, self.sslrootcert)
        if self._sslcrl:
            anonymous.load_verify_locations(self._sslcrl)
            anonymous.verify_flags |= ssl.VERIFY_CRL_CHECK_CHAIN
        return anonymous

    def _set_socket_options(self, connection: socket.socket) -> None:
        """Apply the connection string's TCP options, such as keepalives, to a socket. Options that the platform lacks
        are skipped.
        """
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, min(self._numbers["keepalives"], 1))
        for name, option in _SOCKET_OPTIONS.items():
            if self._numbers[name] and hasattr(socket, option):
                connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), self._numbers[name])


class Connection(asyncpg.Connection):  # type: ignore[misc]
    """A connection that one task can terminate while another is using it."""

    _protocol: object

    def terminate(self) -> None:
        # asyncpg discards the protocol, so the next step of a running query would raise AttributeError. The closed
        # protocol raises InterfaceError instead, as it does when the database closes the connection.
        protocol = self._protocol
        super().terminate()
        self._protocol = protocol


class _LoopProxy:
    """A proxy for the running event loop, which is the only way to reach asyncpg's sockets.

    ``address``, unless it is empty, is the IP address to use for the host. ``prepare`` receives the socket of each new
    connection. ``replace_context`` replaces asyncpg's TLS context, which would present the certificate from the
    server's home directory or environment. ``files`` restricts Unix socket paths, however asyncpg derived them.
    """

    def __init__(
        self,
        address: str,
        prepare: Callable[[socket.socket], None],
        replace_context: Callable[[ssl.SSLContext], ssl.SSLContext] | None,
        files: ServerFiles | None,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._address = address
        self._prepare = prepare
        self._replace_context = replace_context
        self._files = files

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    async def create_connection(
        self, factory: Callable[[], asyncio.Protocol], host: str, port: int, **options: Any
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Open a TCP connection on the real event loop, with the TLS context replaced if so configured, and pass its
        socket to ``prepare``.
        """
        if options.get("ssl"):
            options["server_hostname"] = host
            if self._replace_context is not None:
                options["ssl"] = self._replace_context(options["ssl"])
        transport, protocol = await self._loop.create_connection(factory, self._address or host, port, **options)
        self._prepare(transport.get_extra_info("socket"))
        return transport, protocol

    async def create_unix_connection(
        self, factory: Callable[[], asyncio.Protocol], path: str
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Connect to a Unix socket, after checking ``path`` against the file access restrictions, if there are any."""
        if self._files is not None:
            self._files.check_url([path], {})
        return await self._loop.create_unix_connection(factory, path)

    async def start_tls(
        self, transport: asyncio.WriteTransport, protocol: asyncio.BaseProtocol, context: ssl.SSLContext, **options: Any
    ) -> asyncio.Transport | None:
        """Upgrade a connection to TLS, replacing asyncpg's context if so configured."""
        if self._replace_context is not None:
            context = self._replace_context(context)
        return await self._loop.start_tls(transport, protocol, context, **options)


def _reports_writable(connection: asyncpg.Connection) -> bool:
    """Return whether the status at login says that the database accepts writes. It needs PostgreSQL 14."""
    status = connection.get_settings()
    return all(getattr(status, name, "") == "off" for name in ("in_hot_standby", "default_transaction_read_only"))


async def _resolve(host: str, port: int) -> list[str]:
    """Return the IP addresses of a host, or one empty string for a Unix socket. Raises OSError and InvalidRequest."""
    if not host or host.startswith("/"):
        return [""]
    try:
        results = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except ValueError:
        raise invalid_url("the host name is not valid") from None
    # Only the full socket address has the zone of a link-local IPv6 address.
    return [host] if ":" in host else list(dict.fromkeys(str(result[4][0]) for result in results))


def _describe_hosts(params: Mapping[str, str]) -> str:
    """Return the hosts for messages, with their ports if the connection string has any."""
    if "port" not in params:
        return params["host"]
    return ",".join(f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in hosts_and_ports(params))


def _check_files(params: dict[str, str], files: ServerFiles) -> None:
    """Raise InvalidRequest if the parameters name something on the server that a mount may not use."""
    paths = [host for host, _ in hosts_and_ports({"host": params.get("host", "")}) if host.startswith("/")]
    paths += [params[name] for name in ("passfile", "service") if name in params]
    files.check_url(
        paths, {name: params[name] for name in _FILE_PARAMS if params.get(name) and params[name] != "system"}
    )
    if "sslcert" in params and not files.allows_all:  # otherwise, the key could come from the server's home directory
        params.setdefault("sslkey", params["sslcert"])


def _normalize_params(params: dict[str, str], written: Mapping[str, str]) -> None:
    """Validate ``params`` and translate them in place to what asyncpg understands. Raises InvalidRequest if invalid.

    ``written`` are those from the connection string itself.
    """
    if params.get("channel_binding") == "require":
        if params.get("sslmode") == "disable" and "channel_binding" not in written:
            raise invalid_url("sslmode=disable contradicts channel_binding=require in PGCHANNELBINDING or the service")
        # asyncpg has no channel binding. A verified certificate prevents the same man-in-the-middle attacks.
        del params["channel_binding"]
        params["sslmode"] = "verify-full"
        _log.warning("channel binding is not supported, so channel_binding=require means sslmode=verify-full")
    if "hostaddr" not in written and params.pop("hostaddr", ""):
        _log.warning("hostaddr in PGHOSTADDR or the service is not supported, and has no effect")
    for name, harmless in _NOT_SUPPORTED.items():
        if name in params and params.pop(name) not in harmless:
            hint = f", only {' and '.join(harmless)}" if harmless else ""
            raise invalid_url(f"{name} is not supported{hint}")
    for name in sorted(_IGNORED_PARAMS & params.keys()):
        del params[name]
        _log.info("%s in the connection_url has no effect", name)
    if params.get("sslmode") in VERIFIED and not os.path.exists(os.path.expanduser("~/.postgresql/root.crt")):
        params.setdefault("sslrootcert", "system")  # libpq would reject this, but Go's clients accept it
    if params.get("sslrootcert") == "system":
        files = (ssl.get_default_verify_paths().cafile, *_SYSTEM_CA_BUNDLES)
        params["sslrootcert"] = next((file for file in files if file and os.path.exists(file)), "system")
        params.setdefault("sslmode", "verify-full")
    for name in _FILE_PARAMS:
        if name in params:
            try:
                Path(params[name]).open("rb").close()
            except OSError as error:
                if name in written or params.get("sslmode") in VERIFIED:
                    raise invalid_url(f"{name}: {params[name]} cannot be read: {error.strerror}") from None
                del params[name]  # the environment can name files for other connections


def _parse_number(name: str, value: str | int) -> int:
    """Parse the connection parameter ``name`` as a non-negative integer of at most nine digits, and reject the URL
    otherwise.
    """
    text = str(value)
    if not text.isascii() or not text.isdigit() or len(text) > 9:
        raise invalid_url(f"{name} must be a number, not {text!r}")
    return int(text)
