"""Tests against Active Directory, which has its own password rules.

Run them with ``scripts/test -m long tests/engines/ldap``, because installing Samba and creating a domain is slow.
``test_static_roles.py`` has quick tests of the most important rules.
"""

import asyncio
import time

import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.tests.engines.ldap.samba import ADMINISTRATOR, BASE, PASSWORD, REALM, domain
from caveau.tests.server.harness import Server

pytestmark = pytest.mark.long
USERS = f"CN=Users,{BASE}"
MANAGER = f"CN=manager,{USERS}"
CREATION = f"""
dn: CN={{{{.Username}}}},{USERS}
changetype: add
objectClass: user
userPrincipalName: {{{{.Username}}}}@{REALM}
sAMAccountName: {{{{.Username | truncate 20}}}}

dn: CN={{{{.Username}}}},{USERS}
changetype: modify
replace: unicodePwd
unicodePwd::{{{{ printf "%q" .Password | utf16le | base64 }}}}
-
replace: userAccountControl
userAccountControl: 66048
-

dn: CN=Guests,CN=Builtin,{BASE}
changetype: modify
add: member
member: CN={{{{.Username}}}},{USERS}
-
"""
DELETION = f"dn: CN={{{{.Username}}}},{USERS}\nchangetype: delete"


@pytest.fixture(scope="module")
def samba(tmp_path_factory):
    with domain(tmp_path_factory.mktemp("samba")) as controller:
        add_user(controller, "manager", PASSWORD)
        with administrator(controller) as admin:
            assert admin.extend.microsoft.add_members_to_groups([MANAGER], [f"CN=Domain Admins,{USERS}"])
        yield controller


def administrator(samba):
    import ldap3

    return ldap3.Connection(ldap3.Server(samba.tls_url, get_info=ldap3.NONE), ADMINISTRATOR, PASSWORD)


def add_user(samba, name, password, **attributes):
    from ldap3 import MODIFY_REPLACE

    with administrator(samba) as admin:
        dn = f"CN={name},{USERS}"
        assert admin.add(dn, "user", {"sAMAccountName": name, **attributes}), admin.result
        admin.extend.microsoft.modify_password(dn, password)
        assert admin.modify(dn, {"userAccountControl": [(MODIFY_REPLACE, [66048])]}), admin.result


def restore_manager(samba):
    with administrator(samba) as admin:
        assert admin.extend.microsoft.modify_password(MANAGER, PASSWORD), admin.result


def allow_changes_at_any_time(samba):
    from ldap3 import MODIFY_REPLACE

    with administrator(samba) as admin:
        assert admin.modify(BASE, {"minPwdAge": [(MODIFY_REPLACE, ["0"])]}), admin.result


class Accounts:
    def __init__(self, server, samba):
        self.server, self.samba = server, samba

    async def __call__(self, op, path, data=None, /, **fields):
        return (await self.server.call(op, f"ldap/{path}", {**(data or {}), **fields})).data

    async def configure(self, **fields):
        settings = {"url": self.samba.tls_url, "certificate": self.samba.ca, "schema": "ad", "userdn": BASE}
        bind = {"binddn": "manager", "bindpass": PASSWORD, "upndomain": REALM}
        return await self.server.call("update", "ldap/config", {**settings, **bind, **fields})

    async def login(self, name, password):
        """Return whether the directory accepts a bind with this name and password."""
        import ldap3

        def work():
            connection = ldap3.Connection(ldap3.Server(self.samba.tls_url, get_info=ldap3.NONE), name, password)
            is_bound = connection.bind()
            connection.unbind()
            return is_bound

        return await asyncio.to_thread(work)

    async def add(self, name):
        """Create a user directly in the directory, bypassing the engine."""
        await asyncio.to_thread(add_user, self.samba, name, "F1rst-password", userPrincipalName=f"{name}@{REALM}")


@pytest.fixture
async def accounts(samba):
    server = Server()
    server.clock.now = time.time()
    await asyncio.to_thread(restore_manager, samba)
    harness = Accounts(await server.start(("ldap",)), samba)
    await harness.configure()
    yield harness
    await server.seal()


async def test_a_static_role(accounts):
    await accounts.add("app")
    await accounts("update", "static-role/app", username="app", rotation_period="1h")
    first = await accounts("read", "static-cred/app")
    await accounts("update", "rotate-role/app")
    second = await accounts("read", "static-cred/app")
    assert await accounts.login(f"app@{REALM}", second["password"])
    assert not await accounts.login(f"app@{REALM}", "F1rst-password")
    assert first["password"] == second["last_password"]


async def test_dynamic_account(accounts):
    await accounts("update", "role/web", creation_ldif=CREATION, deletion_ldif=DELETION)
    response = await accounts.server.call("read", "ldap/creds/web")
    name = f"{response.data['username']}@{REALM}"
    assert await accounts.login(name, response.data["password"])
    await accounts.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert not await accounts.login(name, response.data["password"])


LEAVE = f"dn: CN=Guests,CN=Builtin,{BASE}\nchangetype: modify\ndelete: member\nmember: CN={{{{.Username}}}},{USERS}\n-"


@pytest.mark.parametrize(
    "records", [[DELETION], [LEAVE, DELETION], [DELETION, LEAVE], [LEAVE, LEAVE, DELETION, LEAVE, DELETION]]
)
async def test_an_ordinary_or_repeated_revocation_is_no_problem(accounts, records):
    role = {"creation_ldif": CREATION, "deletion_ldif": "\n\n".join(records), "username_template": "app-{{random 12}}"}
    await accounts("update", "role/web", role)
    response = await accounts.server.call("read", "ldap/creds/web")
    await accounts.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert not await accounts.login(f"{response.data['username']}@{REALM}", response.data["password"])
    assert not accounts.server.core.problems.current()


async def test_a_moved_account_is_a_problem(accounts):
    role = {"creation_ldif": CREATION, "deletion_ldif": DELETION, "username_template": "app-{{random 12}}"}
    await accounts("update", "role/web", role)
    response = await accounts.server.call("read", "ldap/creds/web")
    name = response.data["username"]

    def move():
        with administrator(accounts.samba) as admin:
            assert admin.modify_dn(f"CN={name},{USERS}", f"CN={name}", new_superior=f"CN=Computers,{BASE}")

    await asyncio.to_thread(move)
    await accounts.server.call("update", "sys/leases/revoke", {"lease_id": response.lease_id, "sync": True})
    assert name in accounts.server.core.problems.of_kind("ldap_leftover")["ldap/leftovers/web"].cause


async def test_a_library(accounts):
    await accounts.add("svc")
    await accounts("update", "library/ops", service_account_names=f"svc@{REALM}")
    checked_out = await accounts("update", "library/ops/check-out")
    assert await accounts.login(checked_out["service_account_name"], checked_out["password"])
    for _ in range(2):  # the previous password still works for an hour, as in Windows
        await accounts("update", "library/ops/check-in")
        assert (await accounts("update", "library/ops/check-out"))["password"] != checked_out["password"]
    assert not await accounts.login(checked_out["service_account_name"], checked_out["password"])


async def test_root_rotation(accounts):
    await accounts.add("other")
    for _ in range(2):
        await accounts("update", "rotate-root")
    assert not await accounts.login(MANAGER, PASSWORD)
    await accounts("update", "static-role/other", username="other", rotation_period="1h")


async def test_accounts_that_change_their_own_passwords(accounts):
    await accounts.add("own")
    call = accounts.server.call
    await call("update", "sys/mounts/own", {"type": "ldap"})
    settings = {"url": accounts.samba.tls_url, "certificate": accounts.samba.ca, "schema": "ad", "self_managed": True}
    await call("update", "own/config", settings)
    role = {"username": "own", "dn": f"CN=own,{USERS}", "password": "F1rst-password", "rotation_period": "1h"}
    with pytest.raises(CaveauError, match="constraintViolation"):
        await call("update", "own/static-role/own", role)
    await asyncio.to_thread(allow_changes_at_any_time, accounts.samba)
    await call("update", "own/rotate-role/own")
    creds = (await call("read", "own/static-cred/own")).data
    assert creds["password"] != "F1rst-password"
    assert await accounts.login(f"own@{REALM}", creds["password"])


async def test_passwords_need_tls(accounts):
    response = await accounts.configure(url=accounts.samba.url)
    assert "only over TLS" in response.warnings[0]
    with pytest.raises(InvalidRequest, match="only over TLS"):
        await accounts("update", "rotate-root")
    with pytest.raises(CaveauError, match="only over TLS"):
        await accounts("update", "static-role/x", username="x", rotation_period="1h")
    await accounts.configure(url=accounts.samba.url, starttls=True)
    await accounts.add("tls")
    await accounts("update", "static-role/x", username="tls", rotation_period="1h")


@pytest.fixture(scope="module")
def staff(samba):
    """The DN of a group. The user "inside" is a member of its subgroup, and "outside" is not."""
    group, subgroup = f"CN=staff,{USERS}", f"CN=night,{USERS}"
    for name in ("inside", "outside"):
        add_user(samba, name, PASSWORD, userPrincipalName=f"{name}@{REALM}")
    with administrator(samba) as admin:
        assert admin.add(subgroup, "group", {"member": f"CN=inside,{USERS}"})
        assert admin.add(group, "group", {"member": subgroup})
    return group


@pytest.mark.parametrize("mode", [{}, {"upndomain": REALM}], ids=["direct", "upndomain"])
@pytest.mark.parametrize("attribute", ["{{.UserAttr}}", "sAMAccountName"])
async def test_a_login_without_a_bind_account_must_match_userfilter(samba, staff, mode, attribute):
    server = await Server().start()
    await server.call("update", "sys/auth/ldap", {"type": "ldap"})
    userfilter = f"(&({attribute}={{{{.Username}}}})(memberOf:1.2.840.113556.1.4.1941:={staff}))"
    config = {"url": samba.tls_url, "certificate": samba.ca, "userdn": USERS, "userfilter": userfilter}
    await server.call("update", "auth/ldap/config", config | mode)
    await server.call("update", "auth/ldap/login/inside", {"password": PASSWORD}, "")
    with pytest.raises(InvalidRequest, match="failed to bind as user"):
        await server.call("update", "auth/ldap/login/outside", {"password": PASSWORD}, "")
    await server.seal()
