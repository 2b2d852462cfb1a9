"""Manages the worker processes in the server."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Literal

import orjson

from ...framework import tasks
from ...framework.metrics import Summary
from ...storage.raft.interface import Configuration
from ...storage.raft.interface import Listener as Events
from ...storage.raft.interface import Server as Member
from ..anomalies.access import Access
from ..cluster.request_forwarder import arrived, behind
from ..config import ListenerConfig, ServerConfig
from ..config.directives import as_json, reloaded_settings
from ..core import Core
from ..http.connection import Handler, Server
from ..http.listeners import Listener
from ..logs import log_levels
from ..namespaces.namespaces import Namespaces
from . import forkserver
from .entries import LONGEST_LINE, answer
from .relay import Recorder
from .shared_changes import MOST_WORKERS, SharedChanges
from .upstream import messages

_log = logging.getLogger(__name__)
_BEGIN_SECONDS = 0.1  # delay for a server that was just initialized, which is sealed again immediately
_AGAIN_SECONDS = 1.0
_PASSED_ON = 1 << 16  # maximum number of connections for forwarded requests


class Workers(Events):
    """All worker processes. They only exist while the server is active."""

    def __init__(self, config: ServerConfig) -> None:
        """Must be created before the process has threads."""
        self._count = min(config.worker_processes, MOST_WORKERS)
        self._changes = SharedChanges()
        self._orders = forkserver.start(config, self._changes)
        self._listeners: Sequence[Listener] = ()
        self._ways: list[Server] = []  # by listener
        self._team: dict[int, _Worker] = {}
        self._retired: list[_Worker] = []  # they still answer their clients
        self._namespaces: Namespaces | None = None  # set while the server is active
        self._core: Core
        self._tasks = tasks.Group()

    def join(self, core: Core) -> None:
        """Let workers answer requests to the listeners of ``core`` whenever it is active."""
        self._core, self._listeners = core, core.listeners
        for number, listener in enumerate(core.listeners):
            self._ways.append(Server(*self._forwarded(listener), _PASSED_ON))
            self._ways[-1].start()
            listener.offer = partial(self._take, number)
        log_levels.on_change.append(self._log_as)
        if core.raft is not None:
            core.raft.engine.subscribe(self)

    def _forwarded(self, listener: Listener) -> tuple[Handler, ListenerConfig]:
        """The handler and the settings for requests to ``listener`` that workers forward."""
        from ..edge.edge import Edge

        config = behind(listener.config)
        return partial(arrived, handle=Edge(self._core, config).handle), config

    def change_role(self, namespaces: Namespaces | None) -> None:
        """Start the workers when the server becomes active, retire them on a standby, and stop them on a seal."""
        if namespaces is None:
            self.end()
        elif namespaces.active:
            self.begin(namespaces)
        else:
            self._retire()

    def begin(self, namespaces: Namespaces) -> None:
        """Start the workers, since the server has become active with these namespaces."""
        self._retire()
        self._namespaces = namespaces
        namespaces.store.on_change = namespaces.barrier.on_change = self._changes.note
        self._changes.alone = self._core.role.alone
        asyncio.get_running_loop().call_later(_BEGIN_SECONDS, self._fill, namespaces)

    def renew(self) -> None:
        """Replace all workers after a change of settings or certificates."""
        for way, listener in zip(self._ways, self._listeners, strict=True):
            way.use(*self._forwarded(listener))
        if self._namespaces is not None:
            self.begin(self._namespaces)

    def end(self) -> None:
        """The server is being sealed: the workers finish their current requests, and end."""
        self._retire()
        for worker in self._retired:
            worker.stop("end")
        self._retired.clear()

    def _retire(self) -> None:
        """Let the workers forward all requests to this process until their clients have connected again."""
        self._changes.term += 1
        if self._namespaces is not None:
            self._namespaces.store.on_change = self._namespaces.barrier.on_change = None
            self._namespaces = None
        self._retired = [worker for worker in self._retired if not worker.gone.done()]
        for worker in self._team.values():
            worker.stop("retire")
        self._retired += self._team.values()
        self._team.clear()

    async def close(self, seconds: float) -> None:
        """Stop the workers because the server stops. They have ``seconds`` to finish their current requests."""
        team = [*self._team.values(), *self._retired]
        self.end()
        log_levels.on_change.remove(self._log_as)
        if team:
            await asyncio.wait([worker.gone for worker in team], timeout=seconds)
        self._orders.close()

    # Events of the Raft log

    def on_follower(self, term: int, leader: Member | None) -> None:
        self._retire()

    def on_failure(self, reason: str) -> None:
        self._retire()

    def on_configuration_change(self, configuration: Configuration) -> None:
        self._changes.alone = len(configuration.voters) == 1

    # Operation

    def _take(self, listener: int, connection: socket.socket) -> bool:
        """Give a connection to the worker with the fewest, if it has fewer than this process. Returns if it did."""
        here = sum(each.connections for each in self._listeners)
        ready = [worker for worker in self._team.values() if worker.ready]
        chosen = min(ready, key=attrgetter("connections"), default=None)
        return chosen is not None and chosen.connections < here and chosen.give(listener, connection)

    def _fill(self, namespaces: Namespaces | None) -> None:
        """Start the workers that are missing, unless the server is no longer active with these namespaces."""
        if namespaces is not None and self._namespaces is namespaces:
            for number in range(self._count):
                if number not in self._team:
                    self._start(number, namespaces)

    def _start(self, number: int, namespaces: Namespaces) -> None:
        core = self._core
        control, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        stream, other = socket.socketpair()
        with theirs, other:
            try:
                forkserver.fork(self._orders, number, theirs, other)
            except OSError:
                control.close()
                stream.close()
                _log.error("the process that starts workers has ended: restart the server to get workers again")
                return
        hello = {
            "log_levels": log_levels.current(),
            "listeners": [reloaded_settings(each.config) for each in self._listeners],
            # by default, the address contains the port, which may be chosen after the start of the process
            "settings": reloaded_settings(core.config) | {"api_addr": core.config.api_addr},
            "node": core.role.node,
            "position": self._changes.end,
            "root_key": core.seal.barrier.keyring.root_key.hex(),
            "term": self._changes.term,
        }
        self._team[number] = _Worker(self._changes, number, control, self)
        self._tasks.begin(self._serve(stream, hello, namespaces))

    def _log_as(self, levels: log_levels.Levels) -> None:
        for worker in self._team.values():
            worker.tell("levels", levels)

    async def _serve(self, stream: socket.socket, hello: dict[str, Any], namespaces: Namespaces) -> None:
        reader, writer = await asyncio.open_unix_connection(sock=stream, limit=LONGEST_LINE)
        writer.write(orjson.dumps(hello, default=as_json) + b"\n")
        await answer(reader, writer, namespaces.store, self._core.role.is_current)

    def heard(self, message: list[Any], file: int) -> None:
        """Handle a message from a worker, and the file descriptor that came with it."""
        match message:
            case ["back", listener]:
                self._listeners[listener].take(socket.socket(fileno=file))
            case ["way", listener]:
                self._accept(self._ways[listener], file)
            case ["audit", path, salt]:
                record = partial(self._core.audit.relayed, path, salt)
                self._accept(partial(Recorder, record), file)
            case ["log", level, name, text, values]:
                logging.getLogger(name).log(level, "%s", text, extra={"values": values})
            case ["timings", timings]:
                for name, labels, scale, count, total, low, high, recent in timings:
                    timing = self._core.metrics.timing(name, scale, **dict(labels))
                    timing.add(Summary(count, total, low, high, tuple(recent)))
            case ["counts", counts]:
                for name, labels, amount in counts:
                    self._core.metrics.count(name, amount, **dict(labels))
            case ["answered", counted] if self._core.anomalies is not None:
                self._core.anomalies.add((Access(*access), count) for access, count in counted)

    def _accept(self, protocol: Callable[[], asyncio.BaseProtocol], file: int) -> None:
        self._tasks.begin(asyncio.get_running_loop().connect_accepted_socket(protocol, socket.socket(fileno=file)))

    def lost(self, worker: _Worker) -> None:
        if self._team.get(worker.number) is worker:
            del self._team[worker.number]
            _log.error("worker process %d has ended unexpectedly; starting another one", worker.number)
            asyncio.get_running_loop().call_later(_AGAIN_SECONDS, self._fill, self._namespaces)


class _Worker:
    """A worker process. ``gone`` is done when it has ended."""

    def __init__(self, changes: SharedChanges, number: int, control: socket.socket, team: Workers) -> None:
        self.number = number
        self.ready = False
        self.gone: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._changes, self._control, self._team = changes, control, team
        self._given = changes.ended(number)  # connections given to this process and those before it
        self._ending = False
        self._loop = asyncio.get_running_loop()
        control.setblocking(False)
        self._loop.add_reader(control.fileno(), self._hear)

    @property
    def connections(self) -> int:
        return self._given - self._changes.ended(self.number)

    def give(self, listener: int, connection: socket.socket) -> bool:
        """Give it a client's connection. Returns False if it cannot be reached."""
        given = self.tell("connection", listener, files=[connection.fileno()])
        self._given += given
        return given

    def tell(self, *message: Any, files: Sequence[int] = ()) -> bool:
        """Send a message with these file descriptors. Returns False if it cannot be reached."""
        try:
            socket.send_fds(self._control, [orjson.dumps(message)], files)
        except OSError:
            return False
        return True

    def stop(self, how: Literal["retire", "end"]) -> None:
        """Tell it to end: after the next answer on each connection (``retire``), or after its current requests."""
        self._ending = True
        if not self.gone.done() and not self.tell(how):
            self._close()  # which ends it immediately

    def _hear(self) -> None:
        for message, file in messages(self._control):
            match message:
                case ["ready", _] if self._ending:
                    pass
                case ["ready", pid]:
                    self.ready = True
                    _log.info("worker process %d is ready", pid)
                case []:
                    self._close()
                case _:
                    self._team.heard(message, file)

    def _close(self) -> None:
        self._loop.remove_reader(self._control.fileno())
        self._control.close()
        if not self.gone.done():
            self.gone.set_result(None)
        if not self._ending:
            self._team.lost(self)
