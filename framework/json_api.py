"""Requests to the JSON APIs of other services."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from functools import partial
from typing import Any, TypeVar
from urllib.parse import urlsplit

import orjson

from .engine import System
from .errors import InvalidRequest, ServiceFailed
from .http_client import DEFAULT_TIMEOUT_SECONDS, BaseHttpClient, TransportError
from .jsontext import object_in
from .messages import NOTHING, Intent
from .retries import TIMEOUT, ApiRetries
from .storage import View

T = TypeVar("T")

_JSON = "application/json"
_NOT_JSON = "no JSON object"
_LONGEST_REASON = 1000  # characters; Kubernetes lists the rights that are missing
_LONGEST_DETAILS = 500


class ApiError(ServiceFailed):
    """The request has failed. ``answered``: the status of the answer; 0 if there was none. ``code``: the service's name
    for the error. ``details``: what it says beyond that."""

    def __init__(self, message: str, answered: int = 0, code: str = "", details: str = "") -> None:
        super().__init__(message, temporary=ApiRetries(0).is_temporary(answered, code.encode()))
        self.answered, self.code, self.details = answered, code, details


class NoToken(ApiError):
    """The request was not sent, because there is no access token for it. ``cloud``: who has refused it."""

    def __init__(self, cloud: str, error: ApiError) -> None:
        super().__init__(f"{cloud}'s credentials cannot be used: {error}", error.answered, error.code, error.details)


async def ask(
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
    """Send a request and return the JSON object of the answer. ``service``: its name for errors, by default its host.
    ``token``: the bearer token. ``form``: a form instead of ``body``. ``retries``: arguments for ApiRetries.
    ``seconds``: the limit for all attempts together. ``explains``: whether errors repeat the service's explanation,
    which can name its objects. Raises ApiError."""
    service = service or urlsplit(url).netloc
    sent = {"Accept": _JSON, **headers}
    if token:
        sent["Authorization"] = f"Bearer {token}"
    if form is not None or body is not None:
        sent["Content-Type"] = _JSON if form is None else "application/x-www-form-urlencoded"
    raw = form if body is None else orjson.dumps(body)
    try:
        response = await client.request(
            method, url, headers=sent, body=raw, retries=partial(ApiRetries, **retries), timeout=seconds
        )
    except TransportError as error:
        raise ApiError(f"{service} cannot be reached: {error}") from None
    answer = object_in(response.body) if response.body else {}
    if response.status < 300:
        if answer is None:  # quoting it would let anyone who configures the URL read from the server's network
            raise ApiError(f"{service} answered {response.status}: {_NOT_JSON}", response.status, _NOT_JSON)
        return answer
    code = _reason(response.body, answer)[:_LONGEST_REASON]
    details = _details(answer)
    reason = f"{code}: {details}" if explains and details else code
    raise ApiError(f"{service} answered {response.status}: {reason}", response.status, code, details)


async def settled_if_refused(system: System, intent: Intent, request: Awaitable[T]) -> T:
    """Await a request that creates something which ``intent`` announces. If the service refuses, there is nothing to
    recover. Raises ApiError."""
    try:
        return await request
    except ApiError as error:
        if 400 <= error.answered < 500 and error.answered != TIMEOUT:
            await settle(system, intent)
        raise


async def settle(system: System, intent: Intent) -> None:
    """Delete an intent, since there is nothing to recover, or another one announces it better."""

    async def nothing(view: View) -> None: ...

    await system.transact(nothing, settles=intent)


def _reason(text: bytes, answer: Mapping[str, Any] | None) -> str:
    """Return what an answer says about an error. Some services answer with a line of text, and proxies with a page."""
    if answer is None:
        line = text.decode(errors="replace").strip()
        return line if line.isprintable() and not line.startswith(("<", "[")) else _NOT_JSON
    error = answer.get("error")
    if isinstance(error, dict):
        return str(error.get("status") or error.get("code"))
    if error and isinstance(reason := answer.get("reason"), str):  # RabbitMQ
        return f"{error}: {reason}"
    return str(error or answer.get("message") or answer.get("reason"))


def _details(answer: Mapping[str, Any] | None) -> str:
    """Return the first line of the explanation in an error of Microsoft or Google."""
    error = (answer or {}).get("error")
    found = error.get("message") if isinstance(error, dict) else (answer or {}).get("error_description")
    return next(iter(str(found or "").splitlines()), "")[:_LONGEST_DETAILS]


def access_token(cloud: str, answer: Mapping[str, Any]) -> tuple[str, int]:
    """Return the access token in an answer, and its lifetime in seconds. The metadata service of Azure gives this as a
    text. Raises InvalidRequest."""
    token, lifetime = answer.get("access_token"), str(answer.get("expires_in"))
    if not isinstance(token, str) or not (lifetime.isascii() and lifetime.isdigit()):
        raise InvalidRequest(f"{cloud} has answered without a token")
    return token, int(lifetime)
