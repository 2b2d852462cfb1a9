import asyncio
import contextlib
import random
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
from caveau.common.errors import InvalidRequest, StoreError, StoreInUse
from caveau.framework.storage import Physical
from caveau.server.config import ConfigError, StorageConfig
from caveau.server.offline import migrate as migration
from caveau.server.offline.migrate import Plan
from caveau.server.process.parts import make_store
from caveau.storage.migration_marker import MARKER_KEY, check_no_migration
from caveau.storage.physical.walk import key_batches
from caveau.tests.support.postgresql import Cluster

ENTRIES: dict[str, bytes | None] = {
    key: random.Random(key).randbytes(random.Random(key).choice([0, 50, 9000]))
    for key in [
        *(f"core/{i}" for i in range(3)),
        *(f"namespaces/root/logical/{i:04}/{j}" for i in range(150) for j in "ab"),
        *(f"many/{i}" for i in range(2500)),
        "a", "a-", "a/", "a/b", "a/c/", "a0", "é/日本", "z",
    ]
}  # fmt: skip


@pytest.fixture
def plan(tmp_path: Path) -> Callable[..., Plan]:
    def make(source: StorageConfig | None = None, destination: StorageConfig | None = None, address: str = "") -> Plan:
        return Plan(source or sqlite(tmp_path / "old"), destination or sqlite(tmp_path / "new"), address)

    return make


def sqlite(path: Path) -> StorageConfig:
    return StorageConfig(type="sqlite", options={"path": str(path)})


@contextlib.asynccontextmanager
async def opened(config: StorageConfig) -> AsyncIterator[Physical]:
    store = await asyncio.to_thread(make_store, config)
    await store.open()
    try:
        yield store
    finally:
        await store.close()


async def fill(config: StorageConfig) -> None:
    async with opened(config) as store:
        await store.commit(ENTRIES)


async def read_all(config: StorageConfig) -> dict[str, bytes | None]:
    async with opened(config) as store:
        return {key: await store.get(key) async for keys in key_batches(store) for key in keys}


class Stop(Exception):
    pass


def stop_after(count: int) -> Callable[[int, str], None]:
    """Return a progress callback that raises ``Stop`` once ``count`` entries have been copied."""

    def on_progress(copied: int, last: str) -> None:
        if copied >= count:
            raise Stop

    return on_progress


@pytest.mark.slow
@pytest.mark.parametrize("parallel", [1, 7])
async def test_everything_is_copied_as_it_is(plan: Callable[..., Plan], parallel: int) -> None:
    migration_plan = plan()
    await fill(migration_plan.source)
    assert (await migration.run(migration_plan, parallel=parallel)).total() == len(ENTRIES)
    assert await read_all(migration_plan.destination) == ENTRIES
    assert await read_all(migration_plan.source) == ENTRIES


async def test_entries_missing_from_the_destination_are_reported(
    plan: Callable[..., Plan], monkeypatch: pytest.MonkeyPatch
) -> None:
    migration_plan, lost = plan(), "namespaces/root/logical/0007/a"
    await fill(migration_plan.source)
    read = migration.row_batches

    def read_less(store: Physical, keys: list[str], parallel: int) -> Any:
        return read(store, [key for key in keys if key != lost], parallel)

    monkeypatch.setattr(migration, "row_batches", read_less)
    with pytest.raises(StoreError, match=f"is missing 1 of 300 entries of secrets engines, such as {lost}"):
        await migration.run(migration_plan)
    async with opened(migration_plan.destination) as store:
        with pytest.raises(StoreError, match="unfinished storage migration"):
            await check_no_migration(store)


@pytest.mark.slow
async def test_between_sqlite_and_postgresql_and_back(
    plan: Callable[..., Plan], postgresql_url: str, tmp_path: Path
) -> None:
    database = StorageConfig(type="postgresql", options={"connection_url": postgresql_url, "ha_enabled": "true"})
    forward = plan(destination=database)
    await fill(forward.source)
    assert (await migration.run(forward)).total() == len(ENTRIES)
    back = plan(source=database)
    assert (await migration.run(back)).total() == len(ENTRIES)
    assert await read_all(back.destination) == ENTRIES


async def test_to_raft(plan: Callable[..., Plan], tmp_path: Path) -> None:
    raft = StorageConfig(type="raft", options={"path": str(tmp_path / "raft"), "node_id": "one"})
    await fill(plan().source)
    with pytest.raises(InvalidRequest, match="cluster_addr"):
        await migration.run(plan(destination=raft))
    migration_plan = plan(destination=raft, address="https://127.0.0.1:8201")
    assert (await migration.run(migration_plan)).total() == len(ENTRIES)
    assert await read_all(migration_plan.destination) == ENTRIES


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 400, 2000])
async def test_an_interrupted_migration_resumes(plan: Callable[..., Plan], count: int) -> None:
    migration_plan = plan()
    await fill(migration_plan.source)
    with pytest.raises(Stop):
        await migration.run(migration_plan, on_progress=stop_after(count))
    for storage in (migration_plan.source, migration_plan.destination):
        async with opened(storage) as store:
            with pytest.raises(StoreError, match="unfinished storage migration"):
                await check_no_migration(store)
    copied: list[int] = []
    assert (await migration.run(migration_plan, on_progress=lambda number, _: copied.append(number))).total() == len(
        ENTRIES
    )
    assert 0 < copied[-1] <= len(ENTRIES) - count
    assert await read_all(migration_plan.destination) == ENTRIES
    assert MARKER_KEY not in await read_all(migration_plan.source)


async def test_giving_up_empties_the_destination(plan: Callable[..., Plan]) -> None:
    migration_plan = plan()
    await fill(migration_plan.source)
    with pytest.raises(Stop):
        await migration.run(migration_plan, on_progress=stop_after(1))
    assert await migration.reset(migration_plan) > 0
    assert await read_all(migration_plan.destination) == {}
    assert await read_all(migration_plan.source) == ENTRIES
    assert await migration.reset(migration_plan) == 0


async def test_a_reset_leaves_what_no_migration_wrote(plan: Callable[..., Plan]) -> None:
    migration_plan = plan()
    await fill(migration_plan.destination)
    await migration.reset(migration_plan)
    assert await read_all(migration_plan.destination) == ENTRIES


async def test_a_destination_with_data_is_rejected(plan: Callable[..., Plan]) -> None:
    migration_plan = plan()
    await fill(migration_plan.destination)
    with pytest.raises(StoreError, match="is not empty"):
        await migration.run(migration_plan)
    assert await read_all(migration_plan.source) == {}


async def test_an_unfinished_migration_from_another_store_is_not_continued(
    plan: Callable[..., Plan], tmp_path: Path
) -> None:
    first = plan()
    await fill(first.source)
    with pytest.raises(Stop):
        await migration.run(first, on_progress=stop_after(1))
    other = plan(source=sqlite(tmp_path / "other"))
    await fill(other.source)
    with pytest.raises(StoreError, match="destination is part of another migration"):
        await migration.run(other)
    elsewhere = plan(destination=sqlite(tmp_path / "elsewhere"))
    with pytest.raises(StoreError, match="source is part of another migration"):
        await migration.run(elsewhere)


async def test_a_source_in_use_is_rejected(plan: Callable[..., Plan], tmp_path: Path) -> None:
    async with opened(sqlite(tmp_path / "old")):
        with pytest.raises(StoreInUse):
            await migration.run(plan())


@pytest.mark.slow
@pytest.mark.parametrize("start", ["many/2", "a/", "é", "zzz"])
async def test_a_migration_can_start_at_a_key(plan: Callable[..., Plan], start: str) -> None:
    migration_plan = plan()
    await fill(migration_plan.source)
    await migration.run(migration_plan, start=start)
    assert await read_all(migration_plan.destination) == {k: v for k, v in ENTRIES.items() if k >= start}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "requires one storage_source block"),
        ('storage_source "sqlite" {}\nstorage_destination "inmem" {}', "does not store data permanently"),
        ("storage_source {", "line 1"),
    ],
)
def test_invalid_configuration_files_are_rejected(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "m.hcl").write_text(text)
    with pytest.raises(ConfigError, match=message):
        migration.load(str(tmp_path / "m.hcl"), {})


@pytest.fixture
def postgresql_url(postgresql: Cluster) -> str:
    return postgresql.url(postgresql.create_database())


async def test_an_empty_source_is_an_error(plan: Callable[..., Plan]) -> None:
    with pytest.raises(StoreError, match="the source is empty"):
        await migration.run(plan())
