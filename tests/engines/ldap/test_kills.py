"""Kills Caveau while it changes the directory. After a restart, no orphaned accounts or lost passwords may remain."""

import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Timer

import pytest
from caveau.tests.auth.directory import BASE, MANAGER, MANAGER_PASSWORD
from caveau.tests.support.killing import Caveau, kill_during_requests, revoke_all_leases

SUBTREE_DN = f"ou=killed,{BASE}"
CREATION = (
    f"dn: uid={{{{.Username}}}},{SUBTREE_DN}\nobjectClass: inetOrgPerson\ncn: x\nsn: x\nuserPassword: {{{{.Password}}}}"
)
DELETION = f"dn: uid={{{{.Username}}}},{SUBTREE_DN}\nchangetype: delete"
ACCOUNT_COUNT = int(os.environ.get("CAVEAU_CREDENTIALS", "60"))
"""The number of accounts to request. A run with ``CAVEAU_CREDENTIALS=1000`` left no orphaned accounts either."""
KILL_DELAYS_SECONDS = (
    (0.003, 0.01) if "CAVEAU_CREDENTIALS" not in os.environ else [number / 1000 for number in range(30)]
)
"""The delays, in seconds, after which the server is killed while it rotates passwords."""


@pytest.fixture
def caveau(tmp_path, ldap):
    with ldap.admin() as admin:
        assert admin.add(SUBTREE_DN, "organizationalUnit"), admin.result
        for name in ("app", "ops"):
            assert admin.add(
                f"uid={name},{SUBTREE_DN}", "inetOrgPerson", {"cn": name, "sn": name, "userPassword": "first"}
            )
    yield Caveau(tmp_path)
    with ldap.admin() as admin:
        admin.search(SUBTREE_DN, "(uid=*)", attributes=["uid"])
        for name in [entry["dn"] for entry in admin.response]:
            admin.delete(name)
        admin.delete(SUBTREE_DN)
    ldap.set_password(MANAGER, MANAGER_PASSWORD)


def configure(caveau, ldap):
    settings = {
        "url": ldap.url,
        "binddn": MANAGER,
        "bindpass": MANAGER_PASSWORD,
        "userdn": SUBTREE_DN,
        "userattr": "uid",
    }
    caveau("PUT", "sys/mounts/ldap", type="ldap")
    caveau("PUT", "ldap/config", **settings)


def entries(ldap):
    with ldap.admin() as admin:
        results = admin.extend.standard.paged_search(SUBTREE_DN, "(uid=*)", attributes=["uid"], paged_size=500)
        return sorted(entry["attributes"]["uid"][0] for entry in results)


@pytest.mark.slow
def test_no_account_is_left_when_many_are_requested(caveau, ldap):
    with caveau.run():
        configure(caveau, ldap)
        caveau("PUT", "ldap/role/web", creation_ldif=CREATION, deletion_ldif=DELETION)
        begin = time.monotonic()
        responses = kill_during_requests(caveau, "ldap/creds/web", ACCOUNT_COUNT)
        print(
            f"{len(responses)} of {ACCOUNT_COUNT} answered in {time.monotonic() - begin:.1f} s; "
            f"{len(entries(ldap)) - 2} "
            "entries"
        )
    with caveau.run():
        begin = time.monotonic()
        lost = revoke_all_leases(caveau, "ldap/creds/web", responses)
        print(f"{lost} more had a lease; all are gone after {time.monotonic() - begin:.1f} s")
    assert entries(ldap) == ["app", "ops"]


@pytest.mark.slow
def test_no_password_is_lost(caveau, ldap):
    """This covers the passwords of static roles and library accounts, and ``bindpass``."""

    def change(path):
        with contextlib.suppress(OSError):  # the server is dead
            caveau("PUT", path)

    def check():
        """Check that the accounts work, and that their passwords can be rotated, which needs ``bindpass``."""
        assert can_log_in(ldap, "app", caveau("GET", "ldap/static-cred/app")["data"]["password"])
        caveau("PUT", "ldap/rotate-role/app")
        caveau("PUT", "ldap/library/manage/ops/check-in")
        assert can_log_in(ldap, "ops", caveau("PUT", "ldap/library/ops/check-out")["data"]["password"])

    with caveau.run():
        configure(caveau, ldap)
        caveau("PUT", "ldap/static-role/app", username="app", rotation_period="24h")
        caveau("PUT", "ldap/library/ops", service_account_names="ops")
    for delay in KILL_DELAYS_SECONDS:
        with caveau.run(), ThreadPoolExecutor() as threads:
            check()
            killer = Timer(delay, caveau.kill)
            killer.start()
            list(threads.map(change, ("ldap/rotate-role/app", "ldap/library/ops/check-in", "ldap/rotate-root")))
            killer.join()
    with caveau.run():
        check()


def can_log_in(ldap, name, password):
    import ldap3

    connection = ldap3.Connection(ldap3.Server(ldap.url, get_info=ldap3.NONE), f"uid={name},{SUBTREE_DN}", password)
    is_bound = connection.bind()
    connection.unbind()
    return is_bound
