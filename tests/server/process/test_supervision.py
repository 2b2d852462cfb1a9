"""A server exits if a part has failed that cannot recover."""

import asyncio

import pytest
from caveau.common.errors import Sealed, StoreError
from caveau.framework.concurrency import tasks
from caveau.server.process import supervision
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.log import commands


@pytest.fixture
async def shutdown(monkeypatch):
    monkeypatch.setattr(supervision, "_EXIT_TIMEOUT_SECONDS", 1e6)
    handler, requested = asyncio.get_running_loop().get_exception_handler(), asyncio.Event()
    supervision.ExitOnFailure(requested)
    yield requested
    asyncio.get_running_loop().set_exception_handler(handler)


@pytest.fixture
async def node(tmp_path):
    node = Driver("a", tmp_path)
    await node.bootstrap("127.0.0.1:8201")
    await node.open()
    yield node
    await node.close()


def out_of_memory(*arguments):
    raise MemoryError


async def test_a_failure_of_the_raft_loop_stops_the_server(shutdown, node, monkeypatch):
    monkeypatch.setattr(node.state_machine, "apply", out_of_memory)
    with pytest.raises(StoreError):
        await node.propose({"k": b"v"})
    await shutdown.wait()


async def test_a_write_that_cannot_be_encoded_fails_alone(shutdown, node, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(commands, "encode_batch", out_of_memory)
        with pytest.raises(StoreError, match="out of memory"):
            await node.propose({"k": b"v"})
    await node.propose({"k": b"v"})
    assert not shutdown.is_set()


@pytest.mark.parametrize(("error", "stops"), [(KeyError, True), (Sealed, False)])
async def test_only_an_unexpected_failure_of_a_task_stops_the_server(shutdown, error, stops):
    async def fail():
        raise error

    await asyncio.wait([tasks.essential(asyncio.create_task(fail()))])
    assert shutdown.is_set() == stops
