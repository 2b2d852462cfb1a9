"""Each node reports on its own seals."""

import pytest
from caveau.tests.support.installation import RAFT, Installation
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long


@pytest.mark.parametrize("has_new_seal", [True, False])
def test_a_standby_reports_on_its_own_seals(tmp_path, has_new_seal):
    seal = f'seal "static" {{\n name = "new"\n priority = 2\n current_key_id = "1"\n current_key = "{"cd" * 32}"\n}}\n'

    def is_wrapped(api):
        return api.require("GET", "sys/seal-backend-status").body["fully_wrapped"]

    with Installation(tmp_path / "a", RAFT).running() as active:
        standby = Installation(tmp_path / "b", RAFT + seal * has_new_seal, active.server.token)
        standby._config = standby._config.replace('current_key_id = "1"\n  current_key ', _FIRST_SEAL)
        with standby.running(join=active) as api:
            until(lambda: is_wrapped(active), 120)
            if not has_new_seal:
                until(lambda: is_wrapped(api), 120)
                return
            assert not is_wrapped(api)


_FIRST_SEAL = 'name = "static"\n priority = 1\n current_key_id = "1"\n current_key '
