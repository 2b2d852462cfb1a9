"""The verification of a snapshot file."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.damage.offline import verify_snapshot_file
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.server.damaging import damage
from caveau.tests.server.snapshots.snapshotting import on_disk, put, save


@pytest.fixture
def snapshots(tmp_path):
    async def create():
        async with on_disk("sqlite", tmp_path / "data") as server:
            await put(server, "wifi", "1")
            complete = await save(server)
            await damage(server, "wifi/1")
            return server.keys, {"complete": complete, "incomplete": await save(server), "short": complete[:-200]}

    keys, contents = asyncio.run(create())
    for name, content in contents.items():
        (tmp_path / name).write_bytes(content)
    return keys


def verify(path, keys=()):
    async def unseal(snapshot):
        if keys:
            await snapshot.unseal(ShamirSeal(), keys)

    return asyncio.run(verify_snapshot_file(path, unseal, lambda checked, total: None))


def test_the_problems_of_a_snapshot_are_reported_with_and_without_keys(snapshots, tmp_path):
    complete = verify(tmp_path / "complete", snapshots)
    assert (complete.problems, complete.decrypted) == ([], True)
    assert verify(tmp_path / "incomplete", snapshots).problems[-1]["name"] == "kv-v2/wifi, version 1"
    for name, cause in {"incomplete": "the snapshot is incomplete", "short": "snapshot"}.items():
        (problem,) = verify(tmp_path / name).problems
        assert (problem["kind"], problem["subject"]) == ("file", str(tmp_path / name))
        assert cause in problem["detail"].removeprefix(str(tmp_path))
    with pytest.raises(FileNotFoundError):
        verify(tmp_path / "missing")
    with pytest.raises(InvalidRequest):  # wrong keys are no damage
        verify(tmp_path / "complete", ["00" * 32])
