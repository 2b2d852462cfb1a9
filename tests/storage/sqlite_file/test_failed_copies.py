"""A copy of a database that fails names the file that is at fault."""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
from caveau.common.errors import DamagedFile, StoreError
from caveau.storage.raft.state_machine.sqlite import SqliteStateMachine
from caveau.storage.sqlite.store import SqliteStore

from ..full_disk import file_size_limit

Source = tuple[Path, Callable[[Path], Awaitable[int]]]


@pytest.fixture(params=["sqlite", "raft"])
async def source(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Source]:
    """An open database with an empty WAL, and the function that copies it."""
    if request.param == "sqlite":
        store = SqliteStore(tmp_path / "caveau.db")
        await store.open()
        await store.close()
        await store.open()
        yield store.data_file(), lambda target: store.snapshot(str(target))
        await store.close()
    else:
        machine = SqliteStateMachine(tmp_path)
        for step in (machine.open, machine.close, machine.open):
            await asyncio.to_thread(step)

        def copy(target: Path) -> int:
            target.touch()
            return machine.copy_to(target)

        yield machine.table.path, lambda target: asyncio.to_thread(copy, target)
        await asyncio.to_thread(machine.close)


async def test_a_damaged_database_is_named_instead_of_its_copy(source: Source, tmp_path: Path) -> None:
    database, copy = source
    await asyncio.to_thread(os.truncate, database, 4096)
    with pytest.raises(DamagedFile) as raised:
        await copy(tmp_path / "scratch")
    assert str(raised.value).startswith(f"{database}: the file is damaged")


async def test_a_copy_that_cannot_be_written_is_named(source: Source, tmp_path: Path) -> None:
    with file_size_limit(4096), pytest.raises(StoreError) as raised:
        await source[1](tmp_path / "scratch")
    assert str(raised.value).startswith(f"{tmp_path / 'scratch'}: ")
