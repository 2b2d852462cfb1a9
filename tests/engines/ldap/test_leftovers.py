"""A revocation that the directory has not confirmed is listed as a problem."""

import asyncio

import pytest
from caveau.common.errors import CaveauError
from caveau.tests.auth.directory import PEOPLE

from .test_credentials import membership


def leftovers(accounts):
    return {subject: each.cause for subject, each in accounts.server.core.problems.of_kind("ldap_leftover").items()}


async def issue(accounts, **settings):
    role = {"creation_ldif": accounts.creation, "deletion_ldif": accounts.deletion} | settings
    await accounts("update", "role/team/web", role)
    response = await accounts.call("read", "creds/team/web")
    return response.lease_id, response.data["username"]


async def as_administrator(accounts, operation, *arguments, **options):
    def work():
        with accounts.directory.admin() as admin:
            assert getattr(admin, operation)(*arguments, **options), admin.result

    await asyncio.to_thread(work)


async def add_group(accounts):
    group = f"cn=admins,{accounts.place}"
    await as_administrator(accounts, "add", group, "groupOfNames", {"member": accounts.dn("first")})
    return group


async def test_a_moved_account_is_listed_until_the_problem_is_dismissed(accounts):
    lease, name = await issue(accounts)
    await as_administrator(accounts, "modify_dn", accounts.dn(name), f"uid={name}", new_superior=PEOPLE)
    await accounts.end(lease)
    await as_administrator(accounts, "delete", f"uid={name},{PEOPLE}")
    for is_dismissed in (False, True):
        await accounts.server.seal()
        await accounts.server.unseal()
        if is_dismissed:
            assert not leftovers(accounts)
        else:
            cause = leftovers(accounts)["ldap/leftovers/team/web"]
            assert f"the delete record for {accounts.dn('{{.Username}}')!r}" in cause
            assert name in cause
        await accounts("delete", "leftovers/team/web")


@pytest.mark.parametrize("is_old_lease", [False, True])
@pytest.mark.parametrize("template", ["", r"a\2C(b)*{{random 8}}"])
async def test_an_ordinary_or_repeated_deletion_is_no_problem(accounts, monkeypatch, is_old_lease, template):
    group, account = await add_group(accounts), accounts.dn("{{.Username}}")
    creation = f"{accounts.creation}\n{membership('add', group, account)}"
    deletion = membership("delete", group, account) + accounts.deletion + "\n"
    if is_old_lease:
        real = type(engine := accounts.server.tenant.router["ldap/"].engine)._is_certainly_gone
        monkeypatch.setattr(engine, "_is_certainly_gone", lambda internal: real(engine, {**internal, "added": None}))
    for ldif in (deletion, deletion * 2):
        lease, _ = await issue(accounts, creation_ldif=creation, deletion_ldif=ldif, username_template=template)
        await accounts.end(lease)
    assert await accounts.entries() == []
    assert not leftovers(accounts)


@pytest.mark.parametrize("is_moved", [False, True])
async def test_an_entry_that_shares_only_part_of_a_multi_valued_name_is_another_account(accounts, is_moved):
    creation = (
        f"dn: sn=Shared+cn={{{{.Username}}}},{accounts.place}\nobjectClass: person\nsn: Shared\ncn: {{{{.Username}}}}\n"
    )
    deletion = creation.partition("\n")[0] + "\nchangetype: delete\n\n"
    await issue(accounts, creation_ldif=creation, deletion_ldif=deletion)
    lease, name = await issue(accounts, creation_ldif=creation, deletion_ldif=deletion)
    rdn = f"sn=Shared+cn={name}"
    if is_moved:
        await as_administrator(accounts, "add", f"{rdn},{PEOPLE}", "person", {"sn": "Shared", "cn": name})
    await as_administrator(accounts, "delete", f"{rdn},{accounts.place}")
    await accounts.end(lease)
    if is_moved:
        await as_administrator(accounts, "delete", f"{rdn},{PEOPLE}")
    assert bool(leftovers(accounts)) == is_moved


async def test_an_account_that_stays_is_listed_without_its_password(accounts):
    lock = accounts.deletion.replace("delete", "modify\ndelete: userPassword\nuserPassword: {{.Password}}\n-") + "\n"
    await accounts.end((await issue(accounts, deletion_ldif=lock))[0])
    assert not leftovers(accounts)
    lease, name = await issue(accounts, deletion_ldif=lock * 2)
    await accounts.end(lease)
    (cause,) = leftovers(accounts).values()
    assert cause.endswith(f"(delete: userPassword), so these accounts may keep access: {name}")


async def test_a_membership_in_a_renamed_group_is_listed_even_after_its_mount_is_disabled(accounts):
    group, ann = await add_group(accounts), accounts.dn("ann")
    join, leave = membership("add", group, ann), membership("delete", group, ann)
    await issue(accounts, creation_ldif=join, deletion_ldif=leave)
    await as_administrator(accounts, "modify_dn", group, "cn=owners")
    await accounts.server.call("delete", "sys/mounts/ldap")
    (entry,) = (await accounts.server.call("read", "sys/problems/abandoned-credentials")).data["credentials"]
    assert entry["reason"].endswith(f"may keep access: {ann}")


async def test_of_two_requests_for_one_membership_the_failed_one_removes_nothing(accounts):
    group, ann = await add_group(accounts), accounts.dn("ann")
    role = {"creation_ldif": membership("add", group, ann), "deletion_ldif": membership("delete", group, ann)}
    await accounts("update", "role/ann", role)
    results = await asyncio.gather(*(accounts.call("read", "creds/ann") for _ in range(2)), return_exceptions=True)
    assert sum(isinstance(result, CaveauError) for result in results) == 1
    await accounts.settled()
    with pytest.raises(CaveauError, match="already a member"):
        await accounts("read", "creds/ann")
