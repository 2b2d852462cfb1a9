"""Saving a snapshot schedule again, and starting a node whose directory is older than its snapshots."""

import shutil

import pytest
from caveau.tests.support.released import V0_4
from caveau.tests.support.waiting import until

from .comparison import compared_with
from .installation import Installation

pytestmark = pytest.mark.long

CONFIG, STATUS = (f"sys/storage/raft/snapshot-auto/{part}/daily" for part in ("config", "status"))


@pytest.fixture
def node(release, tmp_path):
    (tmp_path / "data").mkdir()
    return Installation(release, tmp_path, 'storage "raft" { path = "$HOME/data" }')


def save_schedule(api, directory):
    """Save the schedule, and return its status after the first snapshot."""
    api.write(CONFIG, {"storage_type": "local", "path_prefix": str(directory / "snapshots"), "interval": "24h"})
    until(lambda: api.read(STATUS)["last_snapshot_url"])
    return api.read(STATUS)


@compared_with(V0_4)
def test_only_a_write_without_settings_repeats_a_snapshot(release, node, tmp_path):
    with node.running() as api:
        first, second = save_schedule(api, tmp_path), save_schedule(api, tmp_path)
        with release.fixed():
            assert second == first
        api.write(CONFIG)
        until(lambda: api.read(STATUS)["last_snapshot_end"] != second["last_snapshot_end"])


@compared_with(V0_4)
def test_an_older_directory_is_still_served_but_reported(release, node, tmp_path):
    with node.running() as api:
        api.write("cubbyhole/app", {"value": "old"})
    shutil.copytree(tmp_path / "data", tmp_path / "copy")
    with node.running() as api:
        api.write("cubbyhole/app", {"value": "new"})
        save_schedule(api, tmp_path)
    shutil.rmtree(tmp_path / "data")
    (tmp_path / "copy").rename(tmp_path / "data")
    with node.running() as api:
        assert api.read("cubbyhole/app") == {"value": "old"}
        health = api.require("GET", "sys/health").body
        with release.fixed():
            assert health.get("storage_writes_lost")
