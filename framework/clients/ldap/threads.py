"""Runs the blocking LDAP client in threads, outside the event loop."""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # needs ldap3, which not every installation has
    from .connection import DirectoryConnection

_MAX_CONNECTIONS = 32  # per mount; further requests wait


class DirectoryThreads:
    """The thread pool and the active LDAP connections of one mount."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(_MAX_CONNECTIONS, "ldap")
        self._active: set[DirectoryConnection] = set()

    async def run[C: DirectoryConnection, T](self, connection: C, work: Callable[[C], T]) -> T:
        """Run ``work`` in a thread, within the time limits of the settings. Raises DirectoryError and TimeoutError."""
        self._active.add(connection)
        try:
            async with asyncio.timeout(connection.settings.total_timeout):
                return await asyncio.get_running_loop().run_in_executor(self._threads, work, connection)
        finally:
            connection.abort()
            self._active.discard(connection)

    def close(self) -> None:
        """Abort the active LDAP connections and cancel the queued calls, without waiting for the threads."""
        for connection in self._active:
            connection.abort()
        self._threads.shutdown(wait=False, cancel_futures=True)
