"""Forward auth on standbys."""

import os
import signal

from caveau.server.http.replication_state import Index
from caveau.tests.support.gate import Visitor, protect
from caveau.tests.support.installation import RAFT, Installation


def test_a_standby_checks_logins_until_it_is_cut_off(tmp_path):
    with Installation(tmp_path / "a", RAFT).running() as active:
        protect(active)
        with Installation(tmp_path / "b", RAFT, active.server.token).running(join=active) as standby:
            ann, bob = (Visitor(active.log_in(name)["client_token"]).enter(standby) for name in ("ann", "bob"))
            assert ann.open(standby).headers["Remote-Email"] == ""
            index = {"X_Vault_Index": Index("", 1).text()}
            active.write("auth/token/revoke", {"token": bob.token})
            assert bob.open(standby, **index).status_code == 302
            assert ann.open(standby, **index).status_code == 200
            os.kill(active.server.pid, signal.SIGSTOP)
            try:
                assert ann.open(standby, **index).status_code == 503
            finally:
                os.kill(active.server.pid, signal.SIGCONT)
