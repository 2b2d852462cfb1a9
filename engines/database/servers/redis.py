"""Redis and Valkey: ``redis-database-plugin`` and ``valkey-database-plugin``."""

import asyncio
import hashlib
import re
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Annotated, Any, Literal, override

from redis.asyncio import Connection, SSLConnection
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import AuthenticationError, InvalidResponse, NoPermissionError, RedisError, ResponseError
from redis.exceptions import ConnectionError as ConnectionFailed

from ....common.errors import InvalidRequest
from ....framework import Field, Params
from ....framework.formats.base64text import strip_file_text
from ....framework.formats.jsontext import loads
from ....framework.server_files import NO_FILES, ServerFiles
from ...client_tls import tls_context
from . import Credential, DatabaseFailed, DatabaseServer, Refused
from .addresses import check_address, parse_host_port
from .root_user import Password, RootUser

_CONNECT_TIMEOUT_SECONDS, _RESPONSE_TIMEOUT_SECONDS = 5, 20
_DRIVER_ERRORS = (RedisError, OSError, ValueError)  # ValueError: the host name is invalid.
Node = tuple[str, int]
"""A host and a port."""
_UNLISTED_NODES_WARNING = (
    "there are at least {most} nodes, and Redis does not copy users from one to another: name all of them in host, "
    "separated by commas. Otherwise, a user that was removed may still be able to log in after a fail-over"
)
_TERRAFORM_UNSET = "0"  # what Terraform's provider sends for an omitted ca_cert
_NO_ACL_FILE = "not configured to use an ACL file"
_UNSAVED = (
    "Redis has not saved the changes to these users, so a restart can bring back their old passwords (set aclfile, "
    "give the root user +acl|save, and run ACL SAVE)"
)


class Settings(Params):
    host: Annotated[str, Field("Host of the database; with replicas, all hosts, separated by commas.")] = ""
    port: Annotated[int, Field("Port of the hosts, unless a host is given as HOST:PORT.")] = 6379
    username: Annotated[str, Field("The root user.")] = ""
    password: Password = ""
    tls: Annotated[bool, Field("Use TLS. It is also used if ca_cert or insecure_tls is set.")] = False
    ca_cert: Annotated[str, Field("CA certificates of the server, in PEM. Default: those of the system.")] = ""
    insecure_tls: Annotated[bool, Field("If true, skip verification of the server's TLS certificate.")] = False


class _NodeUnreachable(DatabaseFailed):
    """A node is unreachable or did not send a valid response."""


class _NoPermission(Refused):
    """The root user lacks the permission for a command."""


class Redis(DatabaseServer):
    """Manages the users of Redis or Valkey. A creation statement is a JSON list of ACL rules; no others are used.

    Redis does not replicate users to replicas or to other nodes of a cluster, so all commands go to every node.
    """

    settings = Settings
    drop_ends_sessions = True
    username_template = (
        '{{printf "V_%s_%s_%s_%s" (.DisplayName | truncate 64 | uppercase) (.RoleName | truncate 64 | uppercase)'
        " (random 20 | uppercase) (unix_time) | truncate 100}}"
    )
    creation_statements = ('["~*", "+@read"]',)

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        check_address(settings, "host", "username", "password")
        self._nodes = [
            parse_host_port(host.strip(), settings.port) for host in settings.host.split(",") if host.strip()
        ]
        self._root = RootUser(settings.username, settings.password)
        self.derived_settings = _derived_settings(settings, self._nodes)
        self.converted_settings = [("host", [host for host, _ in self._nodes])]
        ca_cert = "" if settings.ca_cert == _TERRAFORM_UNSET else settings.ca_cert
        tls = settings.tls or settings.insecure_tls or bool(ca_cert)
        self._tls = tls_context(ca_cert, "ca_cert", insecure=settings.insecure_tls) if tls else None
        # Users can take all of a node's connections, so one stays open for their revocation.
        self._reserves: dict[Node, Connection] = {}
        self._reserve_locks = {node: asyncio.Lock() for node in self._nodes}

    @override
    async def verify(self) -> None:
        """Check that the configured nodes can be queried, and set a warning if they report more nodes than are
        configured.
        """
        replies = await self._run(("ROLE",), ("CLUSTER", "INFO"), optional=True)
        node_count = max(_count_nodes(*reply) for reply in replies)
        if node_count > len(self._nodes):
            self.warnings = [_UNLISTED_NODES_WARNING.format(most=node_count)]

    @override
    async def exists(self, username: str) -> bool:
        """Return whether any reachable node has an ACL user named ``username``."""
        replies = await self._run(("ACL", "GETUSER", username), skip_unreachable=True)
        return any(user is not None for (user,) in replies)

    @override
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Return whether all nodes accept the password."""
        for node in self._nodes:
            try:
                await (await self._connect(node, username, secret)).disconnect(nowait=True)
            except AuthenticationError:
                return False
            except _DRIVER_ERRORS as error:
                raise DatabaseFailed(_format_error(node, error)) from None
        return True

    @override
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        """Create an ACL user with the rules in ``statements`` and the given password on all reachable nodes.
        ``expiration`` is ignored.
        """
        rules = [rule for statement in statements for rule in _parse_rules(statement)]
        # The password comes last, so that no rule adds another one.
        command = ("ACL", "SETUSER", username, "reset", "on", *rules, "resetpass", _password_hash_rule(credential))
        await self._run(command, save=True, skip_unreachable=True, keep=True)

    @override
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Do nothing: users do not expire."""

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        replies = await self._run(("ACL", "DELUSER", username), save=True)
        if any(outcome == "denied" for _, outcome in replies):  # Without a file, no generated user survives a restart.
            await self.report_leftover(_UNSAVED, username)

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Replace a user's password on all nodes; ``statements`` is ignored. Raises Refused, before changing anything,
        if a node reports that the user does not exist.
        """
        new_root_password = credential.password if username == self._root.name else ""
        get_user = ("ACL", "GETUSER", username)
        try:
            # All nodes must respond before anything is changed.
            replies = await self._run(get_user, new_root_password=new_root_password)
        except _NoPermission:
            replies = []
        for (host, port), (user,) in zip(self._nodes, replies, strict=bool(replies)):
            if user is None:  # ACL SETUSER would create the user.
                raise Refused(f"Redis at {host}:{port}: user {username[:64]!r} does not exist")
        async with self._root.track_rotation(username, credential.password):
            replies = await self._run(
                ("ACL", "SETUSER", username, "resetpass", _password_hash_rule(credential)),
                save=True,
                new_root_password=new_root_password,
            )
        is_saved = all(outcome == "saved" for _, outcome in replies)
        await (self.resolve_leftover if is_saved else self.report_leftover)(_UNSAVED, username)

    @override
    async def close(self) -> None:
        while self._reserves:
            await self._reserves.popitem()[1].disconnect(nowait=True)

    async def _run(
        self,
        *commands: Sequence[str],
        save: bool = False,
        optional: bool = False,
        skip_unreachable: bool = False,
        keep: bool = False,
        new_root_password: str = "",
    ) -> list[list[Any]]:
        """Run commands as the root user on all nodes, even if some fail, and return each node's replies.

        ``save`` also writes the ACL file, and adds the outcome as a reply. ``keep`` makes the connections the reserves.
        With ``optional``, a rejected command yields None instead of raising. With
        ``skip_unreachable``, unreachable nodes are ignored if at least one responds. ``new_root_password`` is tried on
        nodes that reject the current one, as they may have it from an interrupted rotation.
        """

        async def run(node: Node, user: str, password: str) -> list[Any]:
            async with self._root_connection(node, user, password, keep=keep) as connection:
                replies = [await _execute(connection, command, optional=optional) for command in commands]
                return [*replies, await _save_acl_file(connection)] if save else replies

        async def call(node: Node) -> list[Any]:
            async def attempt(user: str, password: str) -> list[Any]:
                try:
                    return await run(node, user, password)
                except AuthenticationError:
                    if not new_root_password:
                        raise
                    return await run(node, user, new_root_password)

            try:
                return await self._root.run(attempt, lambda error: isinstance(error, AuthenticationError))
            except _DRIVER_ERRORS as error:
                raise _error_type(error)(_format_error(node, error)) from None

        results = await asyncio.gather(*map(call, self._nodes), return_exceptions=True)
        replies = [result for result in results if not isinstance(result, BaseException)]
        errors = [result for result in results if isinstance(result, BaseException)]
        if skip_unreachable and not all(isinstance(result, _NodeUnreachable) for result in results):
            errors = [error for error in errors if not isinstance(error, _NodeUnreachable)]
        if errors:  # Prefer one with an unknown outcome: that node may still apply the change.
            raise min(errors, key=lambda error: isinstance(error, Refused))
        return replies

    @asynccontextmanager
    async def _root_connection(self, node: Node, user: str, password: str, *, keep: bool) -> AsyncIterator[Connection]:
        """Yield a new connection, or the reserve if the node accepts no other."""
        try:
            connection = await self._connect(node, user, password)
        except ConnectionFailed as error:
            if isinstance(error, AuthenticationError) or node not in self._reserves:
                raise
            async with self._reserve_locks[node]:
                if (reserve := self._reserves.get(node)) is None or not reserve.is_connected:
                    raise
                yield reserve
            return
        unused: Connection | None = connection
        try:
            yield connection
            if keep and not self._reserve_locks[node].locked():
                unused, self._reserves[node] = self._reserves.get(node), connection
        finally:
            if unused is not None:
                await unused.disconnect(nowait=True)

    async def _connect(self, node: Node, username: str, password: str) -> Connection:
        options: dict[str, Any] = {
            "host": node[0],
            "port": node[1],
            "username": username,
            "password": password,
            "protocol": 2,
            "driver_info": None,
            "socket_connect_timeout": _CONNECT_TIMEOUT_SECONDS,
            "socket_timeout": _RESPONSE_TIMEOUT_SECONDS,
            "retry": Retry(NoBackoff(), 0),
        }
        connection = Connection(**options)
        if self._tls:
            connection = tls_connection = SSLConnection(**options)
            # The driver's own context would also trust the system's CAs.
            tls_connection.ssl_context.context = self._tls
        try:
            await connection.connect()
        except BaseException:
            await connection.disconnect(nowait=True)
            raise
        return connection


def _derived_settings(settings: Settings, nodes: Sequence[Node]) -> list[tuple[str, list[str], str]]:
    """Vault's plugin takes one host without a port, and has no default port."""
    derived = [("host", [host for text in settings.host.split(",") if (host := text.strip())], "host")]
    for port in {port for _, port in nodes}:
        if port != settings.port:
            derived.append(("port", [str(port)], "host"))
        elif "port" not in settings.given:
            derived.append(("port", [str(port)], ""))
    return derived


async def _execute(connection: Connection, command: Sequence[str], *, optional: bool) -> Any:
    await connection.send_command(*command)
    try:
        return await connection.read_response()
    except ResponseError:
        if not optional:
            raise
        return None


def _error_type(error: Exception) -> type[DatabaseFailed]:
    """Return the exception class that corresponds to a driver error."""
    if isinstance(error, ResponseError):
        return _NoPermission if isinstance(error, NoPermissionError) else Refused
    return DatabaseFailed if isinstance(error, AuthenticationError) else _NodeUnreachable


def _format_error(node: Node, error: Exception) -> str:
    """Return a one-line message for a driver error on ``node``, without disclosing non-Redis responses."""
    # The parser's errors quote what it has received, which would disclose the banner of another kind of service. It
    # raises a plain ValueError for a line that starts like a number or a list, such as the greeting of IMAP.
    if isinstance(error, InvalidResponse) or type(error) is ValueError:
        return f"Redis at {node[0]}:{node[1]}: the response is not in the Redis protocol"
    return f"Redis at {node[0]}:{node[1]}: {str(error).partition(chr(10))[0] or type(error).__name__}"


def _count_nodes(role: Any, cluster: Any) -> int:
    """Return the number of nodes that a node knows of, including itself, from its ROLE and CLUSTER INFO replies."""
    replicas = role[2] if role and role[0] == b"master" else [None] if role else []
    match = re.search(rb"cluster_known_nodes:(\d{1,5})", cluster or b"")
    return max(1 + len(replicas), int(match[1]) if match else 1)


async def _save_acl_file(connection: Connection) -> Literal["saved", "denied", "no file"]:
    """Write all users to the ACL file if the server has one. Otherwise, they are lost when it restarts."""
    await connection.send_command("ACL", "SAVE")
    try:
        await connection.read_response()
    except NoPermissionError:
        return "denied"
    except ResponseError as error:
        if _NO_ACL_FILE not in str(error):
            raise
        return "no file"
    return "saved"


def _parse_rules(statement: str) -> list[str]:
    """Return the ACL rules in a statement: a JSON list, or a single rule. Raises InvalidRequest."""
    statement = strip_file_text(statement)
    if not statement.startswith("["):
        return [statement] if statement else []
    try:
        rules = loads(statement.encode())
    except ValueError:
        rules = None
    if not isinstance(rules, list) or not all(isinstance(rule, str) for rule in rules):
        raise InvalidRequest('creation_statements must be a JSON list of ACL rules, such as ["~shop:*", "+@read"]')
    return rules


def _password_hash_rule(credential: Credential) -> str:
    """Return the ACL rule that adds the credential's password as a SHA-256 hash."""
    return "#" + hashlib.sha256(credential.password.encode()).hexdigest()
