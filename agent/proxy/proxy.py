"""Handles requests from applications, using the server's listener implementation."""

import asyncio
import json
import logging
import re
import time
from collections.abc import Callable, Mapping
from functools import partial
from threading import Event
from urllib.parse import parse_qs

from multidict import CIMultiDictProxy

from ...cli.http.client import Client
from ...common.errors import InvalidRequest
from ...common.logs.logs import values
from ...framework.clients.dialing import new_event_loop
from ...framework.concurrency import tasks
from ...framework.metrics import INTERVAL, Metrics, value
from ...server.config import ConfigError, ListenerConfig
from ...server.http.connection import Handler
from ...server.http.forwarded import client_address
from ...server.http.http_request import HttpRequest
from ...server.http.listeners import Listener
from ...server.http.response import HttpResponse, StreamingResponse, build_error_response
from ...server.telemetry.exposition import expose
from ..config import AgentConfig, AgentListenerConfig
from ..lifetimes import MAX_SLEEP_SECONDS
from ..persistence import Persistence
from . import restrictions
from .cache import InvalidClear, LeaseCache
from .static_cache import StaticSecretCache, is_outage
from .upstream import (
    Reply,
    ResponseTimeout,
    Unreachable,
    Upstream,
    UpstreamRequest,
    WriteInterrupted,
    lease_cache_key,
    static_cache_key,
)

_log = logging.getLogger("caveau.agent.proxy")

_SHUTDOWN_TIMEOUT_SECONDS = 3.0
_TOKEN_CHECK_INTERVAL_SECONDS = 1.0
"""The shortest time between two checks whether the agent's token is still valid."""
_FALLBACK_TIMEOUT_SECONDS = 3.0
"""How long to wait for the server if the secret is cached. After a timeout, cached secrets are served without
contacting the server for the same length of time.
"""
_COUNTERS = ("proxy.success", "proxy.client_error", "proxy.error", "cache.hit", "cache.miss")
_BROWSER_HEADERS = ("Origin", "Sec-Fetch-Site")


class Proxy:
    """The agent's API proxy.

    ``name`` is ``agent`` or ``proxy``, the first path segment of its own API. ``on_quit`` is called when a client asks
    the process to exit, and ``on_denied`` when the server denies a request with the auto-auth token.
    """

    def __init__(
        self,
        config: AgentConfig,
        client: Client,
        name: str,
        on_quit: Callable[[], None],
        on_denied: Callable[[], None],
        saved: Persistence,
    ) -> None:
        settings = client.settings
        self._config, self._name, self._on_quit, self._on_denied = config, name, on_quit, on_denied
        self._last_denial = float("-inf")  # when a denial was last reported
        self._last_timeout = float("-inf")  # when a request to the server last timed out
        self._upstream = Upstream(
            settings.address,
            settings.tls,
            config.vault.attempts,
            config.keeps_connections,
            settings.timeout,
            settings.proxy_headers,
        )
        self._has_proxy_credentials = bool(settings.proxy_headers)
        self._send_once = partial(self._upstream.send, attempts=1)
        self._cache: LeaseCache | None = None
        if (cache := config.cache) is not None:
            interval = cache.static_secret_interval if cache.cache_static_secrets else 0.0
            self._static_cache = StaticSecretCache(
                self._send_once, interval, cache.static_secret_behavior == "optimistic"
            )
            cache_dynamic = not cache.disable_caching_dynamic_secrets
            self._cache = LeaseCache(self._upstream.send, saved, self._static_cache, cache_dynamic)
        self._in_flight: dict[bytes, asyncio.Event] = {}
        self._token = ""
        prepends = config.api_proxy is not None and config.api_proxy.prepend_configured_namespace
        self._namespace = settings.namespace if prepends else ""
        self._metrics = Metrics()
        self._metrics.gauge(f"{name}.authenticated", lambda: bool(self._token))
        self._counts = {counter: self._metrics.counter(f"{name}.{counter}") for counter in _COUNTERS}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stopped, self._changed = asyncio.Event(), asyncio.Event()
        self._started = Event()
        self.listeners = [Listener(block.listener) for block in config.listeners]
        for listener in self.listeners:
            listener.bind()

    def register_counters(self, source: str, read: Callable[[], Mapping[str, int]]) -> None:
        """Expose the counters of another component, which ``read`` returns, as metrics under ``source``."""
        self._metrics.counts(
            source, lambda: [value(f"{self._name}.{source}.{name}", count) for name, count in read().items()]
        )

    # These may be called from other threads.

    def set_token(self, token: str) -> None:
        """Switch to a new auto-auth token."""
        if self._cache is not None:
            cache = self._cache
            self._call_in_loop(lambda: cache.set_token(token))
        self._token = token  # last, because responses are cached only for tokens that the cache knows

    def stop(self) -> None:
        self._call_in_loop(self._stopped.set)

    def reload(self) -> None:
        """Reload the listeners' TLS certificates."""
        self._call_in_loop(lambda: asyncio.ensure_future(self._reload()))

    def _call_in_loop(self, callback: Callable[[], object]) -> None:
        """Schedule a callback on the event loop from another thread, waiting for the loop to start first."""
        self._started.wait()
        if self._loop is not None and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(callback)

    # These run in the thread of the event loop.

    def run(self) -> None:
        """Serve proxy requests until ``stop`` is called."""
        try:
            with asyncio.Runner(loop_factory=new_event_loop) as runner:
                self._loop = runner.get_loop()
                runner.run(self._serve())
        finally:
            self._started.set()
            for listener in self.listeners:
                listener.close()

    async def _serve(self) -> None:
        """Start the listeners and background tasks, wait for ``stop``, and then shut them down."""
        for listener, config in zip(self.listeners, self._config.listeners, strict=True):
            await listener.serve(self._build_handler(config))
            _log.info("listening", extra=values(address=listener.url))
        coroutines = [self._renew(), self._rotate_metrics()] + (
            [self._static_cache.run()] if self._cache is not None else []
        )
        running = [asyncio.create_task(coroutine) for coroutine in coroutines]
        self._started.set()
        await self._stopped.wait()
        await tasks.cancel_and_wait(*running)
        await asyncio.gather(*(listener.stop(_SHUTDOWN_TIMEOUT_SECONDS) for listener in self.listeners))
        await self._upstream.close()

    async def _reload(self) -> None:
        """Reload the TLS certificate of each listener. Failures are only logged."""
        for listener in self.listeners:
            try:
                await listener.reload()
            except ConfigError as error:
                _log.error("failed to reload the certificate: %s", error)

    async def _renew(self) -> None:
        """Keep the tokens and leases in the cache alive."""
        while self._cache is not None:
            pause = min(self._cache.due - self._cache.clock(), MAX_SLEEP_SECONDS)
            try:
                async with asyncio.timeout(max(pause, 0.0)):
                    await self._changed.wait()
            except TimeoutError:
                await self._cache.renew()
            self._changed.clear()

    async def _rotate_metrics(self) -> None:
        """Start a new metrics interval periodically."""
        while True:
            await asyncio.sleep(INTERVAL)
            self._metrics.end_interval(time.time())

    def _build_handler(self, config: AgentListenerConfig) -> Handler:
        """Build the request handler of a listener, which enforces its restrictions and routes or forwards requests."""

        async def handle(request: HttpRequest) -> HttpResponse:
            response = await dispatch(request)
            response.headers.update(config.listener.response_headers(response.status))
            return response

        async def dispatch(request: HttpRequest) -> HttpResponse:
            # A fragment is not sent to the server, so it must not hide the path from the checks here.
            path, _, query = request.raw_path.partition("#")[0].partition("?")
            if (rejection := restrictions.reject_path(config.listener, path)) is not None:
                return rejection
            if path == f"/{self._name}/v1/metrics":
                format, accept = parse_qs(query).get("format", [""])[0], request.headers.get("Accept", "")
                exposition = await expose(self._metrics, self._config.telemetry, format, accept, time.time())
                return HttpResponse(exposition.status, exposition.body, {"Content-Type": exposition.content_type})
            if config.listener.role == "metrics_only" or not path.startswith("/"):
                return build_error_response(404, ["this listener only serves metrics"])
            try:
                client_address(request, config.listener)
            except InvalidRequest as error:
                return build_error_response(400, [str(error)])
            if config.listener.require_request_header and request.headers.get("X-Vault-Request") != "true":
                return build_error_response(412, ['missing "X-Vault-Request" header'])
            body = await _read_body(request, config.listener.max_request_size)
            if body is None:
                return build_error_response(413, ["http: request body too large"])
            if path.startswith(f"/{self._name}/"):
                return self._handle_agent_api(request.method, path, body, config)
            return await self._forward(request, path, body, config.listener)

        return handle

    def _handle_agent_api(self, method: str, path: str, body: bytes, config: AgentListenerConfig) -> HttpResponse:
        """Handle a request to the agent's own API: ``cache-clear`` or ``quit``."""
        name = path.removeprefix(f"/{self._name}/v1/")
        if name not in ("cache-clear", "quit") or (name == "quit" and not config.api.enable_quit):
            return build_error_response(404, [])
        if method not in ("POST", "PUT"):
            return build_error_response(405, [])
        if name == "quit":
            self._on_quit()
        elif self._cache is not None:
            try:
                self._cache.clear(body)
            except InvalidClear as error:
                return build_error_response(400, [str(error)])
        return HttpResponse(200)

    async def _forward(self, request: HttpRequest, path: str, body: bytes, listener: ListenerConfig) -> HttpResponse:
        """Forward a request to the server, with the auto-auth token if configured, and redact the response."""
        token = request.headers.get("X-Vault-Token", "")
        scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
        if not token and scheme == "Bearer":
            token = credentials
        if (rejection := restrictions.reject_token(listener, token)) is not None:
            return rejection
        from_browser = _is_from_browser(request, listener)
        if (
            self._has_proxy_credentials
            and (rejection := restrictions.reject_use_of_proxy_credentials(path, from_browser=from_browser)) is not None
        ):
            return rejection
        token_use = self._config.token_use
        if token_use and (token_use == "force" or not token) and not from_browser:
            token = self._token
            if not token:
                return build_error_response(503, ["the agent has not logged in yet"])
        if not token and (rejection := restrictions.reject_unauthenticated(listener, body)) is not None:
            return rejection
        _log.debug("forwarding a request", extra=values(method=request.method, path=path))
        try:
            reply = await self._fetch_reply(request, path, token, body)
        except Unreachable as error:
            self._counts["proxy.error"].add()
            _log.warning("the server cannot be reached", extra=values(error=str(error)))
            return build_error_response(502, [f"the agent cannot reach the server: {error}"])
        self._counts["proxy.success" if reply.status < 400 else "proxy.client_error"].add()
        if (
            reply.status == 403
            and token == self._token != ""
            and time.monotonic() > self._last_denial + _TOKEN_CHECK_INTERVAL_SECONDS
        ):
            self._last_denial = time.monotonic()
            self._on_denied()
        if reply.rest is not None:
            return StreamingResponse(reply.status, reply.rest, reply.headers)
        # The response is inspected rather than the path, because a token lookup can be encoded, namespaced or wrapped.
        if token_use and self._token and self._token.encode() in reply.body:
            reply = reply._replace(body=_without_token(reply.body, self._token))
        return HttpResponse(reply.status, restrictions.redact(listener, path, reply.body), reply.headers)

    async def _fetch_reply(self, request: HttpRequest, path: str, token: str, body: bytes) -> Reply:
        """Return the response from the cache or the server. Raises Unreachable if neither has one."""
        headers = request.headers
        if self._namespace:
            new_headers = headers.copy()
            new_headers["X-Vault-Namespace"] = self._namespace + headers.get("X-Vault-Namespace", "").strip("/")
            headers = CIMultiDictProxy(new_headers)
        upstream_request: UpstreamRequest = (request.method, request.raw_path, headers, token, body)
        send = partial(self._upstream.send, *upstream_request, is_abandoned=lambda: request.protocol.disconnected)
        if self._cache is None:
            return await send()
        key, exact_key = static_cache_key(*upstream_request), lease_cache_key(*upstream_request)
        # an identical request is in flight; share its lease
        if (in_flight := self._in_flight.get(exact_key)) is not None:
            await in_flight.wait()
        if (cached := self._cache.get(exact_key)) is not None:
            self._counts["cache.hit"].add()
            return cached
        self._counts["cache.miss"].add()
        done = asyncio.Event()
        self._in_flight.setdefault(exact_key, done)
        requested = self._cache.clock()
        try:
            static_reply = self._static_cache.get(key)
            reply = await (
                send() if static_reply is None else self._fetch_with_fallback(static_reply, upstream_request)
            )
            if reply is static_reply:
                self._counts["cache.hit"].add()
                return static_reply
            self._last_timeout = float("-inf")
            if reply.status == 403:
                await self._cache.check_token(token)
            self._static_cache.handle_response(key, *upstream_request, reply)
            self._cache.handle_response(exact_key, path, headers, token, body, reply, self._cache.clock() - requested)
            self._changed.set()
        except ResponseTimeout, WriteInterrupted:
            self._cache.handle_revocation(path, token, body)
            self._static_cache.handle_write(request.method, request.raw_path, headers, body)
            raise
        finally:
            done.set()
            if self._in_flight.get(exact_key) is done:
                del self._in_flight[exact_key]
        return reply._replace(headers={**reply.headers, "X-Cache": "MISS"})

    async def _fetch_with_fallback(self, cached: Reply, upstream_request: UpstreamRequest) -> Reply:
        """Return the server's response, or ``cached`` if the server is down."""
        if time.monotonic() < self._last_timeout + _FALLBACK_TIMEOUT_SECONDS:
            return cached
        try:
            async with asyncio.timeout(_FALLBACK_TIMEOUT_SECONDS):
                reply = await self._send_once(*upstream_request)
            if not is_outage(reply):
                # 412: retry until it catches up
                return reply if reply.status != 412 else await self._upstream.send(*upstream_request)
            reason = f"status {reply.status}"
        except TimeoutError:
            self._last_timeout = time.monotonic()
            reason = "request timed out"
        except Unreachable as error:
            reason = str(error)
        _log.warning("the server is down: serving a cached response", extra=values(error=reason))
        return cached


def _is_from_browser(request: HttpRequest, listener: ListenerConfig) -> bool:
    """Return whether a request may come from a web page in a local browser, which must not get the auto-auth token.

    This includes DNS rebinding, where a page points its host name at 127.0.0.1 to make the agent look like its origin.
    """
    if any(name in request.headers for name in _BROWSER_HEADERS):
        return True
    if listener.type != "tcp" or not listener.address.startswith(("127.", "localhost", "[::1]")):
        return False
    host = request.headers.get("Host", "").rpartition(":")[0] or request.headers.get("Host", "")
    return "." in host and not re.fullmatch(r"[0-9.]+|.+\.localhost", host)


async def _read_body(request: HttpRequest, max_size: int) -> bytes | None:
    """Read the request body, or return None if it exceeds ``max_size`` bytes. There is no limit unless that is
    positive.
    """
    limit = max_size if max_size > 0 else 1 << 62
    if request.inline_body is not None:
        return request.inline_body if len(request.inline_body) <= limit else None
    request.send_continue()
    content = bytearray()
    async for chunk in request.content:
        content += chunk
        if len(content) > limit:
            return None
    return bytes(content)


def _without_token(body: bytes, token: str) -> bytes:
    """Remove the auto-auth token and its accessor from a response that describes it."""
    try:
        response = json.loads(body)
    except ValueError:
        return body
    if not isinstance(response, dict):
        return body
    for part, names in (("data", ("id", "accessor")), ("auth", ("client_token", "accessor"))):
        section = response.get(part)
        if isinstance(section, dict) and section.get(names[0]) == token:
            for name in names:
                section.pop(name, None)
            body = json.dumps(response).encode()
    return body
