"""Sessions are found by entity: listing, revoking, password changes and "Lost phone"."""

import asyncio
import json
from types import SimpleNamespace

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.access.tokens.entry import TokenEntry
from caveau.server.identity.credentials import session_revocations, sessions
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in

SELF_SERVICE_RULES = allow("identity/self/sessions", "identity/self/sessions/revoke", "auth/token/create")
LEGACY_UI_RULES = """
path "sys/leases/lookup/auth/userpass/login/{{identity.entity.aliases.ACCESSOR.name}}/" { capabilities = ["list", "sudo"] }
path "sys/leases/revoke/auth/userpass/login/{{identity.entity.aliases.ACCESSOR.name}}/*" { capabilities = ["update"] }
"""  # noqa: E501
TOTP = "identity/mfa/method/totp"


@pytest.fixture
async def server():
    server = await Server().start()
    yield server
    await server.core.stop()


async def alive(server, *tokens):
    return [await server.alive(token) for token in tokens]


async def index_keys(server):
    return await server.keys_stored("namespaces/root/sys/token/entity/")


@pytest.mark.parametrize("rules", [SELF_SERVICE_RULES, LEGACY_UI_RULES])
async def test_users_list_and_revoke_their_own_sessions(server, rules):
    await add_user(server, "ann", rules)
    await add_user(server, "bob", rules)
    current, phone, laptop, bob = [await log_in(server, name) for name in ("ann", "Ann", "ANN", "bob")]
    listed = (await server.call("read", "identity/self/sessions", token=current)).data["sessions"]
    assert len(listed) == 3
    assert [session["accessor"] for session in listed if session["current"]] == [
        (await server.lookup(current))["accessor"]
    ]

    revoke = "identity/self/sessions/revoke"
    with pytest.raises(InvalidRequest, match="no session with this accessor"):
        await server.call("update", revoke, {"accessor": (await server.lookup(bob))["accessor"]}, current)
    with pytest.raises(InvalidRequest, match="either accessor or all"):
        await server.call("update", revoke, {}, current)
    await server.call("update", revoke, {"accessor": (await server.lookup(phone))["accessor"]}, current)
    assert await alive(server, current, phone, laptop, bob) == [True, False, True, True]
    assert (await server.call("update", revoke, {"all": True}, current)).data == {"revoked_sessions": 1}
    assert await alive(server, current, laptop, bob) == [True, False, True]
    assert len(await index_keys(server)) == 2


async def test_having_an_entity_is_not_enough(server):
    await add_user(server, "ann")
    token = await log_in(server, "ann")
    for op, path in (("read", "identity/self/sessions"), ("update", "identity/self/sessions/revoke")):
        with pytest.raises(PermissionDenied):
            await server.call(op, path, token=token)
    with pytest.raises(InvalidRequest, match="no entity"):
        await server.call("read", "identity/self/sessions")


async def test_child_tokens_belong_to_the_session_of_their_parent(server):
    await add_user(server, "ann", SELF_SERVICE_RULES)
    current, other = await log_in(server, "ann"), await log_in(server, "ann")
    child, other_child = await server.token(by=current), await server.token(by=other)
    assert (await server.call("read", "identity/self/sessions", token=child)).data["total"] == 2
    await server.call("update", "identity/self/sessions/revoke", {"all": True}, await server.token(by=child))
    assert await alive(server, current, child, other, other_child) == [True, True, False, False]


async def test_tokens_of_earlier_releases_and_of_merged_entities_are_found(server):
    ann, bob = await add_user(server, "ann"), await add_user(server, "bob")
    tokens = [await log_in(server, "ann"), await log_in(server, "bob")]
    await server.tenant.store.change(dict.fromkeys(await index_keys(server)))
    assert not await index_keys(server)
    await server.seal()
    await server.unseal()
    tokens.append(await log_in(server, "bob"))
    alias = (await server.call("read", f"identity/entity/id/{ann}")).data["aliases"][0]["id"]
    merge = {"from_entity_ids": [bob], "to_entity_id": ann, "conflicting_alias_ids_to_keep": [alias]}
    await server.call("update", "identity/entity/merge", merge)
    await server.call("update", f"identity/entity/id/{ann}/sessions/revoke", {"all": True})
    assert await alive(server, *tokens) == [False] * 3


async def test_more_sessions_than_fit_into_one_transaction(server, monkeypatch):
    monkeypatch.setattr(session_revocations, "_BATCH_SIZE", 2)
    ann = await add_user(server, "ann")
    tokens = [await log_in(server, "ann") for _ in range(5)]
    await server.call("update", f"identity/entity/id/{ann}/sessions/revoke", {"all": True})
    assert await alive(server, *tokens) == [False] * 5


async def test_administrators_need_the_permissions_of_the_token_routes(server):
    ann = await add_user(server, "ann")
    token, path = await log_in(server, "ann"), f"identity/entity/id/{ann}/sessions"
    await server.policy("identity", allow("identity/*"))
    await server.policy("tokens", allow("auth/token/*"))
    limited, full = await server.token(["identity"]), await server.token(["identity", "tokens"])
    with pytest.raises(PermissionDenied, match="auth/token/accessors"):
        await server.call("read", path, token=limited)
    for operation in (f"{path}/revoke", f"identity/entity/id/{ann}/lost-phone"):
        with pytest.raises(PermissionDenied, match="auth/token/revoke-accessor"):
            await server.call("update", operation, {"all": True}, limited)
    assert (await server.call("read", path, token=full)).data["total"] == 1
    await server.call("update", f"{path}/revoke", {"all": True}, full)
    assert not await server.alive(token)


@pytest.mark.parametrize("keep", [False, True])
async def test_changing_the_password_revokes_the_other_sessions(server, keep):
    await add_user(server, "ann", allow("auth/userpass/users/ann/change-password"))
    current, other = await log_in(server, "ann"), await log_in(server, "Ann")
    data = {"password": PASSWORD, "new_password": "another", **({"keep_sessions": True} if keep else {})}
    await server.call("update", "auth/userpass/users/ann/change-password", data, current)
    assert await alive(server, current, other) == [True, keep]


@pytest.mark.parametrize(
    ("rules", "path", "data", "survives"),
    [
        (SELF_SERVICE_RULES, "identity/self/sessions/revoke", {"all": True}, False),
        (LEGACY_UI_RULES, "identity/self/sessions/revoke", {"all": True}, True),
        (allow("auth/*"), "auth/userpass/users/ann/change-password", {"password": PASSWORD, "new_password": "a"}, True),
    ],
    ids=["all sessions", "own-login policy", "password change"],
)
async def test_authority_over_a_password_login_does_not_reach_other_auth_methods(server, rules, path, data, survives):
    ann = await add_user(server, "ann", rules)
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "auth/approle/role/job", {"role_id": "job"})
    accessor = (await server.call("read", "sys/auth")).data["approle/"]["accessor"]
    await server.call(
        "update", "identity/entity-alias", {"name": "job", "mount_accessor": accessor, "canonical_id": ann}
    )
    login = (await server.call("update", "auth/approle/role/job/secret-id")).data | {"role_id": "job"}
    job = (await server.call("update", "auth/approle/login", login, "")).auth
    current, other = await log_in(server, "ann"), await log_in(server, "ann")
    if rules is LEGACY_UI_RULES:
        assert (await server.call("read", "identity/self/sessions", token=current)).data["total"] == 2
        with pytest.raises(InvalidRequest, match="no session with this accessor"):
            await server.call("update", path, {"accessor": job["accessor"]}, current)
    await server.call("update", path, data, current)
    assert await alive(server, current, other, job["client_token"]) == [True, False, survives]


@pytest.mark.parametrize("path", ["auth/userpass/users/ann", "auth/userpass/users/ann/password"])
async def test_vault_compatible_password_updates_revoke_nothing(server, path):
    await add_user(server, "ann")
    token = await log_in(server, "ann")
    await server.call("update", path, {"password": "another"})
    assert await server.alive(token)


@pytest.mark.parametrize("optional", [True, False])
async def test_lost_phone(server, optional):
    ann = await add_user(server, "ann")
    phone = await log_in(server, "ann")
    method = (await server.call("update", TOTP, {"issuer": "test", "qr_size": 0})).data["method_id"]
    old = (await server.call("update", f"{TOTP}/admin-generate", {"method_id": method, "entity_id": ann})).data["url"]
    rule = {"mfa_method_ids": [method], "auth_method_types": ["userpass"], "with_key_only": optional}
    await server.call("update", "identity/mfa/login-enforcement/all", rule)
    pending = (await server.call("update", "auth/userpass/login/ann", {"password": PASSWORD}, "")).auth

    result = (await server.call("update", f"identity/entity/id/{ann}/lost-phone")).data
    assert not await server.alive(phone)
    assert [key["url"] != old for key in result["new_keys"]] == ([] if optional else [True])
    assert bool(await log_in(server, "ann")) == optional
    validation = {"mfa_request_id": pending["mfa_requirement"]["mfa_request_id"], "mfa_payload": {method: ["123456"]}}
    with pytest.raises(InvalidRequest, match="invalid request ID"):
        await server.call("update", "sys/mfa/validate", validation, "")


async def test_sessions_in_a_namespace(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "team/auth/userpass/users/ann", {"password": PASSWORD})
    auth = (await server.call("update", "team/auth/userpass/login/ann", {"password": PASSWORD}, "")).auth
    await server.call("update", f"team/identity/entity/id/{auth['entity_id']}/sessions/revoke", {"all": True})
    assert not await server.alive(auth["client_token"])


async def test_sessions_are_listed_newest_first_until_they_expire(server):
    ann = await add_user(server, "ann", token_ttl=60)
    accessors = []
    for _ in range(5):
        accessors.insert(0, (await server.lookup(await log_in(server, "ann")))["accessor"])
        server.clock.advance(15)
    server.clock.advance(-15)
    listed = (await server.call("read", f"identity/entity/id/{ann}/sessions")).data["sessions"]
    assert [session["accessor"] for session in listed] == accessors[:4]


async def test_a_session_that_never_expires_is_listed(server):
    ann = await add_user(server, "ann")
    entry = TokenEntry(path="auth/userpass/login/ann", entity_id=ann)
    await server.tenant.store.run(lambda txn: server.tenant.tokens.create(txn, entry))
    assert (await server.call("read", f"identity/entity/id/{ann}/sessions")).data["total"] == 1


async def test_a_rule_on_the_accessor_limits_which_sessions_an_administrator_can_revoke(server):
    ann = await add_user(server, "ann")
    tokens = [await log_in(server, "ann") for _ in range(2)]
    allowed, other = [(await server.lookup(token))["accessor"] for token in tokens]
    token, path = await limited_administrator(server, tokens[0]), f"identity/entity/id/{ann}/sessions/revoke"
    with pytest.raises(PermissionDenied):
        await server.call("update", path, {"accessor": other}, token)
    assert (await server.call("update", path, {"accessor": allowed}, token)).data == {"revoked_sessions": 1}


@pytest.mark.parametrize("by_accessor", [False, True])
async def test_a_large_token_tree_is_deleted_when_the_response_arrives(server, by_accessor):
    ann = await add_user(server, "ann", SELF_SERVICE_RULES)
    session = await log_in(server, "ann")
    for _ in range(200):
        await server.token(by=session)
    data = {"accessor": (await server.lookup(session))["accessor"]} if by_accessor else {"all": True}
    await server.call("update", f"identity/entity/id/{ann}/sessions/revoke", data)
    assert not server.tenant.tokens.is_revoking
    assert not await index_keys(server)


async def limited_administrator(server, *tokens):
    """Return a token that may revoke only the accessors of these tokens."""
    accessors = json.dumps([(await server.lookup(token))["accessor"] for token in tokens])
    rule = f'capabilities = ["update"]\nallowed_parameters = {{ accessor = {accessors} }}'
    await server.policy("limited", allow("identity/*") + f'path "auth/token/revoke-accessor" {{\n{rule}\n}}')
    return await server.token(["limited"])


async def test_revoking_all_sessions_needs_the_permission_for_each_accessor(server):
    path = f"identity/entity/id/{await add_user(server, 'ann', SELF_SERVICE_RULES)}/sessions/revoke"
    spared = await log_in(server, "ann")
    await server.call("update", "identity/self/sessions/revoke", {"all": True}, spared)
    tokens = [spared, await log_in(server, "ann")]
    for token in tokens:
        with pytest.raises(PermissionDenied):
            await server.call("update", path, {"all": True}, await limited_administrator(server, token))
    await server.call("update", path, {"all": True}, await limited_administrator(server, *tokens))
    assert await alive(server, *tokens) == [False, False]


@pytest.mark.parametrize("count", [2, 3])
async def test_a_warning_says_that_not_all_sessions_were_counted(server, monkeypatch, count):
    monkeypatch.setattr(sessions, "MAX_EXAMINED_TOKENS", 2)
    ann = await add_user(server, "ann")
    for _ in range(count):
        await log_in(server, "ann")
    response = await server.call("update", f"identity/entity/id/{ann}/sessions/revoke", {"all": True})
    assert (response.data["revoked_sessions"], len(response.warnings)) == (2, count - 2)


async def test_a_denied_revocation_logs_no_session_as_revoked(server, tmp_path):
    ann, log = await add_user(server, "ann"), tmp_path / "log"
    tokens = [await log_in(server, "ann") for _ in range(2)]
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    for allowed in tokens:
        administrator = await limited_administrator(server, allowed)
        with pytest.raises(PermissionDenied):
            await server.call("update", f"identity/entity/id/{ann}/sessions/revoke", {"all": True}, administrator)
    entries = map(json.loads, (await asyncio.to_thread(log.read_text)).splitlines())
    subrequests = [entry for entry in entries if entry["request"]["path"] == "auth/token/revoke-accessor"]
    assert [bool(entry.get("error")) for entry in subrequests if entry["type"] == "response"] == [True, True]


async def test_logging_many_sessions_does_not_cost_the_response(server):
    ann, connection = await add_user(server, "ann"), SimpleNamespace(has_no_limit=False, disconnected=False)
    for _ in range(2):
        await log_in(server, "ann")
    await server.call("update", f"identity/entity/id/{ann}/sessions/revoke", {"all": True}, connection=connection)
    assert connection.has_no_limit


@pytest.mark.parametrize("kind", ["counted", "uncounted", "batch"])
async def test_the_audit_log_has_a_subrequest_for_each_session(server, monkeypatch, tmp_path, kind):
    monkeypatch.setattr(sessions, "MAX_EXAMINED_TOKENS", 0 if kind == "uncounted" else 2)
    ann = await add_user(server, "ann", token_type="batch" if kind == "batch" else "service")
    accessors = [(await server.lookup(await log_in(server, "ann")))["accessor"] for _ in range(2)]
    log = tmp_path / "log"
    options = {"file_path": str(log), "log_raw": "true"}
    await server.call("update", "sys/audit/file", {"type": "file", "options": options})
    await server.call("update", f"identity/entity/id/{ann}/sessions/revoke", {"all": True})
    entries = map(json.loads, (await asyncio.to_thread(log.read_text)).splitlines())
    subrequests = [entry for entry in entries if entry["request"]["path"] == "auth/token/revoke-accessor"]
    logged = {entry["request"]["data"]["accessor"] for entry in subrequests}
    assert logged == ({*accessors} if kind == "counted" else {"*"})
    response = subrequests[-1]
    assert (response["response"]["data"], response["response"].get("warnings")) == ({}, None)


async def test_a_session_can_be_the_child_of_another_entitys_token(server):
    await server.policy("job", allow("identity/self/*", "auth/token/create/job"))
    await server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "*"})
    chain = [server.root]
    for alias in ("build", "deploy", "build"):
        chain.append(await server.token(["job"], by=chain[-1], at="auth/token/create/job", entity_alias=alias))
    path = "identity/self/sessions/revoke"
    await server.call("update", path, {"all": True}, chain[-1])
    assert all(await alive(server, *chain))
    await server.call("update", path, {"accessor": (await server.lookup(chain[-1]))["accessor"]}, chain[1])
    assert await alive(server, *chain) == [True, True, True, False]


async def test_a_session_can_be_revoked_while_a_wrong_clock_shows_it_as_expired():
    server = await Server(notices_jumps=True).start()
    try:
        ann = await add_user(server, "ann", token_ttl="1h")
        revoked, other = await log_in(server, "ann"), await log_in(server, "ann")
        accessor = (await server.lookup(revoked))["accessor"]
        server.clock.step(86400)
        await server.call("update", f"identity/entity/id/{ann}/sessions/revoke", {"accessor": accessor})
        server.clock.step(-86400)
        assert await alive(server, revoked, other) == [False, True]
    finally:
        await server.core.stop()


async def test_a_spared_batch_token_in_a_namespace_needs_the_permission_for_any_accessor(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "team/sys/policies/acl/own", {"policy": SELF_SERVICE_RULES})
    user = {"password": PASSWORD, "token_type": "batch", "token_policies": "own"}
    await server.call("update", "team/auth/userpass/users/ann", user)
    auth = (await server.call("update", "team/auth/userpass/login/ann", {"password": PASSWORD}, "")).auth
    await server.call("update", "team/identity/self/sessions/revoke", {"all": True}, auth["client_token"])
    path = f"team/identity/entity/id/{auth['entity_id']}/sessions/revoke"
    await server.policy("desk", allow(path))
    assert (await server.call("update", path, {"all": True}, await server.token(["desk"]))).warnings
    assert await server.alive(auth["client_token"])


@pytest.mark.parametrize(("role_id", "error"), [("job", InvalidRequest), ("JOB", PermissionDenied)])
async def test_deleting_an_approle_discards_only_the_pending_logins_with_its_exact_role_id(server, role_id, error):
    await server.call("update", "sys/auth/approle", {"type": "approle", "config": {"case_sensitive_alias": True}})
    for number, name in enumerate(("job", "JOB")):
        await server.call("update", f"auth/approle/role/{number}", {"role_id": name})
    login = (await server.call("update", "auth/approle/role/0/secret-id")).data | {"role_id": "job"}
    entity = (await server.call("update", "auth/approle/login", login, "")).auth["entity_id"]
    method = (await server.call("update", TOTP, {"issuer": "test", "qr_size": 0})).data["method_id"]
    await server.call("update", f"{TOTP}/admin-generate", {"method_id": method, "entity_id": entity})
    rule = {"mfa_method_ids": [method], "auth_method_types": ["approle"]}
    await server.call("update", "identity/mfa/login-enforcement/all", rule)
    pending = (await server.call("update", "auth/approle/login", login, "")).auth["mfa_requirement"]
    await server.call("delete", f"auth/approle/role/{int(role_id.isupper())}")
    validation = {"mfa_request_id": pending["mfa_request_id"], "mfa_payload": {method: ["wrong!"]}}
    with pytest.raises(error):  # a login that still waits rejects only the code
        await server.call("update", "sys/mfa/validate", validation, "")
