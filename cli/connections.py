"""A keep-alive connection pool for commands that send many requests."""

from __future__ import annotations

import threading
from http.client import HTTPConnection

from .transport import Address

Idle = dict[Address, HTTPConnection]


class Connections(threading.local):
    """A thread-local pool of idle connections, one per address.

    Pass an empty list as ``all_pools``. It collects the ``idle`` dict of every thread so that ``close`` can reach them.
    """

    def __init__(self, all_pools: list[Idle]) -> None:
        self.idle: Idle = {}
        self._of_all = all_pools
        all_pools.append(self.idle)

    def close(self) -> None:
        """Close the idle connections of all threads. No request may be in flight."""
        for idle in self._of_all:
            while idle:
                idle.popitem()[1].close()
