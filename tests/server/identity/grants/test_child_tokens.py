"""A child token has its user's grants, so leaving out a policy must not free them from that policy's deny rules."""

from contextlib import suppress

import pytest
from caveau.common.errors import PermissionDenied
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import add_user, allow, log_in


@pytest.fixture
async def server():
    server = await Server().start(("kv",))
    for name in ("wifi", "diary"):
        await server.call("update", f"kv/home/{name}", {"value": "a"})
    await server.policy("children", allow("auth/token/create*"))
    await server.policy("limit", 'path "kv/home/diary" { capabilities = ["deny"] }')
    server.mia = await add_user(server, "mia", token_policies="children,limit")
    await server.call("update", f"sys/grants/entity/id/{server.mia}", {"grants": {"kv/home/": "reader"}})
    server.session = await log_in(server, "mia")
    yield server
    await server.core.stop()


async def readable(server, token):
    names = []
    for name in ("wifi", "diary"):
        with suppress(PermissionDenied):
            names += [name] if await server.call("read", f"kv/home/{name}", token=token) else []
    return names


@pytest.mark.parametrize("rule", ['capabilities = ["deny"]', 'capabilities = ["read"] min_wrapping_ttl = "1s"'])
@pytest.mark.parametrize("kind", ["service", "batch", "grandchild"])
async def test_a_token_without_the_policy_keeps_its_restriction(server, kind, rule):
    await server.policy("limit", f'path "kv/home/diary" {{ {rule} }}')
    parent = await server.token(["children"], by=server.session) if kind == "grandchild" else server.session
    child = await server.token(["default"], by=parent, type="batch" if kind == "batch" else "service")
    assert await readable(server, child) == ["wifi"]
    await server.policy("limit", "# Somebody has removed the restriction.")
    assert await readable(server, child) == ["wifi", "diary"]


async def test_the_omitted_policy_does_not_restrict_what_a_policy_allows(server):
    await server.policy("mia", allow("kv/home/*"))
    assert await readable(server, await server.token(["default"], by=server.session)) == ["wifi", "diary"]


async def test_a_merge_does_not_free_the_child_of_an_earlier_session(server):
    target = (await server.call("update", "identity/entity")).data["id"]
    await server.call("update", f"sys/grants/entity/id/{target}", {"grants": {"kv/home/": "reader"}})
    await server.call("update", "identity/entity/merge", {"from_entity_ids": [server.mia], "to_entity_id": target})
    accessor = server.tenant.router["auth/token/"].entry.accessor
    await server.call(
        "update", "identity/entity-alias", {"name": "own", "mount_accessor": accessor, "canonical_id": target}
    )
    await server.call("update", "auth/token/roles/own", {"allowed_entity_aliases": "own"})
    child = await server.token(["default"], by=server.session, at="auth/token/create/own", entity_alias="own")
    assert await readable(server, child) == ["wifi"]


async def test_a_token_for_another_entity_has_only_that_entitys_restrictions(server):
    await server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "job"})
    job = await server.token(["default"], by=server.session, at="auth/token/create/job", entity_alias="job")
    entity = (await server.lookup(job))["entity_id"]
    await server.call("update", f"sys/grants/entity/id/{entity}", {"grants": {"kv/home/": "reader"}})
    assert await readable(server, job) == ["wifi", "diary"]


@pytest.mark.parametrize(
    "detour", [{"at": "auth/token/create-orphan"}, {"at": "auth/token/create/any", "entity_alias": "job"}]
)
async def test_a_detour_through_another_identity_keeps_the_restriction(server, detour):
    accessor = server.tenant.router["auth/token/"].entry.accessor
    alias = {"name": "own", "mount_accessor": accessor, "canonical_id": server.mia}
    await server.call("update", "identity/entity-alias", alias)
    await server.call("update", "auth/token/roles/any", {"allowed_entity_aliases": "*"})
    middle = await server.token(["children"], by=await server.token(["children"], by=server.session, **detour))
    child = await server.token(["default"], by=middle, at="auth/token/create/any", entity_alias="own")
    assert await readable(server, child) == ["wifi"]


async def test_merging_the_other_entity_into_the_user_does_not_free_its_token(server):
    await server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "job"})
    job = await server.token(["default"], by=server.session, at="auth/token/create/job", entity_alias="job")
    merge = {"from_entity_ids": [(await server.lookup(job))["entity_id"]], "to_entity_id": server.mia}
    await server.call("update", "identity/entity/merge", merge)
    assert await readable(server, job) == ["wifi"]
