"""A webhook loses what its owner loses, and is revoked when the owner's account is recovered."""

import json
from dataclasses import replace

import pytest
from caveau.auth import userpass
from caveau.common.errors import PermissionDenied
from caveau.framework.trials import ADVICE_HEADER
from caveau.server.access.logins import logins
from caveau.server.events.webhooks import origin
from caveau.server.events.webhooks.authorization import Owners
from caveau.server.events.webhooks.webhook import Webhook
from caveau.server.events.webhooks.webhooks import stored_webhooks
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.events.webhooks.conftest import HOOK, wait_for_pending, write
from caveau.tests.server.identity.accounts import add_user, allow, log_in
from caveau.tests.server.interleaving import run_after
from caveau.tests.support.waiting import eventually

USER, ENTITY = "auth/userpass/users/ann", "identity/entity/id/"
STORED = "core/webhooks/config/root/chat"
RECOVERIES = ["reset-password", "lost-phone"]


@pytest.fixture
async def ann(server):
    """The entity of a user with the token policies ``a`` and ``b``, which allow the events of those secrets."""
    await server.policy("hooks", allow("sys/events/*") + 'path "auth/token/create*" { capabilities = ["update"] }')
    for name in "abc":
        rule = 'capabilities = ["list", "subscribe"] subscribe_event_types = ["*"]'
        await server.policy(name, f'path "kv-v2/data/{name}" {{ {rule} }}')
    return await add_user(server, "ann", token_policies="hooks,a,b")


async def create(server, receiver, token=None, path=HOOK, **more):
    settings = {"url": receiver.url, "event_types": "kv*", **more}
    return await server.call("update", path, settings, token or await log_in(server, "ann"))


async def received(server, receiver):
    """Write the secrets a, b and c, and return the names of those that the webhook reports."""
    await write(server, *"abc")
    await wait_for_pending(server, 0)
    return "".join(path[-1] for path in await receiver.paths(receiver.posted.qsize()))


async def restart_as_if_upgraded(server):
    """Restart with the webhook as release 0.3.0 has stored it."""
    stored = json.loads(await server.tenant.store.get(STORED))
    del stored["generations?"]
    for later in ("login?", "login_home?"):
        stored.pop(later, None)
    await server.tenant.store.change({STORED: json.dumps(stored).encode()})
    await server.seal()
    await server.unseal()


@pytest.mark.parametrize("kind", ["login", "batch login", "child", "batch child"])
async def test_a_webhook_follows_the_token_policies_of_its_user(server, receiver, ann, kind):
    await server.call("update", USER, {"token_type": "batch" if kind == "batch login" else "service"})
    token = await log_in(server, "ann")
    if "child" in kind:
        token = await server.token(by=await server.token(by=token), type="batch" if "batch" in kind else "service")
    await create(server, receiver, token)
    assert await received(server, receiver) == "ab"
    await server.call("update", USER, {"token_policies": "hooks,b,c"})
    assert await received(server, receiver) == "b"
    await create(server, receiver, token, take_over=True)  # the token itself keeps its policies
    assert await received(server, receiver) == "b"
    await create(server, receiver, take_over=True)
    assert await received(server, receiver) == "bc"


async def test_a_deny_policy_that_the_user_is_given_applies(server, receiver, ann):
    await create(server, receiver)
    await server.policy("not-a", 'path "kv-v2/data/a" { capabilities = ["deny"] }')
    await server.call("update", USER, {"token_policies": "hooks,a,b,not-a"})
    assert await received(server, receiver) == "b"


async def test_policies_from_a_token_role_are_kept_until_the_creator_is_recovered(server, receiver, ann):
    await server.call("update", "auth/token/roles/job", {"allowed_policies": "hooks,c", "allowed_entity_aliases": "*"})
    token = await server.token(by=await log_in(server, "ann"), at="auth/token/create/job", entity_alias="job")
    await create(server, receiver, token)
    assert await received(server, receiver) == "c"
    await server.call("update", f"{ENTITY}{ann}/lost-phone")
    await server.call("update", HOOK, {"enabled": True})
    assert await received(server, receiver) == ""


ROLE_PATH, ROLE = "auth/approle/role/app", {"role_id": "app", "token_policies": "hooks,a,b"}


@pytest.fixture
async def app(server, receiver, ann):
    """The login of an AppRole that owns the webhook."""
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await server.call("update", ROLE_PATH, ROLE)
    login = {"role_id": "app", "secret_id": (await server.call("update", f"{ROLE_PATH}/secret-id")).data["secret_id"]}
    auth = (await server.call("update", "auth/approle/login", login, "")).auth
    await create(server, receiver, auth["client_token"])
    return auth


async def alias_path(server, entity):
    return "identity/entity-alias/id/" + (await server.call("read", ENTITY + entity)).data["aliases"][0]["id"]


async def test_a_webhook_follows_its_approle(server, receiver, app):
    await server.call("update", ROLE_PATH, {"token_policies": "hooks,a"})
    assert await received(server, receiver) == "a"
    await server.call("delete", ROLE_PATH)
    await server.call("update", ROLE_PATH, ROLE)
    assert await received(server, receiver) == ""


async def test_a_webhook_survives_a_new_role_id_but_not_a_replaced_alias(server, receiver, app):
    alias = await alias_path(server, app["entity_id"])
    await server.call("update", f"{ROLE_PATH}/role-id", {"role_id": "rotated"})
    await server.call("update", alias, {"name": "rotated"})
    assert await received(server, receiver) == "ab"
    other = {"name": "other", "canonical_id": app["entity_id"]}
    other["mount_accessor"] = (await server.call("read", alias)).data["mount_accessor"]
    await server.call("delete", alias)
    await server.call("update", "identity/entity-alias", other)
    assert await received(server, receiver) == ""
    with pytest.raises(PermissionDenied):
        await create(server, receiver, app["client_token"], take_over=True)


async def test_a_session_from_before_a_rename_cannot_stop_the_webhook_with_a_new_url(server, receiver, app):
    await server.call("update", await alias_path(server, app["entity_id"]), {"name": "rotated"})
    with pytest.raises(PermissionDenied):
        await server.call("update", HOOK, {"url": receiver.url + "2"}, app["client_token"])
    assert await received(server, receiver) == "ab"


async def test_a_change_of_a_role_names_its_webhooks(server, app):
    async def advice(path, token=None, headers=None):
        headers = {ADVICE_HEADER: "true"} if headers is None else headers
        response = await server.call("update", path, {"token_ttl": 60}, token or server.root, headers=headers)
        return [warning.rpartition(": ")[2] for warning in response.warnings]

    await server.policy("roles", allow("auth/approle/*"))
    assert await advice(ROLE_PATH) == [HOOK]
    assert await advice(ROLE_PATH, await server.token(["roles"])) == ["1 that you may not manage"]
    assert await advice(ROLE_PATH, headers={}) == await advice(ROLE_PATH + "2") == []


async def test_a_webhook_is_listed_with_the_sessions_of_its_owner(server, app, ann):
    await server.call("update", "auth/token/revoke", {"token": app["client_token"]})
    listed = [(await server.call("read", f"{ENTITY}{id_}/sessions")).data for id_ in (app["entity_id"], ann)]
    assert [each["webhooks"] for each in listed] == [[HOOK], []]


@pytest.mark.parametrize("at", ["auth/token/create", "auth/token/create/job"])
async def test_a_recovery_revokes_the_webhooks_that_a_login_has_left_behind(server, receiver, ann, at):
    await server.call("update", "auth/token/roles/job", {"allowed_policies": "hooks,c"})  # These come from no login.
    await create(server, receiver, await server.token(by=await log_in(server, "ann"), at=at))
    alias, named = await alias_path(server, ann), (await server.call("update", "identity/entity")).data["id"]
    await server.call("update", alias, {"canonical_id": named})
    await server.call("update", f"{ENTITY}{named}/lost-phone")
    assert not (await server.call("read", HOOK)).data["enabled"]
    await server.call("update", alias, {"canonical_id": ann})
    await server.call("update", HOOK, {"enabled": True})
    assert await received(server, receiver) == ""
    await create(server, receiver, take_over=True)
    assert await received(server, receiver) == "ab"
    await server.call("delete", ENTITY + ann)
    assert not [key for key in await server.keys_stored() if f"generation/webhook/{ann}" in key]


@pytest.mark.parametrize("recovery", [*RECOVERIES, "offboard"])
async def test_recovering_the_next_user_of_a_name_spares_the_webhook_of_the_last(server, receiver, ann, recovery):
    await server.call("update", await alias_path(server, ann), {"name": "smith"})
    await server.call("update", "auth/userpass/users/smith", {"password": "secret", "token_policies": "hooks,a"})
    await create(server, receiver, await log_in(server, "smith", "secret"))
    successor = (await server.lookup(await log_in(server, "ann")))["entity_id"]
    await server.call("update", f"{ENTITY}{successor}/{recovery}")
    assert await received(server, receiver) == "a"


@pytest.mark.parametrize("is_owner", [False, True])
async def test_only_the_entity_of_a_renamed_and_moved_alias_revokes_its_webhook(server, app, is_owner):
    alias, entities = await alias_path(server, app["entity_id"]), []
    await server.call("update", alias, {"name": "rotated"})
    for _ in range(2):
        entities.append((await server.call("update", "identity/entity")).data["id"])
        await server.call("update", alias, {"canonical_id": entities[-1]})
    await server.call("update", f"{ENTITY}{entities[is_owner]}/lost-phone")
    assert (await server.call("read", HOOK)).data["enabled"] != is_owner


async def test_inferring_a_login_does_not_revive_a_revoked_webhook(server, ann):
    await server.call("update", "sys/auth/two", {"type": "userpass"})
    other = {"name": "bob", "mount_accessor": server.tenant.router["auth/two/"].entry.accessor}
    await server.call("update", "identity/entity-alias", other | {"canonical_id": ann})
    named = (await server.call("update", "identity/entity")).data["id"]
    await server.call("update", "identity/entity-alias", other | {"canonical_id": named})
    older = Webhook(policies=("a",), entity_id=ann)
    assert (await origin.with_inferred_login(server.tenant, older)).login
    await server.call("update", f"{ENTITY}{named}/lost-phone")
    assert await origin.is_revoked(server.tenant, await origin.with_inferred_login(server.tenant, older))


JWT = {"role_type": "jwt", "user_claim": "sub", "bound_subject": "ann"}
TEMPLATED = JWT | {"token_policies_template_claims": True, "token_policies": ["team-{{ .team }}", "new"]}
LDAP = {"url": "ldap://127.0.0.1:1", "token_policies": "all"}
MAPPED = {"users/Ann": {"policies": "own"}, "groups/x": {"policies": "team-a,other"}}


@pytest.mark.parametrize(
    ("method", "objects", "internal", "expected"),
    [
        ("jwt", {"role/r": JWT | {"token_policies": "new"}}, {"role": "r"}, {"new"}),
        ("jwt", {"role/r": TEMPLATED}, {"role": "r"}, {"new", "team-a"}),
        ("jwt", {}, {"role": "r"}, None),
        ("jwt", {}, {"cel_role": "r"}, None),
        ("cert", {}, {"name": "r"}, None),
        ("ldap", {"config": LDAP, **MAPPED}, {"username": "ANN"}, {"all", "own", "team-a"}),
        ("okta", {"config": {"org_name": "x"}, **MAPPED}, {"username": "ann"}, {"own", "team-a"}),
        (
            "radius",
            {"config": {"host": "127.0.0.1", "secret": "x"}, "users/ann": {"policies": "own"}},
            {"username": "ann"},
            {"own"},
        ),
    ],
)
async def test_an_auth_method_knows_the_policies_of_an_earlier_login(server, method, objects, internal, expected):
    await server.call("update", f"sys/auth/{method}", {"type": method})
    for path, data in objects.items():
        await server.call("update", f"auth/{method}/{path}", data)
    mount = server.tenant.router[f"auth/{method}/"]
    storage, account = PrefixView(server.tenant.store, mount.prefix), mount.engine.login_account(internal)
    policies = await mount.engine.account_policies(storage, account, ("team-a", "removed"))
    assert (policies and set(policies)) == expected


@pytest.mark.parametrize("removed", [USER, "sys/auth/userpass", "identity/entity-alias/id/{alias}"])
async def test_a_webhook_stops_with_the_login_of_its_owner(server, receiver, ann, removed):
    await server.call("update", ENTITY + ann, {"policies": "hooks,c"})
    await server.call("update", USER, {"token_type": "batch"})  # it survives all of these
    token = await log_in(server, "ann")
    await create(server, receiver, token)
    alias = (await server.call("read", ENTITY + ann)).data["aliases"][0]["id"]
    await server.call("delete", removed.format(alias=alias))
    assert await received(server, receiver) == ""
    assert "logged in is gone" in (await server.call("read", HOOK)).warnings[0]
    with pytest.raises(PermissionDenied):
        await create(server, receiver, token, take_over=True)


@pytest.mark.parametrize("recovery", RECOVERIES)
async def test_only_taking_over_resumes_a_revoked_webhook(server, receiver, ann, recovery):
    await create(server, receiver)
    await server.call("update", f"{ENTITY}{ann}/{recovery}")
    assert not json.loads(await server.tenant.store.get(STORED))["enabled"]  # for earlier releases
    response = await server.call("update", HOOK, {"enabled": True})
    assert "was revoked" in response.warnings[-1]
    assert await received(server, receiver) == ""
    await server.call("update", USER, {"password": "new"})
    await create(server, receiver, await log_in(server, "ann", "new"), take_over=True)
    assert await received(server, receiver) == "ab"


@pytest.mark.parametrize("merges_first", [False, True])
async def test_a_merge_does_not_defeat_a_revocation(server, receiver, ann, merges_first):
    await create(server, receiver)
    kim = (await server.call("update", "identity/entity", {"name": "kim"})).data["id"]
    if not merges_first:
        await server.call("update", f"{ENTITY}{ann}/lost-phone")
    await server.call("update", "identity/entity/merge", {"from_entity_ids": ann, "to_entity_id": kim})
    if merges_first:
        await server.call("update", f"{ENTITY}{kim}/lost-phone")
    await server.call("update", HOOK, {"enabled": True})
    assert await received(server, receiver) == ""
    await server.call("update", f"{ENTITY}{kim}/offboard")
    assert not [key for key in await server.keys_stored() if "generation/webhook" in key]


@pytest.mark.parametrize("recovery", [*RECOVERIES, "offboard"])
async def test_rewriting_a_webhook_does_not_delay_a_revocation(server, receiver, ann, monkeypatch, recovery):
    await create(server, receiver)
    tenant, attempts = server.tenant, []
    generations = tenant.identity.webhook_generations
    advance = generations.advance
    monkeypatch.setattr(generations, "advance", lambda *arguments: attempts.append(advance(*arguments)))

    async def rewrite(txn):
        webhooks = stored_webhooks(tenant.namespace)
        webhooks.put(txn, "chat", replace(await webhooks.get(txn, "chat"), filter='operation != "x"'))

    run_after(monkeypatch, tenant.identity.refresh_grants, "revoke", lambda: tenant.store.run(rewrite))
    await server.call("update", f"{ENTITY}{ann}/{recovery}")
    assert len(attempts) == 1
    assert await received(server, receiver) == ""


async def test_a_webhook_that_is_created_during_a_revocation_does_not_survive_it(server, receiver, ann, monkeypatch):
    token = await log_in(server, "ann")
    # The token has been accepted at this point, and the generation has not been read.
    run_after(monkeypatch, server.tenant, "acl", lambda: server.call("update", f"{ENTITY}{ann}/lost-phone"))
    with pytest.raises(PermissionDenied):
        await create(server, receiver, token)


async def test_an_upgrade_finds_the_user_of_a_webhook(server, receiver, ann):
    await create(server, receiver)
    await restart_as_if_upgraded(server)

    async def is_bound():
        return not (await server.call("read", HOOK)).warnings

    await eventually(is_bound)
    assert await received(server, receiver) == "ab"
    await server.call("update", USER, {"token_policies": "hooks,b,c"})
    assert await received(server, receiver) == "b"


async def test_an_older_webhook_of_unknown_origin_works_and_warns_until_it_is_revoked(server, receiver, ann):
    await server.call("update", "auth/token/roles/job", {"allowed_policies": "hooks,c"})
    await create(server, receiver, await server.token(by=await log_in(server, "ann"), at="auth/token/create/job"))
    await restart_as_if_upgraded(server)
    assert await received(server, receiver) == "c"
    assert "earlier release" in (await server.call("read", HOOK)).warnings[0]
    await server.call("update", f"{ENTITY}{ann}/lost-phone")
    await server.call("update", HOOK, {"enabled": True})
    assert await received(server, receiver) == ""


async def test_an_owner_without_event_types_is_warned(server, receiver, ann):
    assert len((await create(server, receiver)).warnings) == 1  # about TLS
    response = await create(server, receiver, await server.token(["hooks"]), take_over=True)
    assert "subscribe_event_types" in response.warnings[-1]


@pytest.mark.parametrize("has_userpass_alias", [False, True])
async def test_no_login_is_inferred_for_an_owner_with_another_alias(server, ann, has_userpass_alias):
    entity = ann if has_userpass_alias else (await server.call("update", "identity/entity", {"name": "job"})).data["id"]
    accessor = server.tenant.router["auth/token/"].entry.accessor
    await server.call(
        "update", "identity/entity-alias", {"name": "ann", "canonical_id": entity, "mount_accessor": accessor}
    )
    webhook = Webhook(policies=("a",), entity_id=entity)
    assert await origin.with_inferred_login(server.tenant, webhook) == webhook


async def test_a_login_without_an_entity_or_account_keeps_its_policies(server, ann):
    webhook = Webhook(policies=("a",), login=(server.tenant.router["auth/userpass/"].entry.accessor, "", ""))
    assert await origin.current_policies(server.tenant, webhook) == ("a",)


async def test_a_token_whose_parent_is_missing_cannot_own_a_webhook(server, receiver, ann, monkeypatch):
    with_caller = origin.with_caller_as_owner

    def as_orphan(tenant, req, webhook):
        return with_caller(tenant, replace(req, token=req.caller._replace(parent=tenant.tokens.hash("gone"))), webhook)

    monkeypatch.setattr(origin, "with_caller_as_owner", as_orphan)
    with pytest.raises(PermissionDenied):
        await create(server, receiver)


async def test_an_owner_in_a_deleted_namespace_is_not_described(server):
    assert await Owners(server.core.namespaces).describe(server.tenant.namespace, Webhook(home="gone1")) == {}


async def test_a_token_without_a_uid_creates_a_webhook_that_stops_with_its_user(server, receiver, ann, monkeypatch):
    """Releases before 0.3.0 issued such tokens."""
    login_response = userpass._login_response

    async def without_uid(*args):
        response = await login_response(*args)
        del response.auth.internal["uid"]
        return response

    monkeypatch.setattr(userpass, "_login_response", without_uid)
    server.clock.advance(1)  # the token must be younger than the user
    await create(server, receiver)
    assert await received(server, receiver) == "ab"
    await server.call("delete", USER)
    await server.call("update", USER, {"password": "another password", "token_policies": "hooks,a,b"})
    assert await received(server, receiver) == ""


async def test_a_plugin_overrides_login_account_as_in_release_0_3(server, receiver, ann, monkeypatch):
    method = type(server.tenant.router.get("auth/userpass/").engine)
    inherited = method.login_account
    monkeypatch.setattr(method, "login_account", lambda self, internal: inherited(self, internal))
    token = await log_in(server, "ann")
    await server.call("update", "auth/token/renew-self", {}, token)
    await create(server, receiver, token)
    assert await received(server, receiver) == "ab"


@pytest.mark.parametrize("method", ["userpass", "approle"])
async def test_the_webhook_of_an_older_batch_token_stops_with_its_account(server, receiver, ann, monkeypatch, method):
    monkeypatch.setattr(logins, "ACCOUNT", "unused?")  # Release 0.3.0 does not record the account.
    path, login, credentials = USER, "auth/userpass/login/ANN", {"password": "another password"}
    if method == "approle":
        await server.call("update", "sys/auth/approle", {"type": "approle"})
        path, login, credentials = "auth/approle/role/App", "auth/approle/login", {"role_id": "app"}
    settings = {"token_policies": "hooks,a,b", "token_type": "batch", **credentials}
    await server.call("update", path, settings)
    if method == "approle":
        response = await server.call("update", path + "/secret-id", {"metadata": '{"uid": "x", "role_name": "x"}'})
        credentials["secret_id"] = response.data["secret_id"]
    server.clock.advance(2)
    await create(server, receiver, (await server.call("update", login, credentials, "")).auth["client_token"])
    assert await received(server, receiver) == "ab"
    await server.call("delete", path)
    await server.call("update", path, settings)
    assert await received(server, receiver) == ""


async def test_an_adopted_entity_can_have_two_users_on_one_mount(server, receiver, ann):
    entities = server.tenant.identity.entities
    entity = await entities.get(server.tenant.store, ann)
    (alias,) = entity.aliases
    adopted = entity.with_alias(replace(alias, id="second", name="kim"))
    older = Webhook(policies=("a",), entity_id=ann)
    await server.call("update", "auth/userpass/users/kim", {"password": "secret", "token_policies": "a"})
    assert (await origin.with_inferred_login(server.tenant, older)).login
    await server.tenant.store.run(lambda txn: entities.save(txn, adopted, entity))
    assert await origin.with_inferred_login(server.tenant, older) == older
    await create(server, receiver)
    assert await received(server, receiver) == "ab"
    await server.call("delete", f"identity/entity-alias/id/{alias.id}")
    assert await received(server, receiver) == ""


async def test_a_batch_token_of_a_moved_auth_method_creates_no_webhook(server, receiver, ann):
    await server.call("update", USER, {"token_type": "batch"})
    token = await log_in(server, "ann")
    await server.call("update", "sys/remount", {"from": "auth/userpass", "to": "auth/moved"})
    with pytest.raises(PermissionDenied) as denied:
        await create(server, receiver, token)
    assert "disabled or moved" in denied.value.hint


async def test_a_webhook_with_the_policies_of_a_token_role_ends_with_its_account(server, receiver, ann):
    await server.call("update", "auth/token/roles/team", {"allowed_policies": "hooks,c", "allowed_entity_aliases": "*"})
    shared = await server.token(by=await log_in(server, "ann"), at="auth/token/create/team", entity_alias="team")
    await create(server, receiver, shared)
    await server.call("update", USER, {"token_policies": "hooks"})
    assert await received(server, receiver) == "c"
    await server.call("delete", USER)
    assert await received(server, receiver) == ""
