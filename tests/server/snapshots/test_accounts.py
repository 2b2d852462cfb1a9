"""A restore names the passwords, users and audit devices that it takes back."""

import asyncio

import pytest
from caveau.tests.auth.directory import MANAGER, MANAGER_PASSWORD, PEOPLE
from caveau.tests.engines.ldap.conftest import Accounts
from caveau.tests.engines.ldap.test_leftovers import as_administrator, issue
from caveau.tests.server.identity.accounts import add_user
from caveau.tests.server.identity.machines.test_routes import redeem, session

from .snapshotting import on_disk, restore, save


@pytest.fixture
async def server(tmp_path):
    async with on_disk("sqlite", tmp_path / "data") as server:
        yield server


async def report(server, snapshot):
    await restore(server, snapshot)
    return " ".join(problem.cause for problem in server.core.problems.current())


async def test_offboarded_users_locked_out_hosts_and_audit_devices(server):
    users = {name: await add_user(server, name) for name in ("ann", "bob")}
    address = {"address": "https://caveau.example"}
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await session(
        server, await redeem(server, await server.call("update", "identity/machine", {"name": "nas", **address}))
    )
    snapshot = await save(server)
    assert not await report(server, snapshot)
    await server.call("update", f"identity/entity/id/{users['ann']}/offboard")
    await server.call("update", "identity/machine/nas/join-code", {"revoke": True, **address})
    await server.call("update", "sys/audit/new", {"type": "file", "options": {"file_path": "discard"}})
    text = await report(server, snapshot)
    assert "the access of the snapshot again: ann, machine-nas." in text
    assert "the response to the restore: new/." in text


async def test_ldap_passwords_check_outs_and_leftovers(server, ldap):
    accounts = Accounts(server, ldap)
    await as_administrator(accounts, "add", accounts.place, "organizationalUnit")
    await server.call("update", "sys/mounts/ldap", {"type": "ldap"})
    await accounts.configure()
    await accounts.add("web", "same", "returned", "kept")
    for name in ("web", "same"):
        await accounts("update", f"static-role/{name}", username=name, rotation_period="1h")
    await accounts("update", "library/ops", service_account_names="returned,kept")
    snapshot = await save(server)
    await accounts("update", "rotate-role/web")
    for _ in range(2):
        await accounts("update", "library/ops/check-out")
    await accounts("update", "library/ops/check-in", service_account_names="returned")
    lease, name = await issue(accounts)
    await as_administrator(accounts, "modify_dn", accounts.dn(name), f"uid={name}", new_superior=PEOPLE)
    await accounts.end(lease)
    await as_administrator(accounts, "delete", f"uid={name},{PEOPLE}")
    await accounts("update", "rotate-root")
    await asyncio.to_thread(ldap.set_password, MANAGER, MANAGER_PASSWORD)
    text = await report(server, snapshot)
    assert "since: ldap/config, ldap/service-account/returned, ldap/static-role/web." in text
    assert f"check them: {name} (ldap/)" in text
    credentials = (await server.call("read", "sys/problems/abandoned-credentials")).data["credentials"]
    assert [each["name"] for each in credentials] == ["kept"]


async def test_the_root_password_of_a_database(server, postgresql):
    await asyncio.to_thread(postgresql.psql, "CREATE ROLE restored LOGIN PASSWORD 'first'")
    await server.call("update", "sys/mounts/db", {"type": "database"})
    url = postgresql.url("postgres", "{{username}}", "{{password}}")
    login = {"connection_url": url, "username": "restored", "password": "first"}
    await server.call("update", "db/config/pg", {"plugin_name": "postgresql-database-plugin", **login})
    snapshot = await save(server)
    await server.call("update", "db/rotate-root/pg")
    assert "since: db/config/pg." in await report(server, snapshot)
