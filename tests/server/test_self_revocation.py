"""A request that revokes its own token succeeds, and the token is invalid afterwards."""

import itertools

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied, StoreError
from caveau.tests.server.harness import Server, SlowStore

ALL = 'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }'
SELF_REVOKING_REQUESTS = {
    "disable": ("delete", "sys/auth/people", {}),
    "move": ("update", "sys/remount", {"from": "auth/people", "to": "auth/staff"}),
    "revoke-self": ("update", "auth/token/revoke-self", {}),
    "revoke": ("update", "auth/token/revoke", {"token": "{token}"}),
    "revoke-orphan": ("update", "auth/token/revoke-orphan", {"token": "{token}"}),
    "revoke-accessor": ("update", "auth/token/revoke-accessor", {"accessor": "{accessor}"}),
    "revoke-prefix": ("update", "sys/leases/revoke-prefix/auth/people", {}),
    "revoke-force": ("update", "sys/leases/revoke-force/auth/people", {}),
    "revoke-lease": ("update", "sys/leases/revoke", {"lease_id": "auth/people/login/{lease}"}),
    "delete-entity": ("delete", "identity/entity/id/{entity}", {}),
}


@pytest.fixture
async def server():
    instance = await Server(SlowStore()).start()
    await instance.policy("all", ALL)
    await instance.call("update", "sys/auth/people", {"type": "approle"})
    yield instance
    await instance.core.stop()


async def log_in(server: Server, **fields) -> dict[str, str]:
    """Log in and return the values for the placeholders in ``SELF_REVOKING_REQUESTS``."""
    role = {"bind_secret_id": False, "token_bound_cidrs": "127.0.0.1", "token_policies": "all", **fields}
    await server.call("update", "auth/people/role/ann", role | {"token_no_default_policy": True})
    role_id = (await server.call("read", "auth/people/role/ann/role-id")).data["role_id"]
    auth = (await server.call("update", "auth/people/login", {"role_id": role_id}, "")).auth
    return {"token": auth["client_token"], "accessor": auth["accessor"], "entity": auth["entity_id"]}


@pytest.mark.parametrize("act", SELF_REVOKING_REQUESTS)
@pytest.mark.parametrize("how", ["", "wrapped", "last use", "child"])
async def test_a_request_that_revokes_its_own_token_succeeds(server, act, how):
    login = await log_in(server, token_num_uses=1 if how == "last use" else 0)
    if how == "child":
        login["token"] = await server.token(["all"], by=login["token"], no_default_policy=True)
    if act == "revoke-lease":
        login["lease"] = (await server.call("list", "sys/leases/lookup/auth/people/login")).data["keys"][0]
    op, path, data = SELF_REVOKING_REQUESTS[act]
    data = {name: value.format(**login) for name, value in data.items()}
    await server.call(op, path.format(**login), data, login["token"], wrap_ttl=60 if how == "wrapped" else None)
    with pytest.raises(PermissionDenied):
        await server.call("read", "sys/mounts", token=login["token"])
    mounts = set((await server.call("read", "sys/auth")).data)
    assert mounts - {"token/"} == {"disable": set(), "move": {"staff/"}}.get(act, {"people/"})


async def test_tokens_of_a_moved_mount_are_revoked_even_if_the_server_dies_after_the_move(server, monkeypatch):
    token = (await log_in(server))["token"]
    commit, commits = server.store.commit, itertools.count()

    def failing(batch):
        if next(commits):
            raise StoreError("the disk is gone")
        return commit(batch)

    monkeypatch.setattr(server.store, "commit", failing)
    with pytest.raises(StoreError):
        await server.call("update", "sys/remount", {"from": "auth/people", "to": "auth/staff"}, token)
    monkeypatch.setattr(server.store, "commit", commit)
    await server.seal()
    await server.unseal()
    assert "staff/" in (await server.call("read", "sys/auth")).data
    await server.reap()
    assert not await server.alive(token)


async def test_a_batch_token_outlives_the_mount_it_came_from(server):
    login = (await log_in(server, token_type="batch"))["token"]
    with pytest.raises(InvalidRequest, match="batch tokens cannot be revoked"):
        await server.call("update", "auth/token/revoke-self", token=login)
    await server.call("delete", "sys/auth/people", token=login)
    assert "people/" not in (await server.call("read", "sys/auth", token=login)).data
