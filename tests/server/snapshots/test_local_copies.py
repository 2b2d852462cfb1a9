"""A lockdown deletes the copies of the data that the leaked keys open, except the owner's regular backups."""

import asyncio
import shutil

import pytest
from caveau.storage.damage.replacement import REPORT_FILE_NAME, new_damaged_directory
from caveau.storage.location import location_of
from caveau.tests.server.cluster import test_lockdown as cluster
from caveau.tests.server.harness import Server
from caveau.tests.server.lockdown.test_lockdown import lock_down
from caveau.tests.simulation.servers import three_servers
from caveau.tests.support.waiting import eventually

from . import test_undo
from .snapshotting import on_disk, put, restore, save
from .test_schedule import configure, files, local, take_due_snapshots
from .test_undo import undo_files

kind = test_undo.kind


@pytest.fixture
async def server(kind, tmp_path):
    async with on_disk(kind, tmp_path / "data") as server:
        yield server


async def set_aside(core):
    """Keep a copy of the database as a repair does, and return its path."""

    def copy():
        directory = new_damaged_directory(location := location_of(core.physical))
        (directory / REPORT_FILE_NAME).touch()
        return directory / shutil.copy(location.database, directory)

    return await asyncio.to_thread(copy)


async def existing(*paths):
    return await asyncio.to_thread(lambda: [path for path in paths if path.exists()])


async def restart(server):
    await server.seal()
    server.core = Server(server.store).core
    await server.unseal()


async def test_no_copy_is_left_but_the_warning_about_the_disk_is(server, tmp_path):
    await restore(server, await save(server))
    await server.core.schedules.writer.maintain_own()
    own = await asyncio.to_thread(location_of(server.store).own_snapshots)
    moved, unrelated = tmp_path / "data.damaged-20260101T000000Z", tmp_path / "data.damaged-mine"
    for directory in (moved, unrelated):
        await asyncio.to_thread(directory.mkdir)
    copies = [await set_aside(server.core), *await undo_files(tmp_path), *own, moved, unrelated]
    await restart(server)
    assert await existing(*copies) == copies
    server.clock.step(-86400)
    await lock_down(server)
    assert await existing(*copies) == [unrelated]
    assert [problem.kind for problem in server.core.problems.current()] == ["storage_replaced"]


async def test_later_copies_survive_a_restart_and_the_restore_of_another_lockdown(server, tmp_path):
    await lock_down(server)
    copy = await set_aside(server.core)
    await restart(server)
    async with on_disk("sqlite", tmp_path / "other") as other:
        await lock_down(other)
        await restore(server, await save(other), force=True)
        await server.core.seal.unseal(other.keys[0])
    assert (await existing(copy), len(await undo_files(tmp_path))) == ([copy], 1)


async def test_a_copy_that_cannot_be_deleted_is_a_problem_until_it_is_gone(server, tmp_path):
    await asyncio.to_thread((tmp_path / "elsewhere").mkdir)
    await asyncio.to_thread((link := tmp_path / "data.damaged-20260101T000000Z").symlink_to, tmp_path / "elsewhere")
    await lock_down(server)
    await restart(server)
    assert [(problem.kind, problem.subject) for problem in server.core.problems.current()] == [
        ("leaked_copy", str(link))
    ]
    await asyncio.to_thread(link.unlink)
    await server.core.local_copies.delete_expired()
    assert not server.core.problems.current()


@pytest.mark.parametrize("pause", [1, 3600], ids=["latest", "regular"])
async def test_only_regular_snapshots_are_left_in_a_schedule_s_directory(server, tmp_path, pause):
    async def run(seconds):
        server.clock.advance(seconds)
        await take_due_snapshots(server)
        return await files(tmp_path / "out")

    await configure(server, **local(tmp_path / "out", retain=7, keep_latest=True))
    await run(0)
    await put(server, "app", "changed")
    await run(600)
    await restore(server, await save(server))  # which leaves the latest snapshot behind
    before = await run(1)
    assert len(regular := [name for name in before if "latest" not in name]) < len(before)
    await lock_down(server)
    await run(pause)
    assert [name for name in await run(1) if name in before] == regular


@pytest.mark.simulated
async def test_every_node_deletes_its_copies(tmp_path):
    async with three_servers(tmp_path) as servers:
        copies = [await set_aside(node._process.core) for node in servers.nodes.values()]
        await cluster.lock_down(servers, servers.nodes["a"])

        async def are_deleted():
            return not await existing(*copies)

        await eventually(are_deleted)
