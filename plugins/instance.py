"""The part of a plugin process that serves one mount or one database connection."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from uuid import uuid4

from ..common.errors import CaveauError, Unavailable
from ..framework.concurrency.tasks import Group, cancel_and_wait, shield
from ..framework.formats.protobuf import Empty, Message
from . import rpc
from .errors import MethodNotImplemented, PluginFailed
from .process import PluginProcess, ProcessPool
from .proto import Method
from .spec import PluginSpec

CALL_TIMEOUT_SECONDS = 55.0
"""How long a plugin may take to respond. The request itself times out slightly later."""


class PluginInstance:
    """Starts its process on demand, and again after it has exited. ``set_up`` runs after each start, before any
    ``call``, and talks to the plugin with ``call_running``."""

    def __init__(
        self, spec: PluginSpec, pool: ProcessPool, set_up: Callable[[PluginInstance], Awaitable[None]]
    ) -> None:
        self.spec = spec
        self._pool = pool
        self._set_up = set_up
        self._process: PluginProcess | None = None
        self._multiplex_id = ""
        self._service_id = 0
        self._tasks = Group()
        self._starting: asyncio.Task[None] | None = None
        self._stopped = False
        self._calls_in_flight = 0
        self._idle = asyncio.Event()

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.alive

    @property
    def ready(self) -> bool:
        """Whether the instance is running and has been set up."""
        return self._starting is None and self.running

    async def start(self) -> None:
        """Start and set up the instance, unless it is running. Concurrent callers share one attempt. Raises
        InvalidRequest, Unavailable and PluginFailed."""
        while not self.ready:
            if self._stopped:
                raise self._stopped_error()
            if self._starting is None:
                self._starting = self._tasks.spawn(self._start(), f"start the plugin {self.spec.name}")
            await shield(self._starting)

    async def call[RequestT: Message, ResponseT: Message](
        self, method: Method[RequestT, ResponseT], request: RequestT, *, call_id: str = ""
    ) -> ResponseT:
        """Call a method, after starting the instance if needed. Raises the errors of ``start`` and ``call_running``."""
        await self.start()
        return await self.call_running(method, request, call_id=call_id)

    async def call_running[RequestT: Message, ResponseT: Message](
        self, method: Method[RequestT, ResponseT], request: RequestT, *, call_id: str = ""
    ) -> ResponseT:
        """Call a method without starting the instance. Raises Unavailable if the plugin exits or does not respond in
        time, and PluginFailed if the call fails for another reason."""
        if self._process is None:
            raise self._stopped_error()
        name, connection = self.spec.name, self._process.connection
        self._calls_in_flight += 1
        try:
            return await rpc.call(
                connection, method, request, CALL_TIMEOUT_SECONDS, multiplex_id=self._multiplex_id, call_id=call_id
            )
        except rpc.RpcError as error:
            if error.code == rpc.Status.UNAVAILABLE:
                raise Unavailable(f"the plugin {name} exited before it responded: {error}") from None
            if error.code == rpc.Status.DEADLINE_EXCEEDED:
                raise Unavailable(f"the plugin {name} is not responding: {error}") from None
            if error.code == rpc.Status.UNIMPLEMENTED:
                raise MethodNotImplemented(f"the plugin {name} has no method {method.path}") from None
            raise PluginFailed(f"the plugin {name} has failed: {error}") from None
        except ValueError:
            raise PluginFailed(f"the plugin {name} sent a response that cannot be read") from None
        finally:
            self._calls_in_flight -= 1
            if not self._calls_in_flight:
                self._idle.set()

    async def serve(self, handlers: rpc.Handlers) -> int:
        """Offer methods to the plugin for as long as the instance uses this process. Return their broker ID."""
        assert self._process is not None
        self._service_id = await self._process.add_service(handlers)
        return self._service_id

    def stop_sharing_process(self) -> None:
        """Make future instances start a new process instead of joining this one."""
        if self._process is not None:
            self._pool.stop_sharing(self._process)

    async def drain(self, timeout_seconds: float) -> None:
        """Wait until no call is in flight, or until the timeout."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                while self._calls_in_flight:
                    self._idle.clear()
                    await self._idle.wait()

    async def clean_up(self, method: Method[Empty, Empty], timeout_seconds: float) -> None:
        """Call the method with which a running plugin releases this instance's resources. Failures are ignored."""
        if self.running:
            with suppress(CaveauError, TimeoutError):
                async with asyncio.timeout(timeout_seconds):
                    await self.call_running(method, Empty())

    async def stop(self) -> None:
        """Stop the instance for good. The process exits unless other instances use it."""
        self._stopped = True
        await cancel_and_wait(self._starting)
        await self._release_process()

    async def _start(self) -> None:
        """Acquire a plugin process from the pool and set up this instance in it. Release the process on failure."""
        try:
            await self._release_process()
            self.spec = self._pool.latest(self.spec)
            self._process = await self._pool.acquire(self.spec)
            self._multiplex_id = str(uuid4()) if self._process.multiplexed else ""
            try:
                await self._set_up(self)
            except BaseException:
                await self._release_process()
                raise
        finally:
            self._starting = None

    async def _release_process(self) -> None:
        """Unregister this instance's callback service from its plugin process, and release the process to the pool. Do
        nothing if it has no process.
        """
        process, self._process = self._process, None
        service_id, self._service_id = self._service_id, 0
        if process is not None:
            process.remove_service(service_id)
            await self._pool.release(process)

    def _stopped_error(self) -> Unavailable:
        return Unavailable(f"the plugin {self.spec.name} has just been stopped; try again")
