"""The HTTP client that the commands use to call the Vault API."""

from __future__ import annotations

import posixpath
import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import IO, Any, TypeGuard
from urllib.parse import quote, urlencode, urljoin, urlsplit

from ...common.http_connection import Proxy
from .. import values
from ..envelope import Secret
from ..errors import DryRunOutput
from . import transport
from .proxy import proxy_for
from .reverse_proxy import HEADER_NAME, LOGIN_HINT, is_login_redirect
from .settings import DEFAULT_TIMEOUT_SECONDS, Settings
from .transport import Headers, Response, TransportError

_KV_UPGRADE_ERROR = b"from non-versioned to versioned data. This backend will be unavailable"
_KV_UPGRADE_BACKOFF_SECONDS = 0.05, 2.0  # first and longest delay
_MAX_RETRY_AFTER_SECONDS = 10.0  # a maintenance page often names hours, however short the outage is

_WRAP_INFO = re.compile(rb'"wrap_info":\s*\{')
_LOGIN_PATH = re.compile(r"/v1/(.+/)?auth/(?!token/)")
_PATH_WITH_SPECIAL_CHARACTERS = re.compile(r"/v1/[\w./-]*[^\w./?-]", re.ASCII)
_UNKNOWN_OUTCOME_HINT = (
    "The server may still complete this request, so check its result before you repeat it. To wait longer, set "
    "VAULT_CLIENT_TIMEOUT."
)


class ClientError(Exception):
    """A request failed. The message can be shown to the user as it is."""


class APIError(ClientError):
    """An error response from the server, with its HTTP ``status`` and, in ``secret``, any data or warnings."""

    def __init__(self, message: str, status: int, secret: Secret | None = None, retry_after: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.secret = secret
        self.retry_after = retry_after  # the header

    @property
    def reason(self) -> str:
        """The server's error messages on one line, without the description of the request."""
        lines = (line.strip() for line in str(self).splitlines())
        errors = [line[2:] for line in lines if line.startswith("* ") and not line.endswith(" occurred:")]
        return "; ".join(errors) or str(self)


class RawResponseError(APIError):
    """An error response that is not in the API's format, such as the error page of a reverse proxy."""


class ApprovalRequired(APIError):
    """A control group holds the request, so the server has not executed it. ``secret`` has its wrapping token."""


class Client:
    """A client for one server and one token. ``sleep`` waits between retries."""

    def __init__(self, settings: Settings, sleep: Callable[[float], None] = time.sleep) -> None:
        self.settings = settings
        self._sleep = sleep

    def with_settings(self, **changes: Any) -> Client:
        """Return a copy of this client with the given settings replaced."""
        return type(self)(self.settings._replace(**changes), self._sleep)

    def request(
        self, method: str, path: str, *, body: Any = None, query: dict[str, Any] | None = None,
        headers: dict[str, str] | None = None, preflight: bool = False,
    ) -> Response:  # fmt: skip
        """Send a request to ``/v1/<path>`` and return the response. If ``body`` is None, no body is sent.

        A ``preflight`` request is sent even in a dry run (``-output-curl-string``, ``-output-policy``); for other
        requests, a dry run raises DryRunOutput. Raises ClientError on failure, or its subclass APIError if a Vault
        server returns a status of 400 or higher, or holds the request for approval.
        """
        url, request_headers, content = self._prepare_request(method, path, body, query, headers or {}, preflight)
        response = self._send_after_kv_upgrade(method, url, request_headers, content)
        if response.status >= 400:
            raise self._build_error(method, url, response)
        if not self.settings.returns_held:
            _reject_held(method, path, request_headers, response.body)
        return response

    @contextmanager
    def stream_lines(self, path: str, query: dict[str, Any]) -> Iterator[Iterator[bytes]]:
        """GET a streaming response and yield an iterator over its lines. Raises the same exceptions as ``request``."""
        url, request_headers, _ = self._prepare_request("GET", path, None, query, {}, preflight=False)
        settings, parts = self.settings, urlsplit(url)
        target = f"{parts.path}?{parts.query}"
        try:
            proxy = self._proxy_for(settings.address)
            with transport.stream(settings.address, settings.tls, "GET", target, request_headers, 0, proxy) as (
                response,
                lines,
            ):
                if response.status >= 400:
                    raise self._build_error("GET", url, response)
                yield lines if settings.returns_held else _unless_held(path, request_headers, lines)
        except TransportError as e:
            raise ClientError(f'Get "{url}": {e}') from e

    def upload(self, path: str, content: IO[bytes], query: dict[str, Any] | None = None) -> Response:
        """POST the content of a file. There is no timeout. Raises the same exceptions as ``request``."""
        url, request_headers, _ = self._prepare_request("POST", path, None, query, {}, preflight=False)
        request_headers["Content-Type"] = "application/gzip"
        if content.seekable():  # a pipe is sent in chunks
            request_headers["Content-Length"] = str(content.seek(0, 2))
            content.seek(0)
        address, parts = self.settings.address, urlsplit(url)
        target = f"{parts.path}?{parts.query}" if parts.query else parts.path
        try:
            proxy = self._proxy_for(address)
            response = transport.exchange(
                address, self.settings.tls, "POST", target, request_headers, content, 0, proxy
            )
        except TransportError as e:
            raise ClientError(f'Post "{url}": {e}') from e
        if response.status >= 300:
            raise self._build_error("POST", url, response)
        _reject_held("POST", path, request_headers, response.body)
        return response

    def _prepare_request(
        self, method: str, path: str, body: Any, query: dict[str, Any] | None, headers: Headers, preflight: bool
    ) -> tuple[str, dict[str, str | Sequence[str]], bytes | None]:
        """Build the URL, headers and body of a request.

        Raises ClientError if the request is invalid. In a dry run, raises DryRunOutput unless ``preflight`` is set.
        """
        settings = self.settings
        if not settings.token.isprintable():
            raise ClientError("configured Vault token contains non-printable characters and cannot be used")
        target = f"{settings.address.prefix}/v1{normalize_path(path)}"
        request_headers = {**self._default_headers(), **headers}
        if method in ("PUT", "POST") and normalize_path(path) == "/sys/wrapping/wrap":
            request_headers.setdefault("X-Vault-Wrap-TTL", "5m")  # this endpoint requires a wrap TTL
        for name, value in request_headers.items():
            if not (HEADER_NAME.fullmatch(name) and "".join(value).isprintable()):
                raise ClientError(f'invalid header "{name}"')
        try:
            url = f"{settings.address.text}{quote(target, safe='/$&+,:;=@')}"
            if query:
                url += "?" + urlencode(sorted(query.items()), doseq=True)
            content = None if body is None else values.encode_json(body).encode()
        except UnicodeEncodeError:  # from bytes on the command line or standard input
            raise ClientError("the request is not UTF-8 text; encode other data first, for example as base64") from None
        if settings.dry_run_format and not preflight:
            from . import dry_run

            if settings.dry_run_format == "curl":
                raise DryRunOutput(
                    dry_run.format_curl(settings.address, settings.tls, method, url, request_headers, content)
                )
            raise DryRunOutput(dry_run.format_policy(method, normalize_path(path).lstrip("/"), query or {}))
        if settings.wants_advice and method != "GET":  # not in the curl command, which may end up in a script
            request_headers["X-Caveau-Advice"] = "true"
        if settings.is_composed:  # a dev server then does not compare the request with what Vault accepts
            request_headers["X-Caveau-Composed"] = "true"
        return url, request_headers, content

    def _proxy_for(self, address: transport.Address) -> Proxy | None:
        return proxy_for(address) if self.settings.uses_proxy else None

    def _default_headers(self) -> dict[str, str | Sequence[str]]:
        """Return the headers that are sent with every request, including the token and the namespace."""
        settings = self.settings
        headers: dict[str, str | Sequence[str]] = {"X-Vault-Request": "true", **settings.headers}
        if settings.token:
            headers["X-Vault-Token"] = settings.token
        if settings.namespace:
            headers["X-Vault-Namespace"] = settings.namespace
        return headers

    def _send_after_kv_upgrade(self, method: str, url: str, headers: Headers, content: bytes | None) -> Response:
        """Send a request, and repeat it while its KV v2 mount is being set up, for at most the request timeout.

        Vault and OpenBao set up every new or upgraded KV v2 mount in the background. Until they have finished, they
        reject its requests with status 400 before executing them, so even a write is safe to repeat.
        """
        remaining_seconds = self.settings.timeout or DEFAULT_TIMEOUT_SECONDS
        failures = 0
        while True:
            response = self._send_with_retries(method, url, headers, content)
            if response.status != 400 or _KV_UPGRADE_ERROR not in response.body:
                return response
            from ...common.backoff import Backoff

            failures += 1
            if (delay := Backoff(*_KV_UPGRADE_BACKOFF_SECONDS).delay(failures)) > remaining_seconds:
                return response
            self._sleep(delay)
            remaining_seconds -= delay

    def _send_with_retries(self, method: str, url: str, headers: Headers, content: bytes | None) -> Response:
        """Send a request, retrying with backoff after transport errors and after 412, 429 and 5xx (except 501).

        Returns the last response, even if it is an error. Raises ClientError if the last attempt gets no response.
        """
        for attempt in range(self.settings.retries + 1):
            is_last = attempt == self.settings.retries
            try:
                response = self._send(method, url, headers, content)
            except TransportError as e:
                if is_last:
                    is_unknown = isinstance(e, transport.ResponseTimeout) and method not in ("GET", "LIST", "SCAN")
                    hint = f"\n{_UNKNOWN_OUTCOME_HINT}" if is_unknown else ""
                    raise ClientError(f'{method.title()} "{url}": {e}{hint}') from e
                delay = retry_delay(attempt + 1)
            else:
                # A node that lags behind catches up, but an object that exists does not go away.
                is_lagging = response.status == 412 and "if-none-match" not in map(str.lower, headers)
                if is_last or not (is_lagging or response.status == 429 or 500 <= response.status != 501):
                    return response
                delay = retry_delay(attempt + 1, response.headers.get("retry-after", ""))
            self._sleep(delay)
        raise AssertionError("unreachable")

    def _send(self, method: str, url: str, headers: Headers, content: bytes | None) -> Response:
        """Send a request, and follow at most one redirect."""
        settings = self.settings
        address, current_url = settings.address, url
        for hop in range(2):
            parts = urlsplit(current_url)
            target = parts.path + (f"?{parts.query}" if parts.query else "")
            idle = None if settings.connections is None else settings.connections.idle
            proxy = self._proxy_for(address)
            response = transport.exchange(
                address, settings.tls, method, target, headers, content, settings.timeout, proxy, idle
            )
            location = response.headers.get("location")
            if response.status not in (301, 302, 303, 307, 308) or not location:
                return response
            if is_login_redirect(response.status, current_url, location):
                raise TransportError(f"redirect to {location.partition('?')[0]} not followed\n{LOGIN_HINT}")
            current_url = urljoin(current_url, location)
            if not settings.follow_redirects:
                raise TransportError(f"redirect to {current_url} not followed (-disable-redirects)")
            if address.scheme == "https" and not current_url.startswith("https:"):
                raise TransportError("redirect would cause protocol downgrade")
            if hop == 0 and address.scheme != "unix":
                address = transport.parse_address(current_url)
        raise TransportError("the server redirects more than once")

    def _build_error(self, method: str, url: str, response: Response) -> ClientError:
        """Convert an error response to an exception with a message in Vault's format, plus hints for common
        mistakes.
        """
        namespace = f"Namespace: {self.settings.namespace}\n" if self.settings.namespace else ""
        preamble = f"Error making API request.\n\n{namespace}URL: {method} {url}\nCode: {response.status}. "
        try:
            body = values.loads(response.body)
            errors = body["errors"] if isinstance(body, dict) and "errors" in body else None
        except ValueError:
            body, errors = None, None
        if response.status == 404 and not self._is_api_not_found(body):
            # Not an APIError, because callers treat its 404 as "no value at this path".
            address = self.settings.address
            hint = f"No Vault server found at {address.text}{address.prefix}"
            if address.prefix:
                hint += f"; try {address.text}"
            return ClientError(f"{preamble}{hint}. Check VAULT_ADDR.")
        retry_after = response.headers.get("retry-after", "")
        if isinstance(errors, list):
            details = "\n".join(f"* {error}" for error in errors)
            if response.status == 403 and not self.settings.token and not _LOGIN_PATH.search(url):
                details += "\n\nYou are not logged in: run caveau login, or set VAULT_TOKEN."
            if response.status == 404 and "unsupported path" in details and _PATH_WITH_SPECIAL_CHARACTERS.search(url):
                details = details.rstrip() + (
                    "\n\nMost names can only contain the letters a to z, digits, dots, hyphens and underscores."
                )
            return APIError(f"{preamble}Errors:\n\n{details}", response.status, _secret_from_error(body), retry_after)
        secret = _secret_from_error(body)
        if secret is not None:
            return APIError(f"{preamble}Errors:\n\n", response.status, secret)
        raw = response.body.decode(errors="replace")
        hint = f"\n\n{LOGIN_HINT}" if response.status in (401, 403) else ""  # the server's own errors are JSON
        return RawResponseError(f"{preamble}Raw Message:\n\n{raw}{hint}", response.status, retry_after=retry_after)

    def _is_api_not_found(self, body: Any) -> bool:
        """Return whether a 404 with this body came from the Vault API, and so means that the path has no value.

        Other web servers also return 404, and so does Vault if the address ends with ``/v1`` or another wrong prefix.
        When in doubt, this requests ``sys/health`` to check the address.
        """
        address, looks_like_vault = self.settings.address, is_vault_error(body)
        if looks_like_vault and not address.prefix:
            return True
        probe_client = self.with_settings(retries=0, connections=None)
        url = f"{address.text}{address.prefix}/v1/sys/health"
        try:
            health = probe_client._send_with_retries("GET", url, self.settings.proxy_headers, None)
            health_body = values.loads(health.body)
        except (ClientError, ValueError):
            return looks_like_vault
        if isinstance(health_body, dict) and "initialized" in health_body:
            return True
        # Without a token, a Vault server returns 403 for unknown paths.
        return looks_like_vault and not (health.status in (403, 404) and is_vault_error(health_body))

    # -- methods for commands --------------------------------------------------------------------

    def request_json(self, method: str, path: str, **options: Any) -> Any:
        """Send a request and return its decoded JSON body, or None if the body is empty."""
        response = self.request(method, path, **options)
        if not response.body.strip():
            return None
        try:
            return values.loads(response.body)
        except ValueError as e:
            raise ClientError(f"the response to {method} {path} is not JSON: {e}") from e

    def request_data(self, method: str, path: str, **options: Any) -> dict[str, Any]:
        """Send a request and return the response's ``data``, or the whole JSON object if it has no data.

        Raises ClientError if the response is not a JSON object, or is wrapped.
        """
        body = self.request_json(method, path, **options)
        if not isinstance(body, dict):
            raise ClientError(f"the response to {method} {path} is not from a Vault server")
        data = response_data(body)
        return data if isinstance(data, dict) and data else body

    def read_entries(self, path: str) -> dict[str, dict[str, Any]]:
        """GET a table whose values are all objects, such as the list of mounts. A 404 raises APIError."""
        data = response_data(self.request_secret("GET", path))
        if not all(isinstance(entry, dict) for entry in data.values()):
            raise ClientError(f"the response to GET {path} is not from a Vault server")
        return data

    def request_secret(self, method: str, path: str, **options: Any) -> Secret | None:
        """Send a request and return the response envelope, or None if the body is empty.

        A JSON object without an envelope is returned as the ``data`` of one.
        """
        body = self.request_json(method, path, **options)
        if body is None:
            return None
        if isinstance(body, dict) and body and not body.keys() & _ENVELOPE_FIELDS:
            return {"data": body}
        if not _is_secret(body):
            raise ClientError(f"the response to {method} {path} is not from a Vault server")
        return body

    def read(self, path: str, query: dict[str, Any] | None = None, **options: Any) -> Secret | None:
        """GET a secret, or return None if it does not exist. A 404 with data or warnings is returned as a secret."""
        try:
            return self.request_secret("GET", path, query=query, **options)
        except APIError as e:
            if e.status == 404 and not (self.settings.namespace and str(e).endswith("* namespace not found")):
                return e.secret
            raise

    def read_strict(self, path: str) -> Secret | None:
        """GET a secret, even in a dry run. Unlike ``read``, this raises APIError for a 404."""
        return self.request_secret("GET", path, preflight=True)

    def list_keys(self, path: str) -> list[str]:
        """Return the keys under ``path``, which may be none."""
        return list(((self.list(path) or {}).get("data") or {}).get("keys") or ())

    def list(self, path: str, query: dict[str, Any] | None = None, scan: bool = False) -> Secret | None:
        """List the keys under ``path`` (recursively with ``scan``), or return None if there are none.

        The request is a GET with a query parameter, because some proxies reject the LIST and SCAN methods.
        """
        secret = self.read(path, {**(query or {}), "scan" if scan else "list": "true"})
        data = (secret or {}).get("data") or {}
        keys, key_info = data.get("keys") or [], data.get("key_info") or {}
        if not (isinstance(keys, list) and all(isinstance(key, str) for key in keys)) or not (
            isinstance(key_info, dict) and all(isinstance(entry, dict) for entry in key_info.values())
        ):
            raise ClientError(f"the response to LIST {path} is not from a Vault server")
        return secret

    def write(self, path: str, data: Any = None, method: str = "PUT", **options: Any) -> Secret | None:
        return self.request_secret(method, path, body=data, **options)

    def patch(self, path: str, data: Any) -> Secret | None:
        """Send a JSON merge patch (RFC 7396)."""
        try:
            return self.write(path, data, "PATCH", headers={"Content-Type": "application/merge-patch+json"})
        except APIError as e:
            e.secret = None  # e.g. the metadata of a deleted secret, which other clients omit here too
            raise

    def delete(self, path: str, query: dict[str, Any] | None = None) -> Secret | None:
        return self.request_secret("DELETE", path, query=query)


def _reject_held(method: str, path: str, request_headers: Headers, body: bytes) -> None:
    """Raise ApprovalRequired if a successful response has only the token of a request that waits for approval.

    Vault and OpenBao do not mark such a token, so any wrapping that the request did not ask for counts too.
    """
    if not _WRAP_INFO.search(body):
        return
    try:
        secret = values.loads(body)
    except ValueError:
        return
    wrap_info = secret.get("wrap_info") if _is_secret(secret) else None
    if wrap_info and (wrap_info.get("approval_required") or "X-Vault-Wrap-TTL" not in request_headers):
        raise ApprovalRequired(
            f"{method} {normalize_path(path)[1:]} needs an approval, and was not executed. After the approval of the "
            f"accessor {wrap_info.get('accessor')}, unwrapping its token executes only this request.",
            200,
            secret,
        )


def _unless_held(path: str, request_headers: Headers, lines: Iterator[bytes]) -> Iterator[bytes]:
    """Check the first line only when it is read, because a stream can stay silent for a long time."""
    for line in islice(lines, 1):
        _reject_held("GET", path, request_headers, line)
        yield line
    yield from lines


def response_data(secret: Secret | None) -> dict[str, Any]:
    """Return the ``data`` of a response, or an empty dict.

    Raises ClientError if the response is wrapped, because the command would otherwise report an empty result.
    """
    if secret and secret.get("wrap_info"):
        raise ClientError("the response is wrapped; use this command without -wrap-ttl and VAULT_WRAP_TTL")
    return (secret or {}).get("data") or {}


def normalize_path(path: str) -> str:
    """Normalize ``path`` for the URL, with one leading slash and no trailing slash."""
    return posixpath.normpath("/" + path.strip("/")) if path.strip("/") else "/"


_ENVELOPE_FIELDS = frozenset(
    {"request_id", "lease_id", "lease_duration", "renewable", "data", "auth", "wrap_info", "warnings"}
)


def _is_secret(body: Any) -> TypeGuard[Secret]:
    """Return whether ``body`` is a JSON object whose envelope fields have the expected types."""
    field_types = {"data": dict, "auth": dict, "wrap_info": dict, "warnings": list}
    return isinstance(body, dict) and all(
        body.get(name) is None or isinstance(body[name], field_type) for name, field_type in field_types.items()
    )


def is_vault_error(body: Any) -> bool:
    """Return whether ``body`` has the shape of a Vault error response."""
    errors = body.get("errors") if isinstance(body, dict) else None
    return _secret_from_error(body) is not None or (
        isinstance(errors, list) and all(isinstance(error, str) for error in errors)
    )


def _secret_from_error(body: Any) -> Secret | None:
    """Return the body of an error response if it contains data or warnings, and otherwise None."""
    return body if _is_secret(body) and (body.get("data") or body.get("warnings")) else None


def retry_delay(failures: int, retry_after: str = "", max_retry_after: float = _MAX_RETRY_AFTER_SECONDS) -> float:
    """Return the seconds to wait after this number of failed attempts.

    The delay grows linearly, as in Vault's client, so that a number of retries outlasts the same outage.
    """
    import random

    from ...common.backoff import retry_after_seconds  # few commands retry

    backoff = failures * random.uniform(1.0, 1.5)  # noqa: S311 - jitter needs no secrecy
    return max(backoff, min(retry_after_seconds(retry_after) or 0.0, max_retry_after))
