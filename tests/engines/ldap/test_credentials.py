"""Tests for dynamic accounts, against a real directory."""

import asyncio
import base64

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, NotFound
from caveau.engines.ldap.directory import Directory
from caveau.framework.clients.ldap.connection import NoResponse
from caveau.tests.auth.directory import PEOPLE


@pytest.fixture
async def issue(accounts):
    """Return a function that reads credentials of the role ``team/web`` and returns the response."""
    role = {"creation_ldif": accounts.creation, "deletion_ldif": accounts.deletion}
    await accounts("update", "role/team/web", role, default_ttl="1h", max_ttl="3h")

    async def read(**fields):
        return await accounts.call("read", "creds/team/web", **fields)

    return read


async def test_account_is_deleted_when_its_lease_expires(accounts, issue):
    response = await issue()
    account = response.data
    assert account["username"].startswith("v_root_team_web_")
    assert account["distinguished_names"] == [accounts.dn(account["username"])]
    assert await accounts.login(account["username"], account["password"])
    await accounts.server.call("update", "sys/leases/renew", {"lease_id": response.lease_id})
    accounts.server.clock.advance(3601)
    await accounts.server.reap()
    assert await accounts.entries() == []


async def test_ldif_can_be_encoded_and_changed_in_part(accounts, issue):
    encoded = base64.b64encode(accounts.creation.encode()).decode()
    await accounts("update", "role/team/web", creation_ldif=encoded, default_ttl="2h")
    role = await accounts("read", "role/team/web")
    assert role == {
        "creation_ldif": accounts.creation, "deletion_ldif": accounts.deletion, "rollback_ldif": "",
        "username_template": "", "default_ttl": 7200, "max_ttl": 10800,
    }  # fmt: skip
    await accounts("update", "role/team/web", username_template="app-{{random 8}}")
    assert (await issue()).data["username"].startswith("app-")


async def test_a_group_of_the_account(accounts, issue):
    group = f"cn=devs,{accounts.place}"
    await accounts.add("first")
    change = "\ndn: " + group + "\nchangetype: modify\n{way}: member\nmember: uid={{{{.Username}}}}," + accounts.place
    creation = f"dn: {group}\nobjectClass: groupOfNames\ncn: devs\nmember: {accounts.dn('first')}\n"
    await accounts("update", "role/group", creation_ldif=creation, deletion_ldif=f"dn: {group}\nchangetype: delete")
    group_creds = await accounts.call("read", "creds/group")
    await accounts(
        "update", "role/team/web", creation_ldif=accounts.creation + change.format(way="add"),
        deletion_ldif=change.format(way="delete").lstrip() + "\n\n" + accounts.deletion,
    )  # fmt: skip
    response = await issue()
    assert response.data["distinguished_names"] == [accounts.dn(response.data["username"]), group]
    await accounts.end(group_creds.lease_id)  # simulates someone else deleting the group
    await accounts.end(response.lease_id)
    assert await accounts.entries() == ["first"]


async def test_partially_created_account_is_removed(accounts, issue):
    """The second change fails, so the first one is undone."""
    broken = accounts.creation + f"\ndn: cn=none,{accounts.place}\nchangetype: delete"
    await accounts("update", "role/team/web", creation_ldif=broken)
    with pytest.raises(CaveauError, match=r"delete of .* failed: noSuchObject"):
        await issue()
    await accounts.settled()
    assert await accounts.entries() == []


async def test_an_account_that_exists_already_is_left_alone(accounts, issue):
    await accounts.add("app")
    await accounts("update", "role/team/web", username_template="app")
    with pytest.raises(InvalidRequest, match="already exists"):
        await issue()
    await accounts.settled()
    assert await accounts.login("app", "first")


async def test_two_requests_for_the_same_name(accounts, issue):
    """The request that fails must not remove the account that the other one created."""
    await accounts("update", "role/team/web", username_template="app")
    responses = await asyncio.gather(issue(), issue(), return_exceptions=True)
    (created,) = (response for response in responses if not isinstance(response, Exception))
    await accounts.settled()
    assert await accounts.login("app", created.data["password"])


async def test_account_is_removed_if_the_response_is_lost(accounts, issue, monkeypatch):
    real = Directory.apply

    def lost(self, changes):
        real(self, changes)
        raise NoResponse("the connection was lost")

    monkeypatch.setattr(Directory, "apply", lost)
    with pytest.raises(CaveauError, match="did not respond"):
        await issue()
    await accounts.settled()
    assert await accounts.entries() == []


async def test_a_corrected_role_removes_accounts(accounts, issue):
    wrong = f"dn: {accounts.place}\nchangetype: delete"  # it has children
    response = await accounts.call("update", "role/team/web", deletion_ldif=wrong)
    assert "it would remain" in response.warnings[0]
    lease = (await issue()).lease_id
    with pytest.raises(CaveauError):
        await accounts.end(lease)
    await accounts("update", "role/team/web", deletion_ldif=accounts.deletion)
    await accounts.end(lease)
    assert await accounts.entries() == []


async def test_display_name_cannot_inject_into_the_dn(accounts, issue):
    call = accounts.server.call
    await accounts.server.policy("creds", 'path "ldap/creds/*" { capabilities = ["read"] }')
    await call("update", "sys/auth/ldap", {"type": "ldap"})
    await call("update", "auth/ldap/config", {"url": accounts.directory.url, "userdn": PEOPLE, "userattr": "uid"})
    await call("update", 'auth/ldap/users/o, "zoë" (*)', {"policies": "creds"})
    login = await call("update", 'auth/ldap/login/o, "zoë" (*)', {"password": "zoës"}, token="")
    response = await call("read", "ldap/creds/team/web", token=login.auth["client_token"])
    assert "," not in response.data["username"]
    assert await accounts.entries() == [response.data["username"]]


async def test_invalid_roles_are_rejected(accounts):
    good = {"creation_ldif": accounts.creation, "deletion_ldif": accounts.deletion}
    for settings, problem in (
        ({"creation_ldif": ""}, "missing creation_ldif"),
        ({"deletion_ldif": ""}, "missing deletion_ldif"),
        ({"rollback_ldif": "# nothing"}, "invalid rollback_ldif: it has no changes"),
        ({"creation_ldif": "x"}, "invalid creation_ldif: LDIF, line 1"),
        ({"username_template": "{{x}}"}, "unable to initialize username template"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await accounts("update", "role/x", {**good, **settings})
    with pytest.raises(NotFound):
        await accounts("read", "creds/x")


async def test_an_account_that_cannot_be_deleted_can_lose_its_password(accounts, issue):
    disable = accounts.deletion.replace("changetype: delete", "changetype: modify\ndelete: userPassword")
    await accounts("update", "role/team/web", deletion_ldif=f"{disable}\n{accounts.deletion}")
    response = await issue()
    await accounts.add(f"child,uid={response.data['username']}")
    with pytest.raises(CaveauError, match="notAllowedOnNonLeaf"):
        await accounts.end(response.lease_id)
    assert not await accounts.login(response.data["username"], response.data["password"])


@pytest.mark.parametrize("is_old_lease", [False, True])
async def test_a_wrong_dn_does_not_count_as_a_deletion(accounts, issue, monkeypatch, is_old_lease):
    await accounts("update", "role/team/web", deletion_ldif=accounts.deletion.replace("uid=", "cn="))
    with monkeypatch.context() as patch:
        if is_old_lease:
            patch.setattr("caveau.engines.ldap.credentials._created_dns", lambda changes: [])
        first, second = await issue(), await issue()
    with pytest.raises(InvalidRequest, match="still exists"):
        await accounts.end(first.lease_id)
    await accounts("update", "role/team/web", deletion_ldif=accounts.deletion)
    await accounts.end(first.lease_id)
    await accounts("delete", "role/team/web")
    with pytest.raises(InvalidRequest, match="still exists"):
        await accounts.end(second.lease_id)
    assert await accounts.entries() == [second.data["username"]]


async def test_a_modification_applies_although_a_part_of_it_finds_nothing(accounts, issue):
    lock = "modify\ndelete: userPassword\n-\ndelete: description\n-"
    await accounts("update", "role/team/web", deletion_ldif=accounts.deletion.replace("delete", lock))
    response = await issue()
    await accounts.end(response.lease_id)
    assert not await accounts.login(response.data["username"], response.data["password"])


async def test_deleting_a_password_that_the_directory_has_hashed_is_no_revocation(accounts, issue):
    lock = "modify\ndelete: userPassword\nuserPassword: {{.Password}}\n-"
    await accounts("update", "role/team/web", deletion_ldif=accounts.deletion.replace("delete", lock))
    response = await issue()
    dn = accounts.dn(response.data["username"])
    await asyncio.to_thread(accounts.directory.set_password, dn, response.data["password"])
    with pytest.raises(InvalidRequest, match="can still log in"):
        await accounts.end(response.lease_id)


def membership(operation, group, member):
    return f"dn: {group}\nchangetype: modify\n{operation}: member\nmember: {member}\n-\n\n"


async def test_a_missing_group_fails_the_revocation_unless_the_account_is_locked(accounts, issue):
    leave = membership("delete", f"cn=deleted,{accounts.place}", accounts.dn("{{.Username}}"))
    await accounts("update", "role/team/web", deletion_ldif=leave)
    response = await issue()
    with pytest.raises(InvalidRequest, match="still exists"):
        await accounts.end(response.lease_id)
    lock = accounts.deletion.replace("delete", "modify\ndelete: userPassword\n-")
    await accounts("update", "role/team/web", deletion_ldif=leave + lock)
    await accounts.end(response.lease_id)
    assert not await accounts.login(response.data["username"], response.data["password"])


async def test_a_wrong_member_does_not_count_as_the_end_of_a_membership(accounts, issue):
    group, ann = f"cn=admins,{accounts.place}", accounts.dn("ann")
    creation = f"dn: {group}\nobjectClass: groupOfNames\ncn: admins\nmember: {accounts.dn('first')}\n"
    await accounts("update", "role/group", creation_ldif=creation, deletion_ldif=f"dn: {group}\nchangetype: delete")
    await accounts("read", "creds/group")
    join, leave = membership("add", group, ann), membership("delete", group, ann)
    await accounts("update", "role/team/web", creation_ldif=join, deletion_ldif=leave.replace("uid=", "cn="))
    response = await issue()
    with pytest.raises(InvalidRequest, match="is still a member"):
        await accounts.end(response.lease_id)
    await accounts("update", "role/team/web", deletion_ldif=leave * 2)  # The second finds nothing, as after a crash.
    await accounts.end(response.lease_id)
    await issue()  # which fails for an existing member


@pytest.mark.parametrize("is_old_lease", [False, True])
async def test_a_mistyped_group_fails_the_revocation_of_an_account_that_is_only_modified(
    accounts, issue, monkeypatch, is_old_lease
):
    admins, staff, account = f"cn=admins,{accounts.place}", f"cn=staff,{accounts.place}", accounts.dn("{{.Username}}")
    leases = {}
    for group in (admins, staff):
        creation = f"dn: {group}\nobjectClass: groupOfNames\nmember: {accounts.dn('first')}\n"
        await accounts("update", "role/group", creation_ldif=creation, deletion_ldif=f"dn: {group}\nchangetype: delete")
        leases[group] = (await accounts.call("read", "creds/group")).lease_id
    join = f"{accounts.creation}\n\n{membership('add', admins, account)}{membership('add', staff, account)}"
    leave = membership("delete", admins, account)
    leave += accounts.deletion.replace("delete", "modify\nreplace: description\ndescription: expired\n-")
    await accounts("update", "role/team/web", creation_ldif=join, deletion_ldif=leave.replace("admins", "admin"))
    with monkeypatch.context() as patch:
        if is_old_lease:
            patch.setattr("caveau.engines.ldap.credentials._created_dns", lambda changes: [])
            patch.setattr("caveau.engines.ldap.credentials._added_members", lambda changes: [], raising=False)
        first, second = await issue(), await issue()
    with pytest.raises(InvalidRequest, match="is still a member of 'cn=admins"):
        await accounts.end(first.lease_id)
    await accounts("update", "role/team/web", deletion_ldif=leave)
    await accounts.end(first.lease_id)
    await accounts.end(leases[admins])
    await accounts.end(second.lease_id)  # One group was deleted, and the template keeps the other membership.
