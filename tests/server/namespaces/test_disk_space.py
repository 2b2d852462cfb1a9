"""A job that deletes secrets at unique paths is reported before it fills the disk, and a purge then makes room."""

import os
from itertools import count

import pytest
from caveau.common.errors import Unavailable
from caveau.tests.server.snapshots.snapshotting import KINDS, on_disk, put, value
from caveau.tests.storage.full_disk import small_disk
from caveau.tests.support.waiting import eventually

LARGE = os.urandom(250_000).hex()


@pytest.fixture(params=KINDS)
async def server(request, tmp_path, monkeypatch):
    monkeypatch.setattr("caveau.server.namespaces.disk_space._SCAN_PAUSE_FACTOR", 0)
    async with on_disk(request.param, tmp_path / "data", keep_deleted_for=3600) as server:
        yield server


def causes(server):
    return [problem.cause for problem in server.core.problems.of_kind("recycle_bin").values()]


async def fill(server, *, deletes):
    """Write secrets until the disk is full. Return whether the problem was listed after each one."""
    listed = []
    for number in count():
        assert number < 100
        try:
            await put(server, f"job-{number}", LARGE)
        except Unavailable:
            return listed
        if deletes:
            await server.call("delete", f"kv-v2/metadata/job-{number}")
        listed.append(bool(causes(server)))
    raise AssertionError


async def test_the_recycle_bin_is_reported_in_time_and_can_be_purged(server, tmp_path):
    # A smaller disk can fill with Raft's log and buffer before the database has the deleted secrets.
    with small_disk(tmp_path, 44 << 20) as free_bytes:
        listed = await fill(server, deletes=True)
        assert (listed[0], listed[-2]) == (False, True)
        assert "kv-v2/deleted/" in causes(server)[0]
        await server.call("update", "auth/token/create")
        for number in range(len(listed)):
            await server.call("delete", f"kv-v2/deleted/job-{number}")

        async def has_room():
            return await server.core.namespaces.disk_space.check() > len(LARGE) and not causes(server)

        await eventually(has_room)  # Raft applies the purges to its database in the background.
        await put(server, "app", LARGE)
        assert await value(server, "app") == LARGE
    assert min(free_bytes) > 0


async def test_the_recycle_bin_is_not_blamed_for_other_secrets(server, tmp_path):
    with small_disk(tmp_path, 16 << 20):
        assert not any(await fill(server, deletes=False))
        await server.call("delete", "sys/mounts/kv-v2")
        await server.core.namespaces.disk_space.check()
        assert "sys/deletions/" in causes(server)[0]
