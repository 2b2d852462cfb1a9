"""The errors that a worker gets when it cannot read stored entries."""

import asyncio
import socket
from unittest.mock import AsyncMock

import pytest
from caveau.common.errors import NeedsLeader, StoreError
from caveau.server.process.workers.entries import RemoteStorage, serve_storage_requests
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store
from caveau.tests.storage.transactions.held import ReversingCipher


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


async def test_a_worker_lists_a_folder_but_leaves_a_whole_tree_to_the_server():
    """Otherwise, the list of groups could count a group's members from both before and after a change."""
    await (physical := InmemStore()).open()
    store, (ours, theirs) = Store(physical, ReversingCipher()), socket.socketpair()
    await store.change({"members/group/ann": b""})
    streams = await asyncio.open_unix_connection(sock=theirs)
    serving = asyncio.create_task(serve_storage_requests(*streams, store, AsyncMock()))
    entries = RemoteStorage(*await asyncio.open_unix_connection(sock=ours))
    worker = Store(entries, ReversingCipher())
    try:
        assert await worker.list("members/") == ["group/"]
        with pytest.raises(NeedsLeader):
            await worker.list_tree("members/")
    finally:
        await entries.close()
        await serving
