"""The errors that a worker gets when it cannot read stored entries."""

from __future__ import annotations

import asyncio
import socket

import pytest
from caveau.common.errors import StoreError
from caveau.server.process.workers.entries import RemoteStorage


async def test_pending_reads_fail_only_if_the_server_exits():
    """Otherwise, a worker that shuts down normally would log an error."""
    for server_exits in (True, False):
        ours, theirs = socket.socketpair()
        entries = RemoteStorage(*await asyncio.open_unix_connection(sock=ours))
        pending = asyncio.ensure_future(entries.get("a"))
        await asyncio.sleep(0)
        if server_exits:
            theirs.close()
            with pytest.raises(StoreError):
                await pending
        await entries.close()
        await asyncio.wait([entries._reader_task])
        assert pending.done() is server_exits
        pending.cancel()
        theirs.close()
