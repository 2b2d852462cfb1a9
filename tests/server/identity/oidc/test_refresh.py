"""Refresh tokens: rotation, reuse detection, and everything that revokes them."""

import asyncio
from dataclasses import replace

import jwt
import pytest
from caveau.common.clock import FakeClock
from caveau.common.errors import InvalidRequest
from caveau.server.identity.credentials import credentials
from caveau.server.identity.store import refresh_grants
from caveau.tests.server.damaging import damage
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in
from caveau.tests.server.identity.oidc.conftest import CHALLENGE, VERIFIER, unverified_claims
from caveau.tests.support.tools import needs_cel
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

DAY = 86400
SETTINGS = {"key": "fast", "refresh_token_ttl": 30 * DAY, "standard_scopes": True}


@pytest.fixture
async def app(provider):
    await provider.add_login_alias(provider.id)
    await provider.register("wiki", client_id="wiki", **SETTINGS)
    return provider


@pytest.fixture
async def ann(app):
    """The provider with a userpass user, whose session expires after an hour."""
    app.id = await add_user(app.server, "ann", allow("auth/userpass/users/ann/change-password", "identity/self/*"))
    await app.server.call("update", "auth/userpass/users/ann", {"token_ttl": "1h"})
    app.ada = await log_in(app.server, "ann")
    return app


async def is_revoked(app, tokens):
    return (await app.refresh(tokens)).get("error") == "invalid_grant"


async def stored_grants(app):
    return await app.server.keys_stored("namespaces/root/identity/refresh-")


async def test_a_refresh_returns_new_tokens_with_current_claims(app):
    first = await app.tokens(scope="openid groups offline_access", nonce="n")
    await app.server.group("ops", member_entity_ids=[app.id])
    app.server.clock.advance(100)
    second = await app.refresh(first)
    before, after = unverified_claims(first["id_token"]), unverified_claims(second["id_token"])
    assert (before["groups"], after["groups"]) == (["dev"], ["dev", "ops"])
    assert all(after[name] == before[name] for name in ("iss", "sub", "aud", "auth_time", "sid"))
    assert after["iat"] == before["iat"] + 100
    assert "nonce" not in after
    assert second["scope"] == "openid groups"
    assert second["refresh_token"] != first["refresh_token"]
    assert (await app.userinfo(second["access_token"])).data["groups"] == ["dev", "ops"]
    stored = str(await app.server.plain())
    assert not any(part in stored for part in second["refresh_token"].split(".")[1:])


async def test_a_refresh_can_narrow_the_scopes_but_not_widen_them(app):
    narrow = await app.refresh(await app.tokens(scope="openid profile groups"), scope="openid email groups")
    assert narrow["scope"] == "openid groups"
    assert "name" not in unverified_claims(narrow["id_token"])
    assert (await app.refresh(narrow))["scope"] == "openid profile groups"


async def test_a_client_without_the_new_settings_gets_what_it_always_got(provider):
    await provider.server.write("entity/id/" + provider.id, metadata={"email": "ada@example.com"})
    response = await provider.authorize(scope="openid profile email groups offline_access")
    assert response.data.keys() == {"code", "state", "iss"}
    tokens = (await provider.exchange(response.data["code"])).data
    assert tokens.keys() == {"access_token", "expires_in", "id_token", "token_type"}
    assert sorted(unverified_claims(tokens["id_token"])) == [
        "at_hash",
        "aud",
        "c_hash",
        "exp",
        "iat",
        "iss",
        "namespace",
        "sub",
    ]
    assert (await provider.userinfo(tokens["access_token"])).data == {"sub": provider.id}
    assert (await provider.refresh({"refresh_token": "x"}))["error"] == "unsupported_grant_type"


@pytest.mark.parametrize("rotations", [1, 3])
async def test_reuse_revokes_all_tokens_of_that_login(app, rotations, caplog):
    other_login = await app.tokens()
    stolen = current = await app.tokens()
    for _ in range(rotations):
        current = await app.refresh(current)
    assert "reused a refresh token" not in caplog.text
    assert "already used" in (await app.refresh(stolen))["error_description"]
    assert "reused a refresh token" in caplog.text
    assert stolen["refresh_token"].rpartition(".")[2] not in caplog.text
    assert await is_revoked(app, current)
    assert (await app.userinfo(current["access_token"])).status == 401
    assert not await is_revoked(app, other_login)


async def test_only_one_of_two_concurrent_refreshes_succeeds(app):
    tokens = await app.tokens()
    results = await asyncio.gather(app.refresh(tokens), app.refresh(tokens))
    assert sorted(result.get("error", "") for result in results) == ["", "invalid_grant"]


async def test_within_the_reuse_interval_a_retry_gets_the_same_successor(app):
    await app.register("wiki", refresh_token_reuse_interval=10)
    first = await app.tokens()
    app.server.clock.advance(60)  # the interval counts from the refresh, not from the login
    second = await app.refresh(first)
    assert (await app.refresh(first))["refresh_token"] == second["refresh_token"]
    app.server.clock.advance(9)
    assert (await app.refresh(first))["refresh_token"] == second["refresh_token"]
    app.server.clock.advance(1)
    assert await is_revoked(app, first)
    assert await is_revoked(app, second)


async def test_the_lifetime_counts_from_the_login_and_follows_the_setting(app):
    tokens, other = await app.tokens(), await app.tokens()
    app.server.clock.advance(30 * DAY - 1)
    tokens = await app.refresh(tokens)
    await app.register("wiki", refresh_token_ttl=DAY)
    assert await is_revoked(app, other)
    await app.register("wiki", refresh_token_ttl=60 * DAY)
    assert await is_revoked(app, other)
    app.server.clock.advance(1)
    assert await is_revoked(app, tokens)


async def test_a_token_that_expired_by_a_time_in_doubt_works_after_the_correction(app, monkeypatch):
    tokens = await app.tokens()
    with monkeypatch.context() as patch:
        patch.setattr(FakeClock, "is_in_doubt", True)
        app.server.clock.step(31 * DAY)
        assert await is_revoked(app, tokens)
    app.server.clock.step(-31 * DAY)
    assert not await is_revoked(app, tokens)


async def test_a_token_is_bound_to_its_client_and_provider(app):
    tokens, wiki = await app.tokens(), app.client
    await app.server.write("oidc/provider/other", allowed_client_ids="*")
    assert (await app.refresh(tokens, provider="other"))["error"] == "invalid_grant"
    assert (await app.refresh(tokens, client_secret="wrong"))["error"] == "invalid_client"
    await app.register("chat", **SETTINGS)
    assert await is_revoked(app, tokens)
    app.client = wiki
    for text in ("x", tokens["refresh_token"].replace(app.id, "../" + app.id), "hvo_refresh_a." + "é" * 32 + ".a"):
        assert await is_revoked(app, {"refresh_token": text})
    assert not await is_revoked(app, tokens)


async def test_a_public_client_refreshes_without_a_secret(app):
    await app.register("spa", client_type="public", **SETTINGS)
    code = await app.code(code_challenge=CHALLENGE, code_challenge_method="S256")
    assert "id_token" in await app.refresh((await app.exchange(code, code_verifier=VERIFIER)).data)


async def test_a_recreated_client_inherits_nothing(app):
    tokens, code = await app.tokens(), await app.code()
    await app.server.call("delete", "identity/oidc/client/wiki")
    assert (await app.refresh(tokens))["error"] == "invalid_client"
    await app.register("wiki", client_id="wiki", **SETTINGS)
    assert await is_revoked(app, tokens)
    assert (await app.exchange(code)).data["error"] == "invalid_grant"
    assert (await app.userinfo(tokens["access_token"])).status == 403


async def test_using_a_code_twice_revokes_its_refresh_token(app):
    code = await app.code()
    tokens = (await app.exchange(code)).data
    assert (await app.exchange(code)).data["error"] == "invalid_grant"
    assert await is_revoked(app, tokens)


async def test_a_user_who_is_no_longer_assigned_cannot_refresh(app):
    await app.server.write("oidc/assignment/dev", group_ids=[app.group])
    await app.register("wiki", assignments="dev")
    tokens = await app.tokens()
    await app.server.write("group/id/" + app.group, member_entity_ids=[])
    assert await is_revoked(app, tokens)
    await app.server.write("group/id/" + app.group, member_entity_ids=[app.id])
    assert await is_revoked(app, tokens)


async def test_a_merge_revokes_the_tokens_of_the_merged_entity_only(app):
    target = await app.server.entity("target")
    alias = await app.add_login_alias(target)
    merged, kept = await app.tokens(), await app.tokens(token=await app.server.token_of(target))
    await app.server.write(
        "entity/merge", from_entity_ids=[app.id], to_entity_id=target, conflicting_alias_ids_to_keep=[alias]
    )
    assert await is_revoked(app, merged)
    assert not await is_revoked(app, kept)
    after_merge = await app.tokens()  # with the session of the merged entity
    await app.server.call("update", "auth/token/revoke-self", token=app.ada)
    assert await is_revoked(app, after_merge)


ENTITY = "identity/entity/id/{id}"
REVOCATIONS = {
    "disable": [("update", ENTITY, {"disabled": True}), ("update", ENTITY, {"disabled": False})],
    "delete entity": [("delete", ENTITY, {})],
    "offboard": [("update", f"{ENTITY}/offboard", {})],
    "reset password": [("update", f"{ENTITY}/reset-password", {})],
    "lost phone": [("update", f"{ENTITY}/lost-phone", {})],
    "revoke sessions": [("update", f"{ENTITY}/sessions/revoke", {"all": True})],
    "set password": [("update", "auth/userpass/users/Ann/password", {"password": "new"})],
    "rewrite user": [("update", "auth/userpass/users/ann", {"password": "new"})],
    "delete user": [("delete", "auth/userpass/users/ann", {})],
    "delete alias": [("delete", "identity/entity-alias/id/{alias}", {})],
    "disable auth method": [("delete", "sys/auth/userpass", {})],
}


@pytest.mark.parametrize("action", REVOCATIONS)
async def test_tokens_outlive_an_expired_session_until_an_administrator_acts(ann, action):
    tokens = await ann.tokens()
    ann.server.clock.advance(3601)
    await ann.server.reap()
    assert not await ann.server.alive(ann.ada)
    tokens = await ann.refresh(tokens)
    alias = (await ann.server.read(f"entity/id/{ann.id}"))["aliases"][0]["id"]
    for operation, path, data in REVOCATIONS[action]:
        await ann.server.call(operation, path.format(id=ann.id, alias=alias), data)
    assert await is_revoked(ann, tokens)
    assert (await ann.userinfo(tokens["access_token"])).status == 401
    assert not await stored_grants(ann)


async def test_revoking_a_session_revokes_its_tokens_and_codes(ann):
    phone = await log_in(ann.server, "ann")
    tokens, code, kept = await ann.tokens(token=phone), await ann.code(token=phone), await ann.tokens()
    await ann.server.call("update", "auth/token/revoke-self", token=phone)
    assert await is_revoked(ann, tokens)
    assert not await is_revoked(ann, kept)
    assert (await ann.exchange(code)).data["error"] == "invalid_grant"


async def test_changing_the_password_keeps_only_the_tokens_of_the_current_session(ann):
    other, current = await ann.tokens(token=await log_in(ann.server, "ann")), await ann.tokens()
    change = {"password": PASSWORD, "new_password": "another password"}
    await ann.server.call("update", "auth/userpass/users/ann/change-password", change, ann.ada)
    assert await is_revoked(ann, other)
    assert not await is_revoked(ann, current)


@pytest.mark.parametrize("token_type", ["service", "batch"])
@pytest.mark.parametrize("role", [{}, {"at": "auth/token/create/job", "entity_alias": "job"}])
@pytest.mark.parametrize("end", ["expiry", "logout", "deletion"])
async def test_an_application_has_no_access_after_the_child_token_that_authorized_it(ann, token_type, role, end):
    await ann.server.policy("ann", allow("auth/token/create*"))
    await ann.server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "job"})
    child = await ann.server.token(by=ann.ada, ttl="1m", type=token_type, **role)
    tokens, code = await ann.tokens(token=child), await ann.code(token=child)
    assert "refresh_token" not in tokens
    assert "sid" not in unverified_claims(tokens["id_token"])
    ann.server.clock.advance(59)
    assert "sub" in (await ann.userinfo(tokens["access_token"])).data
    if end == "expiry":
        ann.server.clock.advance(1)
    elif end == "deletion":
        await ann.server.call("delete", ENTITY.format(id=ann.id))
    else:
        await ann.server.call("update", "auth/token/revoke-self", token=ann.ada)
    assert (await ann.userinfo(tokens["access_token"])).status == 401
    assert (await ann.exchange(code)).status == 400


async def test_a_token_can_spend_its_last_use_on_an_authorization(ann):
    await ann.server.call("update", "auth/userpass/users/ann", {"token_num_uses": 1})
    tokens = await ann.tokens(token=await log_in(ann.server, "ann"))
    assert "refresh_token" not in tokens
    assert "sub" in (await ann.userinfo(tokens["access_token"])).data


async def test_an_access_token_without_a_refresh_token_outlives_its_login_until_it_is_revoked(ann):
    await ann.register("plain", key="fast")
    for _ in range(2):
        token = (await ann.tokens(token=await log_in(ann.server, "ann")))["access_token"]
        ann.server.clock.advance(3601)
        assert "sub" in (await ann.userinfo(token)).data
        await ann.server.write(f"entity/id/{ann.id}/sessions/revoke", all=True)
        assert (await ann.userinfo(token)).status == 401


@pytest.mark.parametrize("has_alias", [False, True])
async def test_a_refresh_token_that_an_earlier_release_gave_to_a_child_token_is_rejected(ann, has_alias):
    tokens, tenant = await ann.tokens(), ann.server.tenant
    accessor = tenant.router["auth/token/"].entry.accessor
    alias = await ann.server.write("entity-alias", name="job", mount_accessor=accessor, canonical_id=ann.id)
    (key,) = await ann.server.keys_stored("namespaces/root/identity/refresh-grant/")
    grant = refresh_grants.RefreshGrant.load(await tenant.store.get(key))
    await tenant.store.change({key: replace(grant, alias_id=alias["id"] if has_alias else "").dump()})
    assert await is_revoked(ann, tokens)
    assert not await ann.server.keys_stored(key.rpartition("/")[0] + "/")


@pytest.mark.parametrize("action", ["delete user", "delete alias"])
async def test_the_remaining_session_of_a_deleted_account_gets_no_refresh_token(ann, action):
    alias = (await ann.server.read(f"entity/id/{ann.id}"))["aliases"][0]["id"]
    ((operation, path, _),) = REVOCATIONS[action]
    await ann.server.policy("self", 'path "*" { capabilities = ["delete"] }')
    await ann.server.call("update", f"identity/entity/id/{ann.id}", {"policies": "self"})
    await ann.server.call(operation, path.format(alias=alias), token=ann.ada)
    tokens = await ann.tokens()
    assert "id_token" in tokens
    assert "refresh_token" not in tokens


async def userpass_login(server):
    path = "auth/method/users/bob"
    await server.call("update", path, {"password": PASSWORD})
    return path, "auth/method/login/bob", {"password": PASSWORD}


async def approle_login(server):
    path = "auth/method/role/bob"
    await server.call("update", path, {"role_id": "bob"})
    secret_id = (await server.call("update", f"{path}/secret-id")).data["secret_id"]
    return path, "auth/method/login", {"role_id": "bob", "secret_id": secret_id}


async def jwt_login(server, *, cel=False):
    key = ec.generate_private_key(ec.SECP256R1())
    public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    await server.call("update", "auth/method/config", {"jwt_validation_pubkeys": [public]})
    prefix, role = "auth/method/", {"role_type": "jwt", "user_claim": "sub", "bound_subject": "bob"}
    if cel:
        program = "pb.Auth{alias: logical.Alias{name: 'bob'}, lease_options: pb.LeaseOptions{renewable: true}}"
        prefix, role = "auth/method/cel/", {"cel_program": {"expression": program}}
    await server.call("update", f"{prefix}role/bob", role)
    token = jwt.encode({"sub": "bob", "exp": server.clock.time() + 60}, key, "ES256")
    return f"{prefix}role/bob", f"{prefix}login", {"role": "bob", "jwt": token}


LOGINS = [("userpass", userpass_login), ("approle", approle_login), ("jwt", jwt_login),
          pytest.param("jwt", lambda server: jwt_login(server, cel=True), marks=needs_cel)]  # fmt: skip


async def log_in_with(server, prepare):
    """Create a user or role, and return its path and a token."""
    path, login, body = await prepare(server)
    return path, (await server.call("update", login, body, "")).auth["client_token"]


async def delete_own_account(server, path, session):
    """Only the session that deletes a user or an AppRole outlives it."""
    await server.policy("self", f'path "{path}" {{ capabilities = ["delete"] }}')
    await server.call(
        "update", f"identity/entity/id/{(await server.lookup(session))['entity_id']}", {"policies": "self"}
    )
    await server.call("delete", path, token=session)


@pytest.mark.parametrize(("method", "prepare"), LOGINS)
async def test_a_refresh_token_does_not_outlive_its_user_or_role(app, method, prepare):
    await app.server.call("update", "sys/auth/method", {"type": method})
    path, session = await log_in_with(app.server, prepare)
    tokens = await app.tokens(token=session)
    await prepare(app.server)  # an update revokes nothing
    await app.server.call("update", "auth/token/renew-self", token=session)
    tokens = await app.refresh(tokens)
    await delete_own_account(app.server, path, session)
    assert (await app.userinfo(tokens["access_token"])).status == 401  # before a refresh notices the deletion
    assert await is_revoked(app, tokens)
    assert (await app.tokens(token=session)).keys() & {"id_token", "refresh_token"} == {"id_token"}


@pytest.mark.parametrize(("method", "prepare"), LOGINS[:2])
async def test_a_recreated_account_does_not_extend_the_sessions_of_the_deleted_one(app, method, prepare):
    await app.server.call("update", "sys/auth/method", {"type": method})
    path, old = await log_in_with(app.server, prepare)
    tokens = await app.tokens(token=old)
    await delete_own_account(app.server, path, old)
    _, new = await log_in_with(app.server, prepare)
    assert (await app.userinfo(tokens["access_token"])).status == 401
    assert await is_revoked(app, tokens)
    assert ["refresh_token" in await app.tokens(token=session) for session in (old, new)] == [False, True]
    await app.server.call("update", "auth/token/renew-self", token=new)
    with pytest.raises(InvalidRequest, match="has been deleted"):
        await app.server.call("update", "auth/token/renew-self", token=old)


@pytest.mark.parametrize("merge", [False, True])
async def test_a_session_gets_no_refresh_token_through_the_alias_of_another_account(ann, merge):
    bob = await add_user(ann.server, "bob")
    own, other = [(await ann.server.read(f"entity/id/{id_}"))["aliases"][0]["id"] for id_ in (ann.id, bob)]
    if merge:
        ids = {"from_entity_ids": [ann.id], "to_entity_id": bob, "conflicting_alias_ids_to_keep": [other]}
        await ann.server.write("entity/merge", **ids)
    else:
        await ann.server.call("delete", f"identity/entity-alias/id/{other}")
        await ann.server.write(f"entity-alias/id/{own}", name="bob")
    tokens = await ann.tokens()
    assert "id_token" in tokens
    assert "refresh_token" not in tokens
    assert "refresh_token" in await ann.tokens(token=await log_in(ann.server, "Bob"))


@pytest.mark.parametrize("path", ["auth/userpass/users/ann", "auth/userpass/users/ann/password"])
async def test_writing_the_same_password_again_revokes_nothing(ann, path):
    tokens = await ann.tokens()
    await ann.server.call("update", path, {"password": PASSWORD})
    assert "id_token" in await ann.refresh(tokens)


async def test_a_batch_token_gets_no_refresh_token(app):
    tokens = await app.tokens(token=await app.server.token_of(app.id, type_="batch"))
    assert "id_token" in tokens
    assert "refresh_token" not in tokens


async def test_the_least_recently_used_and_expired_grants_are_deleted(app, monkeypatch):
    monkeypatch.setattr(refresh_grants, "MAX_GRANTS_PER_ENTITY", 2)
    used, unused = await app.tokens(), await app.tokens()
    app.server.clock.advance(1)
    used = await app.refresh(used)
    await app.tokens()
    assert await is_revoked(app, unused)
    assert not await is_revoked(app, used)
    app.server.clock.advance(31 * DAY)
    await app.server.reap()
    await app.tokens(token=await app.server.token_of(app.id))
    assert len(await stored_grants(app)) == 2  # the new grant, and the entry of its session


async def test_overwriting_a_password_revokes_the_tokens_of_every_login_including_the_callers(ann):
    await ann.server.policy("ann", allow("auth/userpass/users/ann"))
    await ann.add_login_alias(ann.id)
    own, other = await ann.tokens(), await ann.tokens(token=await ann.server.token_of(ann.id))
    await ann.server.call("update", "auth/userpass/users/ann", {"password": "another"}, ann.ada)
    assert await is_revoked(ann, own)
    assert await is_revoked(ann, other)


async def test_an_access_token_of_an_earlier_release_stays_valid(provider):
    tenant = provider.server.tenant
    entry = await tenant.tokens.lookup(tenant.store, (await provider.tokens())["access_token"])
    meta = {name: entry.meta[name] for name in ("oidc_token_type", "client_id", "entity_id", "scopes")}
    token = await tenant.encode_batch_token(entry._replace(meta=meta))
    assert (await provider.userinfo(token)).data == {"sub": provider.id}


async def test_a_damaged_grant_does_not_keep_its_auth_method_from_being_disabled(ann):
    await ann.tokens()
    ann.server.clock.advance(3601)
    await ann.server.reap()
    (key,) = await stored_grants(ann)
    await damage(ann.server, key)
    await ann.server.call("delete", "sys/auth/userpass")
    await ann.server.call("update", "sys/auth/userpass", {"type": "userpass"})


async def test_credentials_that_are_not_valid_unicode_are_rejected(app):
    assert (await app.exchange(await app.code(), client_secret="\ud800")).data["error"] == "invalid_client"
    code = await app.code(code_challenge=CHALLENGE, code_challenge_method="S256")
    assert (await app.exchange(code, code_verifier="\ud800")).data["error"] == "invalid_grant"


async def test_other_extensions_do_not_turn_on_refresh_tokens(app):
    await app.register("wiki", refresh_token_ttl=0)
    assert (await app.tokens()).keys() == {"access_token", "expires_in", "id_token", "scope", "token_type"}


async def test_userinfo_names_the_cause_of_a_rejection(app):
    await app.server.write("oidc/provider/default", allowed_client_ids="wiki")
    token = (await app.tokens())["access_token"]
    assert (await app.userinfo(token)).data == {"sub": app.id}
    assert (await app.userinfo(token, "missing")).data["error"] == "invalid_request"
    await app.server.call("update", "auth/token/revoke-self", token=app.ada)
    assert (await app.userinfo(token)).data["error"] == "invalid_token"


async def test_a_refresh_needs_a_refresh_token(app):
    assert (await app.refresh({"refresh_token": None}))["error"] == "invalid_request"


async def test_a_refresh_token_of_an_earlier_release_works_until_its_user_is_disabled(ann, monkeypatch):
    tokens, store = await ann.tokens(), ann.server.tenant.store
    (key,) = await ann.server.keys_stored("namespaces/root/identity/refresh-grant/")
    await store.change({key: replace(refresh_grants.RefreshGrant.load(await store.get(key)), account=()).dump()})
    tokens = await ann.refresh(tokens)
    monkeypatch.setattr(credentials, "KINDS", ())  # that release revoked less
    await ann.server.write(f"entity/id/{ann.id}", disabled=True)
    assert await is_revoked(ann, tokens)


async def test_a_session_gets_no_refresh_token_while_its_auth_method_is_being_disabled(ann):
    code, tenant = await ann.code(), ann.server.tenant
    await tenant.store.run(lambda txn: tenant.mounts.disable(txn, "auth/userpass/"))
    assert (await ann.exchange(code)).data.keys() & {"id_token", "refresh_token"} == {"id_token"}


async def test_a_session_that_an_earlier_release_issued_to_a_new_user_gets_a_refresh_token(ann):
    ann.server.clock.advance(1)
    session, tenant = await log_in(ann.server, "ann"), ann.server.tenant
    entry = (await tenant.tokens.lookup(tenant.store, session))._replace(internal={"username": "ann"})
    await tenant.store.change({tenant.tokens.storage_key(entry.key): entry.dump()})
    assert "id_token" in await ann.refresh(await ann.tokens(token=session))


async def test_a_plugin_overrides_login_account_as_in_release_0_3(ann, monkeypatch):
    method = type(ann.server.tenant.router.get("auth/userpass/").engine)
    inherited = method.login_account
    monkeypatch.setattr(method, "login_account", lambda self, internal: inherited(self, internal))
    assert "id_token" in await ann.refresh(await ann.tokens())


async def test_an_access_token_stops_with_the_user_who_created_its_session(ann, monkeypatch):
    await ann.server.policy("ann", allow("auth/token/create*"))
    await ann.server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "job"})
    child = await ann.server.call("update", "auth/token/create/job", {"entity_alias": "job"}, ann.ada)
    access_token = (await ann.tokens(token=child.auth["client_token"]))["access_token"]
    assert "sub" in (await ann.userinfo(access_token)).data
    monkeypatch.setattr(credentials, "KINDS", ())  # as if the revocation had not reached the token yet
    await ann.server.write(f"entity/id/{ann.id}", disabled=True)
    assert (await ann.userinfo(access_token)).data["error"] == "invalid_token"
