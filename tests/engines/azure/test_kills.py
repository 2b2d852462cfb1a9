"""Kills Caveau while it creates service principals. After a restart, it must delete the orphaned ones."""

import pytest
from caveau.tests.auth.microsoft import CLIENT, TENANT
from caveau.tests.support.killing import Caveau, kill_during_requests, revoke_all_leases

from .conftest import ROLES

pytestmark = pytest.mark.long  # the database and LDAP kill tests cover the shared code in every run


def test_no_service_principal_is_left_after_a_kill(microsoft, tmp_path):
    endpoints = dict.fromkeys(("login_endpoint", "management_endpoint", "graph_endpoint"), microsoft.address)
    caveau = Caveau(tmp_path)
    with caveau.run():
        caveau("POST", "sys/mounts/azure", type="azure")
        caveau("POST", "azure/config", tenant_id=TENANT, client_id=CLIENT, client_secret="s3cret", **endpoints)
        caveau("POST", "azure/roles/web", azure_roles=ROLES)
        responses = kill_during_requests(caveau, "azure/creds/web", 12)
    assert microsoft.directory.named()
    with caveau.run():
        revoke_all_leases(caveau, "azure/creds/web", responses)
    assert not microsoft.directory.named()
    assert not microsoft.authorization.assignments
