"""Tests that accounts of a real directory keep working after a migration from Vault or OpenBao."""

import pytest
from caveau.common.clock import rfc3339
from caveau.common.errors import InvalidRequest
from caveau.framework import Lease, Request
from caveau.tests.auth.directory import MANAGER, MANAGER_PASSWORD
from caveau.tests.engines.ldap.conftest import start_harness
from caveau.tests.support.adopting import adopt_mount

HOUR = 3600
SECOND = 10**9


class VaultMount:
    """The Vault storage entries of an ldap mount that manages the accounts ``app``, ``one`` and ``two``."""

    def __init__(self, accounts):
        self.accounts = accounts
        self.now = accounts.server.clock.now
        self.entries = {
            "config": {
                "LDAP": {
                    "url": accounts.directory.url, "userdn": accounts.place, "userattr": "uid", "schema": "openldap",
                    "binddn": MANAGER, "bindpass": MANAGER_PASSWORD, "last_bind_password": "x", "ClientTLSCert": "",
                    "last_bind_password_rotation": rfc3339(self.now - HOUR), "groupattr": "cn", "request_timeout": 90,
                    "use_pre111_group_cn_behavior": None, "CaseSensitiveNames": False, "tls_min_version": "tls12",
                },
                "skip_static_role_import_rotation": False, "length": 30,
            },
            "static-role/team/app": self.static_role("first"),
            "role/web": {
                "name": "web", "creation_ldif": accounts.creation, "deletion_ldif": accounts.deletion,
                "rollback_ldif": "", "default_ttl": HOUR * SECOND,
            },
            "library/ops": {
                "service_account_names": ["one", "two"], "disable_check_in_enforcement": False,
                "ttl": HOUR * SECOND, "max_ttl": 24 * HOUR * SECOND,
            },
            "password/one": "first", "password/two": "first",
            "checkout/one": {"is_available": False, "borrower_entity_id": "", "borrower_client_token": "79ea"},
            "checkout/two": {"is_available": True, "borrower_entity_id": "", "borrower_client_token": ""},
        }  # fmt: skip

    def static_role(self, password):
        account = {
            "username": "app", "dn": "", "password": password, "last_password": "x",
            "last_vault_rotation": rfc3339(self.now - 23 * HOUR), "rotation_period": 24 * HOUR * SECOND,
        }  # fmt: skip
        return {"static_account": account}

    async def adopt(self, **entries):
        report = await adopt_mount(self.accounts.server, "ldap", self.entries | entries, server_version="1.21.0")
        assert not report.warnings
        return self.accounts


@pytest.fixture
async def old(ldap):
    async with start_harness(ldap) as accounts:
        await accounts.add("app", "one", "two")
        yield VaultMount(accounts)


async def test_passwords_stay_until_they_are_due(old):
    accounts = await old.adopt()
    creds = await accounts("read", "static-cred/team/app")
    assert (creds["password"], creds["last_password"], creds["rotation_period"]) == ("first", "x", 24 * HOUR)
    assert HOUR - 60 <= creds["ttl"] <= HOUR
    accounts.server.clock.advance(HOUR + 1)
    await accounts.server.reap()
    assert await accounts.works("team/app")
    assert not await accounts.login("app", "first")
    await accounts("update", "rotate-root")
    assert (await accounts("read", "config"))["length"] == 30


async def test_a_change_that_was_interrupted(old):
    """The directory already has the new password."""
    change = {"role_name": "team/app", "username": "app", "dn": "", "new_password": "first",
              "last_vault_rotation": rfc3339(old.now - 23 * HOUR)}  # fmt: skip
    log = {"type": "staticRotationKey", "data": change, "created_at": int(old.now)}
    accounts = await old.adopt(**{"static-role/team/app": old.static_role("before"), "wal/1": log})
    assert (await accounts("read", "static-cred/team/app"))["password"] == "first"
    await accounts.server.reap()
    assert not await accounts.login("app", "first")
    assert await accounts.works("team/app")


async def test_migrated_check_outs_and_leases(old):
    """Leases that the old server issued are revoked by the new one."""
    accounts = await old.adopt()
    engine = accounts.server.tenant.router.get("ldap/").engine
    status = await accounts("read", "library/ops/status")
    assert {name: state["available"] for name, state in status.items()} == {"one": False, "two": True}
    assert engine.adopted_lease("checkout-creds", {"service_account_name": "one", "set_name": "ops"}) == (
        "check-out", {"service_account_name": "one", "set_name": "ops", "check_out": "adopted"},
    )  # fmt: skip
    with pytest.raises(InvalidRequest, match="wasn't checked out by the caller"):
        await accounts("update", "library/ops/check-in", service_account_names="one")
    await accounts("update", "library/manage/ops/check-in")
    assert (await accounts("update", "library/ops/check-out"))["password"] != "first"
    username = (await accounts("read", "creds/web"))["username"]
    kind, internal = engine.adopted_lease("creds", {
        "name": "web", "deletion_ldif": accounts.deletion,
        "template_data": {"Username": username, "RoleName": "web", "IssueTimeSeconds": 1797980833},
    })  # fmt: skip
    await engine.revoke(Request("revoke", "", None), Lease(kind, internal=internal))
    assert username not in await accounts.entries()
