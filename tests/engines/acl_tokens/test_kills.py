"""Kills Caveau while it creates tokens. After a restart, it must delete the orphaned ones."""

from __future__ import annotations

import pytest
from caveau.tests.acl_servers import DescribedConsul, DescribedNomad, described
from caveau.tests.killing import Caveau, give_back, killed_amid

pytestmark = pytest.mark.long  # the database and LDAP kill tests cover the shared code in every run


@pytest.mark.parametrize(("kind", "role"), [(DescribedConsul, "roles/web"), (DescribedNomad, "role/web")])
def test_no_token_is_left_after_a_kill(kind, role, tmp_path):
    with described(kind) as server:
        mount, caveau = server.service.lower(), Caveau(tmp_path)
        with caveau.run():
            caveau("POST", f"sys/mounts/{mount}", type=mount)
            caveau("POST", f"{mount}/config/access", address=f"http://{server.address}")
            caveau("POST", f"{mount}/{role}", policies="reader")
            responses = killed_amid(caveau, f"{mount}/creds/web", 24)
        assert len(server.stored) > 12
        with caveau.run():
            give_back(caveau, f"{mount}/creds/web", responses)
        assert len(server.stored) == 1  # Caveau's bootstrap token
