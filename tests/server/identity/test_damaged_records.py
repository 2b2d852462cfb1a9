"""A revocation goes ahead despite damaged records, and reports what it could not do."""

import json
from contextlib import asynccontextmanager
from functools import partial

import pytest
from caveau.common.errors import DamagedEntry, PermissionDenied
from caveau.tests.server.damage.test_damaged_entries import repair, verify
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.accounts import allow, log_in
from caveau.tests.server.identity.credentials import test_credentials
from caveau.tests.server.identity.credentials.test_credentials import ENTITY, FOR_EACH_USER, Event, User, works
from caveau.tests.server.identity.machines.test_routes import redeem, session

server, new_server = test_credentials.server, test_credentials.new_server


@asynccontextmanager
async def damaged(server, *parts):
    """Damage the entries whose keys contain one of ``parts``. Afterwards, put back those that remain damaged, as a
    repair with exact copies would, so that a test can tell a revoked credential from one that the damage denies."""
    intact = {key: value for key, value in server.store.copy().items() if any(part in key for part in parts)}
    assert all(any(part in key for key in intact) for part in parts)
    await server.seal()
    await server.store.commit(dict.fromkeys(intact, b"garbage"))
    await server.unseal()
    yield
    await server.seal()
    await server.store.commit({key: intact[key] for key in intact if await server.store.get(key) == b"garbage"})
    await server.unseal()
    await server.reap()


@pytest.fixture
async def bob(server):
    """A member of a group, with 2FA, a refresh token, and a session that his login has left with another entity."""
    bob = await User(server, "bob").add()
    bob.former = (await bob.admin("identity/entity"))["id"]
    for entity_id in (bob.id, bob.former):
        await bob.admin(f"{ENTITY}{entity_id}/sessions/revoke", all=True)  # which stores a generation
    await bob.admin(f"identity/entity-alias/id/{bob.alias}", canonical_id=bob.former)
    bob.former_session = await log_in(server, "bob")
    await bob.admin(f"identity/entity-alias/id/{bob.alias}", canonical_id=bob.id)
    bob.session = await log_in(server, "bob")
    bob.group = (await bob.admin("identity/group", name="kids", member_entity_ids=[bob.id, bob.former]))["id"]
    bob.refresh = (await bob.refresh_token())[0]
    await bob.passkey()
    await bob.second_factor()
    # A requirement for all members would end the refresh token, whose login had no second factor.
    rule = {"mfa_method_ids": server.method, "identity_group_ids": bob.group, "with_key_only": True}
    await bob.admin("identity/mfa/login-enforcement/kids", **rule)
    return bob


RECORDS = {
    "groups": ["identity/group/", "mfa/method/", "mfa/enforcement/", "refresh-grant/", "token/generation/"],
    "own records": ["entity-groups/", "former-login/", "mfa/totp/", "identity/passkey/", "refresh-session/"],
    "indexes": ["identity/alias-name/"],
}


@pytest.mark.parametrize("records", RECORDS)
@pytest.mark.parametrize("event", [Event.SESSIONS_REVOKED, Event.PASSWORD_RESET, Event.LOST_PHONE, Event.OFFBOARDED])
async def test_the_sessions_of_a_user_are_revoked(server, bob, event, records):
    factors = {value for key, value in server.store.copy().items() if "mfa/totp/" in key or "identity/passkey/" in key}
    async with damaged(server, *RECORDS[records]):
        await FOR_EACH_USER[event](bob)
    assert not any([await server.alive(bob.session), await server.alive(bob.former_session), await works(bob.refresh)])
    if event in (Event.LOST_PHONE, Event.OFFBOARDED):
        assert factors.isdisjoint(server.store.copy().values())
    if event is Event.OFFBOARDED:
        assert (await server.call("read", "identity/group/name/kids")).data["member_entity_ids"] == [bob.former]


@pytest.mark.parametrize("record", ["refresh-grant/", "refresh-session/", "token/generation/", "the token"])
async def test_a_token_is_revoked_with_its_refresh_token(server, bob, record):
    accessor = (await server.lookup(bob.session))["accessor"]
    async with damaged(server, record.replace("the token", f"token/id/{server.tenant.tokens.hash(bob.session)}")):
        await bob.admin("auth/token/revoke-accessor", accessor=accessor)
    assert not await server.alive(bob.session)
    assert not await works(bob.refresh)


async def test_a_damaged_token_is_not_reported_as_unknown(server, bob):
    accessor = (await server.lookup(bob.session))["accessor"]
    await damage(server, f"token/id/{server.tenant.tokens.hash(bob.session)}")
    with pytest.raises(DamagedEntry):
        await bob.admin(f"{ENTITY}{bob.id}/sessions/revoke", accessor=accessor)


async def test_a_damaged_session_does_not_outlive_a_password_change(server, bob):
    async with damaged(server, f"token/id/{server.tenant.tokens.hash(bob.session)}"):
        await FOR_EACH_USER[Event.PASSWORD_CHANGED](bob)
        await server.reap()
    assert not await server.alive(bob.session)


async def test_a_password_change_reports_the_sessions_that_it_may_have_missed(server, bob):
    path = "auth/userpass/users/bob/change-password"
    async with damaged(server, "former-login/"):
        response = await server.call("update", path, {"password": bob.password, "new_password": "new"})
    assert "former logins" in response.warnings[0]
    assert not await server.alive(bob.session)


async def test_a_password_change_reports_nothing_for_a_user_without_an_entity(server):
    await server.call("update", "auth/userpass/users/eve", {"password": "old"})
    body = {"password": "old", "new_password": "new"}
    assert not (await server.call("update", "auth/userpass/users/eve/change-password", body)).warnings


@pytest.mark.parametrize("record", ["identity/entity/", "identity/alias-name/"])
async def test_a_user_is_deleted_with_their_refresh_tokens(server, bob, record):
    async with damaged(server, record):
        await server.call("delete", "auth/userpass/users/bob")
    assert not [key for key in server.store.copy() if "refresh-grant/" in key]


async def test_a_user_is_deleted_even_if_their_entity_cannot_be_found(server, bob):
    async with damaged(server, "identity/alias-name/", "identity/entity/", "token/generation/"):
        await server.call("delete", "auth/userpass/users/bob")
    assert (await server.call("list", "auth/userpass/users")).data["keys"] == ["ann"]


@pytest.mark.parametrize(("operation", "data"), [("delete", {}), ("update", {"password": "new"})])
async def test_refresh_tokens_are_revoked_although_the_entity_and_its_index_are_damaged(server, bob, operation, data):
    async with damaged(server, "identity/alias-name/", f"identity/entity/{bob.id}"):
        await server.call(operation, "auth/userpass/users/bob", data)
    assert not await works(bob.refresh)
    assert not [key for key in server.store.copy() if "refresh-grant/" in key]


async def test_what_may_have_been_missed_is_reported(server, bob):
    await bob.join_code()
    async with damaged(server, f"identity/entity/{bob.former}", "issued-join-codes/"):
        assert "join codes" in (await server.call("update", ENTITY + bob.id, {"disabled": True})).warnings[0]
        assert "incomplete" in (await server.call("read", f"{ENTITY}{bob.id}/sessions")).warnings[0]
        report = await bob.admin(f"{ENTITY}{bob.id}/offboard")
    assert [item["kind"] for item in report["not_revoked"] if "damaged" in item["reason"]] == ["login", "join_codes"]
    assert not await server.alive(bob.former_session)


async def test_a_deleted_alias_keeps_reporting_its_damaged_former_login(server, bob):
    await bob.admin(f"identity/entity-alias/id/{bob.alias}", name="robert")
    target = (await bob.admin("identity/entity"))["id"]
    await bob.admin(f"identity/entity-alias/id/{bob.alias}", canonical_id=target)
    async with damaged(server, "former-login/"):
        await server.call("delete", f"identity/entity-alias/id/{bob.alias}")
        response = await server.call("update", f"{ENTITY}{target}/sessions/revoke", {"all": True})
    assert "former logins" in response.warnings[0]


async def test_damage_does_not_let_a_help_desk_remove_2fa(server, bob):
    await server.policy("desk", allow("identity/entity/*", "auth/token/revoke-accessor"))
    desk = await server.token(["desk"])
    async with damaged(server, "identity/group/", "token/generation/"):
        with pytest.raises(PermissionDenied, match="admin-destroy"):
            await server.call("delete", ENTITY + bob.id, token=desk)
        await server.call("update", f"{ENTITY}{bob.id}/offboard", token=desk)
    assert (await server.call("read", ENTITY + bob.id)).data["disabled"]
    assert [key for key in server.store.copy() if "mfa/totp/" in key]


async def test_an_entity_with_a_damaged_generation_is_deleted(server, bob):
    async with damaged(server, "token/generation/"):
        await server.call("delete", ENTITY + bob.id)
    assert not await works(bob.accepts(bob.session))


@pytest.mark.parametrize("action", ["remove", "join-code"])
@pytest.mark.parametrize("records", [["identity/group/", "mfa/method/", "/secret/"], ["entity-groups/", "/accessor/"]])
async def test_a_machine_is_revoked(server, bob, action, records):
    body = {"name": "nas", "address": "https://caveau.example"}
    machine = await server.call("update", "identity/machine", body)
    credential = await redeem(server, machine)
    token = await session(server, credential)
    await bob.admin("identity/group/name/kids", member_entity_ids=[machine.data["entity_id"]])
    async with damaged(server, *records):
        await bob.admin(f"identity/machine/nas/{action}", **({} if action == "remove" else body | {"revoke": True}))
    assert not await server.alive(token)
    assert not await works(partial(session, server, credential))


@pytest.mark.parametrize("revoke", [FOR_EACH_USER[Event.DISABLED], None], ids=["revocation", "repair"])
async def test_a_raft_join_token_does_not_outlive_the_record_of_its_issuer(server, bob, revoke):
    (use,) = await bob.raft_join_token()
    await damage(server, f"issued-by-{bob.id}")
    await (revoke(bob) if revoke else verify(server))
    await repair(server)
    assert not await works(use)


@pytest.mark.parametrize("record", ["core/quotas/", "lease/id/auth/userpass/login/bob/", "the token"])
async def test_an_auth_method_is_disabled(server, bob, record):
    await bob.admin("sys/quotas/rate-limit/all", rate=1000)
    async with damaged(server, record.replace("the token", f"token/id/{server.tenant.tokens.hash(bob.session)}")):
        await server.call("delete", "sys/auth/userpass")
    assert not await server.alive(bob.session)
    assert not [key for key in server.store.copy() if "lease/id/auth/userpass/" in key or "token/disabled/" in key]


async def test_a_damaged_lease_does_not_keep_the_others_valid(server, bob):
    for _ in range(20):
        await bob.lease()
    first, *_ = await server.keys_stored("namespaces/root/sys/lease/id/ssh/")
    await damage(server, first)
    with pytest.raises(DamagedEntry):
        await bob.admin("sys/leases/revoke-prefix/ssh")
    assert await server.keys_stored("namespaces/root/sys/lease/id/ssh/") == [first]


@pytest.mark.parametrize("link", ["token/parent/", "token/entity/", "lease/token/"])
async def test_discarding_a_link_does_not_exempt_anything_from_its_revocation(server, bob, link):
    uses = [bob.accepts(await server.token(by=bob.session)), bob.accepts(bob.session), *await bob.lease()]
    for key in await server.keys_stored(f"namespaces/root/sys/{link}"):
        await damage(server, key)
    await verify(server)
    assert set((await repair(server, discard=True)).values()) == {"repaired"}
    await FOR_EACH_USER[Event.SESSIONS_REVOKED](bob)
    await server.reap()
    assert not any([await works(use) for use in uses])


async def test_damage_does_not_let_a_help_desk_move_an_alias_away_from_2fa(server, bob):
    await server.policy("desk", allow("identity/entity-alias/*"))
    desk = await server.token(["desk"])
    async with damaged(server, "mfa/totp/"):
        with pytest.raises(DamagedEntry):
            await server.call("delete", f"identity/entity-alias/id/{bob.alias}", token=desk)
    assert (await server.call("read", ENTITY + bob.id)).data["aliases"]


async def test_a_damaged_index_does_not_lead_to_the_entity_of_another_user(server, bob):
    await bob.admin("auth/userpass/users/eve", password="never used")
    await bob.admin("identity/entity-alias", name="eve", mount_accessor=server.accessor, canonical_id=bob.former)
    async with damaged(server, "identity/alias-name/", f"identity/entity/{bob.former}"):
        await server.call("delete", "auth/userpass/users/eve")
    assert await works(bob.refresh)


async def help_desk_for(server, *tokens):
    """Return a token that may revoke only these sessions, and therefore cannot start a new generation."""
    accessors = json.dumps([(await server.lookup(token))["accessor"] for token in tokens])
    limit = f"allowed_parameters = {{ accessor = {accessors} }}"
    rule = f'path "auth/token/revoke-accessor" {{\n capabilities = ["update"]\n {limit}\n}}'
    await server.policy("desk", f"{allow('identity/entity/*')}\n{rule}")
    return await server.token(["desk"])


async def test_a_limited_help_desk_revokes_a_session_that_the_index_lacks(server):
    bob = await User(server, "bob").add()
    desk = await help_desk_for(server, bob.session)
    await server.tenant.store.change(dict.fromkeys(await server.keys_stored("namespaces/root/sys/token/entity/")))
    await server.call("update", f"{ENTITY}{bob.id}/sessions/revoke", {"all": True}, desk)
    assert not await server.alive(bob.session)


@pytest.mark.parametrize("is_indexed", [True, False])
async def test_a_limited_help_desk_is_told_that_a_damaged_session_remains(server, is_indexed):
    bob = await User(server, "bob").add()
    other = await log_in(server, "bob")
    desk = await help_desk_for(server, bob.session, other)
    if not is_indexed:
        await server.tenant.store.change(dict.fromkeys(await server.keys_stored("namespaces/root/sys/token/entity/")))
    await damage(server, f"token/id/{server.tenant.tokens.hash(bob.session)}")
    response = await server.call("update", f"{ENTITY}{bob.id}/sessions/revoke", {"all": True}, desk)
    assert "damaged token" in response.warnings[-1]
    assert not await server.alive(other)


@pytest.mark.parametrize(
    ("operation", "data"), [("update", {"member_entity_ids": []}), ("update", {"metadata": {"a": "b"}}), ("delete", {})]
)
async def test_only_an_mfa_administrator_changes_a_group_that_a_damaged_enforcement_may_target(
    server, bob, operation, data
):
    await server.policy("desk", allow("identity/group/*"))
    desk, path = await server.token(["desk"]), "identity/group/name/kids"
    async with damaged(server, "mfa/enforcement/"):
        with pytest.raises(DamagedEntry):
            await server.call(operation, path, data, desk)
        await server.call("update", path, {"member_entity_ids": [bob.id, bob.former], "policies": "default"}, desk)
        await server.call(operation, path, data)
