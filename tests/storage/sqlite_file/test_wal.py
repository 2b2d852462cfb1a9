"""A power cut on flash, which destroys the whole block that it is writing."""

import asyncio
import shutil

import pytest
from caveau.storage.sqlite.store import SqliteStore
from caveau.storage.sqlite_file.wal import PAGE_BYTES, wal_path


@pytest.mark.parametrize("later_blocks_arrive", [False, True])
def test_the_first_block_of_a_commit_has_nothing_of_the_acknowledged_one(tmp_path, later_blocks_arrive):
    store, recovered = SqliteStore(tmp_path / "data"), SqliteStore(tmp_path / "after")

    async def commit(key):
        await store.commit({key: b"value"})

    with asyncio.Runner() as runner:
        runner.run(store.open())
        runner.run(commit("acknowledged"))
        shutil.copytree(tmp_path / "data", tmp_path / "after", ignore=shutil.ignore_patterns("*-shm"))
        block = wal_path(store.file).stat().st_size // PAGE_BYTES * PAGE_BYTES
        runner.run(commit("interrupted"))
        log = wal_path(store.file).read_bytes()
        runner.run(store.close())
        rest = log[block + PAGE_BYTES :] * later_blocks_arrive
        wal_path(recovered.file).write_bytes(log[:block] + b"\xff" * PAGE_BYTES + rest)
        runner.run(recovered.open())
        assert runner.run(recovered.list("")) == ["acknowledged"]
        runner.run(recovered.close())
