"""Offboarding: what it revokes, what it reports, and which permissions the caller needs."""

import pytest
from caveau.auth import userpass
from caveau.common.errors import InvalidRequest, NotActive, NotFound, PermissionDenied, ServiceFailed, StorageDamaged
from caveau.engines.ssh import Ssh
from caveau.server.identity.credentials import sessions
from caveau.server.identity.users import offboarding
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in

ANN = allow("ssh/creds/*", "auth/token/create", "kv-v2/data/family/*", "sys/events/*", "team/*")
MINIMAL = allow("identity/entity/*", "auth/token/revoke-accessor")
WEBHOOK = {"url": "http://127.0.0.1:1/", "event_types": ["none/*"]}


@pytest.fixture
async def server():
    server = await Server().start(("kv-v2", "ssh"))
    await server.call("update", "ssh/roles/nas", {"key_type": "otp", "default_user": "ann", "cidr_list": "10.0.0.0/8"})
    for name in ("family/wifi", "family/private/diary", "bank", "work"):
        await server.call("update", f"kv-v2/data/{name}", {"data": {"password": "x"}})
    yield server
    await server.core.stop()


async def offboard(server, entity, rules=""):
    token = None
    if rules:
        await server.policy("caller", rules)
        token = await server.token(["caller"])
    return await server.call("update", f"identity/entity/id/{entity}/offboard", token=token)


def kinds(response):
    return [item["kind"] for item in response.data["not_revoked"]]


async def test_everything_is_revoked_when_the_response_arrives(server):
    await server.call("update", "sys/namespaces/team")
    ann = await add_user(server, "ann", ANN)
    await add_user(server, "bob", ANN)
    session, bob = await log_in(server, "Ann"), await log_in(server, "bob")
    child = await server.token(by=session)
    otps = [(await server.call("update", "ssh/creds/nas", {"ip": "10.0.0.7"}, by)).data for by in (session, child)]
    for path, owner in (("sys/events/webhooks/a", session), ("team/sys/events/webhooks/a", session),
                        ("sys/events/webhooks/b", bob)):  # fmt: skip
        await server.call("update", path, WEBHOOK, owner)

    report = (await offboard(server, ann)).data
    assert (report["revoked_sessions"], report["revoked_leases"], report["not_revoked"]) == (1, 2, [])
    assert "leftovers" not in report
    assert report["disabled_webhooks"] == ["sys/events/webhooks/a", "team/sys/events/webhooks/a"]
    assert [await server.alive(token) for token in (session, child, bob)] == [False, False, True]
    for otp in otps:
        with pytest.raises(InvalidRequest):
            await server.call("update", "ssh/verify", {"otp": otp["key"]}, "")
    enabled = [(await server.call("read", f"sys/events/webhooks/{name}")).data["enabled"] for name in "ab"]
    assert enabled == [False, True]
    for path in ("auth/userpass/users/ann", f"identity/entity/id/{ann}"):
        with pytest.raises(NotFound):
            await server.call("read", path)


@pytest.mark.parametrize("action", ["offboard", "reset-password", "delete", "logout", "own-password", "other-login"])
async def test_an_engine_learns_whether_the_holder_of_a_lease_has_lost_access(server, monkeypatch, action):
    async def revoke(engine, request, lease):
        received.append(lease.is_holder_revoked)
        engine.context.job("leftovers/nas", "database_leftover").fail("a session is open")

    ann, received = await add_user(server, "ann", allow("*")), []
    session, entity = await log_in(server, "ann"), f"identity/entity/id/{ann}"
    await server.call("update", "ssh/creds/nas", {"ip": "10.0.0.7"}, session)
    monkeypatch.setattr(Ssh, "revoke", revoke)
    monkeypatch.setattr(type(server.tenant.leases), "is_external", lambda *_: True)
    if action in ("own-password", "other-login"):  # The change spares the session that makes it.
        changer = session if action == "own-password" else await log_in(server, "ann")
        change = {"password": PASSWORD, "new_password": "new"}
        await server.call("update", "auth/userpass/users/ann/change-password", change, changer)
    elif action == "delete":
        await server.call("delete", entity)
    elif action != "logout":
        assert ("leftovers" in (await server.call("update", f"{entity}/{action}")).data) == (action == "offboard")
    await server.call("update", "auth/token/revoke", {"token": session})
    await server.reap()
    assert received == [action not in ("logout", "own-password", "other-login")]


async def test_a_lease_in_a_child_namespace_is_not_reported_as_revoked_while_it_works(server, monkeypatch):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/ssh", {"type": "ssh"})
    role = {"key_type": "otp", "default_user": "ann", "cidr_list": "10.0.0.0/8"}
    await server.call("update", "team/ssh/roles/nas", role)
    ann = await add_user(server, "ann", ANN)
    otp = await server.call("update", "team/ssh/creds/nas", {"ip": "10.0.0.7"}, await log_in(server, "ann"))

    async def fail(engine, request, lease):
        raise ServiceFailed("the host is down", temporary=True)

    monkeypatch.setattr(Ssh, "revoke", fail)
    report = (await offboard(server, ann)).data
    assert (report["revoked_leases"], [item["name"] for item in report["not_revoked"]]) == (0, [f"team/{otp.lease_id}"])
    assert "the host is down" in report["not_revoked"][0]["reason"]


@pytest.mark.parametrize("rules", ["", MINIMAL + allow("auth/userpass/*")])
async def test_a_lease_that_cannot_be_revoked_is_reported(server, monkeypatch, rules):
    ann = await add_user(server, "ann", ANN)
    lease = (await server.call("update", "ssh/creds/nas", {"ip": "10.0.0.7"}, await log_in(server, "ann"))).lease_id

    async def fail(request, lease):
        raise ServiceFailed("the host is down", temporary=True)

    monkeypatch.setattr(server.tenant.router["ssh/"].engine, "revoke", fail)
    (item,) = (await offboard(server, ann, rules)).data["not_revoked"]
    assert (item["kind"], item["name"]) == ("lease", "" if rules else lease)
    assert ("the host is down" in item["reason"]) == (not rules)
    monkeypatch.undo()
    server.clock.advance(60)
    await server.reap()
    with pytest.raises(InvalidRequest, match="invalid lease"):
        await server.call("update", "sys/leases/lookup", {"lease_id": lease})


async def test_readable_secrets_include_those_of_the_login_even_if_the_entity_is_disabled(server):
    await server.policy("bank", allow("kv-v2/data/bank"))
    ann = await add_user(server, "ann", ANN, token_policies=["bank"])
    await server.call("update", f"identity/entity/id/{ann}", {"disabled": True})
    secrets = (await offboard(server, ann)).data["readable_secrets"]
    assert secrets == ["kv-v2/bank", "kv-v2/family/private/diary", "kv-v2/family/wifi"]


async def test_the_caller_sees_only_names_that_they_may_list(server):
    ann = await add_user(server, "ann", ANN)
    rules = MINIMAL + allow("sys/internal/acl/who-can", "kv-v2/metadata/family/")
    assert (await offboard(server, ann, rules)).data["readable_secrets"] == ["kv-v2/family/wifi"]


async def test_steps_that_the_caller_lacks_permission_for_are_reported(server):
    ann = await add_user(server, "ann", ANN, token_type="batch")
    await server.call("update", "sys/events/webhooks/a", WEBHOOK, await log_in(server, "ann"))
    response = await offboard(server, ann, MINIMAL + allow("kv-v2/*"))
    assert kinds(response) == ["login", "batch_tokens"]
    assert response.data["disabled_webhooks"] == []  # the caller may not know its name
    assert not (await server.call("read", "sys/events/webhooks/a")).data["enabled"]
    assert response.data["readable_secrets"] == []
    assert "sys/internal/acl/who-can" in response.warnings[0]


async def test_batch_tokens_are_rejected(server):
    ann = await add_user(server, "ann", ANN, token_type="batch")
    token = await log_in(server, "ann")
    await offboard(server, ann)
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v2/data/family/wifi", token=token)


async def test_external_logins_and_applications_are_reported(server):
    ann = await add_user(server, "ann")
    await server.call("update", "sys/auth/ldap", {"type": "ldap"})
    accessor = (await server.call("read", "sys/auth")).data["ldap/"]["accessor"]
    await server.call("update", "identity/entity-alias", {"name": "a", "mount_accessor": accessor, "canonical_id": ann})
    await server.call("update", "identity/oidc/client/wiki", {"assignments": ["allow_all"]})
    await server.call("update", "identity/oidc/client/unassigned")
    remaining = (await offboard(server, ann)).data["not_revoked"]
    assert [(item["kind"], item["name"]) for item in remaining] == [
        ("oidc_client", "wiki"),
        ("login", "a at auth/ldap/"),
    ]


async def test_nothing_changes_without_permission_to_revoke_tokens(server):
    ann = await add_user(server, "ann")
    session = await log_in(server, "ann")
    with pytest.raises(PermissionDenied, match="revoke-accessor"):
        await offboard(server, ann, allow("identity/*", "auth/userpass/*"))
    assert await server.alive(session)
    assert await log_in(server, "ann")


async def test_a_user_cannot_offboard_themselves(server):
    ann = await add_user(server, "ann", allow("*"))
    with pytest.raises(InvalidRequest, match="yourself"):
        await server.call("update", f"identity/entity/id/{ann}/offboard", token=await log_in(server, "ann"))


async def test_offboarding_disables_webhooks_in_a_locked_namespace(server):
    for path in ("sys/namespaces/team", "team/sys/namespaces/locked"):
        await server.call("update", path)
    await server.call("update", "team/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "team/sys/policies/acl/all", {"policy": allow("*")})
    user = {"name": "ann", "password": "pw", "policies": ["all"]}
    ann = (await server.call("update", "team/identity/user", user)).data["entity_id"]
    session = (await server.call("update", "team/auth/userpass/login/ann", {"password": "pw"}, "")).auth["client_token"]
    for namespace in ("team/", "team/locked/"):
        await server.call("update", f"{namespace}sys/events/webhooks/a", WEBHOOK, session)
    await server.call("update", "team/sys/namespaces/api-lock/lock/locked")
    response = await server.call("update", f"team/identity/entity/id/{ann}/offboard")
    assert response.data["disabled_webhooks"] == ["sys/events/webhooks/a", "locked/sys/events/webhooks/a"]
    assert kinds(response) == []


async def test_the_report_names_the_webhooks_that_the_caller_may_disable(server):
    await server.call("update", "sys/namespaces/team")
    ann = await add_user(server, "ann", ANN)
    for namespace in ("", "team/"):
        await server.call("update", f"{namespace}sys/events/webhooks/a", WEBHOOK, await log_in(server, "ann"))
    rule = """path "team/sys/events/webhooks/a" {
      capabilities = ["update"]
      required_parameters = ["enabled"]
      allowed_parameters = { enabled = [false] }
    }"""
    assert (await offboard(server, ann, MINIMAL + rule)).data["disabled_webhooks"] == ["team/sys/events/webhooks/a"]


@pytest.mark.parametrize(
    ("leases", "parents", "is_complete"),
    [(2, [0, 0], True), (3, [], False), (0, [0, 0, 0], False), (0, [0, 1, 2], False)],
    ids=["at both limits", "many leases", "many children", "many descendants"],
)
async def test_the_report_says_if_it_omits_leases(server, monkeypatch, leases, parents, is_complete):
    monkeypatch.setattr(offboarding, "_MAX_LEASES", 2)
    monkeypatch.setattr(sessions, "_MAX_LEASE_OWNERS", 3)
    await server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "*"})
    ann = await add_user(server, "ann", ANN + allow("auth/token/create/job"), token_policies="ann")
    tokens = [await log_in(server, "ann")]
    for parent in parents:
        tokens.append(await server.token(by=tokens[parent], at="auth/token/create/job", entity_alias="job"))
    for _ in range(leases):
        await server.call("update", "ssh/creds/nas", {"ip": "10.0.0.7"}, tokens[0])
    response = await offboard(server, ann)
    assert (response.data["revoked_leases"], kinds(response)) == (min(leases, 2), [] if is_complete else ["lease"])


async def alias_path(server, entity):
    (alias,) = (await server.call("read", f"identity/entity/id/{entity}")).data["aliases"]
    return f"identity/entity-alias/id/{alias['id']}"


async def test_the_account_of_a_respelled_alias_is_deleted(server):
    mike = await add_user(server, "mike")
    await server.call("update", await alias_path(server, mike), {"name": "MI\N{KELVIN SIGN}E"})
    assert kinds(await offboard(server, mike)) == []
    with pytest.raises(InvalidRequest):
        await log_in(server, "mike")


@pytest.mark.parametrize("account", ["unused", "disabled mount", "deleted", "used again", "purged mount"])
async def test_a_former_login_is_reported_for_as_long_as_it_is_the_users_and_exists(account):
    server = await Server(keep_deleted_for=0 if account == "purged mount" else 3600).start()
    ann = await add_user(server, "ann")
    await server.call("delete", await alias_path(server, ann))
    if account == "used again":
        await log_in(server, "ann")
    elif account != "unused":
        await server.call("delete", "auth/userpass/users/ann" if account == "deleted" else "sys/auth/userpass")
    names = [item["name"] for item in (await offboard(server, ann)).data["not_revoked"]]
    assert names == ["ann at auth/userpass/"] * (account in ("unused", "disabled mount"))
    if account in ("unused", "used again"):  # It may be somebody else's, so it is never deleted.
        assert await log_in(server, "ann")
    await server.seal()


async def test_an_earlier_role_id_is_reported_only_while_a_role_has_it(server):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    reports = []
    for name in ("kept", "replaced"):
        role = {"role_id": name, "bind_secret_id": False, "bound_cidr_list": "0.0.0.0/0"}
        await server.call("update", f"auth/approle/role/{name}", role)
        login = await server.call("update", "auth/approle/login", {"role_id": name}, "", remote_address="10.0.0.1")
        await server.call("delete", await alias_path(server, login.auth["entity_id"]))
        if name == "replaced":
            await server.call("update", f"auth/approle/role/{name}/role-id", {"role_id": "another"})
        reports.append(kinds(await offboard(server, login.auth["entity_id"])))
    assert reports == [["login"], []]


@pytest.mark.parametrize("is_case_sensitive", [False, True])
async def test_a_role_is_reported_under_each_spelling_that_logs_in_to_the_entity(server, is_case_sensitive):
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", "sys/auth/approle/tune", {"case_sensitive_alias": is_case_sensitive})
    await server.call("update", "auth/approle/role/another", {"token_ttl": 60})
    await server.call("update", "auth/approle/role/web", {"role_id": "Web-Prod"})
    alias = {"name": "web-prod", "mount_accessor": (await server.call("read", "sys/auth/approle")).data["accessor"]}
    entity = (await server.call("update", "identity/entity-alias", alias)).data["canonical_id"]
    assert kinds(await offboard(server, entity)) == ([] if is_case_sensitive else ["login"])


async def damage(server, suffix):
    (key,) = [key for key in server.store.copy() if suffix in key]
    await server.store.commit({key: b"garbage"})
    server.tenant.store.cache.clear()


async def test_a_damaged_account_is_not_taken_for_a_missing_one(server):
    ann = await add_user(server, "ann")
    await damage(server, "/user/ann")
    assert kinds(await offboard(server, ann, MINIMAL)) == ["login"]


async def test_a_login_whose_disabled_mount_is_damaged_is_reported():
    server = await Server(keep_deleted_for=3600).start()
    ann = await add_user(server, "ann")
    await server.call("delete", "sys/auth/userpass")
    (deletion,) = (await server.call("list", "sys/deletions")).data["keys"]
    await damage(server, f"deletions/{deletion}")
    assert kinds(await offboard(server, ann)) == ["login"]
    await server.seal()


async def test_a_failed_lookup_for_the_report_does_not_prevent_the_offboarding(server):
    ann = await add_user(server, "ann")
    session = await log_in(server, "ann")
    await server.call("update", "identity/oidc/client/wiki", {"assignments": "allow_all"})
    await damage(server, "oidc/client/wiki")
    response = await offboard(server, ann)
    assert "could not determine the applications" in " ".join(response.warnings)
    assert not await server.alive(session)


async def test_an_offboarding_does_not_continue_on_a_node_that_has_lost_its_leadership(server, monkeypatch):
    async def fail(*_):
        raise NotActive

    ann = await add_user(server, "ann")
    monkeypatch.setattr(offboarding.Offboarding, "_oidc_client_sessions", fail)
    with pytest.raises(NotActive):
        await offboard(server, ann)
    assert await log_in(server, "ann")


async def test_a_mount_whose_record_is_damaged_keeps_its_2fa_requirement():
    server = await Server(keep_deleted_for=3600).start()
    ann = await add_user(server, "ann")
    await server.call("update", "sys/auth/other", {"type": "userpass"})
    mounts = (await server.call("read", "sys/auth")).data
    await server.call("update", "identity/mfa/require", {"mount_accessor": mounts["userpass/"]["accessor"]})
    await server.call("delete", "sys/auth/userpass")
    (deletion,) = (await server.call("list", "sys/deletions")).data["keys"]
    await damage(server, f"deletions/{deletion}")
    assert (await server.call("read", f"identity/mfa/status/{ann}")).data["required"]
    with pytest.raises(StorageDamaged):
        await server.call("update", "identity/mfa/require", {"mount_accessor": mounts["other/"]["accessor"]})
    await server.seal()


async def test_a_login_that_was_verified_before_a_revocation_is_denied(server, monkeypatch):
    async def verified_earlier(*arguments):
        response = await login_response(*arguments)
        response.auth.verified_time = verified_time
        return response

    ann, login_response = await add_user(server, "ann"), userpass._login_response
    monkeypatch.setattr(userpass, "_login_response", verified_earlier)
    verified_time = server.clock.time()
    server.clock.advance(1)
    assert await log_in(server, "ann")
    await server.call("update", f"identity/entity/id/{ann}/lost-phone")
    with pytest.raises(PermissionDenied, match="log in again"):
        await log_in(server, "ann")
    server.clock.advance(1)
    verified_time = server.clock.time()
    assert await log_in(server, "ann")
