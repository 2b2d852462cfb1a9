"""A data directory that is older than its snapshots is served, and reported."""

import shutil

import pytest
from caveau.tests.support.installation import Installation
from caveau.tests.support.snapshot_schedules import save_schedule

pytestmark = pytest.mark.long


@pytest.fixture
def node(tmp_path):
    (tmp_path / "data").mkdir()
    return Installation(tmp_path, 'storage "raft" { path = "$HOME/data" }')


def test_an_older_directory_is_still_served_but_reported(node, tmp_path):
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
        assert api.require("GET", "sys/health").body.get("storage_writes_lost")
