"""``identity/revocation-effects`` says what an event will do, and reveals no more than the caller may read."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.server.identity.accounts import add_user, allow, log_in


async def effects(server, event, entity="", token=None):
    return await server.call("read", f"identity/revocation-effects/{event}", {"entity_id": entity}, token)


async def caller(server, rules):
    await server.policy("caller", rules)
    return await server.token(["caller"])


async def remove_alias(server, entity):
    (alias,) = (await server.call("read", f"identity/entity/id/{entity}")).data["aliases"]
    await server.call("delete", f"identity/entity-alias/id/{alias['id']}")


async def test_disabling_revokes_the_certificates_of_a_machine_and_suspends_its_sessions(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "identity/machine", {"name": "nas", "address": "https://vault.example"})
    nas = (await server.call("read", "identity/machine/nas")).data["entity_id"]
    machine = (await effects(server, "disabled", nas)).data
    assert "TLS certificates" in machine["revoked"]
    assert "sessions" in set(machine["suspended"]) - set(machine["revoked"])
    assert "TLS certificates" not in (await effects(server, "disabled", await add_user(server, "ann"))).data["revoked"]


@pytest.mark.parametrize(
    ("rules", "has_alias", "remains"),
    [
        (allow("*"), True, False),
        (allow("*"), False, True),
        (allow("identity/*", "auth/token/revoke-accessor"), True, True),
    ],
)
async def test_the_remaining_logins_are_those_that_work_after_the_offboarding(server, rules, has_alias, remains):
    ann, token = await add_user(server, "ann"), await caller(server, rules)
    if not has_alias:
        await remove_alias(server, ann)
    predicted = (await effects(server, "offboarded", ann, token)).data["remaining_logins"]
    report = await server.call("update", f"identity/entity/id/{ann}/offboard", token=token)
    assert predicted == report.data["not_revoked"]
    assert [login["name"] for login in predicted] == ["ann at auth/userpass/"] * remains
    if remains:
        assert await log_in(server, "ann")


async def test_a_caller_learns_only_what_they_may_read(server):
    ann = await add_user(server, "ann")
    await remove_alias(server, ann)
    await server.call("delete", "auth/userpass/users/ann")
    assert (await effects(server, "offboarded", ann)).data["remaining_logins"] == []

    reader = await caller(server, f'path "identity/entity/id/{ann}" {{ capabilities = ["read"] }}')
    remaining = (await effects(server, "offboarded", ann, reader)).data["remaining_logins"]
    assert [login["name"] for login in remaining] == [""]
    stranger = await server.token(["default"])
    general = (await effects(server, "offboarded")).data
    assert [(await effects(server, "offboarded", id_, stranger)).data for id_ in (ann, "none")] == [general] * 2


async def test_a_reset_of_a_disabled_user_has_a_warning(server):
    ann = await add_user(server, "ann")
    assert not (await effects(server, "password_reset", ann)).warnings
    await server.call("update", f"identity/entity/id/{ann}", {"disabled": True})
    assert "is disabled" in (await effects(server, "password_reset", ann)).warnings[0]


async def test_deleting_a_userpass_account_concerns_no_certificates(server):
    path = "identity/revocation-effects/account_deleted"
    general, userpass = [(await server.call("read", path, {"auth_type": each})).data for each in ("", "userpass")]
    assert set(general["revoked"]) - set(userpass["revoked"]) == {"TLS certificates", "DNS names"}


async def test_an_unknown_event_is_rejected(server):
    with pytest.raises(InvalidRequest, match="offboarded"):
        await effects(server, "paused")
