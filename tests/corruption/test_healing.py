"""A single Raft node that has dropped its first log segment heals itself exactly, or says that it cannot."""

import shutil
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from copy import copy
from http.client import HTTPConnection

import pytest
from caveau.tests.storage.damage.stores import flip, overwrite
from caveau.tests.support.waiting import until

from .deployment import TOKEN, Deployment
from .faults import PAGE_BYTES

pytestmark = [pytest.mark.timing, pytest.mark.slow]

HEALED = {"storage_replaced"}


class Owner:
    def __init__(self, deployment):
        self.deployment, self.node = deployment, deployment.nodes[0]

    def file(self, pattern="state-*.sqlite3"):
        return max(self.node.data.glob(pattern))

    def call(self, method, path, body=None):
        status, response = self.node.request(method, path, self.deployment.token, body)
        assert status in (200, 204), (response, self.node.log)
        return response.get("data")

    def start(self):
        self.node.start()
        if has_started := self.node.wait_until_listening(120):
            self.call("PUT", "sys/unseal", {"key": self.deployment.key})
        return has_started

    def repair(self):
        keys = self.deployment.directory / "keys"
        code, report = self.node.run("operator", "repair", f"-config={self.node.config}", f"-keys-file={keys}")
        assert code == 0, report

    def problems(self):
        """Verify the storage, and return the causes of its problems by kind."""
        self.call("POST", "sys/storage/verify")
        until(lambda: not self.call("GET", "sys/storage/verify")["running"])
        problems = self.call("GET", "sys/problems")["problems"]
        return {problem["kind"]: problem["cause"] for problem in problems if problem["kind"].startswith("storage")}

    def garble(self, name, part=slice(20, 30)):
        value = self.deployment.ciphertexts[name]
        garbled, start = bytearray(value), 0
        garbled[part] = bytes(len(value[part]))
        with self.file().open("r+b") as file:
            content = file.read()
            while (start := content.find(value, start + 1)) > 0:
                file.seek(start)
                file.write(garbled)

    def assert_data(self, writes_ago=0):
        for name, value in self.deployment.history[-1 - writes_ago].items():
            if name == TOKEN:
                status = self.node.request("GET", "auth/token/lookup-self", self.deployment.revoked_token)[0]
                assert status == (200 if value else 403)
            else:
                status, response = self.node.request("GET", f"kv/{name}", self.deployment.token)
                assert (status, response.get("data")) == ((200, {"value": value}) if value else (404, None))

    def take_snapshot(self):
        before = self.file("log-base").read_bytes()
        schedule = {"storage_type": "local", "path_prefix": str(self.node.data / "more"), "interval": "24h"}
        self.call("POST", "sys/storage/raft/snapshot-auto/config/more", schedule)
        until(lambda: self.call("GET", "sys/storage/raft/snapshot-auto/status/more").get("last_snapshot_url"))
        assert self.file("log-base").read_bytes() != before


@pytest.fixture(scope="module")
def deployment(tmp_path_factory):
    deployment = Deployment("caveau", "raft", 1, tmp_path_factory.mktemp("healing"))
    deployment.prepare()
    return deployment


@pytest.fixture
def owner(deployment):
    deployment.restore("stopped")
    yield Owner(deployment)
    deployment.stop()


def test_a_crash_is_no_damage(owner):
    owner.deployment.restore("crashed")
    assert owner.start()
    assert owner.problems() == {}


def test_a_read_heals_the_node_while_writes_continue(owner):
    owner.garble("secret-02")
    assert owner.start()
    writer = copy(owner.node)
    writer._connection = HTTPConnection(writer.host, 8200, timeout=120)

    def write(number):
        return writer.request("PUT", f"kv/new/{number}", owner.deployment.token, {"value": "new"})[0]

    with closing(writer._connection), ThreadPoolExecutor(1) as thread:
        statuses = thread.map(write, range(50))
        owner.assert_data()
    assert {*statuses} == {204}
    assert owner.problems().keys() == HEALED
    assert "tries to heal itself" in owner.node.log
    assert "verify -repair" not in owner.node.log
    owner.node.stop()
    assert owner.start()
    assert len(owner.call("GET", "kv/new?list=true")["keys"]) == 50
    assert owner.file("damaged-*/state-*.sqlite3")
    shutil.rmtree(owner.file("damaged-*"))
    assert owner.problems() == {}


def test_a_snapshot_of_damaged_storage_is_taken_after_healing_and_releases_the_log(owner):
    owner.garble("secret-02")
    assert owner.start()
    owner.take_snapshot()
    assert owner.problems().keys() == HEALED
    assert not list(owner.node.data.glob("*.retained"))


def test_a_running_node_replaces_its_damaged_log_and_makes_a_new_copy(owner):
    assert owner.start()
    flip(owner.file("*.wal"), 5000)
    until(lambda: owner.problems().keys() == HEALED)
    owner.node.stop()
    owner.file().unlink()
    assert owner.start()
    owner.assert_data()


@pytest.mark.parametrize("pattern", ["own-snapshot/*.snap", "*.retained"])
def test_a_node_does_not_use_a_part_of_its_copy(owner, pattern):
    overwrite(file := owner.file(pattern), file.stat().st_size * 3 // 4, b"damage" * 9)
    owner.file().unlink()
    assert not owner.start()
    assert "cannot heal itself" in owner.node.log


@pytest.mark.parametrize("has_log_end_file", [True, False])
def test_a_log_whose_end_is_not_confirmed_revives_no_token_silently(owner, has_log_end_file):
    owner.file().unlink()
    shutil.copy(owner.deployment.image("crashed-2", owner.node) / owner.file("*.wal").name, owner.node.data)
    if not has_log_end_file:
        owner.file("log-end").unlink()
    assert not owner.start()
    owner.repair()
    assert owner.start()
    assert "The data is from about 20" in owner.problems()["storage_lost_writes"]
    owner.assert_data(writes_ago=2)


def test_the_log_end_file_reveals_that_all_other_files_have_gone_back(owner):
    log_end = owner.file("log-end").read_bytes()
    owner.deployment.restore("crashed-2")
    owner.file("log-end").write_bytes(log_end)
    assert owner.start()
    assert "had reached entry" in owner.problems()["storage_lost_writes"]


def test_a_difference_that_cannot_be_healed_raises_the_alarm_until_it_is_accepted(owner):
    owner.file("own-snapshot/*.snap").unlink()
    owner.garble("secret-02", slice(-4, None))
    assert owner.start()
    owner.call("DELETE", "kv/secret-02")
    until(lambda: owner.problems().keys() == {"storage_file", "storage_lost_writes", "storage_no_copy"})
    owner.call("DELETE", "sys/storage/lost-writes")
    until(lambda: not owner.problems())


@pytest.mark.parametrize(
    ("value", "then", "has_alarm"),
    [("NULL", "", True), ("NULL", "restart", True), ("NULL", "lose a page", True), ("zeroblob(60)", "", False)],
)
def test_healing_raises_the_alarm_only_if_a_request_may_have_missed_an_entry(owner, value, then, has_alarm):
    assert owner.start()
    with closing(sqlite3.connect(owner.file(), timeout=60)) as state, state:  # like a disk, it keeps the digest
        state.execute("BEGIN IMMEDIATE")
        ((digest,),) = state.execute("SELECT rowid FROM about")
        state.execute(f"INSERT INTO entries SELECT k, {value} FROM kv WHERE k LIKE '%/secret-02'")
        state.execute("UPDATE about SET rowid = ?", (digest,))
    owner.call("PUT", "kv/new", {"value": "new"})
    if then == "restart":
        owner.node.stop(crash=False)
        assert owner.start()
    elif then:
        with closing(sqlite3.connect(owner.file())) as state:
            pages = state.execute("SELECT pageno FROM dbstat WHERE name = 'large' AND pagetype = 'leaf'").fetchall()
        with owner.file().open("r+b") as file:
            file.seek((pages[len(pages) // 2][0] - 1) * PAGE_BYTES)
            file.write(bytes(PAGE_BYTES))
    assert owner.problems().keys() - HEALED == ({"storage_lost_writes"} if has_alarm else set())
    owner.assert_data()


def test_a_damaged_log_heals_the_state_before_it_is_replaced(owner):
    flip(owner.file("*.wal"), owner.deployment.ciphertexts["secret-06"], 20)
    owner.garble("secret-03")
    assert owner.start()
    owner.assert_data()


def test_a_damaged_position_is_no_lost_write(owner):
    with closing(sqlite3.connect(owner.file())) as state:
        ((position,),) = state.execute("SELECT position FROM about")
    owner.file().write_bytes(owner.file().read_bytes().replace(position, b"\x04" + position[1:]))
    assert owner.start()
    assert owner.problems().keys() == HEALED


@pytest.mark.long
def test_each_page_of_the_state_file_can_be_zeroed(owner):
    content = owner.file().read_bytes()
    with closing(sqlite3.connect(owner.file())) as state:
        pages = [number for (number,) in state.execute("SELECT pageno FROM dbstat")]
    assert 15 < len(pages) <= len(content) // PAGE_BYTES
    for number in pages:
        owner.deployment.restore("stopped")
        overwrite(owner.file(), (number - 1) * PAGE_BYTES, bytes(PAGE_BYTES))
        assert owner.start()
        owner.assert_data()
        assert owner.problems().keys() == HEALED
        owner.node.stop()
