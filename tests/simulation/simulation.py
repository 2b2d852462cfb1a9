"""Runs unmodified server code on the lab's simulated event loop.

Clocks, TCP sockets, worker threads and Python's random bytes are replaced, and follow from one seed. Files, SQLite and
OpenSSL are real, but take no simulated time apart from a sync.
"""

import asyncio
import hashlib
import os
import random
import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache, partial
from itertools import count
from types import SimpleNamespace

import pytest
from caveau.common.clock import SystemClock
from caveau.framework.clients.http_client import HttpClient
from caveau.lab.simulation.hosts import SYNC_SECONDS
from caveau.lab.simulation.loop import SimulatedLoop
from caveau.lab.simulation.worker import SimulatedWorker, Stopwatch
from caveau.server.audit import channel
from caveau.server.cluster import join_client, request_forwarder
from caveau.server.http.connection import Connection
from caveau.storage.raft import node_storage
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.log.raft_log import RaftLog
from caveau.storage.raft.log.wal import Wal

from .sockets import Network, SimulatedSocket

_THREAD_START_SECONDS = 2e-5, 2e-4  # minimum and maximum
_PACKAGES = "caveau.", "aiohttp."  # whose modules may have imported a replaced function by name
_getaddrinfo = socket.getaddrinfo


class _Task(asyncio.Task):
    """A task whose hash does not depend on its address, so that a set of tasks has the same order in every run."""

    def __init__(self, number, coroutine, **options):
        self._number = number
        super().__init__(coroutine, **options)

    def __hash__(self):
        return self._number


class _Loop(SimulatedLoop):
    def __init__(self, simulation, network):
        super().__init__(network)
        self._simulation = simulation
        numbers = count()
        self.set_task_factory(lambda loop, coroutine, **options: _Task(next(numbers), coroutine, loop=loop, **options))

    def run_in_executor(self, executor, function, *arguments):
        return self._simulation.create_worker().submit(partial(function, *arguments))

    def call_soon_threadsafe(self, callback, *arguments, context=None):
        if threading.get_ident() != self._simulation.thread:
            self._simulation.real_threads.add(threading.current_thread().name)
        return self.call_soon(callback, *arguments, context=context)


class _Worker(SimulatedWorker):
    def _execute(self, job):
        """Hide the event loop, as a real thread does, so that the task may make blocking calls."""
        loop = asyncio._get_running_loop()
        asyncio._set_running_loop(None)
        try:
            super()._execute(job)
        finally:
            asyncio._set_running_loop(loop)


class _JoinClient(HttpClient):
    """Stands in for ``StdlibHttpClient``, whose sockets block."""

    def __init__(self, trusted, *, server_name, proxies, short_wildcards):
        super().__init__(trusted, server_name=server_name if trusted else "", proxies=proxies)

    async def request(self, *arguments, **options):
        try:
            return await super().request(*arguments, **options)
        finally:
            await self.close()


class _AuditThread:
    """Stands in for both the thread and the queue of an audit channel, and runs its loop once for each item."""

    def __init__(self, target, name, daemon):
        self._run, self._worker = target, Simulation.current.create_worker(name)
        target.__self__._work = self

    def start(self):
        pass

    def put(self, item):
        def run():
            self.get = iter((item, None)).__next__
            self._run()

        self._worker.submit_detached(run)

    def join(self, seconds):
        self._worker.stop()


class Simulation:
    """One run. ``trace`` is a hash of the time and order of all packets and worker tasks so far."""

    current: Simulation | None = None

    def __init__(self, seed: object) -> None:
        self.trace = hashlib.sha256()
        self.thread = threading.get_ident()
        self.real_threads: set[str] = set()  # that have used the loop, which no seed could reproduce
        self._rng = random.Random(str(seed))
        self._bytes = random.Random(f"bytes {seed}")
        self._network = Network(self._rng, self._note)
        self.loop = _Loop(self, self._network)
        self.stopwatch = self._network.stopwatch = Stopwatch(self.loop)
        # OpenSSL checks certificates against the real time. Whole minutes keep periodic tasks in phase.
        self._epoch = time.time() // 60 * 60 - self.loop.time()

    def _note(self, *event: object) -> None:
        self.trace.update(repr((self.loop.time(), event)).encode())

    def create_worker(self, name: str = "") -> SimulatedWorker:
        def delay() -> float:
            self._note(name)
            return self._rng.uniform(*_THREAD_START_SECONDS)

        return _Worker(self.stopwatch, delay=delay)

    # The replacements of functions in ``time``, ``os`` and ``socket``

    def monotonic(self) -> float:
        return self.stopwatch.clock()

    perf_counter = monotonic

    def time(self) -> float:
        return self._epoch + self.stopwatch.clock()

    def sleep(self, seconds: float) -> None:
        assert asyncio._get_running_loop() is None, "time.sleep blocks the event loop"
        self.stopwatch.took += seconds

    def fsync(self, descriptor: int) -> None:
        self.stopwatch.took += self._rng.uniform(*SYNC_SECONDS)

    fdatasync = fsync

    def urandom(self, size: int) -> bytes:
        return self._bytes.randbytes(size)

    def getaddrinfo(self, host, port, family=0, type=0, proto=0, flags=0):
        host = "127.0.0.1" if host == "localhost" else host
        return _getaddrinfo(host, port, family, type, proto, flags | socket.AI_NUMERICHOST)

    @contextmanager
    def running(self) -> Iterator[Simulation]:
        """Replace the environment. The next ``asyncio.Runner`` uses the simulated loop."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Simulation, "current", self)
            patch.setattr(Network, "current", self._network)
            patch.setattr(asyncio.events, "new_event_loop", lambda: self.loop)
            patch.setattr(socket, "socket", SimulatedSocket)
            _replace_functions(patch)
            self._replace_threads(patch)
            for kept_in_sets in (Connection, request_forwarder._Connection, asyncio.Timeout):  # see ``_Task``
                patch.setattr(kept_in_sets, "__hash__", lambda connection: 0)
            try:
                yield self
            finally:
                self.loop.close()
        assert not self.real_threads, "a simulated test must not depend on real threads"

    def _replace_threads(self, patch: pytest.MonkeyPatch) -> None:
        recover = node_storage.NodeStorage._recover

        def recover_without_blocking(storage, disk):
            log = recover(storage, disk)
            storage.state_machine.wait_for_log = partial(_wait_for_log, log, storage.commit_worker)
            return log

        patch.setattr(node_storage, "Worker", self.create_worker)
        patch.setattr(node_storage.NodeStorage, "_recover", recover_without_blocking)
        patch.setenv("CAVEAU_TRY_SETTINGS", "none")  # some trials use blocking sockets
        patch.setattr(join_client, "StdlibHttpClient", _JoinClient)
        patch.setattr(channel, "threading", SimpleNamespace(Thread=_AuditThread))


def _wait_for_log(log: RaftLog, commit_worker: SimulatedWorker, index: int) -> None:
    """Run the flushes that another thread would wait for, because simulated threads cannot be suspended."""

    def is_decided() -> bool:
        return log.durable_index >= index or log._flush_error is not None

    assert is_decided() or commit_worker.ready(), "a simulated thread cannot wait for a stalled disk"
    commit_worker.run_ahead(is_decided)
    assert is_decided(), f"deadlock: no flush of entry {index} is queued"
    log.wait_until_durable(index)


class _Forward:
    """Calls the simulation's method of the same name, or else ``real``. A module that is first imported during a
    simulation may keep it for good, even as a class attribute, where a function would become a method."""

    def __init__(self, real):
        self._real, self.__name__ = real, real.__name__

    def __call__(self, *arguments, **options):
        simulation = Simulation.current
        if simulation is None or threading.get_ident() != simulation.thread:
            return self._real(*arguments, **options)
        return getattr(simulation, self.__name__)(*arguments, **options)


_REPLACED = {time: "monotonic perf_counter time sleep", os: "fsync fdatasync urandom", socket: "getaddrinfo"}
_FUNCTIONS = [
    (module, name, getattr(module, name), _Forward(getattr(module, name)))
    for module, names in _REPLACED.items()
    for name in names.split()
    if hasattr(module, name)
]


@lru_cache(1)
def _replacements(module_count: int) -> list[tuple[object, str, object]]:
    """Return each module that holds a replaced function, with the function's name and its replacement."""
    importers = [module for name, module in list(sys.modules.items()) if name.startswith(_PACKAGES)]
    return [
        (module, name, forward)
        for owner, name, real, forward in _FUNCTIONS
        for module in (owner, *importers)
        if module is owner or vars(module).get(name) is real
    ]


def _replace_functions(patch: pytest.MonkeyPatch) -> None:
    for module, name, forward in _replacements(len(sys.modules)):
        patch.setattr(module, name, forward)
    patch.setattr(random, "_urandom", os.urandom)  # for ``secrets``
    patch.setattr(SystemClock, "time", staticmethod(time.time))
    patch.setattr(SystemClock, "monotonic", staticmethod(time.monotonic))
    patch.setitem(Driver.__init__.__kwdefaults__, "clock", time.monotonic)
    patch.setattr(node_storage, "Wal", partial(Wal, clock=time.monotonic))


@contextmanager
def stalled_disk(*nodes: Driver) -> Iterator[None]:
    """Let the workers of these nodes start no task that writes."""
    storages = [node._storage for node in nodes]
    with pytest.MonkeyPatch.context() as patch:
        for storage in storages:
            for worker in (storage.commit_worker, storage.background_worker, storage.copy_worker):
                patch.setattr(worker, "ready", lambda: False)
        yield
