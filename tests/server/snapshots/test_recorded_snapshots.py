"""A schedule deletes only the files that its server has recorded, on each kind of cluster."""

import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest
from caveau.tests.support.installation import FILE_STORAGE, RAFT, Installation, on_postgresql
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.snapshot_schedules import CONFIG, STATUS, save_schedule, stored, take_snapshot, upload
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long


def backup_problems(api):
    problems = api.read("sys/problems/active-node")["problems"]
    return [problem for problem in problems if problem["kind"] in ("snapshots_kept", "storage_backup", "cleanup")]


def test_a_restored_copy_deletes_no_snapshot_of_the_real_server(tmp_path):
    with (real := Installation(tmp_path / "real", FILE_STORAGE)).running() as api:
        tested = Path(save_schedule(api, tmp_path)["last_snapshot_url"]).read_bytes()
        api.write(CONFIG, {"retain": 3})
        for _ in range(3):
            take_snapshot(api)
    backups, copy = stored(tmp_path), Installation(tmp_path / "copy", FILE_STORAGE, real.token)
    with copy.uninitialized() as api:
        upload(api, tested, "snapshot-force")
    with copy.running() as api:
        take_snapshot(api)
    assert backups <= stored(tmp_path)


@pytest.mark.parametrize("storage", ["raft", "postgresql"])
def test_the_next_active_node_keeps_the_rule_after_a_restore(storage, tmp_path, request):
    check_next_active_node(storage, tmp_path, request)


def check_next_active_node(storage, tmp_path, request, first=CAVEAU, others=CAVEAU):
    url = "" if storage == "raft" else (server := request.getfixturevalue("postgresql")).url(server.create_database())

    def install(program, home, token=""):
        if storage == "raft":
            return Installation(tmp_path / home, RAFT, token, program)
        return on_postgresql(tmp_path / home, url, "ha_enabled = true", token, program)

    with ExitStack() as standbys, ExitStack() as active:
        api = active.enter_context(install(first, "a").running())
        join = api if storage == "raft" else None
        successor, _ = (standbys.enter_context(install(others, x, api.server.token).running(join=join)) for x in "bc")
        if storage == "raft":
            peers = "sys/storage/raft/configuration"
            until(lambda: [node["voter"] for node in api.read(peers)["config"]["servers"]] == [True] * 3)
        api.write(CONFIG, {"storage_type": "local", "path_prefix": str(tmp_path / "snapshots"), "interval": "60s"})
        old = Path(until(lambda: api.read(STATUS)["last_snapshot_url"]))
        content = old.read_bytes()
        undone = take_snapshot(api)
        upload(successor, content)
        until(lambda: api.call("GET", STATUS).ok)
        take_snapshot(api)
        assert undone in stored(tmp_path)
        active.close()
        until(lambda: successor.call("GET", STATUS).ok)
        archived = shutil.copy(undone, old.with_name("vault-snapshot-20200101T000000Z.snap"))
        until(lambda: undone not in stored(tmp_path) and len(stored(tmp_path)) == 2, problem=lambda: stored(tmp_path))
        assert str(archived) in stored(tmp_path)
        assert backup_problems(successor) == []
