"""Tokens of a disabled auth mount are denied immediately, however many there are, and deleted later."""

import pytest
from caveau.common.errors import PermissionDenied
from caveau.server.access.leases import revocations
from caveau.tests.server.cluster.fake import cluster

USERS = 10


@pytest.fixture(autouse=True)
def _low_sync_revocation_limit(monkeypatch):
    monkeypatch.setattr(revocations, "_MAX_SYNC_REVOCATIONS", 3)


async def enable(server) -> None:
    await server.call("update", "sys/auth/people", {"type": "userpass"})
    await server.call("update", "auth/people/users/ann", {"password": "x", "token_policies": ["admin"]})


async def log_in(server) -> str:
    response = await server.call("update", "auth/people/login/ann", {"password": "x"}, token="")
    text: str = response.auth["client_token"]
    return text


@pytest.fixture
async def tokens(server) -> list[str]:
    """The tokens of some logins, and a child of the first one."""
    server.tenant.namespaces.reaper.task.cancel()  # Tests trigger expiration explicitly.
    await server.policy("admin", 'path "*" { capabilities = ["create", "read", "update", "sudo"] }')
    await enable(server)
    issued = [await log_in(server) for _ in range(USERS)]
    return [*issued, await server.token(["admin"], by=issued[0])]


async def test_tokens_are_denied_immediately_and_deleted_later(server, tokens):
    before = len(await server.keys_stored("namespaces/root/sys/token/id/"))
    assert (await server.call("delete", "sys/auth/people")).warnings
    assert not any([await server.alive(token) for token in tokens])
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v1/a", token=tokens[0])
    assert len(await server.keys_stored("namespaces/root/sys/token/id/")) == before
    await server.seal()
    await server.unseal()
    assert not any([await server.alive(token) for token in tokens])
    server.clock.advance(1)
    await server.reap()
    assert len(await server.keys_stored("namespaces/root/sys/token/id/")) == before - len(tokens)
    assert not server.tenant.tokens.is_revoking
    assert not await server.keys_stored("namespaces/root/sys/token/disabled/")


async def test_tokens_of_a_new_mount_at_the_same_path_stay_valid(server, tokens):
    """This holds even if the clock stands still or is set back."""
    new = []
    for _ in range(3):
        await server.call("delete", "sys/auth/people")
        assert not any([await server.alive(token) for token in [*tokens, *new]])
        await enable(server)
        new = [await log_in(server) for _ in range(USERS)]
        assert all([await server.alive(token) for token in new])
    server.clock.advance(1)
    await server.reap()
    assert all([await server.alive(token) for token in new])
    assert not server.tenant.tokens.is_revoking


async def test_a_remount_revokes_the_tokens_too(server, tokens):
    await server.call("update", "sys/remount", {"from": "auth/people", "to": "auth/staff"})
    assert not any([await server.alive(token) for token in tokens])


async def test_a_standby_denies_the_tokens_too():
    async with cluster() as two:
        active, standby = two.nodes
        active.tenant.namespaces.reaper.task.cancel()
        await enable(active)
        tokens = [await log_in(active) for _ in range(USERS)]
        assert (await standby.ask("GET", "auth/token/lookup-self", token=tokens[0])).status == 200
        await active.call("delete", "sys/auth/people")
        assert (await standby.ask("GET", "auth/token/lookup-self", token=tokens[0])).status == 403


async def test_the_job_of_an_earlier_cutoff_spares_a_new_token_if_it_finishes_last(server, tokens, monkeypatch):
    for _ in range(2):
        await server.call("delete", "sys/auth/people")
        await enable(server)
        new = [await log_in(server) for _ in range(USERS)]
    jobs, expire = [], revocations.Revocations._expire_under_prefix

    async def postpone(self, due):
        jobs.append(due)

    server.clock.advance(1)
    with monkeypatch.context() as patch:
        patch.setattr(revocations.Revocations, "_expire_under_prefix", postpone)
        await server.seal()
        await server.unseal()
        server.tenant.namespaces.reaper.task.cancel()
        await server.reap()
    assert len(jobs) > 1
    for due in sorted(jobs, key=lambda due: -due.when):
        await expire(server.tenant.revocations, due)
    assert all([await server.alive(token) for token in new])
