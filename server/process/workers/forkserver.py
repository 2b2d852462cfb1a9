"""The fork server, from which worker processes are forked.

It is forked from the server after all modules are loaded, but before there are threads or an event loop, which do not
survive a fork. All workers therefore share that memory, and start within milliseconds.
"""

import gc
import os
import signal
import socket
from typing import NoReturn

from ....framework.metrics import INTERVAL
from ...config import ServerConfig
from ..memory_upkeep import protect_from_swap
from .shared_changes import SharedChanges


def start(config: ServerConfig, changes: SharedChanges) -> socket.socket:
    """Start the fork server, before any thread exists. Returns the socket for ``fork``; closing it stops the fork
    server.
    """
    from . import worker  # noqa: F401

    gc.collect()
    gc.freeze()
    parent_socket, child_socket = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if os.fork():
        child_socket.close()
        return parent_socket
    parent_socket.close()
    try:
        _serve_fork_requests(child_socket, config, changes)
    finally:
        os._exit(1)


def fork(command_socket: socket.socket, number: int, control: socket.socket, entries: socket.socket) -> None:
    """Have the fork server start worker ``number``, passing it the worker's ends of the two socket pairs."""
    socket.send_fds(command_socket, [str(number).encode()], [control.fileno(), entries.fileno()])


def _serve_fork_requests(command_socket: socket.socket, config: ServerConfig, changes: SharedChanges) -> NoReturn:
    """Fork a worker for each command received, and exit when the server closes the socket."""
    # These signals reach the whole process group, but only the server may act on them.
    for ignored in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(ignored, signal.SIG_IGN)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the server detects a worker's exit through its sockets
    from .worker import run

    command_socket.settimeout(INTERVAL)
    while True:
        protect_from_swap(config)  # The configuration can contain a seal's key.
        try:
            number, files, _, _ = socket.recv_fds(command_socket, 16, 2)
        except TimeoutError:
            continue
        if not number:
            os._exit(0)
        if not os.fork():
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            command_socket.close()
            try:
                run(config, changes, int(number), *(socket.socket(fileno=fd) for fd in files))
            finally:
                os._exit(0)
        for fd in files:
            os.close(fd)
