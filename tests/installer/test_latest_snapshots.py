"""An upgrade with ``caveau setup`` turns on ``keep_latest``, unless the owner has turned it off."""

from pathlib import Path

import pytest
from caveau.tests.installer.test_recovery import Home
from caveau.tests.support import released
from caveau.tests.support.peers import CAVEAU

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(Path("/run/systemd/system").exists(), reason="would change this machine's own services"),
]

DAILY = "sys/storage/raft/snapshot-auto/config/daily"


@pytest.mark.parametrize(
    ("release", "turned_off_by"), [(released.V0_6, None), (released.V0_6, "new"), (released.V0_7, "old")]
)
def test_an_upgrade_respects_the_owners_choice(tmp_path, release, turned_off_by):
    home = Home(tmp_path, released.command(release))
    if turned_off_by == "new":
        home.program = CAVEAU
    with home.serving():
        home.log_in()
        if turned_off_by:
            assert home.caveau("write", DAILY, "keep_latest=false").returncode == 0
    home.program = CAVEAU
    result = home.setup()
    assert (result.returncode, "keep_latest" in result.stdout) == (0, not turned_off_by), result.stderr
    with home.serving():
        assert (home.caveau("read", "-field=keep_latest", DAILY).stdout == "true") == (not turned_off_by)
