"""Kills Caveau while it changes the directory. After a restart, no orphaned accounts or lost passwords may remain."""

from __future__ import annotations

import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Timer

import pytest
from caveau.tests.auth.directory import BASE, MANAGER, MANAGER_PASSWORD
from caveau.tests.killing import Caveau, give_back, killed_amid

PLACE = f"ou=killed,{BASE}"
CREATION = (
    f"dn: uid={{{{.Username}}}},{PLACE}\nobjectClass: inetOrgPerson\ncn: x\nsn: x\nuserPassword: {{{{.Password}}}}"
)
DELETION = f"dn: uid={{{{.Username}}}},{PLACE}\nchangetype: delete"
COUNT = int(os.environ.get("CAVEAU_CREDENTIALS", "60"))
"""The number of accounts to request."""
DELAYS = (0.003, 0.01) if "CAVEAU_CREDENTIALS" not in os.environ else [number / 1000 for number in range(30)]
"""The delays, in seconds, after which the server is killed while it rotates passwords."""


@pytest.fixture
def caveau(tmp_path, ldap):
    with ldap.admin() as admin:
        assert admin.add(PLACE, "organizationalUnit"), admin.result
        for name in ("app", "ops"):
            assert admin.add(f"uid={name},{PLACE}", "inetOrgPerson", {"cn": name, "sn": name, "userPassword": "first"})
    yield Caveau(tmp_path)
    with ldap.admin() as admin:
        admin.search(PLACE, "(uid=*)", attributes=["uid"])
        for name in [entry["dn"] for entry in admin.response]:
            admin.delete(name)
        admin.delete(PLACE)
    ldap.set_password(MANAGER, MANAGER_PASSWORD)


def configure(caveau, ldap):
    settings = {"url": ldap.url, "binddn": MANAGER, "bindpass": MANAGER_PASSWORD, "userdn": PLACE, "userattr": "uid"}
    caveau("PUT", "sys/mounts/ldap", type="ldap")
    caveau("PUT", "ldap/config", **settings)


def entries(ldap):
    with ldap.admin() as admin:
        results = admin.extend.standard.paged_search(PLACE, "(uid=*)", attributes=["uid"], paged_size=500)
        return sorted(entry["attributes"]["uid"][0] for entry in results)


@pytest.mark.slow
def test_no_account_is_left_when_many_are_requested(caveau, ldap):
    with caveau.run():
        configure(caveau, ldap)
        caveau("PUT", "ldap/role/web", creation_ldif=CREATION, deletion_ldif=DELETION)
        begin = time.monotonic()
        responses = killed_amid(caveau, "ldap/creds/web", COUNT)
        print(
            f"{len(responses)} of {COUNT} answered in {time.monotonic() - begin:.1f} s; {len(entries(ldap)) - 2} "
            "entries"
        )
    with caveau.run():
        begin = time.monotonic()
        lost = give_back(caveau, "ldap/creds/web", responses)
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
    for delay in DELAYS:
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

    connection = ldap3.Connection(ldap3.Server(ldap.url, get_info=ldap3.NONE), f"uid={name},{PLACE}", password)
    is_bound = connection.bind()
    connection.unbind()
    return is_bound
