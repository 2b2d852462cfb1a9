"""Handles requests from applications, using the server's listener implementation."""

from __future__ import annotations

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

from ...cli.client import Client
from ...framework import tasks
from ...framework.errors import InvalidRequest
from ...framework.metrics import INTERVAL, Metrics, value
from ...server.config import ConfigError, ListenerConfig
from ...server.http.answer import Answer, Stream, errors
from ...server.http.connection import Handler
from ...server.http.forwarded import client_address
from ...server.http.http_request import HttpRequest
from ...server.http.listeners import Listener
from ...server.logs.logs import values
from ...server.runtime.event_loop import loop_factory
from ...server.telemetry.exposition import expose
from ..config import AgentConfig, AgentListenerConfig
from ..lifetimes import LOOK_SECONDS
from ..saved import Saved
from . import restrictions
from .cache import InvalidClear, LeaseCache
from .copies import Copies, is_outage
from .upstream import Reply, Sent, Unreachable, Upstream, exact_key_of, key_of

_log = logging.getLogger("caveau.agent.proxy")

_STOP_SECONDS = 3.0
_REFUSED_SECONDS = 1.0
"""The shortest time between two checks whether the agent's token is still valid."""
_PATIENCE = 3.0
"""How long to wait for the server if the secret is cached. After a timeout, cached secrets are served without
contacting the server for the same length of time.
"""
_COUNTERS = ("proxy.success", "proxy.client_error", "proxy.error", "cache.hit", "cache.miss")
_OF_BROWSERS = ("Origin", "Sec-Fetch-Site")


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
        saved: Saved,
    ) -> None:
        settings = client.settings
        self._config, self._name, self._on_quit, self._on_refused = config, name, on_quit, on_denied
        self._refused = float("-inf")  # when a denial was last reported
        self._silent = float("-inf")  # when a request to the server last timed out
        self._upstream = Upstream(
            settings.address, settings.tls, config.vault.attempts, config.keeps_connections, settings.timeout
        )
        self._once = partial(self._upstream.send, attempts=1)
        self._cache: LeaseCache | None = None
        if (cache := config.cache) is not None:
            interval = cache.static_secret_interval if cache.cache_static_secrets else 0.0
            self._copies = Copies(self._once, interval, cache.static_secret_behavior == "optimistic")
            cache_dynamic = not cache.disable_caching_dynamic_secrets
            self._cache = LeaseCache(self._upstream.send, saved, self._copies, cache_dynamic)
        self._asked: dict[bytes, asyncio.Event] = {}
        self._token = ""
        prepends = config.api_proxy is not None and config.api_proxy.prepend_configured_namespace
        self._namespace = settings.namespace if prepends else ""
        self._metrics = Metrics()
        self._metrics.gauge(f"{name}.authenticated", lambda: bool(self._token))
        self._counts = {counter: self._metrics.counter(f"{name}.{counter}") for counter in _COUNTERS}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._ended, self._changed = asyncio.Event(), asyncio.Event()
        self._serves = Event()
        self.listeners = [Listener(block.listener) for block in config.listeners]
        for listener in self.listeners:
            listener.bind()

    def count(self, source: str, read: Callable[[], Mapping[str, int]]) -> None:
        """Expose the counters of another component, which ``read`` returns, as metrics under ``source``."""
        self._metrics.counts(
            source, lambda: [value(f"{self._name}.{source}.{name}", count) for name, count in read().items()]
        )

    # These may be called from other threads.

    def use(self, token: str) -> None:
        """Switch to a new auto-auth token."""
        self._token = token
        if self._cache is not None:
            cache = self._cache
            self._call(lambda: cache.use(token))

    def stop(self) -> None:
        self._call(self._ended.set)

    def reload(self) -> None:
        """Reload the listeners' TLS certificates."""
        self._call(lambda: asyncio.ensure_future(self._reload()))

    def _call(self, callback: Callable[[], object]) -> None:
        """Schedule a callback on the event loop from another thread, waiting for the loop to start first."""
        self._serves.wait()
        if self._loop is not None and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(callback)

    # These run in the thread of the event loop.

    def run(self) -> None:
        """Serve until ``stop``."""
        try:
            with asyncio.Runner(loop_factory=loop_factory()) as runner:
                self._loop = runner.get_loop()
                runner.run(self._serve())
        finally:
            self._serves.set()
            for listener in self.listeners:
                listener.close()

    async def _serve(self) -> None:
        for listener, config in zip(self.listeners, self._config.listeners, strict=True):
            await listener.serve(self._handler(config))
            _log.info("listening", extra=values(address=listener.url))
        coroutines = [self._renew(), self._measure()] + ([self._copies.run()] if self._cache is not None else [])
        running = [asyncio.create_task(coroutine) for coroutine in coroutines]
        self._serves.set()
        await self._ended.wait()
        await tasks.end(*running)
        await asyncio.gather(*(listener.stop(_STOP_SECONDS) for listener in self.listeners))
        await self._upstream.close()

    async def _reload(self) -> None:
        for listener in self.listeners:
            try:
                await listener.reload()
            except ConfigError as error:
                _log.error("the certificate is not reloaded: %s", error)

    async def _renew(self) -> None:
        """Keep the tokens and leases in the cache alive."""
        while self._cache is not None:
            pause = min(self._cache.due - self._cache.clock(), LOOK_SECONDS)
            try:
                async with asyncio.timeout(max(pause, 0.0)):
                    await self._changed.wait()
            except TimeoutError:
                await self._cache.renew()
            self._changed.clear()

    async def _measure(self) -> None:
        """Start a new metrics interval periodically."""
        while True:
            await asyncio.sleep(INTERVAL)
            self._metrics.turn(time.time())

    def _handler(self, config: AgentListenerConfig) -> Handler:
        """Build the request handler of a listener, which enforces its restrictions and routes or forwards requests."""

        async def handle(request: HttpRequest) -> Answer:
            response = await dispatch(request)
            response.headers.update(config.listener.response_headers(response.status))
            return response

        async def dispatch(request: HttpRequest) -> Answer:
            # A fragment is not sent to the server, so it must not hide the path from the checks here.
            path, _, query = request.raw_path.partition("#")[0].partition("?")
            if (rejection := restrictions.reject_path(config.listener, path)) is not None:
                return rejection
            if path == f"/{self._name}/v1/metrics":
                format, accept = parse_qs(query).get("format", [""])[0], request.headers.get("Accept", "")
                exposition = await expose(self._metrics, self._config.telemetry, format, accept, time.time())
                return Answer(exposition.status, exposition.body, {"Content-Type": exposition.content_type})
            if config.listener.role == "metrics_only" or not path.startswith("/"):
                return errors(404, ["this listener only has metrics"])
            try:
                client_address(request, config.listener)
            except InvalidRequest as error:
                return errors(400, [str(error)])
            if config.listener.require_request_header and request.headers.get("X-Vault-Request") != "true":
                return errors(412, ['missing "X-Vault-Request" header'])
            body = await _body(request, config.listener.max_request_size)
            if body is None:
                return errors(413, ["http: request body too large"])
            if path.startswith(f"/{self._name}/"):
                return self._own(request.method, path, body, config)
            return await self._pass_on(request, path, body, config.listener)

        return handle

    def _own(self, method: str, path: str, body: bytes, config: AgentListenerConfig) -> Answer:
        """Handle a request to the agent's own API: ``cache-clear`` or ``quit``."""
        name = path.removeprefix(f"/{self._name}/v1/")
        if name not in ("cache-clear", "quit") or (name == "quit" and not config.api.enable_quit):
            return errors(404, [])
        if method not in ("POST", "PUT"):
            return errors(405, [])
        if name == "quit":
            self._on_quit()
        elif self._cache is not None:
            try:
                self._cache.clear(body)
            except InvalidClear as error:
                return errors(400, [str(error)])
        return Answer(200)

    async def _pass_on(self, request: HttpRequest, path: str, body: bytes, listener: ListenerConfig) -> Answer:
        """Forward a request to the server, with the auto-auth token if configured, and redact the response."""
        token = request.headers.get("X-Vault-Token", "")
        scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
        if not token and scheme == "Bearer":
            token = credentials
        if (rejection := restrictions.reject_token(listener, token)) is not None:
            return rejection
        token_use = self._config.token_use
        if token_use and (token_use == "force" or not token) and not _is_foreign(request, listener):
            token = self._token
            if not token:
                return errors(503, ["the agent has not logged in yet"])
        if not token and (rejection := restrictions.reject_unauthenticated(listener, body)) is not None:
            return rejection
        _log.debug("passing a request on", extra=values(method=request.method, path=path))
        try:
            reply = await self._reply(request, path, token, body)
        except Unreachable as error:
            self._counts["proxy.error"].add()
            _log.warning("the server cannot be reached", extra=values(error=str(error)))
            return errors(502, [f"the agent cannot reach the server: {error}"])
        self._counts["proxy.success" if reply.status < 400 else "proxy.client_error"].add()
        if reply.status == 403 and token == self._token != "" and time.monotonic() > self._refused + _REFUSED_SECONDS:
            self._refused = time.monotonic()
            self._on_refused()
        if reply.rest is not None:
            return Stream(reply.status, reply.rest, reply.headers)
        # The response is inspected rather than the path, because a token lookup can be encoded, namespaced or wrapped.
        if token_use and self._token and self._token.encode() in reply.body:
            reply = reply._replace(body=_without_token(reply.body, self._token))
        return Answer(reply.status, restrictions.redact(listener, path, reply.body), reply.headers)

    async def _reply(self, request: HttpRequest, path: str, token: str, body: bytes) -> Reply:
        """Return the response from the cache or the server. Raises Unreachable if neither has one."""
        headers = request.headers
        if self._namespace:
            new_headers = headers.copy()
            new_headers["X-Vault-Namespace"] = self._namespace + headers.get("X-Vault-Namespace", "").strip("/")
            headers = CIMultiDictProxy(new_headers)
        upstream_request: Sent = (request.method, request.raw_path, headers, token, body)
        if self._cache is None:
            return await self._upstream.send(*upstream_request)
        key, exact_key = key_of(*upstream_request), exact_key_of(*upstream_request)
        if (in_flight := self._asked.get(exact_key)) is not None:  # an identical request is in flight; share its lease
            await in_flight.wait()
        if (cached := self._cache.get(exact_key)) is not None:
            self._counts["cache.hit"].add()
            return cached
        self._counts["cache.miss"].add()
        done = asyncio.Event()
        self._asked.setdefault(exact_key, done)
        try:
            static_reply = self._copies.get(key)
            reply = await (
                self._upstream.send(*upstream_request)
                if static_reply is None
                else self._current(static_reply, upstream_request)
            )
            if reply is static_reply:
                self._counts["cache.hit"].add()
                return static_reply
            self._silent = float("-inf")
            if reply.status == 403:
                await self._cache.doubt(token)
            self._copies.offer(key, *upstream_request, reply)
            self._cache.offer(exact_key, path, headers, token, body, reply)
            self._changed.set()
        finally:
            done.set()
            if self._asked.get(exact_key) is done:
                del self._asked[exact_key]
        return reply._replace(headers={**reply.headers, "X-Cache": "MISS"})

    async def _current(self, cached: Reply, upstream_request: Sent) -> Reply:
        """Return the server's response, or ``cached`` if the server is down."""
        if time.monotonic() < self._silent + _PATIENCE:
            return cached
        try:
            async with asyncio.timeout(_PATIENCE):
                reply = await self._once(*upstream_request)
            if not is_outage(reply):
                # 412: retry until it catches up
                return reply if reply.status != 412 else await self._upstream.send(*upstream_request)
            reason = f"status {reply.status}"
        except TimeoutError:
            self._silent = time.monotonic()
            reason = "no answer in time"
        except Unreachable as error:
            reason = str(error)
        _log.warning("the server is down: answering with a copy", extra=values(error=reason))
        return cached


def _is_foreign(request: HttpRequest, listener: ListenerConfig) -> bool:
    """Return whether a request may come from a web page in a local browser, which must not get the auto-auth token.

    This includes DNS rebinding, where a page points its host name at 127.0.0.1 to make the agent look like its origin.
    """
    if any(name in request.headers for name in _OF_BROWSERS):
        return True
    if listener.type != "tcp" or not listener.address.startswith(("127.", "localhost", "[::1]")):
        return False
    host = request.headers.get("Host", "").rpartition(":")[0] or request.headers.get("Host", "")
    return "." in host and not re.fullmatch(r"[0-9.]+|.+\.localhost", host)


async def _body(request: HttpRequest, max_size: int) -> bytes | None:
    """Read the request body, or return None if it exceeds ``max_size`` bytes. There is no limit unless that is
    positive.
    """
    limit = max_size if max_size > 0 else 1 << 62
    if request.whole is not None:
        return request.whole if len(request.whole) <= limit else None
    request.invite_body()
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
