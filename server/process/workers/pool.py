"""Manages the pool of worker processes, from the server process."""

import asyncio
import logging
import socket
from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Literal, override

import orjson

from ....common.logs import log_levels
from ....framework.concurrency import tasks
from ....framework.metrics import Summary
from ....framework.problems import Job
from ....storage.raft.interface import Configuration
from ....storage.raft.interface import Listener as Events
from ....storage.raft.interface import Server as Member
from ...audit.anomalies.access import Access
from ...cluster.request_forwarder import forwarded_listener_config, handle_forwarded_request
from ...config import ListenerConfig, ServerConfig
from ...config.directives import as_json, reloadable_settings
from ...core import Core
from ...http.connection import Handler, Server
from ...http.listeners import Listener
from ...namespaces.namespaces import Namespaces
from . import forkserver
from .entries import MAX_REQUEST_BYTES, serve_storage_requests
from .relay import RelayReceiver
from .shared_changes import MAX_WORKERS, SharedChanges
from .upstream import receive_messages

_log = logging.getLogger("caveau.server.workers.pool")
_START_DELAY_SECONDS = 0.1  # a server that was just initialized is sealed again immediately
_RESTART_DELAY_SECONDS = 1.0
_MAX_FORWARDING_CONNECTIONS = 1 << 16


class WorkerPool(Events):
    """The pool of worker processes. They run only while the server is active."""

    def __init__(self, config: ServerConfig) -> None:
        """Start the fork server. This must happen before the process has threads."""
        self._count = min(config.worker_processes, MAX_WORKERS)
        self._changes = SharedChanges()
        self._fork_socket = forkserver.start(config, self._changes)
        self._listeners: Sequence[Listener] = ()
        self._forwarding_servers: list[Server] = []  # one per listener, for forwarded requests
        self._workers: dict[int, _Worker] = {}
        self._retired: list[_Worker] = []  # still serving their remaining connections
        self._namespaces: Namespaces | None = None  # set while the server is active
        self._core: Core
        self._tasks = tasks.Group()

    def attach(self, core: Core) -> None:
        """Attach the pool to ``core``, so that workers take connections from its listeners whenever it is active."""
        self._core, self._listeners = core, core.listeners
        for number, listener in enumerate(core.listeners):
            self._forwarding_servers.append(Server(*self._forwarding_handler(listener), _MAX_FORWARDING_CONNECTIONS))
            self._forwarding_servers[-1].start()
            listener.try_hand_off = partial(self._try_hand_off, number)
        log_levels.on_change.append(self._broadcast_log_levels)
        if core.ha is not None:
            core.ha.engine.subscribe(self)

    def _forwarding_handler(self, listener: Listener) -> tuple[Handler, ListenerConfig]:
        """Return the handler and the configuration for the requests to ``listener`` that workers forward."""
        from ...http.edge.access_log import with_dev_checks
        from ...http.edge.edge import Edge

        config = forwarded_listener_config(listener.config)
        handle = with_dev_checks(Edge(self._core, config).handle, self._core.config, is_forwarded=True)
        return partial(handle_forwarded_request, handle=handle), config

    def change_role(self, namespaces: Namespaces | None) -> None:
        """Start the workers when the server becomes active, retire them on a standby, and stop them on a seal."""
        if namespaces is None:
            self.stop_workers()
        elif namespaces.active:
            self.start_workers(namespaces)
        else:
            self._retire()

    def start_workers(self, namespaces: Namespaces) -> None:
        """Start a new generation of workers, because the server has become active with these namespaces."""
        self._retire()
        self._namespaces = namespaces
        namespaces.store.on_change = namespaces.barrier.on_change = self._changes.record
        self._changes.alone = self._core.role.is_sole_writer
        asyncio.get_running_loop().call_later(_START_DELAY_SECONDS, self._start_missing_workers, namespaces)

    def restart_workers(self) -> None:
        """Replace all workers after a change of settings or certificates."""
        for server, listener in zip(self._forwarding_servers, self._listeners, strict=True):
            server.reconfigure(*self._forwarding_handler(listener))
        if self._namespaces is not None:
            self.start_workers(self._namespaces)

    def stop_workers(self) -> None:
        """Make all workers finish their current requests and exit, because the server is being sealed."""
        self._retire()
        for worker in self._retired:
            worker.stop("end")
        self._retired.clear()

    def _retire(self) -> None:
        """Retire the current workers: they forward all requests to this process until their clients have
        reconnected.
        """
        self._changes.term += 1
        if self._namespaces is not None:
            self._namespaces.store.on_change = self._namespaces.barrier.on_change = None
            self._namespaces = None
        self._retired = [worker for worker in self._retired if not worker.exited.done()]
        for worker in self._workers.values():
            worker.stop("retire")
        self._retired += self._workers.values()
        self._workers.clear()

    async def close(self, seconds: float) -> None:
        """Stop the workers and the fork server at shutdown. Workers get ``seconds`` to finish their current
        requests.
        """
        workers = [*self._workers.values(), *self._retired]
        self.stop_workers()
        log_levels.on_change.remove(self._broadcast_log_levels)
        if workers:
            await asyncio.wait([worker.exited for worker in workers], timeout=seconds)
        self._fork_socket.close()

    # Raft events

    @override
    def on_follower(self, term: int, leader: Member | None) -> None:
        self._retire()

    @override
    def on_failure(self, reason: str) -> None:
        self._retire()

    @override
    def on_configuration_change(self, configuration: Configuration) -> None:
        self._changes.alone = [voter.id for voter in configuration.voters] == [self._core.role.node]

    # Worker management

    def _try_hand_off(self, listener: int, connection: socket.socket) -> bool:
        """Hand a connection to the least loaded worker, if it has fewer than this process. Returns whether it did."""
        local_connections = sum(served.connections for served in self._listeners)
        ready = [worker for worker in self._workers.values() if worker.ready]
        least_loaded = min(ready, key=attrgetter("connections"), default=None)
        return (
            least_loaded is not None
            and least_loaded.connections < local_connections
            and least_loaded.assign_connection(listener, connection)
        )

    def _start_missing_workers(self, namespaces: Namespaces | None) -> None:
        """Start the workers that are missing, unless the server is no longer active with these namespaces."""
        if namespaces is not None and self._namespaces is namespaces:
            for number in range(self._count):
                if number not in self._workers:
                    self._start_worker(number, namespaces)

    def _start_worker(self, number: int, namespaces: Namespaces) -> None:
        """Fork worker ``number``, and send it the current settings, log levels and root key."""
        core = self._core
        control, worker_control = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        stream, worker_stream = socket.socketpair()
        with worker_control, worker_stream:
            try:
                forkserver.fork(self._fork_socket, number, worker_control, worker_stream)
            except OSError:
                control.close()
                stream.close()
                self.job(number).fail(
                    "the process that starts workers has exited: restart the server to restore the workers", severe=True
                )
                return
        hello = {
            "log_levels": log_levels.snapshot(),
            "listeners": [reloadable_settings(listener.config) for listener in self._listeners],
            # The default address contains the port, which may have been chosen after the fork server started.
            "settings": reloadable_settings(core.config) | {"api_addr": core.config.api_addr},
            "node": core.role.node,
            "position": self._changes.end,
            "root_key": core.seal.barrier.keyring.root_key.hex(),
            "handover_key": core.seal.barrier.handover_key.hex(),
            "term": self._changes.term,
        }
        self._workers[number] = _Worker(self._changes, number, control, self)
        self._tasks.spawn(self._serve_storage(stream, hello, namespaces))

    def _broadcast_log_levels(self, levels: log_levels.Levels) -> None:
        for worker in self._workers.values():
            worker.send("levels", levels)

    async def _serve_storage(self, stream: socket.socket, hello: dict[str, Any], namespaces: Namespaces) -> None:
        """Send a new worker its initial state, then serve its storage reads until it disconnects."""
        reader, writer = await asyncio.open_unix_connection(sock=stream, limit=MAX_REQUEST_BYTES)
        writer.write(orjson.dumps(hello, default=as_json) + b"\n")
        await serve_storage_requests(reader, writer, namespaces.store, self._core.role.is_current)

    def handle_message(self, message: list[Any], file: int) -> None:
        match message:
            case ["back", listener]:
                self._listeners[listener].add_connection(socket.socket(fileno=file))
            case ["way", listener]:
                self._accept(self._forwarding_servers[listener], file)
            case ["audit", path, salt]:
                record = partial(self._core.audit.write_relayed, path, salt)
                self._accept(partial(RelayReceiver, record), file)
            case ["log", level, name, text, values]:
                logging.getLogger(name).log(level, "%s", text, extra={"values": values})
            case ["timings", timings]:
                for name, labels, scale, count, total, low, high, recent in timings:
                    timing = self._core.metrics.timing(name, scale, **dict(labels))
                    timing.add(Summary(count, total, low, high, tuple(recent)))
            case ["counts", counts]:
                for name, labels, amount in counts:
                    self._core.metrics.count(name, amount, **dict(labels))
            case ["answered", access_counts] if self._core.anomalies is not None:
                self._core.anomalies.add((Access(*access), count) for access, count in access_counts)

    def _accept(self, protocol: Callable[[], asyncio.BaseProtocol], file: int) -> None:
        """Serve a socket that a worker passed as a file descriptor with ``protocol``."""
        self._tasks.spawn(asyncio.get_running_loop().connect_accepted_socket(protocol, socket.socket(fileno=file)))

    def job(self, number: int) -> Job:
        return self._core.problems.job("worker", str(number))

    def on_worker_lost(self, worker: _Worker) -> None:
        """Handle the unexpected exit of a worker by scheduling its replacement."""
        if self._workers.get(worker.number) is worker:
            del self._workers[worker.number]
            self.job(worker.number).fail(
                f"worker process {worker.number} exited unexpectedly; starting another one", severe=True
            )
            asyncio.get_running_loop().call_later(_RESTART_DELAY_SECONDS, self._start_missing_workers, self._namespaces)


class _Worker:
    """The server's handle for one worker process. ``exited`` resolves when the process has exited."""

    def __init__(self, changes: SharedChanges, number: int, control: socket.socket, pool: WorkerPool) -> None:
        self.number = number
        self.ready = False
        self.exited: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._changes, self._control, self._pool = changes, control, pool
        # connections given to this process and its predecessors
        self._assigned_connections = changes.closed_connections(number)
        self._stopping = False
        self._loop = asyncio.get_running_loop()
        control.setblocking(False)
        self._loop.add_reader(control.fileno(), self._read_messages)

    @property
    def connections(self) -> int:
        """The number of client connections that the worker has open."""
        return self._assigned_connections - self._changes.closed_connections(self.number)

    def assign_connection(self, listener: int, connection: socket.socket) -> bool:
        """Pass a client connection to the worker. Returns False if the worker cannot be reached."""
        sent = self.send("connection", listener, files=[connection.fileno()])
        self._assigned_connections += sent
        return sent

    def send(self, *message: Any, files: Sequence[int] = ()) -> bool:
        """Send a control message with file descriptors. Returns False if the worker cannot be reached."""
        try:
            socket.send_fds(self._control, [orjson.dumps(message)], files)
        except OSError:
            return False
        return True

    def stop(self, mode: Literal["retire", "end"]) -> None:
        """Tell the worker to exit: after one more response per connection (``retire``), or after its current
        requests.
        """
        self._stopping = True
        if not self.exited.done() and not self.send(mode):
            self._close()  # this makes it exit immediately

    def _read_messages(self) -> None:
        for message, file in receive_messages(self._control):
            match message:
                case ["ready", _] if self._stopping:
                    pass
                case ["ready", pid]:
                    self.ready = True
                    self._pool.job(self.number).clear()
                    _log.info("worker process %d is ready", pid)
                case []:
                    self._close()
                case _:
                    self._pool.handle_message(message, file)

    def _close(self) -> None:
        """Close the control socket and mark the worker as exited, notifying the pool if that was unexpected."""
        self._loop.remove_reader(self._control.fileno())
        self._control.close()
        if not self.exited.done():
            self.exited.set_result(None)
        if not self._stopping:
            self._pool.on_worker_lost(self)
