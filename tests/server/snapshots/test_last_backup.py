"""A schedule deletes only its own snapshots, and only a forced restore undoes a lockdown."""

import shutil
import subprocess
from pathlib import Path

import pytest
import requests
from caveau.tests.support.backup_disk import stick as stick
from caveau.tests.support.installation import FILE_STORAGE, Installation
from caveau.tests.support.snapshot_schedules import (
    CONFIG,
    STATUS,
    next_second,
    save_schedule,
    stored,
    take_snapshot,
    upload,
)
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long


@pytest.mark.parametrize("retain", [30, 2], ids=["raised", "lowered"])
def test_a_restore_brings_back_retain_only_if_that_deletes_no_sooner(tmp_path, retain):
    with Installation(tmp_path, FILE_STORAGE).running() as api:
        save_schedule(api, tmp_path)
        api.write(CONFIG, {"retain": 5})
        snapshot = Path(take_snapshot(api)).read_bytes()
        api.write(CONFIG, {"retain": retain})
        upload(api, snapshot)
        restored = api.read(CONFIG)["retain"]
    assert restored == max(retain, 5)


def test_a_new_server_prunes_only_its_own_snapshots(tmp_path):
    with Installation(tmp_path / "dead", FILE_STORAGE).running() as api:
        backup = save_schedule(api, tmp_path)["last_snapshot_url"]
    next_second()
    with Installation(tmp_path / "new", FILE_STORAGE).running() as api:
        save_schedule(api, tmp_path)
        assert {take_snapshot(api)} == stored(tmp_path) - {backup}
    assert backup in stored(tmp_path)


def test_a_server_that_was_reset_stays_healthy_and_keeps_the_newer_snapshot(tmp_path):
    with (node := Installation(tmp_path, FILE_STORAGE)).running() as api:
        save_schedule(api, tmp_path)
    shutil.copytree(tmp_path / "data", tmp_path / "copy")
    with node.running() as api:
        newer = take_snapshot(api)
    shutil.rmtree(tmp_path / "data")
    (tmp_path / "copy").rename(tmp_path / "data")
    for _ in range(2):
        with node.running() as api:
            assert take_snapshot(api) in stored(tmp_path)
            assert not {"storage_writes_lost", "backup_failing"} & api.require("GET", "sys/health").body.keys()
    assert newer in stored(tmp_path)


def test_an_empty_mount_point_gets_no_snapshot_unless_the_others_were_moved_there(stick, tmp_path):
    with Installation(tmp_path, FILE_STORAGE).running() as api:
        save_schedule(api, stick)
        shutil.copytree(stick, tmp_path / "moved")
        subprocess.run(["umount", stick], check=True)
        take_snapshot(api)
        misplaced = stored(stick)
        shutil.copytree(tmp_path / "moved", stick, dirs_exist_ok=True)
        take_snapshot(api)
        subprocess.run(["mount", "-t", "tmpfs", "none", stick], check=True)
        assert api.read(STATUS)["last_snapshot_error"] == ""
    assert not misplaced


def test_only_undoing_a_lockdown_needs_force(tmp_path):
    with (node := Installation(tmp_path, FILE_STORAGE)).uninitialized() as api:
        keys = api.write("sys/init", {"recovery_shares": 1, "recovery_threshold": 1}).body
    node.token = keys["root_token"]
    with node.running() as api:
        url, headers = f"{api.server.address}/v1/sys/storage/raft/snapshot", {"X-Vault-Token": node.token}
        snapshot = requests.get(url, headers=headers, timeout=120).content
        api.write("sys/rotate/root")
        save_schedule(api, tmp_path)
        assert requests.post(url, snapshot, headers=headers, timeout=120).status_code == 204
        new = api.write("sys/lockdown", {"keys": keys["recovery_keys"], "secret_shares": 1, "secret_threshold": 1}).data
        api.write(new["verification_path"], {"key": new["keys"][0], "nonce": new["verification_nonce"]})
        requests.post(url, snapshot, headers={"X-Vault-Token": new["root_token"]}, timeout=120)
        assert not api.accepts(node.token)


def test_schedules_with_one_destination_prune_only_their_own_snapshots(tmp_path):
    with Installation(tmp_path, FILE_STORAGE).running() as api:
        settings = {"storage_type": "local", "path_prefix": str(tmp_path / "snapshots"), "interval": "168h"}
        api.write(CONFIG.replace("daily", "weekly"), settings)
        until(lambda: api.read(STATUS.replace("daily", "weekly"))["last_snapshot_url"])
        (weekly,) = stored(tmp_path)
        next_second()
        save_schedule(api, tmp_path)
        assert {take_snapshot(api)} == stored(tmp_path) - {weekly}
    assert weekly in stored(tmp_path)


def test_a_schedule_stores_an_extra_snapshot_only_for_new_keys(tmp_path):
    def stored_after_a_pass(name):
        """Give the first schedule as much time as a new one needs for its snapshot."""
        next_second()
        settings = {"storage_type": "local", "path_prefix": str(tmp_path / name), "interval": "24h"}
        api.write(CONFIG.replace("daily", name), settings)
        until(lambda: api.read(STATUS.replace("daily", name))["last_snapshot_url"])
        return stored(tmp_path)

    with Installation(tmp_path, FILE_STORAGE).running() as api:
        first = save_schedule(api, tmp_path)["last_snapshot_url"]
        api.write("cubbyhole/app", {"value": "new"})
        assert stored_after_a_pass("second") == {first}
        api.write("sys/rotate/root")
        # Each schedule has its own task, so the new one can finish first.
        until(lambda: len(stored(tmp_path)) > 1)
        files = stored_after_a_pass("third")
    assert first in files
    assert len(files) == 2


@pytest.fixture
def node(tmp_path):
    (tmp_path / "data").mkdir()
    return Installation(tmp_path, 'storage "raft" { path = "$HOME/data" }')


def test_only_a_write_without_settings_repeats_a_snapshot(node, tmp_path):
    with node.running() as api:
        first, second = save_schedule(api, tmp_path), save_schedule(api, tmp_path)
        assert second == first
        api.write(CONFIG)
        until(lambda: api.read(STATUS)["last_snapshot_end"] != second["last_snapshot_end"])
