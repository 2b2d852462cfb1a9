"""A keep-alive connection pool for commands that send many requests."""

from __future__ import annotations

import threading
from http.client import HTTPConnection

from .transport import Address

IdleConnections = dict[Address, HTTPConnection]


class ConnectionPool(threading.local):
    """A thread-local pool of idle connections, one per address.

    Pass an empty list as ``all_pools``. It collects the ``idle`` dict of every thread so that ``close`` can reach them.
    """

    def __init__(self, all_pools: list[IdleConnections]) -> None:
        self.idle: IdleConnections = {}
        self._all_pools = all_pools
        all_pools.append(self.idle)

    def close(self) -> None:
        """Close the idle connections of all threads. No request may be in flight."""
        for idle in self._all_pools:
            while idle:
                idle.popitem()[1].close()
