"""Cleanup of many tokens that expired while the server was down."""

import pytest
from caveau.common.errors import PermissionDenied

HOUR, DAY = 3600, 86400


@pytest.fixture
async def tokens(server):
    """Return 300 tokens that expired a day ago. Only the test runs expiry."""
    server.core.namespaces.reaper.task.cancel()
    created = []
    for _ in range(300):
        created.append(await server.token(["default"], ttl=HOUR))
        server.clock.advance(1)
    await server.tenant.leases.index.count_all()
    server.clock.advance(DAY)
    return created


async def reap_all(server):
    while await server.core.namespaces.reaper.reap():
        pass


async def stored_keys(server, part):
    return [key for key in await server.store.keys("", "", 10_000) if part in key]


async def test_overdue_tokens_are_deleted_completely_and_valid_ones_stay(server, tokens):
    valid = await server.token(["default"], ttl=HOUR)
    await reap_all(server)
    key = server.tenant.tokens.hash(valid)
    for part in ("/sys/lease/", "/sys/token/parent/", ".token."):
        assert [key in stored for stored in await stored_keys(server, part)] == [True]
    assert len(await stored_keys(server, "/sys/token/id/")) == 2  # including the root token
    assert server.tenant.leases.index.total == 1
    await server.call("read", "auth/token/lookup-self", token=valid)


async def test_each_kind_of_key_is_deleted_in_storage_order(server, tokens, monkeypatch):
    """Consecutive deletions then share database pages, which is what limits the writes."""
    deleted, commit = [], server.store.commit

    def record(batch):
        deleted.extend(key for key, value in batch.items() if value is None)
        return commit(batch)

    monkeypatch.setattr(server.store, "commit", record)
    await reap_all(server)
    for part in ("/sys/lease/id/", "/sys/token/id/", "/sys/token/parent/"):
        keys = [key for key in deleted if part in key]
        assert len(keys) == len(tokens)
        assert keys == sorted(keys)


async def test_no_token_survives_without_a_lease_if_the_server_restarts_with_an_earlier_clock(server, tokens):
    await server.tenant.expiry.reap(server.clock.time(), 1)
    without_lease = len(tokens) - len(await stored_keys(server, "/sys/lease/id/"))
    assert 0 < without_lease < len(tokens)
    await server.seal()
    server.clock.advance(-DAY)
    await server.unseal()
    await reap_all(server)
    assert len(await stored_keys(server, "/sys/token/id/")) == len(tokens) - without_lease + 1
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/token/lookup-self", token=tokens[0])
    await server.call("read", "auth/token/lookup-self", token=tokens[-1])
