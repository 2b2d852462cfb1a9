"""Tells when this process has accepted the connections that were waiting in the kernel at some moment."""

import select
import socket
from weakref import WeakSet

from .listening_sockets import BACKLOG

_queues: WeakSet[AcceptQueue] = WeakSet()  # of the whole process, because a pause stops all its listeners


class AcceptQueue:
    """The queue of a listening socket. Its listener counts each connection in ``accepted``."""

    def __init__(self, listening: socket.socket) -> None:
        self._socket = listening
        self.accepted = 0
        _queues.add(self)

    def is_empty(self) -> bool:
        if (descriptor := self._socket.fileno()) < 0:
            return True
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        return not any(events & select.POLLIN for _, events in poll.poll(0))


class Backlog:
    """The connections that wait in any accept queue when this object is created."""

    def __init__(self) -> None:
        # New clients can keep a queue from ever being empty. But it is served in order, and its capacity is known.
        self._ends = {queue: queue.accepted + BACKLOG for queue in _queues}

    def is_accepted(self) -> bool:
        self._ends = {queue: end for queue, end in self._ends.items() if queue.accepted <= end and not queue.is_empty()}
        return not self._ends
