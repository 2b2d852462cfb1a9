"""``server -dev -dev-control``: control endpoints for test suites, under ``/v1/sys/dev/``. They need the root token.

- ``POST mark`` (or ``PUT``, which most clients use): save the current data as a checkpoint.
- ``POST reset``: restore the checkpoint and unseal, so that no test affects the next. Other requests wait.
- ``POST fail`` with ``status`` or ``delay`` (seconds), and a ``path`` in which ``*`` matches any text: fail or
  delay matching requests, or only the first ``times`` of them. Without either, they are handled normally. In a
  list, all objects apply and the last status wins; ``null`` keeps the fault at that position.
- ``POST advance`` with ``seconds``: advance the server's clock, and expire whatever is then due.
    - ``GET requests``: return the method and path of each request since the last reset.

The server exits when its standard input is closed, which happens however the test suite terminates.
"""

from __future__ import annotations

import asyncio
import hmac
import os
import stat
import sys
import time
from collections import deque
from typing import Any
from urllib.parse import unquote

import orjson

from ...framework.errors import InvalidRequest
from ...framework.globs import matches
from ...framework.records import dataclass
from ...framework.tasks import wait_at_most
from ...storage.inmem import InmemStore
from ..core import Core
from ..http.connection import Handler
from ..http.http_request import HttpRequest
from ..http.response import HttpResponse
from .dev import DevKeys
from .os_integration import print_line

_PREFIX = "/v1/sys/dev/"
_MAX_DELAY_SECONDS = 60.0
_MAX_CLOCK_OFFSET_SECONDS = 100 * 365 * 86400.0
_MAX_RECORDED_REQUESTS = 10_000
_FINISH_SECONDS = 0.25  # a reset waits this long for in-flight requests; an event subscription never finishes


class _ParentPipe(asyncio.Protocol):
    """A protocol for standard input that sets an event when the parent process exits and closes the pipe."""

    def __init__(self, ended: asyncio.Event) -> None:
        self._ended = ended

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


class MovableClock:
    """A clock that runs ``ahead`` seconds ahead of the system clock."""

    def __init__(self) -> None:
        self.ahead = 0.0

    def time(self) -> float:
        return time.time() + self.ahead


class DevControl:
    """Serves the ``sys/dev/`` endpoints, and injects faults into other requests.

    ``store`` is the storage of ``core``, which must have a ``MovableClock``. The endpoints return 403 until ``ready``
    is called.
    """

    def __init__(self, core: Core, store: InmemStore) -> None:
        assert isinstance(core.clock, MovableClock)
        self._core, self._store, self._clock = core, store, core.clock
        self._keys: DevKeys | None = None
        self._checkpoint: dict[str, bytes] = {}
        self._checkpoint_ahead = 0.0
        self._faults: list[_Fault] = []
        self._requests: deque[str] = deque(maxlen=_MAX_RECORDED_REQUESTS)
        self._resetting = asyncio.Lock()
        self._in_progress = 0  # requests
        self._idle = asyncio.Event()

    def ready(self, keys: DevKeys) -> None:
        """Enable the endpoints with the server's keys, and save the initial checkpoint."""
        self._keys = keys
        self._save_checkpoint()

    def _save_checkpoint(self) -> None:
        """Save the current data and clock offset as the checkpoint that a reset restores."""
        self._checkpoint, self._checkpoint_ahead = self._store.copy(), self._clock.ahead

    def wrap(self, inner: Handler) -> Handler:
        """Wrap a handler so that it serves the control endpoints, and records and injects faults into other
        requests.
        """

        async def handle(request: HttpRequest) -> HttpResponse:
            path = request.raw_path.partition("?")[0]
            if path.startswith(_PREFIX):
                return await self._handle_control_request(request, path.removeprefix(_PREFIX))
            self._requests.append(f"{request.method} {request.raw_path.removeprefix('/v1/')}")
            api_path = unquote(path.removeprefix("/v1/")) if self._faults else ""
            if faults := [fault for fault in self._faults if fault.remaining and matches(api_path, [fault.path])]:
                for fault in faults:
                    fault.remaining -= 1
                await asyncio.sleep(sum(fault.delay for fault in faults))
                if statuses := [fault.status for fault in faults if fault.status]:
                    return HttpResponse(statuses[-1], orjson.dumps({"errors": ["this failure was injected by a test"]}))
            async with self._resetting:  # wait for a reset instead of finding the server sealed
                self._in_progress += 1
            try:
                return await inner(request)
            finally:
                self._in_progress -= 1
                if not self._in_progress:
                    self._idle.set()

        return handle

    async def _handle_control_request(self, request: HttpRequest, action: str) -> HttpResponse:
        """Handle a request to the control endpoint ``action``, which requires the root token."""
        token = request.headers.get("X-Vault-Token", "")
        if self._keys is None or not hmac.compare_digest(token.encode(), self._keys.root_token.encode()):
            return HttpResponse(403, orjson.dumps({"errors": ["permission denied"]}))
        body = request.inline_body  # if it arrived together with the head, ``content`` is empty
        if body is None:
            body = await request.content.read()
        try:
            match request.method, action:
                case "POST" | "PUT", "mark":
                    self._save_checkpoint()
                case "POST" | "PUT", "reset":
                    async with self._resetting:
                        await self._reset()
                case "POST" | "PUT", "fail":
                    self._set_faults(orjson.loads(body or b"{}"))
                case "POST" | "PUT", "advance":
                    await self._advance_clock(orjson.loads(body or b"{}"))
                case "GET", "requests":
                    return HttpResponse(200, orjson.dumps({"requests": list(self._requests)}))
                case _:
                    return HttpResponse(404, orjson.dumps({"errors": []}))
        except (InvalidRequest, orjson.JSONDecodeError) as error:
            return HttpResponse(400, orjson.dumps({"errors": [str(error)]}))
        return HttpResponse(204)

    def _set_faults(self, body: Any) -> None:
        """Replace the injected faults with those in the body of a ``fail`` request."""
        faults: list[_Fault] = []
        for index, spec in enumerate(body if isinstance(body, list) else [body]):
            faults += self._faults[index : index + 1] if spec is None else [_Fault.parse(spec)]
        self._faults = faults

    async def _advance_clock(self, body: Any) -> None:
        """Advance the clock by the ``seconds`` in ``body``, and expire everything that is then due."""
        seconds = body.get("seconds") if isinstance(body, dict) else None
        if not isinstance(seconds, int | float) or not 0 <= seconds <= _MAX_CLOCK_OFFSET_SECONDS - self._clock.ahead:
            raise InvalidRequest(
                "seconds must be a non-negative number, and the total offset must not exceed 100 years"
            )
        self._clock.ahead += seconds
        while self._core.namespaces is not None and await self._core.namespaces.reaper.reap():
            pass

    async def _reset(self) -> None:
        """Clear the faults and the request log, restore the checkpoint, and leave the server unsealed."""
        core = self._core
        self._idle.clear()
        if self._in_progress:
            await wait_at_most(_FINISH_SECONDS, self._idle)
        self._faults = []
        self._requests.clear()
        async with core.seal.lock:
            if not core.seal.sealed:
                for operation in (core.rekey, core.rekey_recovery, core.generate_root):
                    operation.cancel()
                await core.suspend()
                self._store.replace(self._checkpoint)
                self._clock.ahead = self._checkpoint_ahead
                await core.seal.barrier.reload()
                await core.resume()
                return
        self._store.replace(self._checkpoint)
        self._clock.ahead = self._checkpoint_ahead
        assert self._keys is not None
        await core.seal.unseal(self._keys.unseal_key)


@dataclass(slots=True)
class _Fault:
    """An injected failure or delay for the requests that match ``path``."""

    path: str
    status: int
    delay: float  # seconds
    remaining: int  # number of requests still to affect; negative for no limit

    @classmethod
    def parse(cls, spec: Any) -> _Fault:
        """Parse a fault from a JSON object. Raises InvalidRequest if it is invalid."""
        try:
            path, status, delay = str(spec.get("path", "*")), int(spec.get("status", 0)), float(spec.get("delay", 0))
            times = int(spec.get("times", -1))
        except (AttributeError, TypeError, ValueError):
            raise InvalidRequest("path must be a string, and status, delay and times must be numbers") from None
        if unknown := spec.keys() - {"path", "status", "delay", "times"}:
            raise InvalidRequest(f"unknown field {min(unknown)}: valid fields are path, status, delay and times")
        if status and not 400 <= status <= 599:
            raise InvalidRequest("status must be between 400 and 599")
        if not 0 <= delay <= _MAX_DELAY_SECONDS:
            raise InvalidRequest(f"delay must be between 0 and {_MAX_DELAY_SECONDS:g} seconds")
        return cls(path.removeprefix("/").removeprefix("v1/"), status, delay, times)
