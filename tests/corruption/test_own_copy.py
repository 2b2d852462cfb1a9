"""A single node keeps a snapshot for itself, and compares its data with its snapshots when it starts."""

import shutil
import socket
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from caveau.server.damage.stopped.keys import Credentials
from caveau.server.damage.stopped.run import Request, repair
from caveau.storage.location import Location
from caveau.tests.storage.damage.stores import overwrite
from caveau.tests.support.peers import caveau_after
from caveau.tests.support.waiting import until

from .deployment import Node
from .test_healing import Owner

pytestmark = [pytest.mark.timing, pytest.mark.slow]
on_both_storages = pytest.mark.parametrize("owner", ["raft", "file"], indirect=True)

_HURRIED = """
from caveau.server.snapshots import own_raft, schedule
from caveau.server.process import os_integration
from caveau.storage.raft.log import retention
schedule._OWN_SNAPSHOT_CHECK_SECONDS = 0.1
{}
"""


class NewOwner(Owner):
    def __init__(self, directory, storage="raft"):
        super().__init__(SimpleNamespace(nodes=[Node("caveau", storage, directory)], token="", key=""))
        self.change_constants("")
        self._last_base = ""

    def change_constants(self, code):
        self.node.argv = caveau_after(_HURRIED.format(code))

    def initialize(self):
        self.node.start()
        assert self.node.wait_until_listening(120)
        keys = self.node.request("PUT", "sys/init", body={"secret_shares": 1, "secret_threshold": 1})[1]
        self.deployment.key, self.deployment.token = keys["keys"][0], keys["root_token"]
        self.call("PUT", "sys/unseal", {"key": self.deployment.key})
        self.call("POST", "sys/mounts/kv", {"type": "kv"})

    def restart(self):
        self.node.stop(crash=False)
        assert self.start()

    def restore(self, file):
        (self.node.home / ".vault-token").write_text(self.deployment.token)
        address = f"-address=http://{self.node.host}:8200"
        code, output = self.node.run("operator", "raft", "snapshot", "restore", "-force", address, str(file))
        assert code == 0, output

    def own_snapshots(self):
        return sorted(self.node.data.glob("own-snapshot/*.snap"))

    def wait_for_copy(self):
        """Wait for a new copy, and return its file."""

        def new_base():
            files, base = self.own_snapshots(), (self.node.data / "log-base").read_text()
            return len(files) == 1 and files[0].name in base and base != self._last_base and base

        self._last_base = until(new_base, problem=lambda: self.node.log)
        return self.own_snapshots()[0]

    def fill_segment(self):
        for _ in range(44):
            self.call("PUT", "kv/filler", {"value": "x" * 250_000})

    def take_scheduled_snapshot(self):
        """Take a snapshot into the directory next to the data, retaining only one, and return its file."""
        settings = {"storage_type": "local", "path_prefix": str(self.node.home / "snapshots"), "interval": "24h"}
        self.call("POST", "sys/storage/raft/snapshot-auto/config/daily", settings)
        return self.wait_for_scheduled_snapshot()

    def wait_for_scheduled_snapshot(self):
        """Wait for the status, not the file, or a restart could repeat the snapshot and delete this one."""
        return until(lambda: self.call("GET", "sys/storage/raft/snapshot-auto/status/daily")["last_snapshot_url"])


@pytest.fixture
def owner(request, tmp_path):
    owner = NewOwner(tmp_path, getattr(request, "param", "raft"))
    yield owner
    owner.node.stop()


def test_the_own_snapshot_is_private_and_follows_a_rekey_and_a_schedule(owner):
    owner.initialize()
    assert owner.problems() == {}
    assert not owner.own_snapshots()
    owner.fill_segment()
    first = owner.wait_for_copy()
    assert (first.stat().st_mode & 0o777, first.parent.stat().st_mode & 0o777) == (0o600, 0o700)
    assert "no exact copy" not in owner.node.log
    owner.restart()
    assert owner.problems() == {}
    assert owner.own_snapshots() == [first]

    request = {"secret_shares": 1, "secret_threshold": 1}
    nonce = owner.node.request("PUT", "sys/rekey/init", owner.deployment.token, request)[1]["nonce"]
    owner.call("PUT", "sys/rekey/update", {"key": owner.deployment.key, "nonce": nonce})
    until((owner.node.data / "keys-erased").exists)  # The erasure discards any earlier copy.
    assert owner.wait_for_copy() != first
    scheduled = Path(owner.take_scheduled_snapshot())
    assert owner.wait_for_copy().read_bytes() == scheduled.read_bytes()


def test_a_node_heals_in_a_moved_directory_without_the_disk_of_its_schedule(owner, tmp_path):
    owner.initialize()
    owner.fill_segment()
    owner.wait_for_copy()
    scheduled = Path(owner.take_scheduled_snapshot())
    owner.call("PUT", "kv/new", {"value": "1"})
    owner.node.stop(crash=False)
    shutil.rmtree(scheduled.parent)
    owner.file().unlink()
    moved = owner.node.data.rename(tmp_path / "moved")
    owner.node.config.write_text(owner.node.config.read_text().replace(str(owner.node.data), str(moved)))
    assert owner.start(), owner.node.log
    assert owner.call("GET", "kv/new") == {"value": "1"}
    assert owner.problems().keys() == {"storage_replaced"}


def test_a_growing_log_gets_new_snapshots_up_to_the_daily_limit(owner):
    owner.change_constants("retention.MAX_RETAINED_BYTES = 30 << 19; own_raft._MAX_ATTEMPTS = 2")
    owner.initialize()
    owner.fill_segment()
    owner.wait_for_copy()
    owner.fill_segment()
    owner.wait_for_copy().write_bytes(b"damaged")
    until(lambda: "limit of 2 snapshots" in owner.problems().get("storage_no_copy", ""))


def test_a_node_without_space_says_that_it_has_no_copy(owner):
    owner.change_constants("retention._MIN_FREE_BYTES = 1 << 60")
    owner.initialize()
    owner.fill_segment()
    until(lambda: "too little free space" in owner.problems().get("storage_no_copy", ""))
    assert not owner.own_snapshots()


@on_both_storages
def test_an_older_directory_is_served_with_an_alarm_until_that_is_acknowledged(owner, tmp_path):
    owner.initialize()
    owner.node.stop(crash=False)
    shutil.copytree(owner.node.data, tmp_path / "copy")
    assert owner.start()
    newer = owner.take_scheduled_snapshot()
    owner.restart()
    assert owner.problems() == {}

    owner.node.stop()
    shutil.rmtree(owner.node.data)
    (tmp_path / "copy").rename(owner.node.data)
    assert owner.start()
    assert newer in owner.problems()["storage_lost_writes"]
    assert newer in owner.node.log
    owner.restore(owner.take_scheduled_snapshot())  # the newest one, but of the older data
    assert "storage_lost_writes" in owner.problems()
    owner.call("DELETE", "sys/storage/lost-writes")
    owner.restart()
    assert owner.problems() == {}


def test_a_new_server_in_place_of_a_lost_one_reports_it_and_keeps_its_snapshot(owner, tmp_path):
    owner.initialize()
    taken = Path(owner.take_scheduled_snapshot())
    owner.node.stop()
    earlier = str(taken.rename(taken.with_name("vault-snapshot-20200101T000000Z.snap")))
    shutil.rmtree(owner.node.data)
    owner.initialize()
    assert "do not initialize this node" in owner.node.log
    assert earlier in owner.problems()["storage_lost_writes"]
    later = owner.take_scheduled_snapshot()
    assert {str(file) for file in tmp_path.glob("snapshots/*")} == {earlier, later}


@on_both_storages
def test_only_a_restore_of_the_lost_servers_snapshot_ends_the_alarm(owner, tmp_path):
    owner.initialize()
    save = "operator", "raft", "snapshot", "save", f"-address=http://{owner.node.host}:8200", str(tmp_path / "older")
    (owner.node.home / ".vault-token").write_text(owner.deployment.token)
    assert owner.node.run(*save)[0] == 0
    newest, credentials = owner.take_scheduled_snapshot(), (owner.deployment.key, owner.deployment.token)
    owner.node.stop()
    shutil.rmtree(owner.node.data)
    owner.initialize()
    owner.restore(tmp_path / "older")
    owner.deployment.key, owner.deployment.token = credentials
    owner.restart()
    assert newest in owner.problems()["storage_lost_writes"]
    owner.restore(newest)
    assert owner.problems() == {}


@pytest.mark.parametrize("owner", ["file"], indirect=True)
def test_a_database_without_a_header_is_restored_as_the_repair_advises(owner, tmp_path):
    owner.change_constants("schedule._OWN_SNAPSHOT_CHECK_SECONDS = 86400")
    owner.initialize()
    owner.call("PUT", "kv/wifi", {"value": "1"})
    owner.change_constants("")
    owner.restart()
    (snapshot,) = until(lambda: [*owner.node.data.glob("*.snap")])
    owner.node.stop(crash=False)
    overwrite(owner.file("*.sqlite3"), 0, bytes(100))
    (keys := tmp_path / "keys").write_text(owner.deployment.key)
    _, report = owner.node.run("operator", "repair", f"-config={owner.node.config}", f"-keys-file={keys}")
    assert f"restoring the snapshot {snapshot}" in " ".join(report.split())
    damaged = owner.node.data.rename(tmp_path / "damaged")
    owner.node.start()
    assert owner.node.wait_until_listening(120)
    owner.restore(damaged / snapshot.name)
    owner.call("PUT", "sys/unseal", {"key": owner.deployment.key})
    assert (owner.call("GET", "kv/wifi"), owner.problems()) == ({"value": "1"}, {})


def test_a_new_server_next_to_the_snapshots_of_another_has_no_alarm(owner, tmp_path):
    owner.initialize()
    owner.take_scheduled_snapshot()
    owner.node.stop()
    owner.node.config.write_text(owner.node.config.read_text().replace(str(owner.node.data), str(tmp_path / "second")))
    owner.initialize()
    assert (tmp_path / "second/node-id").exists()
    assert owner.problems() == {}
    assert "do not initialize this node" not in owner.node.log


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_repair_does_not_take_a_snapshot_from_before_a_restore_for_newer_data(owner, tmp_path, is_upgraded):
    owner.initialize()
    for number in range(60):
        owner.call("PUT", "kv/counter", {"value": number})
    taken = Path(owner.take_scheduled_snapshot())
    owner.node.stop()
    earlier = taken.rename(taken.with_name("earlier-20200101T000000Z.snap"))
    shutil.rmtree(owner.node.data)
    owner.node.start()
    assert owner.node.wait_until_listening(120)
    owner.restore(earlier)
    owner.call("PUT", "sys/unseal", {"key": owner.deployment.key})
    owner.call("PUT", "kv/new", {"value": "1"})
    later = owner.wait_for_scheduled_snapshot()
    if is_upgraded:  # 0.4.0 kept no such record
        (owner.node.data / "snapshots-compared").unlink()
        owner.restart()
    owner.node.stop(crash=False)
    location = Location(owner.node.data, is_raft=True)
    for file in location.log_files():
        file.unlink()

    credentials = Credentials([], lambda threshold: [owner.deployment.key])
    request = Request(location=location, credentials=credentials, should_revoke_tokens=lambda _: False, dry_run=True)
    assert repair(request).snapshot.startswith(later)
    assert repair(replace(request, snapshot=earlier, dry_run=False)).saved_in
    assert owner.start()
    assert owner.call("GET", "kv/new") == {"value": "1"}


def test_the_scrub_notices_a_damaged_configuration(owner):
    owner.initialize()
    intact = owner.node.config.read_text()
    for text, kinds in (("\0" * 64, ["start_files"]), (intact, [])):
        owner.node.config.write_text(text)
        owner.problems()
        assert [problem["kind"] for problem in owner.call("GET", "sys/problems")["problems"]] == kinds


def test_systemd_is_asked_for_more_time_while_the_storage_is_opened(owner, tmp_path):
    owner.change_constants("os_integration._EXTENSION_INTERVAL_SECONDS = 0.001")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as supervisor:
        supervisor.bind(str(tmp_path / "notify"))
        supervisor.settimeout(120)
        owner.node.start(["env", f"NOTIFY_SOCKET={tmp_path / 'notify'}", *owner.node.argv])
        assert supervisor.recv(100) == b"EXTEND_TIMEOUT_USEC=90000000"
