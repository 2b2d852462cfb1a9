"""Answers the requests of applications, with the listeners of the server."""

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
"""How many seconds to wait for the server if there is a copy of the secret. If it does not answer in this time, it is
not asked for copied secrets for as long."""
_COUNTERS = ("proxy.success", "proxy.client_error", "proxy.error", "cache.hit", "cache.miss")
_OF_BROWSERS = ("Origin", "Sec-Fetch-Site")


class Proxy:
    """``name`` is ``agent`` or ``proxy``, the first part of the paths of its own API. ``on_quit`` is called if a client
    asks the process to end, and ``on_refused`` if the server refuses the agent's token."""

    def __init__(
        self,
        config: AgentConfig,
        client: Client,
        name: str,
        on_quit: Callable[[], None],
        on_refused: Callable[[], None],
        saved: Saved,
    ) -> None:
        settings = client.settings
        self._config, self._name, self._on_quit, self._on_refused = config, name, on_quit, on_refused
        self._refused = float("-inf")  # when that was last reported
        self._silent = float("-inf")  # when the server last did not answer in time
        self._upstream = Upstream(
            settings.address, settings.tls, config.vault.attempts, config.keeps_connections, settings.timeout
        )
        self._once = partial(self._upstream.send, attempts=1)
        self._cache: LeaseCache | None = None
        if (cache := config.cache) is not None:
            interval = cache.static_secret_interval if cache.cache_static_secrets else 0.0
            self._copies = Copies(self._once, interval, cache.static_secret_behavior == "optimistic")
            keeps = not cache.disable_caching_dynamic_secrets
            self._cache = LeaseCache(self._upstream.send, saved, self._copies, keeps)
        self._asked: dict[bytes, asyncio.Event] = {}
        self._token = ""
        prepends = config.api_proxy is not None and config.api_proxy.prepend_configured_namespace
        self._namespace = settings.namespace if prepends else ""
        self._metrics = Metrics()
        self._metrics.gauge(f"{name}.authenticated", lambda: bool(self._token))
        self._counts = {each: self._metrics.counter(f"{name}.{each}") for each in _COUNTERS}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._ended, self._changed = asyncio.Event(), asyncio.Event()
        self._serves = Event()
        self.listeners = [Listener(each.listener) for each in config.listeners]
        for listener in self.listeners:
            listener.bind()

    def count(self, source: str, read: Callable[[], Mapping[str, int]]) -> None:
        """Add counters that another part has."""
        self._metrics.counts(
            source, lambda: [value(f"{self._name}.{source}.{each}", count) for each, count in read().items()]
        )

    # These may be called from other threads.

    def use(self, token: str) -> None:
        """Use the agent's new token."""
        self._token = token
        if self._cache is not None:
            cache = self._cache
            self._call(lambda: cache.use(token))

    def stop(self) -> None:
        self._call(self._ended.set)

    def reload(self) -> None:
        """Read the certificates again."""
        self._call(lambda: asyncio.ensure_future(self._reload()))

    def _call(self, work: Callable[[], object]) -> None:
        self._serves.wait()
        if self._loop is not None and not self._loop.is_closed():
            self._loop.call_soon_threadsafe(work)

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
        work = [self._renew(), self._measure()] + ([self._copies.run()] if self._cache is not None else [])
        running = [asyncio.create_task(each) for each in work]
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
        while True:
            await asyncio.sleep(INTERVAL)
            self._metrics.turn(time.time())

    def _handler(self, config: AgentListenerConfig) -> Handler:
        async def handle(request: HttpRequest) -> Answer:
            answer = await answered(request)
            answer.headers.update(config.listener.response_headers(answer.status))
            return answer

        async def answered(request: HttpRequest) -> Answer:
            # A fragment is not sent to the server, so it must not hide the path from the checks here.
            path, _, query = request.raw_path.partition("#")[0].partition("?")
            if (rejection := restrictions.reject_path(config.listener, path)) is not None:
                return rejection
            if path == f"/{self._name}/v1/metrics":
                format, accept = parse_qs(query).get("format", [""])[0], request.headers.get("Accept", "")
                found = await expose(self._metrics, self._config.telemetry, format, accept, time.time())
                return Answer(found.status, found.body, {"Content-Type": found.content_type})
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
        """Answer requests for the agent itself."""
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
        token = request.headers.get("X-Vault-Token", "")
        scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
        if not token and scheme == "Bearer":
            token = credentials
        if (rejection := restrictions.reject_token(listener, token)) is not None:
            return rejection
        use = self._config.token_use
        if use and (use == "force" or not token) and not _is_foreign(request, listener):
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
        # This looks at the response, because a lookup has many paths: encoded, in a namespace, or wrapped.
        if use and self._token and self._token.encode() in reply.body:
            reply = reply._replace(body=_without_token(reply.body, self._token))
        return Answer(reply.status, restrictions.redact(listener, path, reply.body), reply.headers)

    async def _reply(self, request: HttpRequest, path: str, token: str, body: bytes) -> Reply:
        """The answer of the server, or the one in the cache. Raises Unreachable."""
        headers = request.headers
        if self._namespace:
            changed = headers.copy()
            changed["X-Vault-Namespace"] = self._namespace + headers.get("X-Vault-Namespace", "").strip("/")
            headers = CIMultiDictProxy(changed)
        sent: Sent = (request.method, request.raw_path, headers, token, body)
        if self._cache is None:
            return await self._upstream.send(*sent)
        key, exact = key_of(*sent), exact_key_of(*sent)
        if (first := self._asked.get(exact)) is not None:  # somebody asks the same, and may get a lease for both
            await first.wait()
        if (kept := self._cache.get(exact)) is not None:
            self._counts["cache.hit"].add()
            return kept
        self._counts["cache.miss"].add()
        done = asyncio.Event()
        self._asked.setdefault(exact, done)
        try:
            copy = self._copies.get(key)
            reply = await (self._upstream.send(*sent) if copy is None else self._current(copy, sent))
            if reply is copy:
                self._counts["cache.hit"].add()
                return copy
            self._silent = float("-inf")
            if reply.status == 403:
                await self._cache.doubt(token)
            self._copies.offer(key, *sent, reply)
            self._cache.offer(exact, path, headers, token, body, reply)
            self._changed.set()
        finally:
            done.set()
            if self._asked.get(exact) is done:
                del self._asked[exact]
        return reply._replace(headers={**reply.headers, "X-Cache": "MISS"})

    async def _current(self, copy: Reply, sent: Sent) -> Reply:
        """The answer of the server, or the copy if the server is down."""
        if time.monotonic() < self._silent + _PATIENCE:
            return copy
        try:
            async with asyncio.timeout(_PATIENCE):
                reply = await self._once(*sent)
            if not is_outage(reply):
                return reply if reply.status != 412 else await self._upstream.send(*sent)  # it waits for its data
            reason = f"status {reply.status}"
        except TimeoutError:
            self._silent = time.monotonic()
            reason = "no answer in time"
        except Unreachable as error:
            reason = str(error)
        _log.warning("the server is down: answering with a copy", extra=values(error=reason))
        return copy


def _is_foreign(request: HttpRequest, listener: ListenerConfig) -> bool:
    """Whether the request may come from a web page in a browser on this machine, which must not act with the agent's
    token. A page can give its own host name the address 127.0.0.1, so that the browser takes the agent for its server.
    """
    if any(name in request.headers for name in _OF_BROWSERS):
        return True
    if listener.type != "tcp" or not listener.address.startswith(("127.", "localhost", "[::1]")):
        return False
    host = request.headers.get("Host", "").rpartition(":")[0] or request.headers.get("Host", "")
    return "." in host and not re.fullmatch(r"[0-9.]+|.+\.localhost", host)


async def _body(request: HttpRequest, most: int) -> bytes | None:
    """The body; None if it has more than ``most`` bytes."""
    limit = most if most > 0 else 1 << 62
    if request.whole is not None:
        return request.whole if len(request.whole) <= limit else None
    request.invite_body()
    content = bytearray()
    async for piece in request.content:
        content += piece
        if len(content) > limit:
            return None
    return bytes(content)


def _without_token(body: bytes, token: str) -> bytes:
    """Remove the agent's token and its accessor from an answer about it."""
    try:
        answer = json.loads(body)
    except ValueError:
        return body
    if not isinstance(answer, dict):
        return body
    for part, names in (("data", ("id", "accessor")), ("auth", ("client_token", "accessor"))):
        found = answer.get(part)
        if isinstance(found, dict) and found.get(names[0]) == token:
            for name in names:
                found.pop(name, None)
            body = json.dumps(answer).encode()
    return body
