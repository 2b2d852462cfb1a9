"""An HTTP client for databases that are managed through an HTTP API."""

import base64
from collections.abc import Mapping
from ssl import SSLContext
from typing import Any

from ....common.errors import InvalidRequest
from ....framework.clients.http_client import DEFAULT_TIMEOUT_SECONDS, HttpClient, TransportError
from ....framework.clients.retries import Retries
from ....framework.formats.jsontext import loads
from . import DatabaseFailed, Refused

_OK, _FIRST_ERROR_STATUS, _UNAUTHORIZED, _FORBIDDEN = 200, 400, 401, 403
_REJECTION_STATUSES = (_OK, 400, _FORBIDDEN, 404)  # Definite rejections, provided that the body contains an error.


class WrongPassword(DatabaseFailed):
    """The database returned 401: the user does not exist, or the password is wrong."""


def is_login_rejected(error: Exception) -> bool:
    """Return whether ``error`` means that the database rejected the login."""
    return isinstance(error, WrongPassword)


class HttpApi:
    """An HTTP client for one database. Each request uses basic authentication.

    ``kind`` is the product name for error messages. If ``tls`` is None, plain HTTP is used. ``retries`` is the retry
    policy. Raises InvalidRequest if the host is invalid.
    """

    def __init__(
        self, kind: str, tls: SSLContext | None, host: str, port: int, path: str = "", *, server_name: str = "",
        timeout: float = DEFAULT_TIMEOUT_SECONDS, retries: type[Retries] = Retries,
    ) -> None:  # fmt: skip
        from yarl import URL  # takes long to import

        try:
            self._url = str(URL.build(scheme="https" if tls else "http", host=host, port=port, path=path))
        except ValueError:
            raise InvalidRequest(f"invalid host {host[:64]!r}") from None
        self.name = f"{kind} at {host}:{port}"
        self._timeout, self._retries = timeout, retries
        self._client = HttpClient(tls or "", server_name=server_name)

    async def request(
        self, user: tuple[str, str], method: str, path: str, body: bytes | None = None, content_type: str = ""
    ) -> tuple[int, Mapping[str, Any]]:
        """Send a request as ``user`` (username, password), and return the status and the JSON object of the response.

        The object is empty if an error response has none. Raises WrongPassword on 401, and DatabaseFailed if the
        request fails or a successful response is not a JSON object.
        """
        headers = {"Authorization": "Basic " + base64.b64encode(":".join(user).encode()).decode()}
        if body is not None:
            headers["Content-Type"] = content_type
        try:
            response = await self._client.request(
                method, self._url + path, headers=headers, body=body, timeout=self._timeout, retries=self._retries
            )
        except TransportError as error:
            raise DatabaseFailed(f"{self.name}: {error}") from None
        if response.status == _UNAUTHORIZED:
            raise WrongPassword(f"{self.name}: status {response.status}: the user or the password is wrong")
        try:
            payload = loads(response.body) if response.body else {}
        except ValueError:
            payload = None
        if not isinstance(payload, dict):
            if response.status >= _FIRST_ERROR_STATUS:
                return response.status, {}
            raise DatabaseFailed(
                f"{self.name}: the response has the status {response.status}, and is not a JSON object"
            )
        return response.status, payload

    def make_error(self, status: int, payload: Mapping[str, Any], text: str) -> DatabaseFailed:
        """Return the exception for an error response: Refused for a definite rejection, otherwise DatabaseFailed.

        A response without JSON is never definite, because it may come from a proxy that timed out.
        """
        error_type = Refused if payload and status in _REJECTION_STATUSES else DatabaseFailed
        return error_type(f"{self.name}: {text}")

    async def accepts_credentials(self, *request: Any) -> bool:
        """Send a request (with the arguments of ``request``), and return whether its credentials were accepted.

        Raises DatabaseFailed if the status is inconclusive, as when a proxy cannot reach the database.
        """
        try:
            status, _ = await self.request(*request)
        except WrongPassword:
            return False
        if status not in (_OK, _FORBIDDEN):
            raise DatabaseFailed(f"{self.name}: status {status}")
        return True

    async def close(self) -> None:
        await self._client.close()
