"""The HTTP client of the commands. It sends and receives secrets, and raises exceptions for errors."""

from __future__ import annotations

import posixpath
import random
import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from types import MappingProxyType
from typing import IO, TYPE_CHECKING, Any, NamedTuple, TypeGuard
from urllib.parse import quote, urlencode, urljoin, urlsplit

from . import durations, environment, token_store, transport, values
from .envelope import Secret
from .errors import SetupError, Shown
from .files import NO_TEXT
from .flags import Flags
from .proxy import proxy_for
from .transport import Headers, Response, TransportError

if TYPE_CHECKING:
    from .connections import Connections

DEFAULT_TIMEOUT = 60.0  # seconds


_LOGIN = re.compile(r"/v1/(.+/)?auth/(?!token/)")
_UNUSUAL = re.compile(r"/v1/[\w./-]*[^\w./?-]", re.ASCII)
_HEADER_NAME = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")


class ClientError(Exception):
    """A request failed. The message is complete."""


class APIError(ClientError):
    """The server answered with an error: its ``status``, and the ``secret`` part of the answer if there is one."""

    def __init__(self, message: str, status: int, secret: Secret | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.secret = secret

    @property
    def reason(self) -> str:
        """What the server says about the error, on one line and without the request."""
        listed = (line.strip() for line in str(self).splitlines())
        errors = [line[2:] for line in listed if line.startswith("* ") and not line.endswith(" occurred:")]
        return "; ".join(errors) or str(self)


class Settings(NamedTuple):
    """The settings of a client, which apply to all of its requests."""

    address: transport.Address
    tls: transport.TLS = transport.TLS()
    token: str = ""
    namespace: str = ""
    headers: Headers = MappingProxyType({})
    follow_redirects: bool = True
    timeout: float = DEFAULT_TIMEOUT
    retries: int = 0
    show: str = ""  # "curl" or "policy": print the request instead of sending it
    connections: Connections | None = None  # to use again for the next requests

    @classmethod
    def of(cls, flags: Flags) -> Settings:
        """Read the settings from the command's flags and the environment. Raises SetupError."""
        try:
            given = flags.text("agent-address") or flags.text("address")
            address = transport.parse_address(given or transport.DEFAULT_ADDRESS)
            token = token_store.current()
        except (TransportError, token_store.TokenStoreError) as e:
            raise SetupError(f"failed to create client: {e}") from e
        headers = flags.pairs("header")
        for name in headers:
            if name.lower().startswith("x-vault-"):
                raise SetupError(f"failed to setup Headers[{name}]: names that start with X-Vault- are reserved")
        extra = {
            "X-Vault-Wrap-TTL": durations.text(flags.number("wrap-ttl")) if flags.number("wrap-ttl") else "",
            "X-Vault-MFA": flags.texts("mfa"),
            "X-Vault-Policy-Override": "true" if flags.on("policy-override") else "",
        }
        namespace = flags.text("namespace").strip("/")
        return cls(
            address=address,
            tls=transport.TLS(
                flags.text("ca-cert"), environment.lookup("CACERT_BYTES"), flags.text("ca-path"),
                flags.text("client-cert"), flags.text("client-key"),
                flags.text("tls-server-name"), flags.on("tls-skip-verify"),
            ),
            token=token,
            namespace=f"{namespace}/" if namespace else "",
            headers=headers | {name: value for name, value in extra.items() if value},
            follow_redirects=not flags.on("disable-redirects"),
            timeout=_seconds("CLIENT_TIMEOUT", DEFAULT_TIMEOUT),
            retries=_count("MAX_RETRIES"),
            show="curl" if flags.on("output-curl-string") else "policy" if flags.on("output-policy") else "",
        )  # fmt: skip


class Client:
    """A client for one server and one token. ``sleep`` waits between retries."""

    def __init__(self, settings: Settings, sleep: Callable[[float], None] = time.sleep) -> None:
        self.settings = settings
        self._sleep = sleep

    def with_(self, **changes: Any) -> Client:
        return Client(self.settings._replace(**changes), self._sleep)

    def request(
        self, method: str, path: str, *, body: Any = None, query: dict[str, Any] | None = None,
        headers: dict[str, str] | None = None, preflight: bool = False,
    ) -> Response:  # fmt: skip
        """Send a request to ``/v1/path``. With ``body`` None, it has no body.

        A ``preflight`` request is sent even if the command only prints its request. Raises ClientError (APIError if a
        Vault server has answered with a status of 400 or higher), or Shown.
        """
        url, sent, content = self._prepared(method, path, body, query, headers or {}, preflight)
        response = self._attempt(method, url, sent, content)
        if response.status >= 400:
            raise self._refusal(method, url, response)
        return response

    @contextmanager
    def lines(self, path: str, query: dict[str, Any]) -> Iterator[Iterator[bytes]]:
        """GET an endless answer, and yield its lines as they arrive. Raises the same exceptions as ``request``."""
        url, sent, _ = self._prepared("GET", path, None, query, {}, preflight=False)
        settings, parts = self.settings, urlsplit(url)
        target = f"{parts.path}?{parts.query}"
        try:
            proxy = proxy_for(settings.address)
            with transport.stream(settings.address, settings.tls, "GET", target, sent, 0, proxy) as (response, lines):
                if response.status >= 400:
                    raise self._refusal("GET", url, response)
                yield lines
        except TransportError as e:
            raise ClientError(f'Get "{url}": {e}') from e

    def upload(self, path: str, content: IO[bytes]) -> None:
        """POST the content of a file. There is no timeout. Raises the same exceptions as ``request``."""
        url, sent, _ = self._prepared("POST", path, None, None, {}, preflight=False)
        sent["Content-Type"] = "application/gzip"
        if content.seekable():  # a pipe is sent in chunks
            sent["Content-Length"] = str(content.seek(0, 2))
            content.seek(0)
        address, target = self.settings.address, urlsplit(url).path
        try:
            proxy = proxy_for(address)
            response = transport.exchange(address, self.settings.tls, "POST", target, sent, content, 0, proxy)
        except TransportError as e:
            raise ClientError(f'Post "{url}": {e}') from e
        if response.status >= 300:
            raise self._refusal("POST", url, response)

    def _prepared(
        self, method: str, path: str, body: Any, query: dict[str, Any] | None, headers: Headers, preflight: bool
    ) -> tuple[str, dict[str, str | Sequence[str]], bytes | None]:
        """The URL, headers and body of a request. Raises ClientError, or Shown if the request is only printed."""
        settings = self.settings
        if not settings.token.isprintable():
            raise ClientError("configured Vault token contains non-printable characters and cannot be used")
        target = f"{settings.address.prefix}/v1{clean(path)}"
        sent = {**self._headers(), **headers}
        if method in ("PUT", "POST") and clean(path) == "/sys/wrapping/wrap":
            sent.setdefault("X-Vault-Wrap-TTL", "5m")  # without it, the server has nothing to do there
        for name, value in sent.items():
            if not (_HEADER_NAME.fullmatch(name) and "".join(value).isprintable()):
                raise ClientError(f'invalid header "{name}"')
        try:
            shown_url = f"{settings.address.text}{quote(target, safe='/$&+,:;=@')}"
            if query:
                shown_url += "?" + urlencode(sorted(query.items()), doseq=True)
            content = None if body is None else values.wire(body).encode()
        except UnicodeEncodeError:  # from bytes on the command line or standard input
            raise ClientError(f"the request {NO_TEXT}") from None
        if settings.show and not preflight:
            from . import dry_run

            if settings.show == "curl":
                raise Shown(dry_run.curl(settings.address, settings.tls, method, shown_url, sent, content))
            raise Shown(dry_run.policy(method, clean(path).lstrip("/"), query or {}))
        return shown_url, sent, content

    def _headers(self) -> dict[str, str | Sequence[str]]:
        settings = self.settings
        headers: dict[str, str | Sequence[str]] = {"X-Vault-Request": "true", **settings.headers}
        if settings.token:
            headers["X-Vault-Token"] = settings.token
        if settings.namespace:
            headers["X-Vault-Namespace"] = settings.namespace
        return headers

    def _attempt(self, method: str, url: str, headers: Headers, content: bytes | None) -> Response:
        for attempt in range(self.settings.retries + 1):
            last = attempt == self.settings.retries
            try:
                response = self._exchange(method, url, headers, content)
            except TransportError as e:
                if last:
                    raise ClientError(f'{method.title()} "{url}": {e}') from e
            else:
                if last or not (response.status in (412, 429) or (response.status >= 500 and response.status != 501)):
                    return response
            self._sleep((attempt + 1) * random.uniform(1.0, 1.5))  # noqa: S311 - spread, not secrecy
        raise AssertionError("unreachable")

    def _exchange(self, method: str, url: str, headers: Headers, content: bytes | None) -> Response:
        """Send a request, and follow at most one redirect."""
        settings = self.settings
        here, there = settings.address, url
        for hop in range(2):
            parts = urlsplit(there)
            target = parts.path + (f"?{parts.query}" if parts.query else "")
            idle = None if settings.connections is None else settings.connections.idle
            response = transport.exchange(
                here, settings.tls, method, target, headers, content, settings.timeout, proxy_for(here), idle
            )
            location = response.headers.get("location")
            if response.status not in (301, 302, 307, 308) or not location:
                return response
            there = urljoin(there, location)
            if not settings.follow_redirects:
                raise TransportError(f"redirect to {there} refused (-disable-redirects)")
            if here.scheme == "https" and not there.startswith("https:"):
                raise TransportError("redirect would cause protocol downgrade")
            if hop == 0 and here.scheme != "unix":
                here = transport.parse_address(there)
        raise TransportError("the server redirects more than once")

    def _refusal(self, method: str, url: str, response: Response) -> ClientError:
        namespace = f"Namespace: {self.settings.namespace}\n" if self.settings.namespace else ""
        head = f"Error making API request.\n\n{namespace}URL: {method} {url}\nCode: {response.status}. "
        try:
            answer = values.loads(response.body)
            errors = answer["errors"] if isinstance(answer, dict) and "errors" in answer else None
        except ValueError:
            answer, errors = None, None
        if response.status == 404 and not self._is_of_api(answer):
            # no APIError, which would mean that there is nothing at this path
            address = self.settings.address
            hint = f"There is no Vault server at {address.text}{address.prefix}"
            if address.prefix:
                hint += f", but perhaps at {address.text}"
            return ClientError(f"{head}{hint}. Check VAULT_ADDR.")
        if isinstance(errors, list):
            listed = "\n".join(f"* {error}" for error in errors)
            if response.status == 403 and not self.settings.token and not _LOGIN.search(url):
                listed += "\n\nYou are not logged in: run caveau login, or set VAULT_TOKEN."
            if response.status == 404 and "unsupported path" in listed and _UNUSUAL.search(url):
                listed = (
                    listed.rstrip() + "\n\nMost names can only have the letters a to z, digits, dots, hyphens and _."
                )
            return APIError(f"{head}Errors:\n\n{listed}", response.status, _useful(answer))
        secret = _useful(answer)
        if secret is not None:
            return APIError(f"{head}Errors:\n\n", response.status, secret)
        raw = response.body.decode(errors="replace")
        return APIError(f"{head}Raw Message:\n\n{raw}", response.status)

    def _is_of_api(self, answer: Any) -> bool:
        """Whether a 404 with this body means that there is nothing at the requested path of the API. Other web servers
        answer with 404 as well, and so do Vault servers if the address ends with ``/v1`` or another wrong path."""
        address, usual = self.settings.address, _is_of_vault(answer)
        if usual and not address.prefix:
            return True
        asking = self.with_(retries=0, connections=None)
        try:
            health = asking._attempt("GET", f"{address.text}{address.prefix}/v1/sys/health", {}, None)
            found = values.loads(health.body)
        except (ClientError, ValueError):
            return usual
        if isinstance(found, dict) and "initialized" in found:
            return True
        # without a token, a Vault server answers with 403 for paths that it does not know
        return usual and not (health.status in (403, 404) and _is_of_vault(found))

    # -- methods for commands --------------------------------------------------------------------

    def json(self, method: str, path: str, **options: Any) -> Any:
        """The decoded body of the answer; None if it is empty."""
        response = self.request(method, path, **options)
        if not response.body.strip():
            return None
        try:
            return values.loads(response.body)
        except ValueError as e:
            raise ClientError(f"the answer to {method} {path} is not JSON: {e}") from e

    def answer(self, method: str, path: str, **options: Any) -> dict[str, Any]:
        """The content of an answer that must be a JSON object, without its envelope if it has one."""
        found = self.json(method, path, **options)
        if not isinstance(found, dict):
            raise ClientError(f"the answer to {method} {path} is not from a Vault server")
        inner = opened(found)
        return inner if isinstance(inner, dict) and inner else found

    def entries(self, path: str) -> dict[str, dict[str, Any]]:
        """The data of a secret whose fields are all objects, such as a list of mounts. Every server has it: a 404 is an
        error."""
        data = opened(self.secret("GET", path))
        if not all(isinstance(entry, dict) for entry in data.values()):
            raise ClientError(f"the answer to GET {path} is not from a Vault server")
        return data

    def secret(self, method: str, path: str, **options: Any) -> Secret | None:
        """The answer as a secret; None if it is empty. An answer without an envelope becomes the data of a secret."""
        found = self.json(method, path, **options)
        if found is None:
            return None
        if isinstance(found, dict) and found and not found.keys() & _ENVELOPE:
            return {"data": found}
        if not _is_secret(found):
            raise ClientError(f"the answer to {method} {path} is not from a Vault server")
        return found

    def read(self, path: str, query: dict[str, Any] | None = None, **options: Any) -> Secret | None:
        """GET a secret; None if there is none. A 404 with data or warnings is returned as a secret."""
        try:
            return self.secret("GET", path, query=query, **options)
        except APIError as e:
            if e.status == 404 and not (self.settings.namespace and str(e).endswith("* namespace not found")):
                return e.secret
            raise

    def read_strict(self, path: str) -> Secret | None:
        """GET a secret even if the command only prints its request. A 404 is an error."""
        return self.secret("GET", path, preflight=True)

    def list(self, path: str, query: dict[str, Any] | None = None, scan: bool = False) -> Secret | None:
        """LIST or SCAN, sent as a GET with a query parameter, because some proxies reject other methods."""
        secret = self.read(path, {**(query or {}), "scan" if scan else "list": "true"})
        data = (secret or {}).get("data") or {}
        keys, known = data.get("keys") or [], data.get("key_info") or {}
        if not (isinstance(keys, list) and all(isinstance(key, str) for key in keys)) or not (
            isinstance(known, dict) and all(isinstance(entry, dict) for entry in known.values())
        ):
            raise ClientError(f"the answer to LIST {path} is not from a Vault server")
        return secret

    def write(self, path: str, data: Any = None, method: str = "PUT", **options: Any) -> Secret | None:
        return self.secret(method, path, body=data, **options)

    def patch(self, path: str, data: Any) -> Secret | None:
        """Send a JSON merge patch (RFC 7396)."""
        try:
            return self.write(path, data, "PATCH", headers={"Content-Type": "application/merge-patch+json"})
        except APIError as e:
            e.secret = None  # such as the metadata of a deleted secret, which other clients do not show here either
            raise

    def delete(self, path: str, query: dict[str, Any] | None = None) -> Secret | None:
        return self.secret("DELETE", path, query=query)


def opened(secret: Secret | None) -> dict[str, Any]:
    """The data of an answer, for a command that does not show the answer itself. Raises ClientError if it is wrapped:
    the command would say that there is nothing."""
    if secret and secret.get("wrap_info"):
        raise ClientError("the answer is wrapped; use this command without -wrap-ttl and VAULT_WRAP_TTL")
    return (secret or {}).get("data") or {}


def clean(path: str) -> str:
    """Normalize ``path`` for the URL, with one leading slash and no trailing slash."""
    return posixpath.normpath("/" + path.strip("/")) if path.strip("/") else "/"


_ENVELOPE = frozenset(
    {"request_id", "lease_id", "lease_duration", "renewable", "data", "auth", "wrap_info", "warnings"}
)


def _is_secret(answer: Any) -> TypeGuard[Secret]:
    kinds = {"data": dict, "auth": dict, "wrap_info": dict, "warnings": list}
    return isinstance(answer, dict) and all(
        answer.get(name) is None or isinstance(answer[name], kind) for name, kind in kinds.items()
    )


def _is_of_vault(answer: Any) -> bool:
    """Whether an error has the form that most errors of Vault servers have."""
    errors = answer.get("errors") if isinstance(answer, dict) else None
    return _useful(answer) is not None or (isinstance(errors, list) and all(isinstance(each, str) for each in errors))


def _useful(answer: Any) -> Secret | None:
    """The data and warnings in the answer of an error; None if there are none."""
    return answer if _is_secret(answer) and (answer.get("data") or answer.get("warnings")) else None


def _seconds(name: str, default: float) -> float:
    text = environment.lookup(name)
    try:
        return durations.parse(text) / durations.SECOND if text else default
    except ValueError as e:
        raise SetupError(f'failed to read environment: could not parse "{environment.variable(name)}"') from e


def _count(name: str) -> int:
    text = environment.lookup(name)
    if text and not text.isdigit():
        raise SetupError(f'failed to read environment: could not parse "{environment.variable(name)}"')
    return int(text or "0")
