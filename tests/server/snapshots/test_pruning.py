"""Pruning after a start and after a pause, boots with a wrong clock, and a restore of an earlier ``retain``."""

import asyncio

import pytest
from caveau.common.errors import StoreError
from caveau.server.clock.server_clock import ServerClock
from caveau.server.snapshots.target import LocalDirectory

from .bucket import serving_bucket
from .snapshotting import in_chunks, on_disk, restore, save
from .test_schedule import ADVICE, PATH, configure, files, in_bucket, local, status, take_due_snapshots

DAY = 86400


class Home:
    """A server with a daily schedule."""

    def __init__(self, server, directory):
        self.server, self.directory = server, directory

    async def run(self, seconds=1):
        """Let time pass, and return the regular snapshots."""
        self.server.clock.advance(seconds)
        await take_due_snapshots(self.server)
        return [name for name in await files(self.directory) if "latest" not in name]

    async def reboot(self, *, off=0, clock_error=0):
        server = self.server
        await server.seal()
        server.clock.advance(off)
        server.clock.step(clock_error)
        ServerClock.__init__(server.core.seal.clock, server.clock)  # as in a new process
        await server.unseal()
        return await self.run()

    def problems(self):
        return [problem.kind for problem in self.server.core.problems.current()]


@pytest.fixture
async def home(tmp_path):
    async with on_disk("sqlite", tmp_path / "data", notices_jumps=True) as server:
        await configure(server, **local(tmp_path / "out", interval=DAY, retain=3))
        home = Home(server, tmp_path / "out")
        for seconds in (0, DAY, DAY):
            home.history = await home.run(seconds)
        yield home


async def test_a_server_that_is_mostly_off_prunes_when_the_time_is_trusted(home):
    assert len(during_doubt := await home.reboot(off=3 * DAY)) == 4
    assert (await home.run(3600), home.problems()) == (during_doubt[1:], [])


async def test_a_server_that_was_stopped_during_the_doubt_prunes_after_its_next_start(home):
    during_doubt = await home.reboot(off=3 * DAY)
    assert await home.reboot(off=7200) == during_doubt[1:]


@pytest.mark.parametrize("method", ["delete", "names"])
async def test_a_failure_to_prune_after_a_pause_is_a_problem(home, monkeypatch, method):
    async def fail(*arguments):
        raise StoreError("permission denied")

    await home.reboot(off=3 * DAY)
    with monkeypatch.context() as patch:
        patch.setattr(LocalDirectory, method, fail)
        assert len(await home.run(3600)) == 4
        assert "could not be deleted: permission denied" in (await status(home.server))["last_snapshot_error"]
        home.server.clock.advance(600)
        assert "cleanup" in home.problems()
    assert (len(await home.reboot()), home.problems()) == (3, [])


async def test_a_damaged_last_snapshot_is_replaced_after_a_start_and_displaces_none(home):
    during_doubt = await home.reboot(off=3 * DAY)
    await asyncio.to_thread((home.directory / during_doubt[-1]).write_bytes, b"")
    assert await home.reboot(off=7200) == during_doubt
    assert (await status(home.server))["latest_snapshot_file"] in await files(home.directory)


@pytest.mark.parametrize("error", [-1000 * DAY, -2 * DAY, -600, 1000 * DAY])
async def test_boots_with_a_wrong_clock_erase_no_history(home, error):
    for _ in range(5):
        await home.reboot(off=10, clock_error=error)
        home.server.clock.step(-error)
        kept = await home.run(60)
    await home.run(3600)
    assert {*home.history} <= {*kept}
    assert len(kept) <= 4
    assert (await status(home.server))["last_snapshot_url"].endswith(home.history[-1])
    assert not home.problems()
    *earlier, new = await home.run(DAY)
    assert (earlier, new > home.history[-1]) == (home.history[1:], True)


async def test_a_requested_snapshot_that_fails_is_retried_after_a_boot_with_a_wrong_clock(home, monkeypatch):
    async def fail(*arguments, **options):
        raise StoreError("the network is down")

    with monkeypatch.context() as patch:
        patch.setattr(LocalDirectory, "put", fail)
        home.server.clock.advance(60)
        await configure(home.server, retain=4)
        await home.reboot(clock_error=-1000 * DAY)
        home.server.clock.step(1000 * DAY)
        assert await home.run(60) == home.history
    assert len(await home.run(3600)) == 4


class Truncating(dict):
    def __setitem__(self, key, content):
        super().__setitem__(key, content[:-100])


async def test_a_damaged_upload_replaces_no_snapshot_after_a_boot_with_a_wrong_clock(tmp_path):
    async with on_disk("sqlite", tmp_path / "data", notices_jumps=True) as server, serving_bucket() as bucket:
        home = Home(server, tmp_path)
        await configure(server, **in_bucket(bucket, interval=DAY, retain=1, keep_latest=False))
        await home.run()
        good, bucket.objects = {*bucket.objects}, Truncating(bucket.objects)
        await home.run(DAY)
        bucket.full = True
        await home.reboot(off=60, clock_error=-1000 * DAY)
        server.clock.step(1000 * DAY)
        for seconds in (60, 3600, DAY):
            await home.run(seconds)
        assert good < {*bucket.objects}


@pytest.mark.parametrize("is_first_upload_damaged", [True, False])
async def test_the_last_good_upload_stays_although_its_name_is_the_oldest(tmp_path, is_first_upload_damaged):
    async with on_disk("sqlite", tmp_path / "data", notices_jumps=True) as server, serving_bucket() as bucket:
        home = Home(server, tmp_path)
        await configure(server, **in_bucket(bucket, interval=DAY, retain=1, keep_latest=False))
        await home.run()
        if is_first_upload_damaged:
            bucket.objects = Truncating(bucket.objects)
        await home.run(DAY)
        earlier, bucket.objects = {*bucket.objects}, dict(bucket.objects)
        await home.reboot(off=60, clock_error=-1000 * DAY)
        (last_good,) = {*bucket.objects} - earlier
        bucket.full = True
        server.clock.step(1000 * DAY)
        for seconds in (60, 3600, DAY, 3600):
            await home.run(seconds)
            if is_first_upload_damaged:
                assert not max(earlier).endswith((await status(server))["last_snapshot_url"].rpartition("/")[2])
        assert last_good in bucket.objects
        bucket.full = False
        await home.run(3600)
        assert len(bucket.objects) == 1
        assert min(bucket.objects) > max(earlier)


async def test_a_jump_makes_a_snapshot_due_if_that_of_the_interval_is_gone(home):
    await home.reboot(clock_error=-1000 * DAY)
    await asyncio.to_thread((home.directory / home.history[-1]).unlink)
    home.server.clock.step(1000 * DAY)
    assert (await home.run())[-1] > home.history[-1]


@pytest.mark.parametrize(
    ("change", "is_kept"),
    [({"retain": 30}, True), ({"retain": 0}, True), ({"interval": 7 * DAY}, True), ({"retain": 2}, False),
     ({"retain": 30, "file_prefix": "other"}, False)],
)  # fmt: skip
async def test_a_restore_keeps_a_schedule_whose_earlier_settings_would_delete_sooner(home, change, is_kept):
    async def settings():
        return (await home.server.call("read", f"{PATH}/config/daily")).data

    snapshot, earlier = await save(home.server), await settings()
    await configure(home.server, **change)
    for _ in range(5):
        before = await home.run(DAY)
    current = await settings()
    response = await home.server.call(
        "update", "sys/storage/raft/snapshot", content=in_chunks(snapshot), headers=ADVICE
    )
    assert await settings() == (current if is_kept else earlier)
    assert ("daily keeps its current settings" in str(response.warnings)) == is_kept
    assert ("restore" in home.problems()) != is_kept
    assert len({*before} - {*await home.run()}) <= 1


async def test_an_old_snapshot_that_is_copied_back_raises_no_alarm(home):
    await home.run(DAY)
    content = await asyncio.to_thread((file := home.directory / home.history[1]).read_bytes)
    assert file.name not in await home.run(DAY)
    await asyncio.to_thread(file.write_bytes, content)
    assert file.name in await home.run(DAY)
    assert ((await status(home.server))["unrecorded_snapshots"], home.problems()) == (1, [])


async def test_a_restore_on_a_machine_whose_clock_is_behind_raises_no_alarm(home, tmp_path):
    snapshot = await asyncio.to_thread((home.directory / home.history[-1]).read_bytes)
    async with on_disk("sqlite", tmp_path / "new", start=False, notices_jumps=True) as server:
        server.clock.step(-10 * DAY)
        await restore(server, snapshot, force=True, token="")
        server.keys, server.root = home.server.keys, home.server.root
        await server.unseal()
        new = Home(server, home.directory)
        await new.run()
        server.clock.step(12 * DAY + 60)
        await new.run(7200)
        await new.run(DAY)
        assert "snapshots_kept" not in new.problems()
