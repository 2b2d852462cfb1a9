"""Requests to the JSON APIs of other services."""

from collections.abc import Awaitable, Mapping
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import orjson

from ...common.errors import InvalidRequest, ServiceFailed
from ..engine import System
from ..formats.jsontext import parse_object
from ..messages import NOTHING, Intent
from ..storage import View
from .http_client import DEFAULT_TIMEOUT_SECONDS, BaseHttpClient, TransportError
from .retries import TIMEOUT, ApiRetries

_JSON = "application/json"
_NOT_JSON = "the body is not a JSON object"
_MAX_REASON_LENGTH = 1000  # Kubernetes lists all missing permissions
_MAX_DETAILS_LENGTH = 500


class ApiError(ServiceFailed):
    """A request to another service failed.

    ``upstream_status`` is its HTTP status, or 0 if there was no response. ``code`` is the service's name for the error,
    and ``details`` its explanation. ``body`` is the JSON object in the response, if there is one.
    """

    def __init__(
        self, message: str, upstream_status: int = 0, code: str = "", details: str = "",
        body: Mapping[str, Any] = NOTHING,
    ) -> None:  # fmt: skip
        super().__init__(message, temporary=ApiRetries(0).is_temporary(upstream_status, code.encode()))
        self.upstream_status, self.code, self.details, self.body = upstream_status, code, details, body

    @property
    def is_not_found(self) -> bool:
        """Whether Microsoft or Google has reported that the requested object does not exist.

        The status alone does not show that, because a proxy or a token endpoint can also return 404.
        """
        return self.upstream_status == 404 and isinstance(self.body.get("error"), dict)


class NoToken(ApiError):
    """The request was not sent, because no access token could be obtained from the provider ``cloud``.

    It has no ``body``, because the response was not about the requested object.
    """

    def __init__(self, cloud: str, error: ApiError) -> None:
        super().__init__(
            f"failed to authenticate to {cloud}: {error}", error.upstream_status, error.code, error.details
        )


async def request_json(
    client: BaseHttpClient,
    service: str,
    method: str,
    url: str,
    *,
    token: str = "",
    body: Mapping[str, Any] | None = None,
    form: bytes | None = None,
    headers: Mapping[str, str] = NOTHING,
    retries: Mapping[str, Any] = NOTHING,
    seconds: float = DEFAULT_TIMEOUT_SECONDS,
    explains: bool = False,
) -> dict[str, Any]:
    """Send a request, and return the JSON object in the response. Raises ApiError on failure.

    ``service`` names the service in errors, and defaults to the host. ``token`` is a bearer token, and ``form`` an
    encoded form to send instead of ``body``. ``retries`` has arguments for ``ApiRetries``, and ``seconds`` is the
    timeout for all attempts together. With ``explains``, errors include the service's explanation, which can reveal the
    names of its objects.
    """
    service = service or urlsplit(url).netloc
    request_headers = {"Accept": _JSON, **headers}
    if token:
        request_headers["Authorization"] = f"Bearer {token}"
    if form is not None or body is not None:
        request_headers["Content-Type"] = _JSON if form is None else "application/x-www-form-urlencoded"
    raw = form if body is None else orjson.dumps(body)
    try:
        response = await client.request(
            method, url, headers=request_headers, body=raw, retries=partial(ApiRetries, **retries), timeout=seconds
        )
    except TransportError as error:
        raise ApiError(f"{service} cannot be reached: {error}") from None
    payload = parse_object(response.body) if response.body else {}
    if response.status < 300:
        if payload is None:  # quoting it would let anyone who configures the URL read from the server's network
            raise ApiError(f"{service} returned {response.status}: {_NOT_JSON}", response.status, _NOT_JSON)
        return payload
    code = _error_reason(response.body, payload)[:_MAX_REASON_LENGTH]
    details = _error_details(payload)
    reason = f"{code}: {details}" if explains and details else code
    raise ApiError(f"{service} returned {response.status}: {reason}", response.status, code, details, payload or {})


async def settle_if_rejected[T](system: System, intent: Intent, request: Awaitable[T]) -> T:
    """Await a request that creates the object of ``intent``. Raises ApiError on failure.

    If the service rejects the request, the intent is settled, because there is nothing to recover.
    """
    try:
        return await request
    except ApiError as error:
        if 400 <= error.upstream_status < 500 and error.upstream_status != TIMEOUT:
            await settle(system, intent)
        raise


async def settle(system: System, intent: Intent) -> None:
    """Delete an intent that needs no recovery, or that another intent has superseded."""

    async def nothing(view: View) -> None: ...

    await system.transact(nothing, settles=intent)


def _error_reason(text: bytes, payload: Mapping[str, Any] | None) -> str:
    """Extract the error code or message from a response. Some services return plain text, and proxies return HTML."""
    if payload is None:
        line = text.decode(errors="replace").strip()
        return line if line.isprintable() and not line.startswith(("<", "[")) else _NOT_JSON
    error = payload.get("error")
    if isinstance(error, dict):
        return str(error.get("status") or error.get("code"))
    if error and isinstance(reason := payload.get("reason"), str):  # RabbitMQ
        return f"{error}: {reason}"
    return str(error or payload.get("message") or payload.get("reason"))


def _error_details(payload: Mapping[str, Any] | None) -> str:
    """Return the first line of the explanation in a Microsoft or Google error response."""
    error = (payload or {}).get("error")
    explanation = error.get("message") if isinstance(error, dict) else (payload or {}).get("error_description")
    return next(iter(str(explanation or "").splitlines()), "")[:_MAX_DETAILS_LENGTH]


def access_token(cloud: str, payload: Mapping[str, Any]) -> tuple[str, int]:
    """Return the access token in a response, and its lifetime in seconds, which Azure's metadata service sends as a
    string.

    Raises InvalidRequest if either is missing.
    """
    token, lifetime = payload.get("access_token"), str(payload.get("expires_in"))
    if not isinstance(token, str) or not (lifetime.isascii() and lifetime.isdigit()):
        raise InvalidRequest(f"{cloud} responded without a token")
    return token, int(lifetime)
