"""A restore on a running server first saves the data that it replaces."""

import asyncio
import os
import re
from contextlib import asynccontextmanager, suppress
from itertools import count
from pathlib import Path

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound, PermissionDenied
from caveau.storage.encryption.seal_keys import SEAL_CONFIG
from caveau.storage.location import Location
from caveau.storage.postgresql.store import PostgresqlStore
from caveau.storage.raft.store import RaftStore
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.storage.full_disk import small_disk
from caveau.tests.support.waiting import eventually

from .snapshotting import KINDS, in_chunks, on_disk, put, restore, save, value
from .test_schedule import ADVICE

DAY = 86400
UNDO = "sys/storage/raft/undo-snapshots"


@pytest.fixture(params=KINDS)
def kind(request, monkeypatch):
    """Give the bare Raft store of ``on_disk`` the location that it has in a server."""
    location = property(lambda store: Location(store.driver.path, is_raft=True))
    monkeypatch.setattr(RaftStore, "location", location, raising=False)
    return request.param


@pytest.fixture
async def server(kind, tmp_path):
    async with on_disk(kind, tmp_path / "data", notices_jumps=True) as server:
        await put(server, "app", "first")
        yield server


async def restore_with_advice(server, content):
    """Restore as our CLI does, and return the message about the undo."""
    response = await server.call("update", "sys/storage/raft/snapshot", content=in_chunks(content), headers=ADVICE)
    return response.warnings[-1]


async def named_file(message):
    return await asyncio.to_thread(Path(re.search(r" in (/\S+) on", message)[1]).read_bytes)


async def undo_files(directory):
    return await asyncio.to_thread(lambda: sorted(directory.rglob("*before-restore-*")))


async def check_undo(server):
    snapshot = await save(server)
    await put(server, "app", "newer")
    first, second = [await restore_with_advice(server, snapshot) for _ in range(2)]  # in the same second
    assert (await value(server, "app"), first != second) == ("first", True)
    await restore(server, await named_file(first))
    assert await value(server, "app") == "newer"


async def test_the_named_file_undoes_a_restore_even_after_a_second_one(server, tmp_path):
    await check_undo(server)
    modes = {(await asyncio.to_thread(file.stat)).st_mode & 0o777 for file in await undo_files(tmp_path)}
    assert modes == {0o600}
    await server.seal()
    await server.unseal()
    assert not server.core.problems.current()


async def listed(server, token=None):
    return [each["file"] for each in (await server.call("read", UNDO, token=token)).data["snapshots"]]


async def test_a_listed_snapshot_undoes_the_restore(server, tmp_path):
    assert await listed(server) == []
    snapshot = await save(server)
    await put(server, "app", "newer")
    await restore(server, snapshot)
    (file,) = await undo_files(tmp_path)
    partial = file.with_name(f"{file.name}.part")
    await asyncio.to_thread(partial.write_bytes, snapshot)
    assert await listed(server) == [file.name]
    for name in (partial.name, str(file), f"../{file.parent.name}/{file.name}"):
        with pytest.raises(NotFound):
            await server.call("update", f"{UNDO}/restore", {"file": name})
    await server.call("update", f"{UNDO}/restore", {"file": file.name})
    assert await value(server, "app") == "newer"


async def test_an_undo_needs_sudo_and_the_permission_to_upload(server):
    await restore(server, await save(server))
    (file,) = await listed(server)

    async def undo(capabilities, upload):
        rules = f'path "{UNDO}*" {{ capabilities = {capabilities} }}'
        await server.policy("undo", rules + f'\npath "sys/storage/raft/snapshot" {{ capabilities = ["{upload}"] }}')
        await server.call("update", f"{UNDO}/restore", {"file": file}, token=await server.token(["undo"]))

    for capabilities, upload in ('["update", "sudo"]', "deny"), ('["read", "update"]', "update"):
        with pytest.raises(PermissionDenied):
            await undo(capabilities, upload)
    with pytest.raises(PermissionDenied):
        await listed(server, await server.token(["undo"]))
    await undo('["update", "sudo"]', "update")


@asynccontextmanager
async def on_postgresql(url):
    await (store := PostgresqlStore(url)).open()
    server = Server(store)
    try:
        await put(await server.start(("kv-v2",)), "app", "first")
        yield server
    finally:
        await server.core.stop()
        await store.close()


@pytest.fixture
def url(postgresql):
    return postgresql.url(postgresql.create_database())


@pytest.mark.parametrize("has_state_directory", [True, False])
async def test_postgresql_uses_the_state_or_working_directory(url, tmp_path, monkeypatch, has_state_directory):
    monkeypatch.setenv("STATE_DIRECTORY", f"{tmp_path}:/other" if has_state_directory else "")
    await asyncio.to_thread(monkeypatch.chdir, "/" if has_state_directory else tmp_path)
    async with on_postgresql(url) as server:
        await check_undo(server)
    assert len(await undo_files(tmp_path)) == 3


async def test_a_missing_directory_does_not_block_a_restore(url, tmp_path, monkeypatch):
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path / "missing"))
    async with on_postgresql(url) as server:
        message = await restore_with_advice(server, await save(server))
        assert message.startswith("There is no undo")
        assert str(tmp_path / "missing") in message
        assert not server.core.problems.current()


async def test_every_acknowledged_write_is_in_the_undo_snapshot(server):
    snapshot, acknowledged = await save(server), ["first"]

    async def write_until_suspended():
        with suppress(CaveauError):
            for number in map(str, count()):
                await put(server, "app", number)
                acknowledged.append(number)

    writer = asyncio.create_task(write_until_suspended())
    message = await restore_with_advice(server, snapshot)
    await writer
    await restore(server, await named_file(message))
    assert int(await value(server, "app")) >= int(acknowledged[-1])


async def test_a_vault_client_gets_no_body(server, tmp_path):
    response = await server.call("update", "sys/storage/raft/snapshot", content=in_chunks(await save(server)))
    assert (response.data, response.warnings, len(await undo_files(tmp_path))) == (None, [], 1)


async def test_a_rejected_restore_saves_nothing(server, tmp_path):
    with pytest.raises(InvalidRequest):
        await restore(server, (await save(server))[:-100])
    assert not await undo_files(tmp_path)


async def test_a_forced_restore_is_undone_with_the_former_keys(server, tmp_path):
    async with on_disk("sqlite", tmp_path / "other") as other:
        await restore(server, await save(other), force=True)
        await server.core.seal.unseal(other.keys[0])
    (file,) = await undo_files(tmp_path)
    await restore(server, await asyncio.to_thread(file.read_bytes), force=True, token=other.root)
    await server.unseal()
    assert await value(server, "app") == "first"


async def test_damage_leaves_an_incomplete_undo(server, tmp_path):
    snapshot = await save(server)
    await damage(server, "/policy/default")
    assert "There is no full undo" in await restore_with_advice(server, snapshot)
    assert [file.name.endswith(".incomplete.snap") for file in await undo_files(tmp_path)] == [True]
    await server.call("read", "sys/policies/acl/default")


async def test_data_that_could_never_be_unsealed_is_not_saved(server, tmp_path):
    snapshot = await save(server)
    server.core.storage_health.report("entry", SEAL_CONFIG, "damaged")
    assert (await restore_with_advice(server, snapshot)).startswith("There is no undo")
    assert not await undo_files(tmp_path)


async def test_a_full_disk_does_not_block_a_restore(server, tmp_path):
    snapshot = await save(server)
    for number in range(20):
        await put(server, f"large-{number}", os.urandom(400_000).hex())
    await put(server, "app", "newer")
    with small_disk(tmp_path, 12 << 20):
        message = await restore_with_advice(server, snapshot)
    assert re.match("There is no undo.*does not fit on the disk", message)
    assert (await value(server, "app"), await undo_files(tmp_path)) == ("first", [])


async def test_the_file_is_deleted_after_30_days_but_not_after_a_jump_of_the_clock(server, tmp_path):
    await restore(server, await save(server))
    for change, seconds in ((server.clock.advance, 30 * DAY - 60), (server.clock.step, 100 * DAY)):
        change(seconds)
        await server.core.local_copies.delete_expired()
        assert await undo_files(tmp_path)
    server.clock.step(-100 * DAY)
    server.clock.advance(7200)
    await server.seal()
    await server.unseal()

    async def is_deleted():
        return not await undo_files(tmp_path)

    await eventually(is_deleted)


async def test_a_dev_server_saves_nothing(tmp_path):
    async with on_disk("sqlite", tmp_path / "data", is_dev=True) as server:
        await restore(server, await save(server))
    assert not await undo_files(tmp_path)


async def test_the_undo_needs_no_force_after_a_rotation(server):
    snapshot = await save(server)
    await server.call("update", "sys/rotate")
    await put(server, "app", "newer")
    message = await restore_with_advice(server, snapshot)
    await server.call("update", "sys/rotate")  # a different key with the same number
    await restore(server, await named_file(message))
    assert await value(server, "app") == "newer"


@pytest.mark.parametrize(
    ("age", "old_bytes", "is_displaced"), [(2 * DAY, 12 << 20, True), (60, 12 << 20, False), (2 * DAY, 1, False)]
)
@pytest.mark.parametrize("kind", ["sqlite"], indirect=True)  # Raft allocates its log at unpredictable times
async def test_an_old_undo_snapshot_makes_room_only_if_that_is_enough(server, tmp_path, age, old_bytes, is_displaced):
    server.core.schedules.writer.own = None  # it would compete for the space
    snapshot = await save(server)
    await put(server, "app", newer := os.urandom(300_000).hex())
    for number in range(9):
        await put(server, f"large-{number}", os.urandom(300_000).hex())
    old = await asyncio.to_thread(server.core.local_copies.new_undo_file, ".snap")
    await asyncio.to_thread(old.write_bytes, bytes(old_bytes))
    server.clock.advance(age)
    with small_disk(tmp_path, 2 << 20):
        message = await restore_with_advice(server, snapshot)
    assert (old.name in message, old not in await undo_files(tmp_path)) == (is_displaced, is_displaced)
    if is_displaced:
        await restore(server, await named_file(message))
        assert await value(server, "app") == newer


async def test_the_files_of_a_killed_restore_are_deleted_after_the_next_start(kind, tmp_path):
    async with on_disk(kind, tmp_path / "data") as first:
        complete = await asyncio.to_thread(first.core.local_copies.new_undo_file, ".snap")
        scratch = await asyncio.to_thread(lambda: first.store.scratch / ("0" * 16))

    def leave_files():
        scratch.mkdir(parents=True)
        for file in (complete, Path(f"{complete}.part"), scratch / "state.sqlite3"):
            file.touch()

    async def is_clean():
        return await undo_files(tmp_path) == [complete] and not await asyncio.to_thread(scratch.exists)

    await asyncio.to_thread(leave_files)
    async with on_disk(kind, tmp_path / "data", start=False) as server:
        await server.core.seal.unseal(first.keys[0])
        await eventually(is_clean)
