"""Engines are called when their scheduled work is due. These tests use the rotation of transit keys."""

from unittest.mock import AsyncMock

import pytest
from caveau.common.errors import (
    CaveauError,
    NotFound,
)
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.harness import Server

_KEY = "transit/keys/k"


@pytest.fixture
async def server():
    server = await Server().start(("transit",))
    yield server
    await server.seal()


async def _latest_version(server, path=_KEY, **options):
    return (await server.call("read", path, **options)).data["latest_version"]


async def test_scheduled_work_runs_once(server):
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 1
    server.clock.advance(3601)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 2
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 2
    server.clock.advance(3601)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 3


async def test_less_than_a_millisecond_before_it_is_due_nothing_happens(server):
    server.clock.advance(0.0007)
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    server.clock.advance(3599.9997)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 1
    server.clock.advance(0.002)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 2


async def test_work_is_not_lost_if_the_clock_is_set_back_just_before_it_starts(server):
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    assert await server.tenant.expiry.reap(server.clock.time() + 3601) >= 1
    assert await _latest_version(server) == 1
    server.clock.advance(3601)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 2


async def test_scheduled_work_survives_a_seal_and_a_move_of_the_mount(server):
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    await server.call("update", "sys/remount", {"from": "transit", "to": "moved"})
    await server.seal()
    await server.unseal()
    server.clock.advance(3601)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server, "moved/keys/k") == 2


async def test_in_a_namespace(server):
    await server.call("update", "sys/namespaces/n")
    await server.call("update", "sys/mounts/transit", {"type": "transit"}, namespace="n/")
    await server.call("update", _KEY, {"auto_rotate_period": "1h"}, namespace="n/")
    server.clock.advance(3601)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server, namespace="n/") == 2


async def test_nothing_is_left_of_a_mount_that_is_gone(server):
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    await server.call("delete", "sys/mounts/transit")
    server.clock.advance(3601)
    assert await server.core.namespaces.reaper.reap() >= 1
    assert await server.core.namespaces.reaper.reap() == 0


async def test_failed_work_is_retried(server, monkeypatch, caplog):
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    engine = server.tenant.router.get("transit/").engine
    new_version = engine.new_version

    async def broken(*args, **options):
        raise ValueError("no entropy")

    monkeypatch.setattr(engine, "new_version", broken)
    server.clock.advance(3601)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 1
    assert "no entropy" in caplog.text
    monkeypatch.setattr(engine, "new_version", new_version)
    server.clock.advance(301)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 2


async def test_the_work_of_a_mount_that_is_out_of_service_is_retried(server):
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    mount = server.tenant.router["transit/"]
    server.tenant.router.remove("transit/")
    server.clock.advance(3601)
    await server.core.namespaces.reaper.reap()
    server.tenant.router.add(mount)
    assert await _latest_version(server) == 1
    server.clock.advance(3601)
    await server.core.namespaces.reaper.reap()
    assert await _latest_version(server) == 2


async def test_a_failure_that_the_engine_reports_is_not_cleared(server, monkeypatch):
    engine = server.tenant.router["transit/"].engine
    job = server.tenant.store.problems.job("scheduled_job", "transit/work")
    monkeypatch.setattr(engine, "due", AsyncMock(side_effect=lambda *_: job.fail("failed", CaveauError("no"))))

    async def schedule(txn):
        engine.system.schedule(PrefixView(txn, ""), server.clock.time() - 1, "work")

    await server.tenant.store.run(schedule)
    await server.core.namespaces.reaper.reap()
    assert job.problem is not None


async def test_scheduled_work_is_not_an_expiring_lease(server):
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    assert [entry async for entry in server.core.namespaces.expirations(server.clock.time() + 7200)] == []


async def test_the_work_of_a_namespace_that_has_just_been_deleted_is_skipped(server, monkeypatch, caplog):
    await server.call("update", _KEY, {"auto_rotate_period": "1h"})
    reaper = server.core.namespaces.reaper
    monkeypatch.setattr(reaper, "_open_tenant", AsyncMock(side_effect=NotFound))
    server.clock.advance(3601)
    assert await reaper.reap() == 0
    assert "ERROR" not in caplog.text
