"""During the hold on a copy, a request fails instead of revoking a credential in another system."""

import asyncio
from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework import Engine, NoParams, Request, delete, update
from caveau.server.access.leases import revocations
from caveau.server.identity.credentials import session_revocations, sessions
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import enable
from caveau.tests.server.leasing import alive, issue_lease, mount, serve
from caveau.tests.support.waiting import eventually

HOLD = "caveau delete sys/storage/restore-hold"


class Copy:
    """A server on which the user ``ann`` has a lease in another system, and one that is only in storage."""

    async def start(self):
        self.server, self.engine = server, _ = await serve()
        await server.policy("db", 'path "db/*" { capabilities = ["read", "update"] }')
        await server.call("update", "sys/auth/userpass", {"type": "userpass"})
        await server.call("update", "auth/userpass/users/ann", {"password": "correct horse", "token_policies": "db"})
        login = await server.call("update", "auth/userpass/login/ann", {"password": "correct horse"}, token="")
        self.token, self.entity = login.auth["client_token"], login.auth["entity_id"]
        self.lease = await issue_lease(server, token=self.token)
        self.local_lease = (await server.call("update", "db/inner/web", token=self.token)).lease_id

    def hold(self):
        hold = self.server.core.restore_hold
        hold._instance = replace(hold._instance, watched=("http://original",), held_for="http://original")

    async def call(self, op, path, data):
        data = {name: value.format(**vars(self)) if isinstance(value, str) else value for name, value in data.items()}
        return await self.server.call(op, path.format(**vars(self)), data)


@pytest.fixture
async def copy():
    await (copy := Copy()).start()
    copy.hold()
    yield copy
    await copy.server.core.stop()


@pytest.mark.parametrize(
    ("op", "path", "data", "revokes_token"),
    [
        ("update", "sys/leases/revoke", {"lease_id": "{lease}", "sync": True}, False),
        ("update", "sys/leases/revoke", {"lease_id": "{lease}", "sync": False}, False),
        ("update", "sys/leases/revoke-prefix/db", {"sync": True}, False),
        ("update", "sys/leases/revoke-prefix/db", {"sync": False}, False),
        ("update", "sys/leases/revoke-force/db", {}, False),
        ("delete", "sys/mounts/db", {}, False),
        ("update", "sys/remount", {"from": "db", "to": "other"}, False),
        ("update", "auth/token/revoke", {"token": "{token}"}, True),
        ("update", "sys/leases/revoke-prefix/auth/userpass", {"sync": False}, True),
        ("delete", "sys/auth/userpass", {}, True),
        ("delete", "auth/userpass/users/ann", {}, True),
        ("delete", "identity/entity/id/{entity}", {}, True),
        ("update", "identity/entity/id/{entity}/sessions/revoke", {"all": True}, True),
    ],
)
async def test_a_revocation_fails_and_names_the_hold(copy, op, path, data, revokes_token):
    with pytest.raises(InvalidRequest, match=HOLD):
        await copy.call(op, path, data)
    with pytest.raises(InvalidRequest, match=HOLD):  # A repetition has not revoked anything either.
        await copy.call(op, path, data)
    assert (copy.engine.users, await alive(copy.server, copy.lease)) == ({}, True)
    assert await copy.server.alive(copy.token) is not revokes_token
    await copy.server.call("delete", "sys/storage/restore-hold")
    if not revokes_token:
        await copy.call(op, path, data)

    async def is_revoked():
        await copy.server.reap()
        return "u1" not in copy.engine.present

    await eventually(is_revoked)


@pytest.mark.parametrize("path", ["auth/token/revoke", "sys/auth/userpass", "auth/userpass/users/ann"])
async def test_a_revocation_that_continues_in_the_background_names_the_hold(monkeypatch, path):
    monkeypatch.setattr(revocations, "_MAX_SYNC_REVOCATIONS", 0)
    monkeypatch.setattr(session_revocations, "_MAX_WAIT_SECONDS", 0)
    await (copy := Copy()).start()
    server = copy.server
    token = last = await server.token(["root"]) if "token" in path else copy.token
    for _ in range(70 * ("token" in path)):
        last = (await server.call("update", "auth/token/create", token=last)).auth["client_token"]
    lease = await issue_lease(server, token=last)
    copy.hold()
    with pytest.raises(InvalidRequest, match=HOLD):
        await server.call(*(("update", path, {"token": token}) if "token" in path else ("delete", path)))
    assert (await server.alive(last), await alive(server, lease)) == (False, True)
    await server.core.stop()


async def test_revoking_more_sessions_than_are_examined_names_the_hold(copy, monkeypatch):
    monkeypatch.setattr(sessions, "MAX_EXAMINED_TOKENS", 0)
    with pytest.raises(InvalidRequest, match=HOLD):
        await copy.call("update", "identity/entity/id/{entity}/sessions/revoke", {"all": True})


async def test_what_exists_only_in_this_server_is_revoked(copy):
    server = copy.server
    await server.call("update", "sys/leases/revoke", {"lease_id": copy.local_lease, "sync": False})
    token = await server.token(["db"])
    lease = (await server.call("update", "db/inner/web", token=token)).lease_id
    for _ in range(2):
        await server.call("update", "auth/token/revoke", {"token": token})
    assert [await alive(server, each) for each in (copy.local_lease, lease)] == [False, False]


async def test_a_held_lease_does_not_fail_the_revocation_of_another_token(copy):
    with pytest.raises(InvalidRequest, match=HOLD):
        await copy.call("update", "auth/token/revoke", {"token": "{token}"})
    await copy.call("update", "auth/token/revoke", {"token": await copy.server.token(["db"])})
    await copy.call("update", "identity/entity/id/{entity}", {"name": "renamed"})


async def test_a_repeated_request_with_another_result_returns_it_and_names_the_hold(copy):
    reset = "update", "identity/entity/id/{entity}/reset-password", {}
    with pytest.raises(InvalidRequest, match=HOLD):
        await copy.call(*reset)
    response = await copy.call(*reset)
    assert response.data
    assert any(HOLD in warning for warning in response.warnings)


async def test_offboarding_reports_the_hold(copy):
    report = (await copy.call("update", "identity/entity/id/{entity}/offboard", {})).data
    assert [item["name"] for item in report["not_revoked"] if HOLD in item["reason"]] == [copy.lease]
    assert (copy.engine.users, await copy.server.alive(copy.token)) == ({}, False)


@pytest.mark.parametrize("is_external", [False, True])
async def test_a_namespace_is_deleted_only_without_leases_in_other_systems(copy, is_external):
    server = copy.server
    await server.call("update", "sys/namespaces/a")
    (namespace,) = server.core.namespaces.tree.live.values()
    await mount(server, tenant=await server.core.namespaces.tenant(namespace))
    await server.call(*(("read", "a/db/creds/web") if is_external else ("update", "a/db/inner/web")))
    if is_external:
        with pytest.raises(InvalidRequest, match=HOLD):
            await server.call("delete", "sys/namespaces/a")
    else:
        await server.call("delete", "sys/namespaces/a")


async def test_a_removal_that_the_original_has_begun_waits_for_the_end_of_the_hold(copy, monkeypatch):
    monkeypatch.setattr(revocations, "_HOLD_POLL_SECONDS", 0.001)
    removal = asyncio.create_task(copy.server.tenant.revocations.revoke_or_abandon("db", "its mount was disabled"))
    assert not (await asyncio.wait([removal], timeout=0.05))[0]
    await copy.server.call("delete", "sys/storage/restore-hold")
    await removal
    assert not copy.engine.present


class AccountEngine(Engine):
    @delete("account", external=True)
    @update("rotate-root", external=True)
    @update("check-in", external=True)
    @update("account", external=True)
    @update("roleset/app/key", external=True)
    @update("static-roles/app", "static-roles/app/import", external=True)
    async def change(self, req: Request, p: NoParams) -> None:
        """Change an account in another system."""


async def test_an_engine_creates_accounts_but_neither_deletes_nor_rotates_them(copy):
    copy.server.core.core_engines["account"] = AccountEngine
    await enable(copy.server.tenant, MountEntry.new("cloud/", "account"))
    await copy.server.call("update", "cloud/account")
    await copy.server.call("update", "cloud/roleset/app/key")
    changes = ("rotate-root", "check-in", "static-roles/app", "static-roles/app/import")
    for op, path in (("delete", "account"), *(("update", each) for each in changes)):
        with pytest.raises(InvalidRequest, match=HOLD):
            await copy.server.call(op, f"cloud/{path}")


async def test_a_lockdown_completes_and_names_the_hold(copy):
    server = copy.server
    started = await server.call(
        "update", "sys/lockdown", {"keys": server.keys, "secret_shares": 1, "secret_threshold": 1}
    )
    server.core.restore_hold.open = lambda store: asyncio.sleep(0, copy.hold())
    share = {"key": started.data["keys"][0], "nonce": started.data["verification_nonce"]}
    response = await server.call("update", started.data["verification_path"], share)
    assert HOLD in str((response.warnings, response.data))
    assert copy.engine.users == {}


async def test_a_hold_that_has_ended_meanwhile_does_not_keep_a_namespace(copy, monkeypatch):
    server = copy.server
    await server.call("update", "sys/namespaces/a")
    (namespace,) = server.core.namespaces.tree.live.values()
    tenant = await server.core.namespaces.tenant(namespace)
    await mount(server, tenant=tenant)
    await server.call("read", "a/db/creds/web")
    monkeypatch.setattr(tenant.revocations, "_is_held", lambda: asyncio.sleep(0, False))  # the first probe found nobody
    await server.call("delete", "sys/namespaces/a")
    await eventually(lambda: namespace.id not in server.core.namespaces.tree.live)
