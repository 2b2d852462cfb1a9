"""Redis and Valkey: ``redis-database-plugin`` and ``valkey-database-plugin``."""

from __future__ import annotations

import asyncio
import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any

from ....framework import Field, Params
from ....framework.base64text import bare
from ....framework.errors import InvalidRequest
from ....framework.jsontext import loads
from ....framework.optional_packages import extra
from ....framework.server_files import NO_FILES, ServerFiles
from ...client_tls import tls_context
from . import Credential, DatabaseFailed, DatabaseServer, Refused
from .addresses import check_address, host_and_port
from .root_user import Password, RootUser

with extra("redis", "the database plugin for Redis"):
    from redis.asyncio import Connection, SSLConnection
    from redis.asyncio.retry import Retry
    from redis.backoff import NoBackoff
    from redis.exceptions import AuthenticationError, InvalidResponse, NoPermissionError, RedisError, ResponseError

_CONNECT_SECONDS, _ANSWER_SECONDS = 5, 20
_FAILURES = (RedisError, OSError, ValueError)  # ValueError: the host cannot be a name
Node = tuple[str, int]
"""A host and a port."""
_UNKNOWN_NODES = (
    "there are at least {most} nodes, and Redis does not copy users from one to another: name all of them in host, "
    "separated by commas. Otherwise, a user that was removed may still be able to log in after a fail-over"
)
_NO_FILE = "not configured to use an ACL file"


class Settings(Params):
    host: Annotated[str, Field("Host of the database; with replicas, all hosts, separated by commas.")] = ""
    port: Annotated[int, Field("Their port, unless a host has its own: HOST:PORT.")] = 6379
    username: Annotated[str, Field("The root user.")] = ""
    password: Password = ""
    tls: Annotated[bool, Field("Use TLS. It is also used if ca_cert or insecure_tls is set.")] = False
    ca_cert: Annotated[str, Field("CA certificates of the server, in PEM. Default: those of the system.")] = ""
    insecure_tls: Annotated[bool, Field("Accept any certificate.")] = False


class _Away(DatabaseFailed):
    """A node does not answer."""


class _MayNot(Refused):
    """The root user does not have the right for a command."""


class Redis(DatabaseServer):
    """Users of Redis or Valkey. A creation statement is a JSON list of ACL rules. There are no other statements.

    Redis does not copy users to replicas or to other nodes of a cluster, so all commands go to every node.
    """

    settings = Settings
    username_template = (
        '{{printf "V_%s_%s_%s_%s" (.DisplayName | truncate 64 | uppercase) (.RoleName | truncate 64 | uppercase)'
        " (random 20 | uppercase) (unix_time) | truncate 100}}"
    )
    creation_statements = ('["~*", "+@read"]',)

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        given, _ = Settings.load(details, {})
        check_address(given, "host", "username", "password")
        self._nodes = [host_and_port(each.strip(), given.port) for each in given.host.split(",") if each.strip()]
        self._root = RootUser(given.username, given.password)
        tls = given.tls or given.insecure_tls or bool(given.ca_cert)
        self._tls = tls_context(given.ca_cert, "ca_cert", insecure=given.insecure_tls) if tls else None

    async def verify(self) -> None:
        answers = await self._run(("ROLE",), ("CLUSTER", "INFO"), optional=True)
        most = max(_size(*answer) for answer in answers)
        if most > len(self._nodes):
            self.warnings = [_UNKNOWN_NODES.format(most=most)]

    async def exists(self, username: str) -> bool:
        answers = await self._run(("ACL", "GETUSER", username), skip_unanswered=True)
        return any(found is not None for (found,) in answers)

    async def accepts(self, username: str, secret: str) -> bool:
        """Return whether all nodes accept the password."""
        for node in self._nodes:
            try:
                await self._call(node, username, secret, ())
            except AuthenticationError:
                return False
            except _FAILURES as error:
                raise DatabaseFailed(_explain(node, error)) from None
        return True

    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        rules = [rule for statement in statements for rule in _rules(statement)]
        # The password comes last, so that no rule adds another one.
        command = ("ACL", "SETUSER", username, "reset", "on", *rules, "resetpass", _hashed(credential))
        await self._run(command, save=True, skip_unanswered=True)

    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Do nothing: users do not expire."""

    async def drop(self, statements: Sequence[str], username: str) -> None:
        await self._run(("ACL", "DELUSER", username), save=True)

    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        new = credential.password if username == self._root.name else ""
        find = ("ACL", "GETUSER", username)
        try:
            answers = await self._run(find, new=new)  # before any change, all nodes must answer
        except _MayNot:
            answers = []
        for (host, port), (found,) in zip(self._nodes, answers, strict=bool(answers)):
            if found is None:  # the database would create it
                raise Refused(f"Redis at {host}:{port}: there is no user {username[:64]!r}")
        async with self._root.changing(username, credential.password):
            await self._run(("ACL", "SETUSER", username, "resetpass", _hashed(credential)), save=True, new=new)

    async def close(self) -> None:
        """Do nothing: every operation has its own connection."""

    async def _run(
        self,
        *commands: Sequence[str],
        save: bool = False,
        optional: bool = False,
        skip_unanswered: bool = False,
        new: str = "",
    ) -> list[list[Any]]:
        """Run commands on all nodes as the root user, and return the answers of each. Every node gets them, even if
        another one fails.

        ``optional``: if the root user may not run a command, its answer is None. ``skip_unanswered``: go on without
        nodes that do not answer, if others do. ``new``: the password that some nodes already have for the root user,
        after an interrupted change.
        """

        async def call(node: Node) -> list[Any]:
            async def work(user: str, password: str) -> list[Any]:
                try:
                    return await self._call(node, user, password, commands, save=save, optional=optional)
                except AuthenticationError:
                    if not new:
                        raise
                    return await self._call(node, user, new, commands, save=save, optional=optional)

            try:
                return await self._root.run(work, lambda error: isinstance(error, AuthenticationError))
            except _FAILURES as error:
                raise _kind(error)(_explain(node, error)) from None

        results = await asyncio.gather(*map(call, self._nodes), return_exceptions=True)
        answers = [each for each in results if not isinstance(each, BaseException)]
        errors = [each for each in results if isinstance(each, BaseException)]
        for error in sorted(errors, key=lambda each: isinstance(each, Refused)):  # other nodes may still do it
            if not (skip_unanswered and answers and isinstance(error, _Away)):
                raise error
        return answers

    async def _call(
        self,
        node: Node,
        username: str,
        password: str,
        commands: Iterable[Sequence[str]],
        *,
        save: bool = False,
        optional: bool = False,
    ) -> list[Any]:
        options: dict[str, Any] = {
            "host": node[0], "port": node[1], "username": username, "password": password, "protocol": 2,
            "driver_info": None, "socket_connect_timeout": _CONNECT_SECONDS, "socket_timeout": _ANSWER_SECONDS,
            "retry": Retry(NoBackoff(), 0),
        }  # fmt: skip
        connection = Connection(**options)
        if self._tls:
            connection = secured = SSLConnection(**options)
            secured.ssl_context.context = self._tls  # its own would also trust the system's CAs
        answers = []
        try:
            await connection.connect()
            for command in commands:
                await connection.send_command(*command)
                try:
                    answers.append(await connection.read_response())
                except ResponseError:
                    if not optional:
                        raise
                    answers.append(None)
            if save:
                await _save(connection)
        finally:
            await connection.disconnect(nowait=True)
        return answers


def _kind(error: Exception) -> type[DatabaseFailed]:
    if isinstance(error, ResponseError):
        return _MayNot if isinstance(error, NoPermissionError) else Refused
    return DatabaseFailed if isinstance(error, AuthenticationError) else _Away


def _explain(node: Node, error: Exception) -> str:
    # The parser's errors quote what it has received, which would disclose the banner of another kind of service. It
    # raises a plain ValueError for a line that starts like a number or a list, such as the greeting of IMAP.
    if isinstance(error, InvalidResponse) or type(error) is ValueError:
        return f"Redis at {node[0]}:{node[1]}: the response is not in the Redis protocol"
    return f"Redis at {node[0]}:{node[1]}: {str(error).partition(chr(10))[0] or type(error).__name__}"


def _size(role: Any, cluster: Any) -> int:
    """Return how many nodes a node knows, including itself, from its answers to ROLE and CLUSTER INFO."""
    replicas = role[2] if role and role[0] == b"master" else [None] if role else []
    found = re.search(rb"cluster_known_nodes:(\d{1,5})", cluster or b"")
    return max(1 + len(replicas), int(found[1]) if found else 1)


async def _save(connection: Connection) -> None:
    """Write all users to the ACL file, if the server has one. Otherwise they end when it restarts."""
    await connection.send_command("ACL", "SAVE")
    try:
        await connection.read_response()
    except NoPermissionError:
        pass
    except ResponseError as error:
        if _NO_FILE not in str(error):
            raise


def _rules(statement: str) -> list[str]:
    """Return the ACL rules in a statement: a JSON list, or a single rule. Raises InvalidRequest."""
    statement = bare(statement)
    if not statement.startswith("["):
        return [statement] if statement else []
    try:
        rules = loads(statement.encode())
    except ValueError:
        rules = None
    if not isinstance(rules, list) or not all(isinstance(rule, str) for rule in rules):
        raise InvalidRequest('creation_statements must be a JSON list of ACL rules, such as ["~shop:*", "+@read"]')
    return rules


def _hashed(credential: Credential) -> str:
    return "#" + hashlib.sha256(credential.password.encode()).hexdigest()
