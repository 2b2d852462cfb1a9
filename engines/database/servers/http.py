"""Databases with an HTTP API."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from ssl import SSLContext
from typing import Any

from ....framework.errors import InvalidRequest
from ....framework.http_client import DEFAULT_TIMEOUT_SECONDS, HttpClient, TransportError
from ....framework.jsontext import loads
from ....framework.retries import Retries
from . import DatabaseFailed, Refused

_OK, _ERRORS, _UNAUTHORIZED, _FORBIDDEN = 200, 400, 401, 403
_REFUSALS = (_OK, 400, _FORBIDDEN, 404)  # with an error in the answer


class WrongPassword(DatabaseFailed):
    """The database does not know the user, or the password is wrong."""


def login_refused(error: Exception) -> bool:
    """Return whether the database has refused a login."""
    return isinstance(error, WrongPassword)


class HttpApi:
    """Requests to a database, each as a user with a password. ``kind``: what the database is called in messages.
    ``tls``: None means HTTP. ``retries``: when to repeat a request. Raises InvalidRequest."""

    def __init__(
        self, kind: str, tls: SSLContext | None, host: str, port: int, path: str = "", *, server_name: str = "",
        seconds: float = DEFAULT_TIMEOUT_SECONDS, retries: type[Retries] = Retries,
    ) -> None:  # fmt: skip
        from yarl import URL  # takes long to import

        try:
            self._url = str(URL.build(scheme="https" if tls else "http", host=host, port=port, path=path))
        except ValueError:
            raise InvalidRequest(f"there can be no host {host[:64]!r}") from None
        self.name = f"{kind} at {host}:{port}"
        self._seconds, self._retries = seconds, retries
        self._client = HttpClient(tls or "", server_name=server_name)

    async def ask(
        self, user: tuple[str, str], method: str, path: str, body: bytes | None = None, content_type: str = ""
    ) -> tuple[int, Mapping[str, Any]]:
        """Return the status and the JSON object of the answer. An error may have none: the object is then empty. Raises
        WrongPassword and DatabaseFailed."""
        headers = {"Authorization": "Basic " + base64.b64encode(":".join(user).encode()).decode()}
        if body is not None:
            headers["Content-Type"] = content_type
        try:
            response = await self._client.request(
                method, self._url + path, headers=headers, body=body, timeout=self._seconds, retries=self._retries
            )
        except TransportError as error:
            raise DatabaseFailed(f"{self.name}: {error}") from None
        if response.status == _UNAUTHORIZED:
            raise WrongPassword(f"{self.name}: status {response.status}: the user or the password is wrong")
        try:
            answer = loads(response.body) if response.body else {}
        except ValueError:
            answer = None
        if not isinstance(answer, dict):
            if response.status >= _ERRORS:
                return response.status, {}
            raise DatabaseFailed(f"{self.name}: the answer has the status {response.status}, and is not a JSON object")
        return response.status, answer

    def failed(self, status: int, answer: Mapping[str, Any], text: str) -> DatabaseFailed:
        """Return the exception for an answer that reports an error. Without JSON, it may come from a proxy that has
        waited for the database in vain."""
        kind = Refused if answer and status in _REFUSALS else DatabaseFailed
        return kind(f"{self.name}: {text}")

    async def accepts(self, *request: Any) -> bool:
        """Return whether the database accepts the user and the password of a request. Raises DatabaseFailed if the
        status does not tell, such as that of a proxy without a database."""
        try:
            status, _ = await self.ask(*request)
        except WrongPassword:
            return False
        if status not in (_OK, _FORBIDDEN):
            raise DatabaseFailed(f"{self.name}: status {status}")
        return True

    async def close(self) -> None:
        await self._client.close()
