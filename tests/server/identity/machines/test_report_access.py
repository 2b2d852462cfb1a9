"""Which machines may send reports, and when those are deleted."""

import pytest
from caveau.tests.support.machines import add, log_in, unwrap


def report(api, token, failure=""):
    body = {"host": "root@nas", "projects": {"/srv/app": {"secrets": {"secret/app": 1}, "failure": failure}}}
    return api.call("POST", "identity/machine-report", body, token)


@pytest.fixture
def token(api):
    api.policy("app", {"secret/data/app": ["read"]})
    token = log_in(api, unwrap(api, add(api, "nas", policies=["app"])))
    assert report(api, token).ok
    return token


def test_a_machine_without_access_reports_only_if_it_has_lost_that(api, token):
    api.require("DELETE", "sys/policies/acl/app")
    assert report(api, token, "denied").ok
    assert not report(api, log_in(api, unwrap(api, add(api, "pi"))), "denied").ok


@pytest.mark.usefixtures("token")
def test_only_a_code_with_revoke_deletes_the_reports(api):
    api.write("identity/machine/nas/join-code")
    assert api.read("identity/machine/nas")["hosts"]
    api.write("identity/machine/nas/join-code", {"revoke": True})
    assert not api.read("identity/machine/nas")["hosts"]
