"""InfluxDB 1.x: ``influxdb-database-plugin``."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Annotated, Any, override
from urllib.parse import urlencode

from ....framework import Field
from ....framework.clients.http_client import DEFAULT_TIMEOUT_SECONDS
from ....framework.server_files import NO_FILES, ServerFiles
from ....framework.wire import SECONDS as DURATION
from . import NO_CREDENTIAL, Credential, DatabaseServer, Refused
from .addresses import check_address
from .http import HttpApi, is_login_rejected
from .root_user import Password, RootUser, change_password
from .statements import INFLUXQL, decode_statements, fill_placeholders, placeholder_values, redact_secret
from .tls import BundleSettings, bundle_context, bundle_warnings

_OK = 200
_FORM_CONTENT_TYPE = "application/x-www-form-urlencoded"
_SET_PASSWORD = ("""SET PASSWORD FOR "{{username}}" = '{{password}}'""",)
_DROP = ("""DROP USER "{{username}}" """,)
_FIND_USER = """SHOW GRANTS FOR "{{username}}" """  # SHOW USERS has no limit, so its response can be of any size.
_NO_USER = "user not found"


class Settings(BundleSettings):
    host: Annotated[str, Field("Host of the database.")] = ""
    port: Annotated[int, Field("Port of the database.")] = 8086
    username: Annotated[str, Field("The root user.")] = ""
    password: Password = ""
    connect_timeout: Annotated[int, Field("Request timeout.", DURATION)] = 5


class InfluxDb(DatabaseServer):
    """Manages the users of an InfluxDB server."""

    settings = Settings
    drop_ends_sessions = True
    username_template = (
        '{{printf "v_%s_%s_%s_%s" (.DisplayName | truncate 15) (.RoleName | truncate 15) (random 20) (unix_time)'
        ' | truncate 100 | replace "-" "_" | lowercase}}'
    )
    creation_statements = ("""CREATE USER "{{username}}" WITH PASSWORD '{{password}}'""",)

    def __init__(self, details: Mapping[str, Any], files: ServerFiles = NO_FILES) -> None:
        settings, _ = Settings.load(details, {})
        check_address(settings, "host", "username", "password")
        self._root = RootUser(settings.username, settings.password)
        self.warnings = bundle_warnings(settings)
        tls = bundle_context(settings)
        self._api = HttpApi(
            "InfluxDB", tls, settings.host, settings.port, timeout=settings.connect_timeout or DEFAULT_TIMEOUT_SECONDS
        )

    @override
    async def verify(self) -> None:
        # Needs admin privileges.
        await self._run(fill_placeholders(_FIND_USER, {"username": self._root.name}, INFLUXQL))

    @override
    async def exists(self, username: str) -> bool:
        return await self._run(fill_placeholders(_FIND_USER, {"username": username}, INFLUXQL))

    @override
    async def can_log_in(self, username: str, secret: str) -> bool:
        """Return whether InfluxDB accepts ``username`` with the password ``secret``, by sending a query as that
        user.
        """
        return await self._api.accepts_credentials(
            (username, secret), *_query_request(fill_placeholders(_FIND_USER, {"username": username}, INFLUXQL))
        )

    @override
    async def create(self, statements: Sequence[str], username: str, credential: Credential, expiration: float) -> None:
        await self._fill_and_run(statements, username, credential)

    @override
    async def extend(self, statements: Sequence[str], username: str, expiration: float) -> None:
        """Do nothing: users do not expire."""

    @override
    async def drop(self, statements: Sequence[str], username: str) -> None:
        if await self.exists(username):
            await self._fill_and_run(statements or _DROP, username)

    @override
    async def set_credential(self, statements: Sequence[str], username: str, credential: Credential) -> None:
        """Set a user's password with ``statements``, or with the default statement. For the root user, later requests
        use the new password.
        """
        change = partial(self._fill_and_run, statements or _SET_PASSWORD, username)
        root = self._root.name, self._root.password
        async with self._root.track_rotation(username, credential.password):
            await change_password(self, root, username, credential, change)

    @override
    async def close(self) -> None:
        await self._api.close()

    async def _fill_and_run(
        self, statements: Sequence[str], username: str, credential: Credential = NO_CREDENTIAL
    ) -> None:
        """Fill in the statements' placeholders and run them as the root user. Raises Refused if the user is missing."""
        values = placeholder_values(username, credential)
        for query in [fill_placeholders(statement, values, INFLUXQL) for statement in decode_statements(statements)]:
            if not await self._run(query, credential.password):
                raise Refused(f"{self._api.name}: {_NO_USER}")

    async def _run(self, query: str, secret: str = "") -> bool:
        """Run a query as the root user, and return False if the user that it names does not exist.

        Other errors raise DatabaseFailed, with ``secret`` redacted from the message.
        """
        status, response = await self._root.run(
            lambda *user: self._api.request(user, *_query_request(query)), is_login_rejected
        )
        errors = [str(result["error"]) for result in (response, *(response.get("results") or ())) if "error" in result]
        if errors == [_NO_USER]:
            return False
        if errors or status != _OK:
            raise self._api.make_error(
                status, response, redact_secret(errors[0], secret) if errors else f"status {status}"
            )
        return True


def _query_request(query: str) -> tuple[str, str, bytes, str]:
    """Return the method, path, body and content type for a query, which is sent in the body because URLs are logged."""
    return "POST", "/query", urlencode({"q": query}).encode(), _FORM_CONTENT_TYPE
