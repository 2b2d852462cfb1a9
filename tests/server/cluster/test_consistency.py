"""The query for the read index, which the requests on a standby share."""

import asyncio
import gc

import pytest
from caveau.common.errors import (
    StoreUnreachable,
    Unavailable,
)
from caveau.framework.concurrency.tasks import cancel_and_wait
from caveau.server.cluster.consistency import Consistency


@pytest.mark.parametrize("error", [StoreUnreachable, ConnectionResetError])
async def test_a_query_that_fails_after_its_request_was_cancelled_logs_nothing(two, monkeypatch, caplog, error):
    engine, queries, fail = two.nodes[1].engine, asyncio.Queue(), asyncio.Event()

    async def fetch_read_index():
        queries.put_nowait(asyncio.current_task())
        await fail.wait()
        raise error("the connection was lost")

    monkeypatch.setattr(engine, "fetch_read_index", fetch_read_index)
    consistency = Consistency(engine)
    request = asyncio.create_task(consistency.wait_until_current())
    query = await queries.get()
    await cancel_and_wait(request)
    fail.set()
    await asyncio.wait({query})
    del request, query  # asyncio reports an unretrieved exception when it destroys the task
    with pytest.raises(Unavailable):
        await consistency.wait_until_current()
    await asyncio.to_thread(gc.collect)
    assert "never retrieved" not in caplog.text


async def test_concurrent_requests_share_one_query(two):
    engine = two.nodes[1].engine
    engine.catch_up()
    consistency, before = Consistency(engine), engine.read_index_requests
    assert await asyncio.gather(consistency.wait_until_current(), consistency.wait_until_current()) == [True, True]
    assert engine.read_index_requests == before + 1
