"""``file`` storage keeps a snapshot of its own, and reports a directory that is older than its snapshots."""

import shutil
import subprocess

import pytest
from caveau.tests.support.installation import FILE_STORAGE, Installation
from caveau.tests.support.snapshot_schedules import save_schedule
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long


def has_alarm(api):
    return api.require("GET", "sys/health").body.get("storage_writes_lost")


def test_an_older_directory_is_still_served_but_reported(tmp_path):
    node = Installation(tmp_path, FILE_STORAGE.replace(" }", ", rollback_alarm = true }"))
    with node.running() as api:
        api.write("cubbyhole/app", {"value": "old"})
    shutil.copytree(tmp_path / "data", tmp_path / "copy")
    with node.running() as api:
        save_schedule(api, tmp_path)
    shutil.rmtree(tmp_path / "data")
    (tmp_path / "copy").rename(tmp_path / "data")
    with node.running() as api:
        assert api.read("cubbyhole/app") == {"value": "old"}
        assert has_alarm(api)


def test_a_test_suite_copies_and_resets_a_directory_that_has_a_snapshot(tmp_path):
    def run(script):
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)

    first = Installation(tmp_path, FILE_STORAGE)
    with first.running() as api:
        api.write("cubbyhole/app", {"value": "fixture"})
        until(lambda: any(tmp_path.glob("data/*.snap")))
    run("mkdir fixture; cp data/* fixture")
    for _ in range(2):
        with Installation(tmp_path, FILE_STORAGE, first.token).running() as api:
            assert api.read("cubbyhole/app") == {"value": "fixture"}
            assert not has_alarm(api)
            api.write("cubbyhole/app", {"value": "changed"})
        run("rm data/*; cp fixture/* data")
    run("rm data/*")
    with Installation(tmp_path, FILE_STORAGE).running() as api:
        assert not has_alarm(api)


def test_a_reset_file_store_has_no_alarm(tmp_path):
    node, data = Installation(tmp_path, FILE_STORAGE), tmp_path / "data"
    with node.running():
        pass
    shutil.copytree(data, tmp_path / "fixture")
    with node.running() as api:
        save_schedule(api, tmp_path)
    shutil.copytree(tmp_path / "fixture", data, dirs_exist_ok=True)
    with node.running() as api:
        assert not has_alarm(api)
        assert "was lost or replaced" in str(api.read("sys/problems"))
    for name in ("caveau.sqlite3", "caveau.sqlite3.lock"):
        (data / name).unlink()
    with Installation(tmp_path, FILE_STORAGE).running() as api:
        assert not has_alarm(api)


def test_a_raft_node_with_a_schedule_tells_lost_files_from_a_reset(tmp_path):
    storage = 'storage "raft" { path = "$HOME/data" }'
    with Installation(tmp_path, storage).running() as api:
        save_schedule(api, tmp_path / "backup")
    subprocess.run(["find", tmp_path / "data", "-maxdepth", "1", "-type", "f", "-delete"], check=True)
    with Installation(tmp_path, storage).running() as api:
        assert has_alarm(api)
    shutil.rmtree(tmp_path / "data")
    with Installation(tmp_path, storage).running() as api:
        assert not has_alarm(api)
