"""``server -dev -dev-control``: control endpoints for test suites, under ``/v1/sys/dev/``. They need the root token.

- ``POST mark`` (or ``PUT``, which most clients use): save the current data as a checkpoint.
- ``POST reset``: restore the checkpoint and unseal, so that no test affects the next. Earlier requests are ended, and
  later ones wait.
- ``POST save`` and ``POST restore``: set the current state aside, and return to it. The checkpoint does not change, so
  a test that starts with a reset can share the server with tests that depend on each other.
- ``POST fail`` with ``status``, ``delay`` (seconds) or ``drop``, and a ``path`` in which ``*`` matches any text: fail,
  delay or drop matching requests, or only the first ``times`` of them. Without any, they are handled normally. In a
  list, the objects are combined (see ``trigger``), and ``null`` keeps the fault at that position. ``method`` selects
  requests too, and ``body`` and ``headers`` complete a ``status``, which can be a list for successive requests.
  Requests with ``X-Caveau-Seed: true`` are exempt.
- ``GET fail``: return the path of each fault, and how many requests have triggered it.
- ``POST advance`` with ``seconds``: advance the server's clock, and expire whatever is then due.
- ``POST unseal``: unseal the server, or all nodes of a cluster, without changing any data.
- ``POST failover``: seal the active node of a cluster. Like ``GET active``, it returns the active node's address.
- ``POST auth/kubernetes``, ``auth/jwt`` and ``auth/oidc``: set up a login with the built-in issuer (``DevIssuer``).
- ``GET requests``: return the method and path of each request since the last reset.
- ``GET received``: return those requests with their query, headers, JSON body and status, except for ``seed``'s.
- ``DELETE requests``: empty both lists.
- ``POST vault-warnings``: return and clear the log lines about requests that Vault would reject.

The server exits when its standard input is closed, which happens however the test suite terminates.
"""

import asyncio
import hmac
import os
import stat
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple, override
from urllib.parse import unquote

import orjson

from ....common.clock import Clock, SystemClock
from ....common.errors import CaveauError, InvalidRequest, NotFound
from ....framework.concurrency.tasks import wait_at_most
from ....framework.wire import parse_duration
from ....storage.inmem import InmemStore
from ...apply.api import ApiError
from ...apply.internal_api import InternalApi
from ...core import Core
from ...http.connection import Handler
from ...http.edge.leniency import report
from ...http.http_request import HttpRequest
from ...http.response import HttpResponse
from ...seal.shares import decode_share
from ..os_integration import print_line
from .dev import DevKeys
from .faults import Effect, Fault, drop_connection, kv_secret_path, trigger
from .requests import RequestLog

if TYPE_CHECKING:
    from .cluster import DevCluster
    from .issuer import DevIssuer

_PREFIX = "/v1/sys/dev/"
_ISSUER_PREFIX = "issuer/"
_MAX_BODY_BYTES = 1 << 20
_MAX_CLOCK_OFFSET_SECONDS = 100 * 365 * 86400.0
_SEED_HEADER = "X-Caveau-Seed"
_FINISH_SECONDS = 0.25  # a reset lets in-flight requests run this long before it ends them


class _ParentPipe(asyncio.Protocol):
    """A protocol for standard input that sets an event when the parent process exits and closes the pipe."""

    def __init__(self, ended: asyncio.Event) -> None:
        self._ended = ended

    @override
    def connection_lost(self, error: Exception | None) -> None:
        """Report that standard input was closed and trigger the shutdown, unless it has already begun."""
        if not self._ended.is_set():
            print_line("==> Standard input was closed; shutting down because -dev-control is set")
            self._ended.set()


async def watch_parent_exit(ended: asyncio.Event) -> asyncio.ReadTransport | None:
    """Set ``ended`` when standard input, a pipe from the parent process, is closed. The caller closes the transport."""
    kind = os.fstat(0).st_mode
    if not (stat.S_ISFIFO(kind) or stat.S_ISSOCK(kind)):  # a file is not closed when the parent process exits
        return None
    transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: _ParentPipe(ended), sys.stdin)
    return transport


class MovableClock(Clock):
    """A clock that runs ``ahead`` seconds ahead of the system clock. That time has passed, and is never in doubt."""

    def __init__(self) -> None:
        self.ahead = 0.0

    @override
    def time(self) -> float:
        return SystemClock.time() + self.ahead

    @override
    def monotonic(self) -> float:
        return SystemClock.monotonic() + self.ahead


class _Checkpoint(NamedTuple):
    """The state that a reset restores."""

    entries: dict[str, bytes]
    clock_ahead: float
    unseal_key: bytes
    oidc_users: Mapping[str, Any]


class _SavedState(NamedTuple):
    """The state that ``save`` sets aside."""

    checkpoint: _Checkpoint
    sealed: bool = False
    faults: Sequence[Fault] = ()
    requests: RequestLog | None = None


class DevControl:
    """Serves the ``sys/dev/`` endpoints, and injects faults into other requests.

    ``store`` is the storage of ``core``, which must have a ``MovableClock``. It is None for a cluster, whose nodes
    share one ``DevControl``. The endpoints return 403 until ``ready`` is called.
    """

    def __init__(self, core: Core, store: InmemStore | None) -> None:
        assert isinstance(core.clock, MovableClock)
        self._core, self._store, self._clock = core, store, core.clock
        self._cores = [core]
        self._cluster: DevCluster | None = None
        self._root_token = self._url = self._ca_pem = ""
        self._unseal_key = b""  # the combined shares
        self._issuer: DevIssuer | None = None
        self._oidc_users: dict[str, Any] = {}  # see ``DevIssuer``
        self._checkpoint = _Checkpoint({}, 0.0, b"", {})
        self._saved: _SavedState | None = None
        self._faults: list[Fault] = []
        self._requests = RequestLog()
        self._resetting = asyncio.Lock()
        self._changing = asyncio.Lock()  # serializes failovers, unsealing, and the setup of auth methods
        self._deadlines: set[asyncio.Timeout] = set()  # of all unfinished requests, including delayed ones
        self._idle = asyncio.Event()

    def ready(self, keys: DevKeys, url: str, ca_pem: str, cluster: DevCluster | None) -> None:
        """Enable the endpoints, and save the initial checkpoint. ``url`` and ``ca_pem`` are the server's own."""
        self._root_token, self._unseal_key = keys.root_token, decode_share(keys.unseal_key)
        self._url, self._ca_pem, self._cluster = url, ca_pem, cluster
        report.is_enabled = True
        report.take()  # the nodes' requests to join are no test's concern
        if cluster is None:
            self._checkpoint = self._take_checkpoint()
        else:
            self._cores = [node.core for node in cluster.nodes]
            self._requests = RequestLog()  # the nodes' requests to join
        for core in self._cores:
            core.seal.root_key.on_unseal_key = self._remember_unseal_key

    async def _remember_unseal_key(self, key: bytes) -> None:
        """Keep the current unseal key, so that ``unseal`` also works after a test has rekeyed the server."""
        self._unseal_key = key

    def _take_checkpoint(self) -> _Checkpoint:
        assert self._store is not None
        return _Checkpoint(self._store.copy(), self._clock.ahead, self._unseal_key, dict(self._oidc_users))

    def wrap(self, inner: Handler) -> Handler:
        """Wrap a handler so that it serves the control endpoints, and records and injects faults into other
        requests.
        """

        async def handle(request: HttpRequest) -> HttpResponse:
            path = request.raw_path.partition("?")[0]
            if path.startswith(_PREFIX):
                return await self._handle_control_request(request, path.removeprefix(_PREFIX))
            async with self._resetting:  # wait for a reset instead of finding the server sealed
                deadline = asyncio.timeout(None)
            try:
                async with deadline:
                    self._deadlines.add(deadline)
                    return await record(request, unquote(path.removeprefix("/v1/")))
            except TimeoutError:
                if not deadline.expired():
                    raise
                if request.response_started:
                    drop_connection(request)
                # Clients would retry after a server error or a dropped connection, and so reach the next test.
                return HttpResponse(410, orjson.dumps({"errors": ["the test server was reset during this request"]}))
            finally:
                self._deadlines.discard(deadline)
                if not self._deadlines:
                    self._idle.set()

        async def record(request: HttpRequest, api_path: str) -> HttpResponse:
            is_seed = request.headers.get(_SEED_HEADER) == "true"
            received = await self._requests.add(request, with_details=not is_seed)
            faults = await self._find_faults(request, api_path) if self._faults and not is_seed else []
            response = await (handle_with_faults(request, trigger(faults)) if faults else inner(request))
            received.status = response.status
            return response

        async def handle_with_faults(request: HttpRequest, effect: Effect) -> HttpResponse:
            await asyncio.sleep(effect.delay)
            if effect.drop == "request":
                drop_connection(request)
            response = await inner(request) if effect.response is None else effect.response
            response.headers.update(effect.headers)
            if effect.drop == "response":
                drop_connection(request)
            return response

        return handle

    async def _find_faults(self, request: HttpRequest, api_path: str) -> list[Fault]:
        """Return the faults that apply to a request."""
        namespaces = next((core.namespaces for core in self._cores if core.namespaces is not None), None)
        secret_path = None if namespaces is None else await kv_secret_path(namespaces, request, api_path)
        return [fault for fault in self._faults if fault.applies_to(request, api_path, secret_path)]

    async def _handle_control_request(self, request: HttpRequest, action: str) -> HttpResponse:
        """Handle a request to the control endpoint ``action``. All but the issuer's require the root token."""
        try:
            if self._issuer is not None and action.startswith(_ISSUER_PREFIX):
                path, query = action.removeprefix(_ISSUER_PREFIX), request.raw_path.partition("?")[2]
                body = await _read_body(request)
                return await self._issuer.handle(request.method, path, query, body, self._oidc_users)
            token = request.headers.get("X-Vault-Token", "").encode(errors="replace")
            if not (self._root_token and hmac.compare_digest(token, self._root_token.encode())):
                return HttpResponse(403, orjson.dumps({"errors": ["permission denied"]}))
            data = await self._perform(request.method, action, await _read_body(request) or b"{}")
        except orjson.JSONDecodeError as error:
            return HttpResponse(400, orjson.dumps({"errors": [str(error)]}))
        except ApiError as error:
            return HttpResponse(error.status, orjson.dumps({"errors": [str(error)]}))
        except CaveauError as error:
            return HttpResponse(error.status, orjson.dumps({"errors": [text for text in error.messages if text]}))
        return HttpResponse(204) if data is None else HttpResponse(200, orjson.dumps(data))

    async def _perform(self, method: str, action: str, body: bytes) -> Mapping[str, Any] | None:
        """Perform a control action, and return the body of its response, if it has one. Raises CaveauError."""
        match "POST" if method == "PUT" else method, action.split("/"):
            case "POST", ["mark" | "reset" | "save" | "restore" | "advance"] if self._cluster is not None:
                raise InvalidRequest(f"{action} is not available with -dev-three-node: start a new cluster instead")
            case "POST", ["mark"]:
                self._checkpoint, self._saved = self._take_checkpoint(), None  # the mark is for all later tests
            case "POST", ["reset"]:
                report.take()
                await self._restore(_SavedState(self._checkpoint))
            case "POST", ["save"]:
                sealed = self._core.seal.sealed
                self._saved = _SavedState(self._take_checkpoint(), sealed, tuple(self._faults), self._requests.copy())
            case "POST", ["restore"]:
                await self._restore(self._saved or _SavedState(self._checkpoint))
            case "GET", ["fail"]:
                return {"faults": [{"path": fault.path, "triggered": fault.triggered} for fault in self._faults]}
            case "POST", ["fail"]:
                self._set_faults(orjson.loads(body))
            case "POST", ["advance"]:
                await self._advance_clock(orjson.loads(body))
            case "POST", ["unseal"]:
                async with self._changing:
                    await self._unseal()
            case "POST", ["failover"]:
                async with self._changing:
                    return await self._failover()
            case "POST", ["auth", kind]:
                async with self._changing:
                    return await self._set_up_auth(kind, orjson.loads(body))
            case "GET", ["active"]:
                return {"active": self._url if self._cluster is None else (await self._cluster.active()).url}
            case "GET", ["requests"]:
                return {"requests": list(self._requests.lines)}
            case "DELETE", ["requests"]:
                self._requests = RequestLog()
            case "GET", ["received"]:
                return {"received": [request.describe() for request in self._requests.received]}
            case "POST", ["vault-warnings"]:
                return {"warnings": report.take()}
            case _:
                raise NotFound("")
        return None

    async def _unseal(self) -> None:
        """Unseal every sealed node, and wait until a cluster has an active node."""
        for core in self._cores:
            await core.seal.unseal_with_shares(self._unseal_key)
        if self._cluster is not None:
            await self._cluster.active()

    async def _failover(self) -> dict[str, str]:
        """Seal the active node, and return the address of its successor. Raises InvalidRequest without a cluster."""
        if self._cluster is None:
            raise InvalidRequest("a failover requires a cluster: start the server with -dev-three-node")
        await self._unseal()  # the node of the previous failover is needed for a quorum
        await self._cluster.failover()
        return {"active": (await self._cluster.active()).url}

    async def _set_up_auth(self, kind: str, body: Any) -> dict[str, str]:
        """Set up an auth method with the built-in issuer, which is created on first use."""
        from .issuer import DevIssuer

        if self._issuer is None:
            url = f"{self._url}{_PREFIX}{_ISSUER_PREFIX}".removesuffix("/")
            self._issuer = await DevIssuer.create(url, self._ca_pem, self._clock)
        core = self._core if self._cluster is None else (await self._cluster.active()).core
        return await self._issuer.set_up(InternalApi(core.handle, self._root_token), kind, body, self._oidc_users)

    def _set_faults(self, body: Any) -> None:
        """Replace the injected faults with those in the body of a ``fail`` request."""
        faults: list[Fault] = []
        for index, spec in enumerate(body if isinstance(body, list) else [body]):
            faults += self._faults[index : index + 1] if spec is None else [Fault.parse(spec)]
        self._faults = faults

    async def _advance_clock(self, body: Any) -> None:
        """Advance the clock by the ``seconds`` in ``body``, and expire everything that is then due."""
        seconds = body.get("seconds") if isinstance(body, dict) else None
        with suppress(ValueError):
            seconds = parse_duration(seconds)
        if not isinstance(seconds, int | float) or not 0 <= seconds <= _MAX_CLOCK_OFFSET_SECONDS - self._clock.ahead:
            raise InvalidRequest(
                "'seconds' must be a non-negative number or a duration such as 1h, "
                "and the clock cannot be advanced by over 100 years in total"
            )
        self._clock.ahead += seconds
        while self._core.namespaces is not None and await self._core.namespaces.reaper.reap():
            pass

    async def _restore(self, state: _SavedState) -> None:
        """Return to a state. Requests that arrive in the meantime wait."""
        async with self._resetting:
            await self._end_requests()
            self._faults = list(state.faults)
            self._requests = state.requests.copy() if state.requests else RequestLog()
            await self._reopen(state.checkpoint)
            if state.sealed:
                await self._core.seal.seal()

    async def _end_requests(self) -> None:
        """End all unfinished requests, so that none changes the state that comes next."""
        self._idle.clear()
        if self._deadlines:
            await wait_at_most(_FINISH_SECONDS, self._idle)
        for deadline in self._deadlines:
            if not deadline.expired():
                deadline.reschedule(0)
        await asyncio.sleep(0)  # The deadlines cancel their requests. One that is slow to end can no longer commit.

    async def _reopen(self, checkpoint: _Checkpoint) -> None:
        """Restore a checkpoint, and leave the server unsealed."""
        core = self._core
        async with core.seal.lock:
            if not core.seal.sealed:
                for operation in (core.rekey, core.rekey_recovery, core.generate_root):
                    operation.cancel()
                await core.suspend()
                self._load_checkpoint(checkpoint)
                await core.seal.barrier.reload()
                await core.resume()
                return
        self._load_checkpoint(checkpoint)
        await self._unseal()

    def _load_checkpoint(self, checkpoint: _Checkpoint) -> None:
        assert self._store is not None
        entries, self._clock.ahead, self._unseal_key, oidc_users = checkpoint
        self._store.replace(entries)
        self._oidc_users = dict(oidc_users)


async def _read_body(request: HttpRequest) -> bytes:
    """Read the body of a control request. Raises InvalidRequest if it is too large."""
    if request.inline_body is not None:  # if it arrived together with the head, ``content`` is empty
        return request.inline_body
    request.send_continue()
    body = b""
    while piece := await request.content.readany():
        body += piece
        if len(body) > _MAX_BODY_BYTES:
            raise InvalidRequest(f"the body of a control request must not exceed {_MAX_BODY_BYTES} bytes")
    return body
