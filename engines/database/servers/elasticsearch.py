"""Elasticsearch and OpenSearch: ``elasticsearch-database-plugin``."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from ssl import SSLContext
from typing import Annotated, Any, override
from urllib.parse import quote, urlsplit

import orjson

from ....common.errors import InvalidRequest
from ....common.records import record_class
from ....framework import Field, Params
from ....framework.clients.retries import Retries
from ....framework.server_files import NO_FILES, ServerFiles, unusable_file_error
from ...client_tls import tls_context
from . import Credential, DatabaseFailed, DatabaseServer, Refused
from .addresses import check_address
from .http import HttpApi, is_login_rejected
from .json_statements import parse_json_statement
from .root_user import Password, RootUser
from .statements import redact_secret

_OK, _FORBIDDEN, _NOT_FOUND, _CONFLICT, _INTERNAL_ERROR = 200, 403, 404, 409, 500
_API_KEYS = "these revoked users may still have API keys (invalidate them with DELETE /_security/api_key)"
_EXAMPLE = '{"elasticsearch_roles": ["reader"]}'


class Settings(Params):
    url: Annotated[str, Field("URL of the API, such as https://search.example.net:9200.")] = ""
    username: Annotated[str, Field("The root user.")] = ""
    password: Password = ""
    ca_cert: Annotated[str, Field("CA certificates of the server in PEM, or the path of a file with them.")] = ""
    ca_path: Annotated[str, Field("Path of a directory of CA certificate files.")] = ""
    client_cert: Annotated[str, Field("Certificate of the client in PEM, or the path of its file.")] = ""
    client_key: Annotated[
        str, Field("PEM-encoded private key of client_cert, or the path of its file.", sensitive=True)
    ] = ""
    tls_server_name: Annotated[str, Field("The name in the server's certificate, if it is not the host.")] = ""
    insecure: Annotated[bool, Field("If true, skip verification of the server's TLS certificate.")] = False
    use_old_xpack: Annotated[bool, Field("If true, use the X-Pack API of Elasticsearch versions before 7.")] = False


@record_class(frozen=True, slots=True)
class SecurityPaths:
    """The security API paths of one product. ``roles_field`` is the field of a user that lists its roles."""

    users: str
    roles: str
    current_user: str
    roles_field: str = "roles"


_ELASTICSEARCH = SecurityPaths("/_security/user/", "/_security/role/", "/_security/_authenticate")
_LEGACY_XPACK = SecurityPaths("/_xpack/security/user/", "/_xpack/security/role/", "/_xpack/security/_authenticate")
_OPENSEARCH = SecurityPaths(
    "/_plugins/_security/api/internalusers/", "/_plugins/_security/api/roles/", "/_plugins/_security/authinfo",
    "opendistro_security_roles",
)  # fmt: skip


class ConflictRetries(Retries):
    """A retry policy that also retries OpenSearch version conflicts.

    OpenSearch stores all users in one document and rejects a concurrent change, expecting the client to retry. Older
    versions report the conflict as an internal error.
    """

    first = 0.05

    @override
    def is_temporary(self, status: int, body: bytes) -> bool:
        """Return whether a response with this HTTP status and body should be retried: a version conflict, or any error
        that the base policy retries.
        """
        return (
            status == _CONFLICT
            or (status == _INTERNAL_ERROR and b"version conflict" in body)
            or super().is_temporary(status, body)
        )


class Elasticsearch(DatabaseServer):
    """Manages the users of Elasticsearch or OpenSearch.

    If the creation statement contains a role definition, each user gets a role with the same name as the user.
    """

    settings = Settings
    username_template = (
        '{{printf "v-%s-%s-%s-%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time)'
        " | truncate 100}}"
    )

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        check_address(settings, "url", "username", "password")
        self._root = RootUser(settings.username, settings.password)
        self._use_old_xpack = settings.use_old_xpack
        self._detected_paths: SecurityPaths | None = None
        try:
            parts = urlsplit(settings.url)
            host, port = parts.hostname or "", parts.port or {"http": 80, "https": 443}[parts.scheme]
        except KeyError, ValueError:
            host, port = "", 0
        if not host or parts.username is not None:
            raise InvalidRequest("url must have the form https://HOST:9200")
        tls = _build_tls_context(settings, files) if parts.scheme == "https" else None
        self._api = HttpApi(
            "Elasticsearch", tls, host, port, parts.path.rstrip("/"), server_name=settings.tls_server_name,
            retries=ConflictRetries,
        )  # fmt: skip
        self._opensearch_lock = asyncio.Lock()

    @override
    async def verify(self) -> None:
        await self.exists(self._root.name)

    @override
    async def exists(self, username: str) -> bool:
        """Return whether a user or a role with this name exists, because revocation would delete both."""
        if username in (".", ".."):
            raise InvalidRequest("a username cannot be . or .., because it is used as part of a path")
        paths = await self._security_paths()
        results = [await self._run("GET", path + quote(username, safe="")) for path in (paths.users, paths.roles)]
        return any(results)

    @override
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Return whether the server accepts ``username`` with the password ``secret``, by sending an authenticated
        request.
        """
        if username == self._root.name:  # Product detection would log in with the root user's old password.
            return await self._api.accepts_credentials((username, secret), "GET", "/")
        return await self._api.accepts_credentials(
            (username, secret), "GET", (await self._security_paths()).current_user
        )

    @override
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        """Create a user with the roles listed in the JSON creation statement. If it has a role definition, also create
        a role named after the user. ``expiration`` is ignored.
        """
        statement, paths = parse_json_statement(statements, _EXAMPLE), await self._security_paths()
        definition, roles = statement.get("elasticsearch_role_definition"), statement.get("elasticsearch_roles")
        if not (definition or roles):
            raise InvalidRequest("creation_statements need elasticsearch_role_definition or elasticsearch_roles")
        name = quote(username, safe="")
        async with self._write_lock(paths):
            if definition:
                roles = [username, *(roles or ())]
                await self._run("PUT", paths.roles + name, definition)
            user = {"password": credential.password, paths.roles_field: roles}
            await self._run("PUT", paths.users + name, user, credential.password)

    @override
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Do nothing: users do not expire."""

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        """Delete the user and the role of the same name, if they exist. ``statements`` is ignored."""
        paths = await self._security_paths()
        async with self._write_lock(paths):
            for path in (paths.users, paths.roles):  # The user may have other roles, so it goes first.
                await self._run("DELETE", path + quote(username, safe=""))

    @override
    async def drop_and_disconnect(self, statements: Sequence[str], username: str) -> bool:
        """API keys outlive their user. They are only reported, because another realm can have a user of that name."""
        await self.drop(statements, username)
        if await self._security_paths() is _ELASTICSEARCH:
            status, response = await self._request("GET", f"/_security/api_key?username={quote(username, safe='')}")
            if (
                status >= _INTERNAL_ERROR
                or status == _FORBIDDEN
                or not all(key.get("invalidated") for key in response.get("api_keys", ()))
            ):
                await self.report_leftover(_API_KEYS, username)
        return True

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Set a user's password through the security API; ``statements`` is ignored. Raises Refused if the user does
        not exist.
        """
        paths, password = await self._security_paths(), credential.password
        path = paths.users + quote(username, safe="")
        async with self._write_lock(paths), self._root.track_rotation(username, password):
            if paths is _OPENSEARCH:
                change = [{"op": "add", "path": "/password", "value": password}]
                user_exists = await self._run("PATCH", path, change, password)
            else:
                user_exists = await self._run("POST", f"{path}/_password", {"password": password}, password)
            if not user_exists:
                raise Refused(f"{self._api.name}: user {username[:64]!r} does not exist")

    @override
    async def close(self) -> None:
        await self._api.close()

    def _write_lock(self, paths: SecurityPaths) -> AbstractAsyncContextManager[object]:
        """Return the lock to hold while changing a user, or a no-op context manager for Elasticsearch.

        OpenSearch stores all users in one document, so concurrent changes would conflict.
        """
        return self._opensearch_lock if paths is _OPENSEARCH else nullcontext()

    async def _security_paths(self) -> SecurityPaths:
        """Return the security API paths for the server, detecting Elasticsearch or OpenSearch on first use."""
        if self._use_old_xpack:
            return _LEGACY_XPACK
        if self._detected_paths is None:
            status, response = await self._request("GET", "/")
            if status not in (_OK, _FORBIDDEN):  # Elasticsearch may deny this request to a user who can manage users.
                raise self._make_error(status, response)
            version = response.get("version")
            opensearch = isinstance(version, dict) and version.get("distribution") == "opensearch"
            self._detected_paths = _OPENSEARCH if opensearch else _ELASTICSEARCH
        return self._detected_paths

    async def _run(self, method: str, path: str, body: Any = None, secret: str = "") -> bool:
        """Send a JSON request as the root user, and return False on 404 (no such user or role), or True on success.

        Other errors raise DatabaseFailed, with ``secret`` redacted from the message.
        """
        raw = None if body is None else orjson.dumps(body)
        status, response = await self._request(method, path, raw, "application/json")
        if status == _NOT_FOUND:
            return False
        if status >= 300:
            raise self._make_error(status, response, secret)
        return True

    async def _request(self, *request: Any) -> tuple[int, Mapping[str, Any]]:
        """Send a request as the root user, and return the status and JSON body of the response."""
        return await self._root.run(lambda *user: self._api.request(user, *request), is_login_rejected)

    def _make_error(self, status: int, response: Mapping[str, Any], secret: str = "") -> DatabaseFailed:
        """Return the exception for an error response, with ``secret`` redacted from its message."""
        error = response.get("error")
        reason = error.get("reason") if isinstance(error, dict) else error
        text = str(reason or response.get("reason") or response.get("message") or "")
        return self._api.make_error(status, response, f"status {status}{text and f': {redact_secret(text, secret)}'}")


def _build_tls_context(given: Settings, files: ServerFiles) -> SSLContext:
    """Return a TLS context with the certificates in the settings. Raises InvalidRequest if they cannot be loaded."""
    setting_names = "ca_cert, ca_path, client_cert or client_key"
    try:
        trusted = "\n".join(files.certificates(source) for source in (given.ca_cert, given.ca_path) if source)
        client = "\n".join(files.text(source) for source in (given.client_cert, given.client_key) if source)
        return tls_context(trusted, setting_names, insecure=given.insecure, client=client)
    except (OSError, ValueError, InvalidRequest) as error:
        raise unusable_file_error(setting_names, error) from None
