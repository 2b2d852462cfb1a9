"""Every way to take access away works against a caller who keeps using, renewing and multiplying it."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest
from caveau.common.errors import CaveauError, RateLimited
from caveau.tests.server.harness import Server, SlowStore
from caveau.tests.server.identity.accounts import add_user, allow, log_in
from caveau.tests.server.interleaving import run_after
from caveau.tests.server.leasing import issue_lease

ROLE = "team/auth/approle/role/job"
WAYS_TO_STOP_TOKENS = {
    "token tree": lambda thief: ("update", "team/auth/token/revoke", {"token": thief.token}),
    "accessor": lambda thief: ("update", "team/auth/token/revoke-accessor", {"accessor": thief.accessor}),
    "prefix": lambda thief: ("update", "team/sys/leases/revoke-prefix/auth/approle", {}),
    "disabled entity": lambda thief: ("update", f"team/identity/entity/id/{thief.entity}", {"disabled": True}),
    "deleted entity": lambda thief: ("delete", f"team/identity/entity/id/{thief.entity}", {}),
    "auth method": lambda thief: ("delete", "team/sys/auth/approle", {}),
    "locked namespace": lambda thief: ("update", "sys/namespaces/api-lock/lock/team", {}),
    "deleted namespace": lambda thief: ("delete", "sys/namespaces/team", {}),
    "seal": lambda thief: ("update", "sys/seal", {}),
}
WAYS_TO_STOP_LOGINS = {
    "secret ID": lambda thief: ("update", f"{ROLE}/secret-id/destroy", {"secret_id": thief.login["secret_id"]}),
    "role": lambda thief: ("delete", ROLE, {}),
}

WAYS_TO_RESTRICT = {
    "policy": lambda thief: ("update", "team/sys/policies/acl/job", {"policy": allow("other")}),
    "deleted policy": lambda thief: ("delete", "team/sys/policies/acl/job", {}),
    "group": lambda thief: ("update", "team/identity/group/name/staff", {"member_entity_ids": []}),
    "grants": lambda thief: ("delete", f"team/sys/grants/entity/id/{thief.entity}", {}),
    "invitation": lambda thief: ("delete", f"team/identity/entity/id/{thief.entity}/invitation", {}),
    "webhook": lambda thief: ("delete", "team/sys/events/webhooks/chat", {}),
}
ALL_WAYS = WAYS_TO_STOP_TOKENS | WAYS_TO_STOP_LOGINS | WAYS_TO_RESTRICT


@pytest.fixture
async def server():
    server = await Server(SlowStore()).start()
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/policies/acl/job", {"policy": allow("auth/token/create")})
    await server.call("update", "team/sys/auth/approle", {"type": "approle"})
    await server.call("update", ROLE, {"role_id": "job", "token_policies": "job", "secret_id_num_uses": 10**6})
    yield server
    await server.core.stop()


@pytest.fixture
async def thief(server):
    login = {"role_id": "job", "secret_id": (await server.call("update", f"{ROLE}/secret-id")).data["secret_id"]}
    auth = (await server.call("update", "team/auth/approle/login", login, "")).auth
    return SimpleNamespace(login=login, token=auth["client_token"], accessor=auth["accessor"], entity=auth["entity_id"])


async def succeeds(server, *request):
    with contextlib.suppress(CaveauError):
        return await server.call(*request)
    return None


@contextlib.asynccontextmanager
async def repeating(server, *requests):
    """Send each request again and again, from three tasks. Yields the list of the tokens that they obtain."""
    obtained, done = [], asyncio.Event()

    async def repeat(request):
        while not done.is_set():
            if (response := await succeeds(server, *request)) and response.auth:
                obtained.append(response.auth["client_token"])
            server.clock.advance(0.001)
            await asyncio.sleep(0)

    tasks = asyncio.gather(*(repeat(request) for request in requests * 3))
    try:
        for _ in range(30):
            await asyncio.sleep(0)
        yield obtained
    finally:
        done.set()
        await tasks


@pytest.mark.parametrize("way", WAYS_TO_STOP_TOKENS)
async def test_no_token_survives_however_it_renews_and_multiplies(server, thief, way):
    requests = [("update", f"team/auth/token/{path}", {}, thief.token) for path in ("renew-self", "create")]
    async with repeating(server, *requests) as obtained:
        await server.call(*WAYS_TO_STOP_TOKENS[way](thief))
    assert len(set(obtained)) > 1
    for token in set(obtained):
        assert not await succeeds(server, "update", "team/cubbyhole/a", {"a": "b"}, token)


@pytest.mark.parametrize("way", WAYS_TO_STOP_LOGINS)
async def test_logins_stop_however_often_they_use_the_secret_id(server, thief, way):
    login = "update", "team/auth/approle/login", thief.login, ""
    async with repeating(server, login) as obtained:
        await server.call(*WAYS_TO_STOP_LOGINS[way](thief))
    assert obtained
    assert not await succeeds(server, *login)


@pytest.mark.parametrize("way", ALL_WAYS)
async def test_the_target_cannot_use_up_the_rate_limit(server, thief, way):
    await server.call("update", "team/identity/group/name/staff", {"member_entity_ids": [thief.entity]})
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    await server.call("read", "team/auth/token/lookup-self", token=thief.token)
    with pytest.raises(RateLimited):
        await server.call("read", "team/auth/token/lookup-self", token=thief.token)
    await server.call(*ALL_WAYS[way](thief))


async def test_the_target_cannot_block_the_lookup_of_its_name(server, thief):
    name = (await server.call("read", f"team/identity/entity/id/{thief.entity}")).data["name"]
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    await server.call("read", "team/auth/token/lookup-self", token=thief.token)
    assert (await server.call("read", f"team/identity/entity/name/{name}")).data["id"] == thief.entity


async def use_up_rate_limit(server):
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    await server.call("read", "auth/token/lookup-self")


async def revoke(server, target, token):
    await server.call("update", "auth/token/revoke", {"token": target}, token)


async def create(server, token, path="create", **data):
    return (await server.call("update", f"auth/token/{path}", data, token)).auth["client_token"]


@pytest.fixture
async def admin(server):
    await server.policy("admin", allow("auth/token/*"))
    return await server.token(["admin", "other"])


@pytest.mark.parametrize(
    ("path", "data"),
    [
        ("create", {"policies": ["admin"]}),
        ("create", {"type": "batch"}),
        ("create-orphan", {}),
        ("create/shared", {"entity_alias": "new"}),
    ],
)
async def test_more_tokens_give_no_more_revocation_quotas(server, admin, path, data):
    await server.call("update", "auth/token/roles/shared", {"allowed_entity_aliases": "*", "orphan": True})
    child = await create(server, admin)
    grandchild = await create(server, child, path, **data)
    await use_up_rate_limit(server)
    await revoke(server, "unknown", child)
    with pytest.raises(RateLimited):
        await revoke(server, "unknown", grandchild)


async def test_the_revocation_quota_is_granted_although_the_time_of_day_differs_from_the_monotonic_time(server, admin):
    server.clock.step(86400)
    target = await server.token(["other"])
    await use_up_rate_limit(server)
    await revoke(server, target, admin)
    assert await server.tenant.tokens.lookup(server.tenant.store, target) is None


async def test_more_logins_give_no_more_revocation_quotas(server, admin):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await add_user(server, "ann", token_policies=["admin"])
    first, second = await log_in(server, "ann"), await log_in(server, "ann")
    await use_up_rate_limit(server)
    await revoke(server, "unknown", first)
    with pytest.raises(RateLimited):
        await revoke(server, "unknown", second)


@pytest.mark.parametrize("is_child", [False, True])
async def test_a_token_with_the_same_policies_cannot_block_its_revocation(server, admin, is_child):
    stolen = await create(server, admin) if is_child else await server.token(["admin", "other"])
    await use_up_rate_limit(server)
    await revoke(server, "unknown", stolen)
    with pytest.raises(RateLimited):
        await revoke(server, "unknown", stolen)
    await revoke(server, stolen, admin)


async def test_a_request_that_is_denied_or_only_allowed_by_a_template_has_no_revocation_quota(server, thief):
    await use_up_rate_limit(server)
    for op in ("read", "delete"):
        with pytest.raises(RateLimited):
            await server.call(op, f"team/identity/entity/id/{thief.entity}", token=thief.token)


@pytest.mark.parametrize(
    "path", ["identity/entity", "identity/group/name/new", "identity/entity-alias", "auth/userpass/users/new"]
)
async def test_the_revocation_quota_creates_no_identities(server, path):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    accessor = (await server.call("read", "sys/auth/userpass")).data["accessor"]
    await use_up_rate_limit(server)
    with pytest.raises(RateLimited):
        await server.call("update", path, {"name": "new", "mount_accessor": accessor, "password": "secret"})


async def test_a_revocation_counts_against_the_shared_limit_of_its_address(server):
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    for address in ("10.0.0.1", "10.0.0.2"):
        await server.call("update", "auth/token/revoke", {"token": "unknown"}, remote_address=address)
        with pytest.raises(RateLimited):
            await server.call("read", "auth/token/lookup-self", remote_address=address)


async def test_revoking_a_prefix_leaves_the_tokens_that_are_created_meanwhile(server, monkeypatch):
    before, meanwhile = await server.token(), []

    async def create():
        server.clock.advance(1)
        meanwhile.append(await server.token())

    async def walk(prefix, original=server.tenant.leases.index.walk):
        await create()
        async for id_ in original(prefix):
            yield id_

    monkeypatch.setattr(server.tenant.leases.index, "walk", walk)
    await server.call("update", "sys/leases/revoke-prefix/auth/token/create")
    assert not await server.alive(before)
    assert {await server.alive(token) for token in meanwhile} == {True}


async def test_a_token_creates_no_orphan_once_the_revocation_of_its_prefix_has_begun(server, admin, monkeypatch):
    has_begun, may_finish, revocations = asyncio.Event(), asyncio.Event(), []

    async def walk(prefix, original=server.tenant.leases.index.walk):
        has_begun.set()
        await may_finish.wait()
        async for id_ in original(prefix):
            yield id_

    async def begin_revocation():
        server.clock.advance(1)
        revocations.append(asyncio.create_task(server.call("update", "sys/leases/revoke-prefix/auth/token/create")))
        await has_begun.wait()

    monkeypatch.setattr(server.tenant.leases.index, "walk", walk)
    run_after(monkeypatch, server.tenant.tokens, "lookup", begin_revocation)
    orphan = await succeeds(server, "update", "auth/token/create-orphan", {}, admin)
    may_finish.set()
    await asyncio.gather(*revocations)
    assert orphan is None


async def test_a_renewal_does_not_defeat_the_revocation_of_an_external_secret(db, monkeypatch):
    lease = await issue_lease(db)

    async def renew():
        db.clock.advance(1)
        await db.tenant.store.run(db.tenant.revocations._make_due, 1, lease, True)  # a write, as in a renewal

    run_after(monkeypatch, db.tenant.revocations, "_revoke_entry", renew)
    await db.call("update", "sys/leases/revoke", {"lease_id": lease})
    assert await db.tenant.leases.get(db.tenant.store, lease) is None
