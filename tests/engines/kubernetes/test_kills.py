"""Kills Caveau while it creates service accounts. After a restart, it must delete the orphaned ones."""

import pytest
from caveau.tests.support.killing import Caveau, kill_during_requests, revoke_all_leases

from .test_credentials import GENERATED

pytestmark = pytest.mark.long  # the database and LDAP kill tests cover the shared code in every run


def test_no_account_outlives_the_server(api, tmp_path):
    caveau, before = Caveau(tmp_path), set(api.objects.stored)
    with caveau.run():
        caveau("PUT", "sys/mounts/kubernetes", type="kubernetes")
        caveau("PUT", "kubernetes/config", kubernetes_host=api.address, kubernetes_ca_cert=api.ca,
               service_account_jwt=api.token("caveau", "caveau", seconds=7200))  # fmt: skip
        caveau("PUT", "kubernetes/roles/r", **GENERATED)
        responses = kill_during_requests(caveau, "kubernetes/creds/r", 12, "POST")
    assert set(api.objects.stored) > before
    with caveau.run():
        revoke_all_leases(caveau, "kubernetes/creds/r", responses)
    api.objects.collect()
    assert set(api.objects.stored) == before
