"""A webhook receives the events that its owner may see, regardless of who changes it."""

import pytest
from caveau.common.errors import PermissionDenied
from caveau.tests.server.apply.applying import ApplyHarness
from caveau.tests.server.events.webhooks.conftest import HOOK, wait_for_pending, write

SUBSCRIBE = 'path "sys/events/subscribe/*" { capabilities = ["read"] }'
HOOKS = 'path "sys/events/webhooks/*" { capabilities = ["create", "read", "update"] }'


def subscribe_rule(folder):
    """Return a policy rule that allows subscribing to events in ``folder``."""
    return f'path "kv-v2/data/{folder}/*" {{ capabilities = ["list", "subscribe"] subscribe_event_types = ["*"] }}'


@pytest.fixture
async def users(server):
    """Return the server with policies for users who may write webhooks. ``ann`` sees events in ``ann/``, and so on."""
    for name in ("ann", "bob"):
        await server.policy(name, f"{SUBSCRIBE} {HOOKS} {subscribe_rule(name)}")
    managing = HOOKS.replace('"read"', '"read", "sudo"')
    await server.policy("admin", f"{SUBSCRIBE} {managing} {subscribe_rule('admin')}")
    return server


async def create_webhook(server, receiver, *policies, **entity):
    """Create the webhook with a token that has these policies, and return this token."""
    token = await server.token(list(policies))
    response = await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv-v2/data-*"}, token)
    assert response.data["owner"]["policies"] == tuple(sorted(("default", *policies)))
    return token


async def create_user(server, name, *policies):
    """Create a userpass user and log in. Return the entity ID, and a function that logs in again."""
    if server.tenant.router.get("auth/userpass/") is None:
        await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    user = {"password": "battery-staple", "token_policies": ",".join(policies)}
    await server.call("update", f"auth/userpass/users/{name}", user)

    async def login():
        response = await server.call("update", f"auth/userpass/login/{name}", {"password": "battery-staple"}, "")
        return response.auth["client_token"], response.auth["entity_id"]

    return (await login())[1], login


async def owner(server, token=None, **options):
    return (await server.call("read", HOOK, None, token, **options)).data["owner"]


@pytest.mark.parametrize(
    "change",
    [
        {"enabled": True},
        {"event_types": "*"},
        {"filter": 'data_path != "x"'},
        {"namespaces": "*"},
        {"secret": ""},
        {"take_over": False},
        {"url": "other"},
    ],
)
async def test_a_change_does_not_grant_the_permissions_of_the_caller(users, receiver, change):
    await create_webhook(users, receiver, "ann")
    if "url" in change:
        change = {"url": receiver.url.replace("events", "other")}
    for token in (None, await users.token(["admin"])):
        response = await users.call("update", HOOK, change, token)
        assert response.data["owner"]["policies"] == ("ann", "default")
        await write(users, "admin/a", "a", "ann/a")
        assert await receiver.paths(1) == ["kv-v2/data/ann/a"]
    assert receiver.posted.empty()


async def test_take_over_makes_the_caller_the_owner(users, receiver):
    await create_webhook(users, receiver, "ann")
    bob = await users.token(["bob"])
    response = await users.call("update", HOOK, {"take_over": True}, bob)
    assert response.data["owner"]["policies"] == ("bob", "default")
    assert await owner(users) == response.data["owner"]
    await write(users, "ann/a", "bob/a")
    assert await receiver.paths(1) == ["kv-v2/data/bob/a"]
    await users.policy("blind", HOOKS)
    with pytest.raises(PermissionDenied) as denial:
        await users.call("update", HOOK, {"take_over": True}, await users.token(["blind"]))
    assert "sys/events/subscribe/kv-v2/data-*" in denial.value.hint
    assert (await owner(users))["policies"] == ("bob", "default")


async def test_others_cannot_have_the_events_of_the_owner_sent_to_themselves(users, receiver):
    ann = await create_webhook(users, receiver, "ann")
    bob = await users.token(["bob"])
    for change in ({"url": "http://127.0.0.1:1/"}, {"event_types": "*"}, {"filter": ""}, {"secret": ""}):
        if change == {"filter": ""}:
            await users.call("update", HOOK, {"filter": 'operation != "x"'}, ann)
        with pytest.raises(PermissionDenied) as denial:
            await users.call("update", HOOK, change, bob)
        assert "take_over=true" in denial.value.hint
    await users.call("update", HOOK, {"enabled": False, "url": receiver.url}, bob)  # The URL is unchanged.
    await users.call("update", HOOK, {"enabled": True}, bob)
    # This token has the same permissions as the owner.
    await users.call("update", HOOK, {"filter": ""}, await users.token(["ann"]))
    await write(users, "ann/a")
    assert await receiver.paths(1) == ["kv-v2/data/ann/a"]


async def test_a_token_with_fewer_policies_cannot_act_as_the_owner(users, receiver):
    _, login = await create_user(users, "ann", "ann", "bob")
    token, _ = await login()
    await users.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, token)
    await users.policy("child", 'path "auth/token/create" { capabilities = ["update"] }')
    await users.call("update", "auth/userpass/users/ann", {"token_policies": "ann,bob,child"})
    child = await users.token(["bob"], by=(await login())[0])
    with pytest.raises(PermissionDenied):
        await users.call("update", HOOK, {"url": "http://127.0.0.1:1/"}, child)
    await users.call("update", HOOK, {"filter": 'operation != "x"'}, token)


async def test_the_webhook_of_a_disabled_or_deleted_entity_gets_nothing(users, receiver):
    id_, login = await create_user(users, "ann", "ann")
    await users.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, (await login())[0])
    owner_info = await owner(users)
    assert (owner_info["entity_id"], owner_info["namespace"]) == (id_, "")
    assert owner_info["entity_name"].startswith("entity_")
    await users.call("update", f"identity/entity/id/{id_}", {"disabled": True})
    await write(users, "ann/a")
    await wait_for_pending(users, 0)
    await users.call("update", f"identity/entity/id/{id_}", {"disabled": False})
    await write(users, "ann/b")
    assert await receiver.paths(1) == ["kv-v2/data/ann/b"]
    await users.call("delete", f"identity/entity/id/{id_}")
    await write(users, "ann/c")
    await wait_for_pending(users, 0)
    hook = await users.call("read", HOOK)
    assert "owner is disabled or no longer exists" in hook.warnings[0]
    assert hook.data["owner"]["entity_id"] == id_
    response = await users.call("update", HOOK, {"enabled": True})
    assert "take_over=true" in response.warnings[-1]
    await write(users, "ann/d")
    await wait_for_pending(users, 0)
    assert receiver.posted.empty()


async def test_groups_count_as_long_as_the_owner_is_a_member(users, receiver):
    id_, login = await create_user(users, "ann", "ann")
    await users.call("update", "identity/group/name/team", {"policies": "bob", "member_entity_ids": id_})
    await users.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, (await login())[0])
    await write(users, "bob/a")
    assert await receiver.paths(1) == ["kv-v2/data/bob/a"]
    await users.call("update", "identity/group/name/team", {"member_entity_ids": ""})
    await write(users, "bob/b", "ann/a")
    assert await receiver.paths(1) == ["kv-v2/data/ann/a"]


async def test_ownership_follows_an_entity_merge(users, receiver):
    ann, login = await create_user(users, "ann", "ann")
    await users.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, (await login())[0])
    kim = (await users.call("update", "identity/entity", {"name": "kim"})).data["id"]
    await users.call("update", "identity/entity/merge", {"from_entity_ids": ann, "to_entity_id": kim})
    assert (await owner(users))["entity_name"] == "kim"
    await users.call("update", HOOK, {"filter": 'operation != "x"'}, (await login())[0])
    await write(users, "ann/a")
    assert await receiver.paths(1) == ["kv-v2/data/ann/a"]


async def test_a_webhook_outlives_a_batch_token(users, receiver):
    token = await users.token(["ann"], type="batch", ttl="1m")
    await users.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, token)
    users.clock.advance(120)
    assert not await users.alive(token)
    await write(users, "ann/a", "a")
    assert await receiver.paths(1) == ["kv-v2/data/ann/a"]


async def test_administrators_of_a_namespace_see_only_where_an_owner_above_comes_from(server, receiver):
    await server.call("update", "sys/namespaces/a")
    await server.call("update", "sys/mounts/kv-v2", {"type": "kv-v2"}, namespace="a/")
    await server.call("update", HOOK, {"url": receiver.url, "event_types": "kv*"}, namespace="a/")
    assert await owner(server, namespace="a/") == {"namespace": ""}
    rules = f"{SUBSCRIBE} {HOOKS} {subscribe_rule('ann')}"
    await server.call("update", "sys/policies/acl/ann", {"policy": rules}, namespace="a/")
    created = await server.call("update", "auth/token/create", {"policies": ["ann"]}, namespace="a/")
    await server.call("update", HOOK, {"take_over": True}, created.auth["client_token"], namespace="a/")
    owner_info = await owner(server, namespace="a/")
    assert (owner_info["namespace"], owner_info["policies"]) == ("a/", ("ann", "default"))
    await write(server, "a", "ann/a", namespace="a/")
    assert await receiver.paths(1) == ["kv-v2/data/ann/a"]


async def test_files_do_not_change_the_owner_unless_they_say_so(users, receiver, tmp_path):
    token = await create_webhook(users, receiver, "ann")
    secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
    file = f"{HOOK}: {{url: {receiver.url}, event_types: [kv*], secret: {secret}}}"
    home = ApplyHarness(users, tmp_path)  # It applies the files with the root token.
    await home.file("home.yaml", file).apply()
    assert (await owner(users))["policies"] == ("ann", "default")
    await users.call("update", HOOK, {"event_types": "kv-v2/data-*"}, token)
    await home.apply()
    assert (await owner(users))["policies"] == ("ann", "default")
    home.file("home.yaml", file.replace("}", ", take_over: true}"))
    assert await home.apply() == [f"update {HOOK}: take_over"]
    assert (await owner(users))["policies"] == ("root",)
    await users.call("update", HOOK, {"take_over": True}, token)
    assert not await home.apply()  # Ownership is taken only once.
