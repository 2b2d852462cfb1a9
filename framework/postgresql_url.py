"""PostgreSQL connection strings, with libpq's parameters: https://www.postgresql.org/docs/current/libpq-connect.html

They are URLs, or keyword/value strings such as ``host=db user=app password=secret dbname=shop``. No available library
parses both: asyncpg and SQLAlchemy reject the second form, and SQLAlchemy also rejects a port per host.

asyncpg knows the parameters for hosts, users and TLS. It sends all others to the server as settings, and the server
rejects a connection with an unknown setting. This module therefore removes the parameters that libpq does not send
either.
"""

from __future__ import annotations

import asyncio
import logging
import os
import re
import socket
import ssl
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

import asyncpg

from .errors import InvalidRequest
from .messages import NOTHING
from .server_files import ServerFiles
from .trust import without_certificate

_log = logging.getLogger(__name__)

_COMMAND_TIMEOUT_SECONDS = 60.0  # a connection that is silent for this time counts as broken
_NUMERIC_DEFAULTS = {
    "connect_timeout": 5,  # seconds; 0: no limit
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
                   "min_protocol_version", "sslcompression", "sslkeylogfile", "sslsni"}  # fmt: skip
_NOT_SUPPORTED: dict[str, tuple[str, ...]] = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "hostaddr": (),
    "replication": ("false", "off", "no", "0"),
    "require_auth": (),
    "requirepeer": (),
    "scram_client_key": (),
    "scram_server_key": (),
    "sslcertmode": ("disable", "allow"),
    "sslcrldir": (),
}
"""Unsupported parameters, each with the values that have no effect and are therefore accepted."""
_KEYWORD = re.compile(
    r"\s*(\w+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'(?!\S)|((?:[^'\s\\]|\\.)(?:[^\s\\]|\\.)*|(?!\S)))", re.DOTALL
)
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


class Url:
    """A parsed and validated PostgreSQL connection string."""

    def __init__(self, text: str, values: Mapping[str, str] = NOTHING, files: ServerFiles | None = None) -> None:
        """Parse ``text``, filling placeholders such as ``{{password}}`` from ``values``.

        ``files`` restricts the files that it may name, unless it comes from the server's own configuration. Raises
        InvalidRequest if it is invalid. The message never contains the password.
        """
        text = _as_url(text.rstrip("\r\n"), values)  # A Kubernetes Secret made from a file keeps its final newline.
        try:
            parts = urlsplit(text)
        except ValueError:
            parts = urlsplit("")
        if parts.scheme not in ("postgres", "postgresql"):
            raise _invalid_url(
                "must be postgres://USER:PASSWORD@HOST/DB or host=HOST user=USER password=PASSWORD dbname=DB"
            )
        base, _, query = text.partition("?")
        # After a "#", asyncpg would ignore the parameters that are checked here, and use the server's defaults instead.
        base = base.partition("#")[0]
        try:
            params = dict(parse_qsl(query, strict_parsing=bool(query)))
        except ValueError:
            raise _invalid_url("the part after the ? must consist of NAME=VALUE pairs, separated by &") from None
        self.host = parts.netloc.rpartition("@")[2] or params.get("host", NO_HOST)
        self.user = unquote(parts.username or "") or params.get("user", "")
        self.password = unquote(parts.password or "") or params.get("password", "")
        self._numbers = {
            name: _parse_number(name, params.pop(name, default)) for name, default in _NUMERIC_DEFAULTS.items()
        }
        fallback = params.pop("fallback_application_name", "caveau")
        self._settings = {
            "application_name": params.pop("application_name", fallback),
            "standard_conforming_strings": "on",  # otherwise, a backslash would have a meaning in quoted values
        }
        if files is not None:
            _check_files(parts.netloc, params, files)
        self._files = files
        self._omit_client_cert = files is not None and not files.allows_all and "sslcert" not in params
        _normalize_params(params)
        self.sslmode, self.sslrootcert = params.get("sslmode", "prefer"), params.get("sslrootcert", "")
        self._sslcrl = params.get("sslcrl", "")
        self._text = f"{base}?{urlencode(params)}" if params else base

    @property
    def session(self) -> dict[str, str]:
        """Session settings that let the database detect a dead client, mirroring the client's socket options."""
        return {f"tcp_{name.removeprefix('tcp_')}": str(self._numbers[name]) for name in _SOCKET_OPTIONS}

    async def connect(self, **options: Any) -> asyncpg.Connection:
        """Connect. ``options`` of asyncpg have priority over the URL. Raises InvalidRequest, PostgresError,
        InterfaceError and OSError."""
        try:
            return await asyncpg.connect(
                self._text,
                timeout=self._numbers["connect_timeout"] or None,
                command_timeout=_COMMAND_TIMEOUT_SECONDS,
                target_session_attrs="read-write",
                server_settings=self._settings,
                loop=_LoopProxy(
                    self._set_socket_options,
                    self._without_client_cert if self._omit_client_cert and "ssl" not in options else None,
                    self._files,
                ),
                **options,
            )
        except ssl.SSLError:  # may also be a ValueError, although nothing is wrong with the URL
            raise
        except asyncpg.TargetServerAttributeNotMatched:
            raise asyncpg.InterfaceError(
                "the database does not accept writes: is it a replica, or read-only?"
            ) from None
        except (ValueError, OverflowError) as error:  # asyncpg's ClientConfigurationError, or a port beyond 65535
            raise _invalid_url(str(error)) from None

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


class _LoopProxy:
    """A proxy for the running event loop, which is the only way to reach asyncpg's sockets.

    ``prepare`` receives the socket of each new connection. ``replace_context`` replaces asyncpg's TLS context, which
    would present the certificate from the server's home directory or environment. ``files`` restricts Unix socket
    paths, however asyncpg derived them.
    """

    def __init__(
        self,
        prepare: Callable[[socket.socket], None],
        replace_context: Callable[[ssl.SSLContext], ssl.SSLContext] | None,
        files: ServerFiles | None,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._prepare = prepare
        self._replace_context = replace_context
        self._files = files

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    async def create_connection(self, *arguments: Any, **options: Any) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Open a TCP connection on the real event loop, with the TLS context replaced if so configured, and pass its
        socket to ``prepare``.
        """
        if self._replace_context is not None and options.get("ssl"):
            options["ssl"] = self._replace_context(options["ssl"])
        transport, protocol = await self._loop.create_connection(*arguments, **options)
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


def _as_url(text: str, values: Mapping[str, str]) -> str:
    """Return a connection string as a URL, with ``values`` for its placeholders. Raises InvalidRequest."""

    def filled(template: str, encode: Callable[[str], str] = str) -> str:
        return re.sub(
            r"\{\{(\w+)\}\}", lambda match: encode(values[match[1]]) if match[1] in values else match[0], template
        )

    if "://" in text.partition("=")[0] or "=" not in text:
        return filled(text, lambda value: quote(value, safe=""))
    params, position = {}, 0
    while text[position:].strip():
        match = _KEYWORD.match(text, position)
        if match is None:
            raise _invalid_url(
                "must consist of NAME=VALUE pairs, separated by spaces; values with spaces need quotes: 'a b'"
            )
        params[match[1]] = filled(re.sub(r"\\(.)", r"\1", match[2] or match[3] or "", flags=re.DOTALL))
        position = match.end()
    if "," not in params.get("port", ","):  # one port for all hosts
        params["port"] = ",".join([params["port"]] * (params.get("host", "").count(",") + 1))
    return "postgres://?" + urlencode({name: value for name, value in params.items() if value})


def _check_files(address: str, params: dict[str, str], files: ServerFiles) -> None:
    """Raise InvalidRequest if the parameters name something on the server that a mount may not use."""
    address = address.partition("@")[2] or address  # as asyncpg reads it
    hosts = f"{unquote(address)},{params.get('host', '')}".split(",")
    # asyncpg removes the brackets of an IPv6 address before it decides whether a host is a socket.
    hosts = [host[1:].partition("]")[0] if host.startswith("[") else host for host in hosts]
    paths = [host for host in hosts if host.startswith("/")]
    paths += [params[name] for name in ("passfile", "service") if name in params]
    files.check_url(
        paths, {name: params[name] for name in _FILE_PARAMS if params.get(name) and params[name] != "system"}
    )
    if "sslcert" in params and not files.allows_all:  # otherwise, the key could come from the server's home directory
        params.setdefault("sslkey", params["sslcert"])


def _normalize_params(params: dict[str, str]) -> None:
    """Validate ``params`` and translate them in place to what asyncpg understands. Raises InvalidRequest if invalid."""
    if params.get("channel_binding") == "require":  # verify-full also prevents man-in-the-middle attacks
        del params["channel_binding"]
        params["sslmode"] = "verify-full"
    for name, harmless in _NOT_SUPPORTED.items():
        if name in params and params.pop(name) not in harmless:
            hint = f", only {' and '.join(harmless)}" if harmless else ""
            raise _invalid_url(f"{name} is not supported{hint}")
    for name in sorted(_IGNORED_PARAMS & params.keys()):
        del params[name]
        _log.info("%s in the connection_url has no effect", name)
    if params.pop("ssl", "") == "true":  # as in Java
        params.setdefault("sslmode", "require")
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
                raise _invalid_url(f"{name}: {params[name]} cannot be read: {error.strerror}") from None


def _parse_number(name: str, value: str | int) -> int:
    """Parse the connection parameter ``name`` as a non-negative integer of at most nine digits, and reject the URL
    otherwise.
    """
    text = str(value)
    if not text.isascii() or not text.isdigit() or len(text) > 9:
        raise _invalid_url(f"{name} must be a number, not {text!r}")
    return int(text)


def _invalid_url(reason: str) -> InvalidRequest:
    return InvalidRequest(f"connection_url: {reason}")
