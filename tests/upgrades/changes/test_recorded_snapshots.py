"""A schedule deletes only the files that its server has recorded, on each kind of cluster and across releases."""

import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest
import requests
from caveau.tests.support import released
from caveau.tests.support.released import NEWEST, V0_8
from caveau.tests.support.waiting import until

from .comparison import CURRENT, Release, compared_with
from .installation import Installation, on_postgresql
from .test_clusters import RAFT
from .test_last_backup import STORAGE, stored, take_snapshot
from .test_snapshot_schedules import CONFIG, STATUS, save_schedule

pytestmark = pytest.mark.long


def upload(api, content, path="snapshot"):
    url, headers = f"{api.server.address}/v1/sys/storage/raft/{path}", {"X-Vault-Token": api.server.token}
    requests.post(url, content, headers=headers, timeout=120).raise_for_status()


def backup_problems(api):
    problems = api.read("sys/problems/active-node")["problems"]
    return [problem for problem in problems if problem["kind"] in ("snapshots_kept", "storage_backup", "cleanup")]


@compared_with(V0_8)
def test_a_restored_copy_deletes_no_snapshot_of_the_real_server(release, tmp_path):
    with (real := Installation(release, tmp_path / "real", STORAGE)).running() as api:
        tested = Path(save_schedule(api, tmp_path)["last_snapshot_url"]).read_bytes()
        api.write(CONFIG, {"retain": 3})
        for _ in range(3):
            take_snapshot(api)
    backups, copy = stored(tmp_path), Installation(release, tmp_path / "copy", STORAGE, real.token)
    with copy.uninitialized() as api:
        upload(api, tested, "snapshot-force")
    with copy.running() as api:
        take_snapshot(api)
    with release.fixed():
        assert backups <= stored(tmp_path)


@pytest.mark.parametrize(
    ("storage", "first", "others"),
    [
        ("raft", CURRENT, CURRENT),
        ("postgresql", CURRENT, CURRENT),
        ("raft", CURRENT, NEWEST),
        ("raft", NEWEST, CURRENT),
    ],
)
def test_the_next_active_node_keeps_the_rule_after_a_restore(storage, first, others, tmp_path, request):
    url = "" if storage == "raft" else (server := request.getfixturevalue("postgresql")).url(server.create_database())

    def install(name, home, token=""):
        release = Release(name) if name == CURRENT else Release(name, (*released.python(released.installed(name)),))
        if storage == "raft":
            return Installation(release, tmp_path / home, RAFT, token)
        return on_postgresql(release, tmp_path / home, url, "ha_enabled = true", token)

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
