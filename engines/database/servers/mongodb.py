"""MongoDB: ``mongodb-database-plugin``."""

import asyncio
import contextlib
import re
import tempfile
from collections.abc import Mapping, Sequence
from typing import Annotated, Any, override
from urllib.parse import quote, unquote, unquote_plus, urlsplit

from ....common.errors import InvalidRequest
from ....common.host.optional_packages import extra
from ....common.trust import key_file
from ....framework import Field, Params
from ....framework.server_files import NO_FILES, ServerFiles
from . import Credential, DatabaseFailed, Refused, UrlServer
from .json_statements import parse_json_statement
from .root_user import Password, RootUser
from .statements import redact_secret

with extra("mongodb", "the database plugin for MongoDB"):
    import pymongo
    from pymongo.common import URI_OPTIONS_VALIDATOR_MAP
    from pymongo.errors import NotPrimaryError, OperationFailure, PyMongoError
    from pymongo.server_description import ServerDescription
    from pymongo.uri_parser import split_options


_EXAMPLE = '{"db": "admin", "roles": [{"role": "read", "db": "shop"}]}'
_NOT_FOUND = (
    "these revoked users may still exist in a database that the root user may not search (drop them there, and name "
    "the db in revocation_statements)"
)
_MECHANISMS = {"", "DEFAULT", "PLAIN", "SCRAM-SHA-1", "SCRAM-SHA-256", "MONGODB-X509"}
"""The supported authentication mechanisms. The others use cloud credentials, which they look up over the network."""
_SOCKET = re.compile(r"\.sock\]?(:\d+)?$", re.IGNORECASE)
"""Matches the hosts that the driver treats as Unix sockets, after it has removed the port and lowercased them."""
_VERIFICATION = "(certreqs|matchhostname|validate|verify(cert|certificate|hostname)?|rejectunauthorized)"
_WEAKENS_TLS = re.compile(
    rf"[^=]*=(|0|false|no|off)|{_VERIFICATION}?=(0|f|no|off|certnone|disable).*|mode=(none|disable|allow|prefer).*"
    r"|(insecure|allowinvalid|invalidhostnameallowed|disable|skip|noverify).*"
)
"""Matches the options that are always safe to skip, in the form that ``_canonical_tls_option`` returns."""
_IMPLIED_BY_TLS = re.compile(
    rf"(|{_VERIFICATION}|enabled?|mode|usesystemca|client[^=]*|pem[^=]*|(cert|key|certificate|privatekey)(file)?)=.*"
    r"|(protocol|min(protocol)?version)=(tlsv?)?1\.?[012]?"
)
"""Matches the options that restrict no more than the driver does whenever it uses TLS."""
_ENABLES_TLS = re.compile(r"[?&;](tls|ssl)=true[&;]", re.IGNORECASE)
_PRIVATE_KEY = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?=-----BEGIN |\Z)", re.DOTALL)
_WRONG_PASSWORD = 18  # A MongoDB error code.
_REJECTION_CODES = {2, 9, 11, 13, 14, 31, 59, 51003}
"""Error codes for invalid values, types, syntax and commands, for missing permissions, roles and users, and for
duplicate users.
"""
_NOT_PRIMARY = 10107
_MAX_ATTEMPTS = 3  # The driver waits for a new primary before each attempt.
_MAJORITY = {"w": "majority", "wtimeout": 10_000}
"""The default write concern of MongoDB's shell. With a weaker one, a dropped user could reappear after a failover."""
_CLIENT_OPTIONS = {
    "serverSelectionTimeoutMS": 5_000,
    "connectTimeoutMS": 5_000,
    "socketTimeoutMS": 20_000,
    "maxPoolSize": 4,
}


class Settings(Params):
    connection_url: Annotated[str, Field("URL of the database, with {{username}} and {{password}}.")] = ""
    username: Annotated[str, Field("The root user.")] = ""
    password: Password = ""
    write_concern: Annotated[str, Field('A JSON object, such as {"wmode": "majority", "wtimeout": 5000}.')] = ""
    tls_ca: Annotated[str, Field("CA certificates of the server, in PEM.")] = ""
    tls_certificate_key: Annotated[
        str, Field("Certificate and private key of the root user, in PEM.", sensitive=True)
    ] = ""


class MongoDb(UrlServer):
    """Manages the users of a MongoDB server or cluster. Each belongs to a database, which is ``admin`` by default."""

    settings = Settings
    drop_ends_sessions = True
    username_template = (
        '{{printf "v-%s-%s-%s-%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time)'
        ' | replace "." "-" | truncate 100}}'
    )

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        if not settings.connection_url:
            raise InvalidRequest("connection_url cannot be empty")
        url = settings.connection_url
        for name in ("username", "password"):
            url = url.replace(f"{{{{{name}}}}}", quote(getattr(settings, name), safe=""))
        parts = urlsplit(url)
        user, _, self._hosts = parts.netloc.rpartition("@")
        if parts.scheme not in ("mongodb", "mongodb+srv") or not self._hosts:
            raise InvalidRequest("connection_url must have the form mongodb://{{username}}:{{password}}@HOST/admin")
        self._url = parts._replace(netloc=self._hosts).geturl()
        query = _parse_url_options(self._url, files)
        has_certificates = settings.tls_ca or settings.tls_certificate_key or query.get("tlscafile")
        implies_tls = bool(has_certificates) or parts.scheme == "mongodb+srv"
        uses_tls = query.get("tls") == "true" or (implies_tls and query.get("tls") != "false")
        if ignored_option := _ignored_tls_option(self._url, uses_tls=uses_tls, is_off=query.get("tls") == "false"):
            self.config_error = (
                f"connection_url: the option {ignored_option[:64]!r} or its value is not supported, or is cancelled by "
                "a repetition: use tls=true once, and set tls_ca and tls_certificate_key"
            )
        # The driver would let an empty repetition cancel tls=true, and then send new passwords in plain text.
        self._forces_tls = not query.get("tls") and bool(_ENABLES_TLS.search(self._url))
        self._key_password = query.get("tlscertificatekeyfilepassword", "")
        mechanism = query.get("authmechanism", "").upper()
        if mechanism not in _MECHANISMS:
            raise InvalidRequest(f"connection_url: authMechanism {mechanism[:64]!r} is not supported")
        self._database = unquote(parts.path.removeprefix("/")) or "admin"
        name, password = unquote(user.partition(":")[0]), unquote(user.partition(":")[2])
        self._root = RootUser(name, password) if user else RootUser(settings.username, settings.password)
        self._root_database = query.get("authsource", self._database)
        self._settings, self._files = settings, files
        options = {}
        if self._root.name:
            options = {"username": self._root.name, "password": self._root.password}
        elif settings.tls_certificate_key:
            options = {"authMechanism": "MONGODB-X509", "authSource": "$external"}
        else:
            self.warnings = ["connection_url has no user, so this works only as long as MongoDB has no access control"]
        self._write_concern, ignored = _parse_write_concern(settings.write_concern)
        self.warnings = [*self.warnings, *(f"write_concern: {name[:64]!r} has no effect" for name in ignored)]
        self._clients = [self._create_client(**options)]

    @override
    def is_root_user(self, username: str) -> bool:
        return username == self._root.name

    @override
    async def verify(self) -> None:
        await self._run("admin", {"connectionStatus": 1})

    @override
    async def exists(self, username: str) -> bool:
        return bool(await self._find_user_databases(username))

    @override
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Return whether the user exists and can log in to its authentication database with the password ``secret``.
        Raises DatabaseFailed for errors other than a rejected login.
        """
        database = self._root_database if username == self._root.name else await self._auth_database(username)
        if not database:
            return False
        client = await asyncio.to_thread(self._create_client, username=username, password=secret, authSource=database)
        try:
            await client.admin.command("ping")
        except PyMongoError as error:
            if _is_login_rejected(error):
                return False
            raise DatabaseFailed(self._format_error(error)) from None
        finally:
            await client.close()
        return True

    @override
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        """Create a user with the ``roles`` of the JSON creation statement, in its ``db`` (``admin`` by default).
        ``expiration`` is ignored. Raises InvalidRequest if there are no roles.
        """
        statement = parse_json_statement(statements, _EXAMPLE)
        roles = statement.get("roles")
        if not roles or not isinstance(roles, list):
            raise InvalidRequest(f"creation_statements must contain roles, such as {_EXAMPLE}")
        roles = [role["role"] if isinstance(role, dict) and role.keys() == {"role"} else role for role in roles]
        command = {"createUser": username, "pwd": credential.password, "roles": roles, **self._write_concern}
        await self._run(statement.get("db") or "admin", command, credential.password)

    @override
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Do nothing: users do not expire."""

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        """Drop the user from the database that the JSON revocation statement names or, without a statement, from every
        database in which it is found.
        """
        target_database = parse_json_statement(statements, '{"db": "admin"}').get("db") or "admin" if statements else ""
        if target_database:
            databases = await self._visible_user_databases(username, target_database)
        else:
            try:
                databases = await self._find_user_databases(username)
            except Refused:
                databases = await self._search_managed_databases(username)
        for database in [name for name in databases if name == target_database or not target_database]:
            await self._run(database, {"dropUser": username, **self._write_concern})

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Set a user's password with ``updateUser``; ``statements`` is ignored. For the root user, switch to a client
        with the new password. Raises Refused if the user does not exist.
        """
        is_root = username == self._root.name
        database = self._root_database if is_root else await self._auth_database(username)
        if not database:
            raise Refused(f"{self._name}: user {username[:64]!r} does not exist")
        command = {"updateUser": username, "pwd": credential.password, **self._write_concern}
        async with self._root.track_rotation(username, credential.password):
            await self._run(database, command, credential.password)
            if is_root:  # Requests in flight may still be using the old client.
                options = {"username": username, "password": credential.password}
                self._clients.append(await asyncio.to_thread(self._create_client, **options))

    @override
    async def close(self) -> None:
        for client in self._clients:
            await client.close()

    async def _find_user_databases(self, username: str) -> list[str]:
        """Return the databases that have a user with this name. Raises Refused if the root user may not search them
        all.
        """
        result = await self._run("admin", {"usersInfo": {"forAllDBs": True}, "filter": {"user": username}})
        return [user["db"] for user in result["users"]]

    async def _has_user(self, database: str, username: str) -> bool:
        return bool((await self._run(database, {"usersInfo": username}))["users"])

    async def _visible_user_databases(self, username: str, database: str) -> list[str]:
        """Return the databases that have this user, searching only ``database`` if the root user may not search all."""
        try:
            return await self._find_user_databases(username)
        except Refused:
            return [database] if await self._has_user(database, username) else []

    async def _search_managed_databases(self, username: str) -> list[str]:
        """Return the first database with this user, among that of the URL and those where the root user creates users.

        Raises Refused if none can be searched. If only some cannot, a missing user is reported instead, because an
        unrelated database must not make a lease irrevocable.
        """
        status = await self._run("admin", {"connectionStatus": 1, "showPrivileges": True})
        privileges = status["authInfo"].get("authenticatedUserPrivileges", ())
        managed = {each["resource"].get("db", "") for each in privileges if "createUser" in each["actions"]}
        names, denials = [self._database, *sorted(managed - {"", self._database})], []
        for name in names:
            try:
                if await self._has_user(name, username):
                    return [name]
            except Refused as error:
                denials.append(error)
        if len(denials) == len(names):
            raise denials[0]
        if denials or "" in managed:  # An empty name stands for all databases.
            await self.report_leftover(_NOT_FOUND, username)
        return []

    async def _auth_database(self, username: str) -> str:
        """Return the database that a user belongs to, or an empty string if the user does not exist.

        If there are several, the one in the connection URL is preferred.
        """
        databases = await self._visible_user_databases(username, self._database)
        return self._database if self._database in databases else next(iter(databases), "")

    async def _run(self, database: str, command: dict[str, Any], secret: str = "") -> Mapping[str, Any]:
        """Run a command as the root user and return its result, retrying if the node is not the primary.

        ``secret`` is redacted from error messages.
        """

        async def attempt(*_: str) -> Mapping[str, Any]:
            for attempts_left in reversed(range(_MAX_ATTEMPTS)):
                try:
                    return await self._clients[-1][database].command(command)
                except NotPrimaryError as error:
                    code = error.details.get("code") if isinstance(error.details, Mapping) else None
                    # After other errors, the command may have taken effect.
                    if not attempts_left or code != _NOT_PRIMARY:
                        raise
            raise AssertionError

        try:
            result = await self._root.run(attempt, _is_login_rejected)
        except PyMongoError as error:
            error_type = (
                Refused if isinstance(error, OperationFailure) and error.code in _REJECTION_CODES else DatabaseFailed
            )
            raise error_type(self._format_error(error, secret)) from None
        # A write concern error is tolerated only for creation: if a failover loses a new user, the client can request
        # another, but a dropped user must not reappear.
        if (concern_error := result.get("writeConcernError")) and "createUser" not in command:
            text = concern_error.get("errmsg", "too few members of the replica set responded")
            raise DatabaseFailed(f"{self._name}: {text}")
        return result

    def _create_client(self, **overrides: Any) -> pymongo.AsyncMongoClient[dict[str, Any]]:
        """Create a client without connecting. This reads files, so do not call it on the event loop."""
        options: dict[str, Any] = {**_CLIENT_OPTIONS, "server_selector": self._select_permitted_servers, **overrides}
        if self._forces_tls:
            options["tls"] = True
        with contextlib.ExitStack() as stack:
            try:
                if self._settings.tls_ca:  # The driver accepts only files, and reads them now.
                    file = stack.enter_context(tempfile.NamedTemporaryFile(suffix=".pem"))
                    file.write(_PRIVATE_KEY.sub("", self._settings.tls_ca).encode())  # It can be a whole bundle.
                    file.flush()
                    options["tlsCAFile"] = file.name
                if pem := self._settings.tls_certificate_key.encode():
                    path, password = stack.enter_context(key_file(pem, self._key_password))
                    options |= {"tlsCertificateKeyFile": path, "tlsCertificateKeyFilePassword": password}
                return pymongo.AsyncMongoClient(self._url, **options)
            except (PyMongoError, OSError, ValueError, TypeError) as error:
                raise InvalidRequest(f"connection_url, tls_ca or tls_certificate_key: {error}") from None

    def _select_permitted_servers(self, servers: list[ServerDescription]) -> list[ServerDescription]:
        """Return the servers that may receive commands, leaving out Unix sockets that the connection may not use.

        The driver learns the members of a replica set from the database, which could name a socket that would not be
        allowed in the URL.
        """
        permitted = []
        for server in servers:
            with contextlib.suppress(PermissionError):
                if server.address[0].endswith(".sock"):
                    self._files.path(server.address[0])
                permitted.append(server)
        return permitted

    @property
    def _name(self) -> str:
        return f"MongoDB at {self._hosts}"

    def _format_error(self, error: Exception, secret: str = "") -> str:
        """Return a short message for a driver error, with ``secret`` redacted."""
        text = str(error).partition(" (configured timeouts")[0].partition(", full error")[0]
        return f"{self._name}: {redact_secret(text, secret)}"


def _parse_url_options(url: str, files: ServerFiles) -> Mapping[str, str]:
    """Return the options in a URL as the driver parses them, with lowercase names.

    Raises InvalidRequest if they are invalid, or if the URL names a file or socket that the connection may not use.
    """
    address, _, text = url.partition("?")
    try:
        parsed = split_options(text, validate=False) if text else {}
    except PyMongoError as error:
        raise InvalidRequest(f"connection_url: {error}") from None
    options = {name.lower(): str(value) for name, value in parsed.items()}
    hosts = address.partition("://")[2].partition("/")[0].split(",")
    sockets = [host for host in map(unquote_plus, hosts) if _SOCKET.search(host)]
    files.check_url(sockets, {name: path for name, path in options.items() if name.endswith("file")})  # as tlscafile
    return options


def _ignored_tls_option(url: str, *, uses_tls: bool, is_off: bool) -> str:
    """Return a restricting TLS option that the driver would skip, such as Go's ``sslCertificateAuthorityFile``, or "".

    ``is_off`` is whether the URL disables TLS explicitly.
    """
    pairs = [pair.partition("=") for pair in re.split("[&;]", url.partition("?")[2])]
    options = [(name.lower(), unquote_plus(value)) for name, _, value in pairs if name.lower()[:3] in ("ssl", "tls")]
    last_values = dict(options)  # The driver sees only these.
    for name, value in options:
        option = _canonical_tls_option(name, value)
        if (
            _WEAKENS_TLS.fullmatch(option)
            or (uses_tls and _IMPLIED_BY_TLS.fullmatch(option))
            or (is_off and re.match(f"{_VERIFICATION}=", option))
        ):
            continue
        if _WEAKENS_TLS.fullmatch(_canonical_tls_option(name, last_values[name])):
            return name
        try:
            URI_OPTIONS_VALIDATOR_MAP["tls" if name == "ssl" else name](name, last_values[name])
        except KeyError, ValueError:
            return name
        except OSError:  # The driver reports a file that cannot be read.
            continue
    return ""


def _canonical_tls_option(name: str, value: str) -> str:
    """Return ``name=value`` without what differs between drivers: the prefix ssl or tls, case, and separators."""
    return re.sub("[-_]", "", f"{name[3:]}={value}".lower())


def _is_login_rejected(error: Exception) -> bool:
    """Return whether ``error`` means that the database rejected the login."""
    return isinstance(error, OperationFailure) and error.code == _WRONG_PASSWORD


def _parse_write_concern(text: str) -> tuple[dict[str, Any], list[str]]:
    """Parse Vault's ``write_concern`` setting, and return the fields to add to commands and the names it ignores.

    Raises InvalidRequest if it is not a JSON object.
    """
    fields = (
        {name.lower(): value for name, value in parse_json_statement([text], '{"wmode": "majority"}').items()}
        if text
        else {}
    )
    names = {"w": "w", "wmode": "w", "wtimeout": "wtimeout", "j": "j", "fsync": "fsync"}
    write_concern = {names[name]: value for name, value in fields.items() if name in names and value}
    return {"writeConcern": write_concern or _MAJORITY}, sorted(fields.keys() - names.keys())
