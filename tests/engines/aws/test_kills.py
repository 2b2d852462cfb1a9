"""Kills Caveau while it creates IAM users. After a restart, it must delete the orphaned ones."""

import threading
import urllib.request

import pytest
from caveau.tests.auth.amazon import Aws
from caveau.tests.support.killing import Caveau, kill_during_requests, revoke_all_leases
from caveau.tests.support.waiting import until

from .conftest import MANAGED

pytestmark = pytest.mark.long  # the database and LDAP kill tests cover the shared code in every run


def wait_for_pending_requests(aws: Aws) -> None:
    """Wait until moto has handled all requests of the killed server.

    Real clouds are checked again after a few minutes, which this test does not wait for.
    """
    urllib.request.urlopen(f"{aws.endpoint}/moto-api/", timeout=60).close()  # all earlier connections are accepted now
    until(lambda: not any("process_request_thread" in thread.name for thread in threading.enumerate()))


def test_no_user_is_left_after_a_kill(amazon, tmp_path):
    aws, iam = amazon
    iam.reset()
    iam.hides_new_users = False  # the test does not wait for that second check
    endpoints = dict.fromkeys(("iam_endpoint", "sts_endpoint"), aws.endpoint)
    caveau = Caveau(tmp_path)
    with caveau.run():
        caveau("POST", "sys/mounts/aws", type="aws")
        keys = {"access_key": aws.server.access_key, "secret_key": aws.server.secret_key}
        caveau("POST", "aws/config/root", **keys, **endpoints)
        caveau("POST", "aws/roles/web", credential_type="iam_user", policy_arns=MANAGED)
        responses = kill_during_requests(caveau, "aws/creds/web", 12)
    wait_for_pending_requests(aws)
    assert [name for name in aws.iam.users if name.startswith("vault-")]
    with caveau.run():
        revoke_all_leases(caveau, "aws/creds/web", responses)
    assert not [name for name in aws.iam.users if name.startswith("vault-")]
