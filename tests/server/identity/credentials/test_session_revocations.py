"""Revoking all sessions of a user takes one write, which the user cannot delay. The tokens are deleted afterwards."""

import asyncio
import contextlib
from unittest.mock import ANY

import pytest
from caveau.common.errors import InvalidRequest, OutcomeUnknown, PermissionDenied, RateLimited, StoreError
from caveau.framework.formats.base64text import encode_urlsafe
from caveau.server.access.tokens.entry import TokenEntry
from caveau.server.identity.credentials import sessions
from caveau.server.identity.credentials.session_revocations import SessionRevocations
from caveau.tests.server.damage.test_damaged_entries import repair, verify
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server, SlowStore
from caveau.tests.server.identity.accounts import PASSWORD, add_user, allow, log_in
from caveau.tests.server.interleaving import run_after

ENTITY = "identity/entity/id/"
EVENTS = {"reset-password": {}, "lost-phone": {}, "offboard": {}, "sessions/revoke": {"all": True}}
OWN_SESSIONS = "identity/self/sessions/revoke"
DAY = 86400


@pytest.fixture
async def server():
    server = await Server(SlowStore()).start(("ssh",))
    await server.call("update", "ssh/roles/a", {"key_type": "otp", "default_user": "a", "cidr_list": "10.0.0.0/8"})
    await server.policy("user", allow("auth/token/create*", "identity/self/*", "ssh/creds/a", "auth/userpass/users/*"))
    server.ann = await add_user(server, "ann", token_policies=["user"])
    yield server
    await server.core.stop()


@contextlib.contextmanager
def without_cleanup():
    async def nothing(*arguments):
        pass

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SessionRevocations, "delete_tokens_now", nothing)
        patch.setattr("caveau.server.namespaces.reaper.Reaper.reap", lambda *arguments, **_: nothing())
        yield


async def revoke_all(server, entity=None):
    return await server.call("update", f"{ENTITY}{entity or server.ann}/sessions/revoke", {"all": True})


async def batch_login(server, **settings):
    await server.call("update", "auth/userpass/users/ann", {"token_type": "batch", **settings})
    token = await log_in(server, "ann")
    await server.call("update", "auth/userpass/users/ann", {"token_type": "service"})
    return token


async def alive(server, *tokens):
    return [await server.alive(token) for token in tokens]


async def stored(server, folder):
    return await server.keys_stored(f"namespaces/root/sys/{folder}")


async def is_revoking(server):
    return (await server.tenant.tokens.generations.get(server.tenant.store, "", server.ann)).is_pending


@pytest.mark.parametrize("event", EVENTS)
async def test_a_user_who_keeps_sending_requests_cannot_delay_the_revocation(server, monkeypatch, event):
    stolen, obtained, attempts = await log_in(server, "ann"), [], []

    async def keep_sending(path, data):
        with contextlib.suppress(PermissionDenied):
            while True:
                response = await server.call("update", path, data, stolen)
                obtained.extend([response.auth["client_token"]] if response.auth else [])

    async def slow_count(req, *arguments, revoke=server.tenant.sessions.revoke_all, **options):
        counted = await revoke(req, *arguments, **options)
        if req.caller.is_root:
            attempts.append(1)
            for _ in range(100):
                await asyncio.sleep(0)
        return counted

    monkeypatch.setattr(server.tenant.sessions, "revoke_all", slow_count)
    requests = {"auth/token/renew-self": {}, "auth/token/create": {}, OWN_SESSIONS: {"all": True}}
    thieves = asyncio.gather(*(keep_sending(path, data) for path, data in requests.items()))
    await server.call("update", f"{ENTITY}{server.ann}/{event}", EVENTS[event])
    await thieves
    assert len(attempts) == 1
    assert obtained
    assert not any(await alive(server, stolen, *obtained))


@pytest.mark.parametrize("event", EVENTS)
async def test_a_user_cannot_use_up_the_rate_limit_of_a_revocation(server, event):
    stolen, path = await log_in(server, "ann"), f"{ENTITY}{server.ann}/{event}"
    await server.call("update", "sys/quotas/rate-limit/all", {"rate": 1, "interval": "1h"})
    for token, error in ((stolen, PermissionDenied), (stolen, RateLimited), ("invalid", RateLimited)):
        with pytest.raises(error):
            await server.call("update", path, token=token)
    assert (await server.call("update", path, EVENTS[event])).data["revoked_sessions"] == 1
    with pytest.raises(RateLimited):
        await server.call("update", path, EVENTS[event])


async def test_tokens_are_rejected_before_they_are_deleted_and_the_cleanup_survives_a_restart(server):
    await server.call("update", "auth/token/roles/job", {"allowed_entity_aliases": "*"})
    session = await log_in(server, "ann")
    job = await server.token(by=session, at="auth/token/create/job", entity_alias="job")
    revoked = [session, job, await server.token(by=job), await server.token(by=session, type="batch")]
    revoked.append(await batch_login(server))
    accessor = (await server.lookup(job))["accessor"]
    for token in revoked:
        await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, token)
    with without_cleanup():
        await revoke_all(server)
        await server.seal()
        await server.unseal()
        assert not any(await alive(server, *revoked))
        with pytest.raises(InvalidRequest, match="invalid accessor"):
            await server.call("update", "auth/token/renew-accessor", {"accessor": accessor})
        assert (await server.call("read", f"{ENTITY}{server.ann}/sessions")).data["total"] == 0
        assert (await revoke_all(server)).data == {"notice": ANY, "revoked_sessions": 0}
        assert len(await stored(server, "lease/id/ssh/")) == len(revoked)
        assert await is_revoking(server)
        new = [await log_in(server, "ann"), await batch_login(server)]
        assert all(await alive(server, *new))
    while await server.reap():
        pass
    assert await alive(server, *revoked, *new) == [False] * 5 + [True] * 2
    assert not await stored(server, "lease/id/ssh/")
    assert len(await stored(server, "token/entity/")) == 1
    assert not await is_revoking(server)


async def test_the_spared_session_keeps_its_children_until_a_later_revocation(server):
    current, other = await log_in(server, "ann"), await log_in(server, "ann")
    child = await server.token(by=current)
    with without_cleanup():
        await server.call("update", OWN_SESSIONS, {"all": True}, child)
        assert await alive(server, current, child, other) == [True, True, False]
        await revoke_all(server)
        assert not any(await alive(server, current, child, other))


async def test_a_revocation_during_the_cleanup_is_cleaned_up_too(server, monkeypatch):
    async def revoke_a_new_session():
        await log_in(server, "ann")
        await revoke_all(server)

    with without_cleanup():
        await revoke_all(server)
        run_after(monkeypatch, server.tenant.session_revocations, "_delete_tokens", revoke_a_new_session)
        await server.reap()
    assert not await is_revoking(server)
    assert not await stored(server, "token/entity/")


async def test_a_revocation_for_one_auth_method_does_not_repeat_an_earlier_one_for_all(server):
    await revoke_all(server)
    entry = TokenEntry(path="auth/approle/login", policies=("default",))
    _, job = await server.tenant.store.run(lambda txn: server.tenant.tokens.create(txn, entry))
    old = await server.tenant.tokens.lookup(server.tenant.store, job)

    async def give_entity_as_an_earlier_release(txn):
        server.tenant.tokens.put(txn, old._replace(entity_id=server.ann))

    await server.tenant.store.run(give_entity_as_an_earlier_release)
    current, other = await log_in(server, "ann"), await batch_login(server)
    with without_cleanup():
        await change_password(server, current)
        assert await alive(server, current, other, job) == [True, False, True]


async def test_a_wrong_clock_saves_no_token(server):
    server.clock.advance(365 * DAY)
    tokens = [await log_in(server, "ann"), await batch_login(server)]
    server.clock.advance(-365 * DAY)
    with without_cleanup():
        await revoke_all(server)
        server.clock.advance(-DAY)
        tokens += [await log_in(server, "ann"), await batch_login(server)]
        assert await alive(server, *tokens) == [False, False, True, True]


async def test_orphaning_does_not_revive_the_children_of_a_revoked_session(server):
    current, session = await log_in(server, "ann"), await log_in(server, "ann")
    child = await server.token(by=session)
    with without_cleanup():
        await change_password(server, current)
        await server.call("update", "auth/token/revoke-orphan", {"token": session})
        assert not await server.alive(child)


async def test_a_token_with_a_counted_use_is_revoked_too(server, monkeypatch):
    token, tokens = await server.token(by=await log_in(server, "ann"), num_uses=5), server.tenant.tokens
    with without_cleanup():
        run_after(monkeypatch, server.tenant.store, "run", lambda: revoke_all(server))
        with pytest.raises(PermissionDenied):
            await server.call("read", "auth/token/lookup-self", token=token)
        assert (await tokens.by_key(server.tenant.store, tokens.hash(token))).num_uses == 4


async def test_many_tokens_are_not_all_counted_and_need_the_permission_for_any_accessor(server, monkeypatch):
    monkeypatch.setattr(sessions, "MAX_EXAMINED_TOKENS", 2)
    monkeypatch.setattr(sessions, "_MAX_LEASE_OWNERS", 4)
    tokens = [await log_in(server, "ann") for _ in range(4)]
    accessors = ", ".join([f'"{(await server.lookup(token))["accessor"]}"' for token in tokens])
    rule = f'capabilities = ["update"]\nallowed_parameters = {{ accessor = [{accessors}] }}'
    await server.policy("limited", allow("identity/*") + f'path "auth/token/revoke-accessor" {{\n{rule}\n}}')
    with pytest.raises(PermissionDenied):
        await server.call("update", f"{ENTITY}{server.ann}/lost-phone", token=await server.token(["limited"]))
    response = await server.call("update", f"{ENTITY}{server.ann}/offboard")
    assert response.data["revoked_sessions"] == 2
    assert "not all sessions were counted" in response.warnings[-1]
    assert "lease" in [item["kind"] for item in response.data["not_revoked"]]
    assert not any(await alive(server, *tokens))
    await server.reap()
    assert not await stored(server, "token/entity/") + await stored(server, "token/generation/")


async def test_an_entity_that_release_0_4_has_marked_during_a_revocation_can_log_in(server):
    key, store = f"namespaces/root/identity/entity/{server.ann}", server.tenant.store
    await store.change({key: (await store.get(key)).removesuffix(b"}") + b',"is_revoking":true}'})
    assert await server.alive(await log_in(server, "ann"))


async def test_a_merge_during_the_cleanup_revives_nothing(server):
    token = await log_in(server, "ann")
    target = (await server.call("update", "identity/entity", {"name": "target"})).data["id"]
    with without_cleanup():
        await revoke_all(server)
        await server.call("update", "identity/entity/merge", {"from_entity_ids": [server.ann], "to_entity_id": target})
        assert not await server.alive(token)
    await server.reap()
    assert not await is_revoking(server)
    await server.call("delete", ENTITY + target)
    await server.reap()
    assert not await stored(server, "token/generation/")


async def test_a_damaged_generation_revives_nothing(server):
    with without_cleanup():
        tokens = [await log_in(server, "ann"), await batch_login(server)]
        await revoke_all(server)
        await damage(server, *await stored(server, "token/generation/"))
        await verify(server)
        await repair(server)
        assert await alive(server, *tokens, await log_in(server, "ann")) == [False, False, True]


# Batch tokens


async def test_a_batch_token_that_revokes_the_other_sessions_stays_valid_until_a_later_revocation(server):
    current, other = await batch_login(server), await batch_login(server)
    await server.call("update", OWN_SESSIONS, {"all": True}, current)
    assert await alive(server, current, other) == [True, False]
    await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, current)
    await revoke_all(server)
    await server.reap()
    assert not await server.alive(current)
    assert not await stored(server, "lease/id/ssh/")


async def change_password(server, token, mount="userpass"):
    change = {"password": PASSWORD, "new_password": PASSWORD + "!"}
    await server.call("update", f"auth/{mount}/users/ann/change-password", change, token)


async def test_a_spared_batch_token_keeps_its_leases_and_the_others_lose_theirs(server):
    tokens, leases = [], []
    for _ in range(2):
        server.clock.advance(1)
        tokens.append(await batch_login(server))
        leases += [(await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, tokens[-1])).lease_id for _ in "ab"]
    await change_password(server, tokens[0])
    while await server.reap():
        pass
    assert {key.partition("lease/id/")[2] for key in await stored(server, "lease/id/ssh/")} == {*leases[:2]}


async def test_a_password_change_revokes_the_batch_tokens_from_before_a_remount(server):
    await server.policy("user", allow("ssh/creds/a", "auth/+/users/*"))
    stolen = await batch_login(server)
    await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, stolen)
    await server.call("update", "sys/remount", {"from": "auth/userpass", "to": "auth/people"})
    current = (await server.call("update", "auth/people/login/ann", {"password": PASSWORD}, "")).auth["client_token"]
    assert await server.alive(stolen)
    await change_password(server, current, "people")
    while await server.reap():
        pass
    assert await alive(server, current, stolen) == [True, False]
    assert not await stored(server, "lease/id/ssh/")


async def test_a_password_change_on_a_new_mount_at_the_same_path_neither_revives_nor_revokes_batch_tokens(server):
    revoked, current = await batch_login(server), await batch_login(server)
    await change_password(server, current)
    await server.call("update", "sys/remount", {"from": "auth/userpass", "to": "auth/people"})
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": PASSWORD, "token_policies": "user"})
    accessor = (await server.call("read", "sys/auth")).data["userpass/"]["accessor"]
    alias = {"name": "ann", "mount_accessor": accessor, "canonical_id": server.ann}
    await server.call("update", "identity/entity-alias", alias)
    await change_password(server, await log_in(server, "ann"))
    assert await alive(server, revoked, current) == [False, True]


@pytest.mark.parametrize("was_spared", [False, True])
async def test_revoking_batch_tokens_needs_the_permission_for_any_accessor(server, was_spared):
    token, path = await batch_login(server), f"{ENTITY}{server.ann}/sessions/revoke"
    if was_spared:
        await change_password(server, token)
    await server.policy("desk", allow(path))
    await server.policy("revoker", allow("auth/token/revoke-accessor"))
    response = await server.call("update", path, {"all": True}, await server.token(["desk"]))
    assert "Batch tokens were not revoked" in response.warnings[0]
    assert response.data["batch_tokens_kept"]
    assert await server.alive(token)
    assert not (await server.call("update", path, {"all": True}, await server.token(["desk", "revoker"]))).warnings
    assert not await server.alive(token)


@pytest.mark.parametrize(
    ("token_type", "error", "succeeds"),
    [("batch", StoreError, True), ("batch", OutcomeUnknown, False), ("service", StoreError, False)],
)
async def test_a_login_that_is_the_first_to_meet_a_full_disk(server, monkeypatch, token_type, error, succeeds):
    def commit(changes):
        attempts.append(done := asyncio.Future())
        done.set_exception(error("the disk is full"))
        return done

    attempts = []
    await log_in(server, "ann")
    await server.call("update", "auth/userpass/users/ann", {"token_type": token_type})
    with monkeypatch.context() as patch, contextlib.nullcontext() if succeeds else pytest.raises(error):
        patch.setattr(server.store, "commit", commit)
        assert await server.alive(await log_in(server, "ann"))
    assert len(attempts) == 1


async def test_batch_tokens_are_reported_only_while_the_user_may_have_one(server):
    path = f"{ENTITY}{server.ann}/sessions/revoke"
    await server.policy("desk", allow(path))

    async def is_reported():
        response = await server.call("update", path, {"all": True}, await server.token(["desk"]))
        return "batch_tokens_kept" in response.data

    assert not await is_reported()
    for _ in range(2):
        await batch_login(server)
    assert await is_reported()
    server.clock.advance(33 * 86400)
    assert not await is_reported()
    await server.call("update", "auth/userpass/users/ann", {"token_type": "batch"})
    server.core.seal.barrier.health.report("writes", detail="the disk is full")
    await log_in(server, "ann")
    assert await is_reported()
    server.clock.advance(33 * 86400)
    assert not await is_reported()
    await damage(server, f"batch-expiry/{server.ann}")
    assert await is_reported()
    assert await batch_login(server)


async def test_a_batch_token_of_an_earlier_release_is_revoked_by_its_creation_time(server):
    def issue():
        entry = TokenEntry("", ("default",), "auth/userpass/login/ann", server.clock.time(), type="batch")
        sealed = server.core.seal.barrier.encrypt("sys/token/batch", entry._replace(entity_id=server.ann).dump())
        return "hvb." + encode_urlsafe(sealed)

    before = issue()
    assert await server.alive(before)
    await revoke_all(server)
    server.clock.advance(1)
    assert await alive(server, before, issue()) == [False, True]


async def test_a_batch_token_stays_valid_when_older_data_is_restored(server):
    await batch_login(server)
    await server.call("update", "auth/userpass/users/ann", {"token_type": "batch"})
    server.clock.advance(2 * DAY)
    before = await server.plain()
    token = await log_in(server, "ann")
    after = await server.plain()
    await log_in(server, "ann")
    assert await server.plain() == after  # only the first login in an hour records its expiry
    (key,) = (key for key in after if after[key] != before.get(key))

    async def remove(txn):
        txn.delete(key)

    await server.tenant.store.run(remove)
    assert await server.alive(token)


async def test_a_lease_parent_is_hidden_and_expires_with_its_token(server):
    token = await batch_login(server, token_ttl=DAY)
    await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, token)
    assert len((await server.call("list", "auth/token/accessors")).data["keys"]) == 1
    assert (await server.call("read", "sys/internal/counters/tokens")).data["counters"]["service_tokens"]["total"] == 1
    assert (await server.call("read", f"{ENTITY}{server.ann}/sessions")).data["total"] == 0
    server.clock.advance(DAY + 1)
    while await server.reap():
        pass
    assert not await stored(server, "token/entity/") + await stored(server, "lease/entity/")


async def test_the_sessions_that_sort_after_a_lease_parent_are_counted(server):
    await server.call("update", "ssh/creds/a", {"ip": "10.0.0.1"}, await batch_login(server))
    await log_in(server, "ann")
    assert (await revoke_all(server)).data == {"notice": ANY, "revoked_sessions": 1}
