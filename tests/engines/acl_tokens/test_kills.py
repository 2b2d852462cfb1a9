"""Kills Caveau while it creates tokens. After a restart, it must delete the orphaned ones."""

import pytest
from caveau.tests.support.acl_servers import FakeConsul, FakeNomad, run_fake_server
from caveau.tests.support.killing import Caveau, kill_during_requests, revoke_all_leases

pytestmark = pytest.mark.long  # the database and LDAP kill tests cover the shared code in every run


@pytest.mark.parametrize(("kind", "role"), [(FakeConsul, "roles/web"), (FakeNomad, "role/web")])
def test_no_token_is_left_after_a_kill(kind, role, tmp_path):
    with run_fake_server(kind) as server:
        mount, caveau = server.service.lower(), Caveau(tmp_path)
        with caveau.run():
            caveau("POST", f"sys/mounts/{mount}", type=mount)
            caveau("POST", f"{mount}/config/access", address=f"http://{server.address}")
            caveau("POST", f"{mount}/{role}", policies="reader")
            responses = kill_during_requests(caveau, f"{mount}/creds/web", 24)
        assert len(server.stored) > 12
        with caveau.run():
            revoke_all_leases(caveau, f"{mount}/creds/web", responses)
        assert len(server.stored) == 1  # Caveau's bootstrap token
