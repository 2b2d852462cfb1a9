"""What follows a repair, a restore or a new seal: revocations take effect, backups stay, and each node is honest."""

from pathlib import Path

import pytest
from caveau.tests.support.released import V0_9
from caveau.tests.support.waiting import until

from .comparison import compared_with
from .installation import Installation
from .test_clusters import RAFT
from .test_last_backup import STORAGE, take_snapshot
from .test_recorded_snapshots import upload
from .test_repair import Node
from .test_snapshot_schedules import CONFIG, save_schedule

pytestmark = [pytest.mark.long, compared_with(V0_9)]


@pytest.mark.parametrize("retain", [30, 2], ids=["raised", "lowered"])
def test_a_restore_brings_back_retain_only_if_that_deletes_no_sooner(release, tmp_path, retain):
    with Installation(release, tmp_path, STORAGE).running() as api:
        save_schedule(api, tmp_path)
        api.write(CONFIG, {"retain": 5})
        snapshot = Path(take_snapshot(api)).read_bytes()
        api.write(CONFIG, {"retain": retain})
        upload(api, snapshot)
        restored = api.read(CONFIG)["retain"]
    if retain == 2:
        assert restored == 5
        return
    with release.fixed():
        assert restored == 30


@pytest.mark.parametrize("is_lease_lost", [True, False])
def test_verify_reports_a_token_that_a_revocation_would_miss(release, tmp_path, is_lease_lost):
    with (node := Node(release, tmp_path)).running() as api:
        api.write("auth/token/create", {"ttl": "1h"})
    # A lease whose token is gone is ignored, so it is no problem.
    node.replace("*/sys/lease/id/auth/*" if is_lease_lost else "*/sys/token/id/*", lambda value: None)
    result = node.caveau("operator", "verify", f"-config={node.config_file}", str(node.database))
    if not is_lease_lost:
        assert "No damage was found" in result.stdout
        return
    with release.fixed():
        assert "Inconsistent index: a token lacks a lease" in result.stdout


@pytest.mark.parametrize("has_config", [False, True])
def test_an_empty_keys_file_passes_verify_only_if_the_seal_has_the_key(release, tmp_path, has_config):
    with (node := Node(release, tmp_path)).running():
        node.save_snapshot()
    result = node.caveau(
        "operator", "verify", "-keys-file=-", *[f"-config={node.config_file}"] * has_config, "old.snap"
    )
    if has_config:
        assert result.returncode == 0
        return
    with release.fixed():
        assert result.returncode == 1


@pytest.mark.parametrize("has_new_seal", [True, False])
def test_a_standby_reports_on_its_own_seals(release, tmp_path, has_new_seal):
    seal = f'seal "static" {{\n name = "new"\n priority = 2\n current_key_id = "1"\n current_key = "{"cd" * 32}"\n}}\n'

    def is_wrapped(api):
        return api.require("GET", "sys/seal-backend-status").body["fully_wrapped"]

    with Installation(release, tmp_path / "a", RAFT).running() as active:
        standby = Installation(release, tmp_path / "b", RAFT + seal * has_new_seal, active.server.token)
        standby._config = standby._config.replace('current_key_id = "1"\n  current_key ', _FIRST_SEAL)
        with standby.running(join=active) as api:
            until(lambda: is_wrapped(active), 120)
            if not has_new_seal:
                until(lambda: is_wrapped(api), 120)
                return
            with release.fixed():
                assert not is_wrapped(api)


_FIRST_SEAL = 'name = "static"\n priority = 1\n current_key_id = "1"\n current_key '
