import asyncio
import logging
import os
import sqlite3
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from caveau.storage.sqlite.checkpoint_scheduler import CheckpointScheduler
from caveau.storage.sqlite.store import SqliteStore

from ..full_disk import file_size_limit


@pytest.fixture
async def store(tmp_path: Path) -> AsyncIterator[SqliteStore]:
    store = SqliteStore(tmp_path / "caveau.db")
    await store.open()
    yield store
    await store.close()


def checkpoints(store: SqliteStore) -> CheckpointScheduler:
    assert store._checkpoints is not None
    return store._checkpoints


async def test_commits_continue_during_a_checkpoint(store: SqliteStore, monkeypatch: pytest.MonkeyPatch) -> None:
    checkpointing = asyncio.Event()
    done = asyncio.Event()
    real_move = checkpoints(store)._checkpoint

    async def move() -> int:
        checkpointing.set()
        await done.wait()
        return await real_move()

    monkeypatch.setattr(checkpoints(store), "_checkpoint", move)
    await store.commit({"a": os.urandom(1 << 20)})
    await checkpointing.wait()
    await store.commit({"b": b"1"})
    assert await store.get("b") == b"1"
    done.set()


async def test_a_failed_checkpoint_loses_nothing(
    store: SqliteStore, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, tmp_path: Path
) -> None:
    def broken() -> None:
        raise sqlite3.OperationalError("disk I/O error")

    caplog.set_level(logging.WARNING)
    with monkeypatch.context() as patch:
        patch.setattr(checkpoints(store)._checkpointer, "checkpoint", broken)
        for _ in range(3):
            await store.commit({"a": os.urandom(1 << 20)})
        if (checkpointing := checkpoints(store)._task) is not None:
            await checkpointing
    assert f"{tmp_path / 'caveau.db'}: disk I/O error" in caplog.text
    value = await store.get("a")
    await store.close()
    reopened = SqliteStore(tmp_path / "caveau.db")
    await reopened.open()
    assert await reopened.get("a") == value
    await reopened.close()


@pytest.mark.parametrize("method", ["_checkpoint", "_empty_wal"])
async def test_a_failed_checkpoint_names_the_file_and_the_operation(
    store: SqliteStore, caplog: pytest.LogCaptureFixture, tmp_path: Path, method: str
) -> None:
    await store.commit({"a": os.urandom(200_000)})
    with file_size_limit(100_000):
        await getattr(checkpoints(store), method)()
    assert f"{tmp_path / 'caveau.db'}: the disk reports an I/O error (SQLITE_IOERR_WRITE)" in caplog.text
