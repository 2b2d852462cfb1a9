"""Revocation of tokens with more descendants than one transaction can delete."""

import asyncio

import pytest
from caveau.common.errors import Sealed, StoreError
from caveau.server.access.tokens import token_trees
from caveau.server.access.tokens.tokens import TokenEntry, lease_id
from caveau.tests.server.harness import Server
from caveau.tests.support.problems import appears, clears

MAKER = 'path "auth/token/create" { capabilities = ["update"] }'
ENDING = "namespaces/root/sys/token/ending/"


async def child(server: Server, by: str, **params) -> str:
    return await server.token(["maker"], by=by, **params)


async def create_descendants(server: Server, text: str, number: int, *, chain: bool = False) -> list[str]:
    """Create ``number`` children of a token, or a chain of that length, directly in the store, and return the
    tokens.
    """
    tokens, texts = server.tenant.tokens, []

    async def create_all(txn):
        parent = tokens.hash(text)
        for _ in range(number):
            entry = TokenEntry("", ("maker",), "auth/token/create", server.clock.time(), parent, creation_ttl=3600)
            created, new = await tokens.create(txn, entry)
            texts.append(new)
            parent = created.key if chain else parent

    await server.tenant.store.run(create_all)
    return texts


@pytest.fixture
async def big(server):
    """A server whose token ``parent`` has 1,000 children. One of them, ``child``, has the child ``grandchild``.

    ``before`` is the set of storage keys from before these tokens were created.
    """
    await server.policy("maker", MAKER)
    server.before = set(await server.plain())
    server.parent = await child(server, server.root)
    server.child, *server.children = await create_descendants(server, server.parent, 1000)
    server.grandchild = await child(server, server.child)
    return server


def stop_worker(server: Server) -> None:
    """Stop the background revocation worker."""
    server.tenant.namespaces._revoker.cancel()


async def start_revocation(server: Server, token: str, path: str = "auth/token/revoke") -> asyncio.Task:
    """Start revoking a token, and return the request's task once the token's own entry is deleted."""
    task = asyncio.create_task(server.call("update", path, {"token": token}))
    for _ in range(10_000):
        if await server.tenant.tokens.by_key(server.tenant.store, server.tenant.tokens.hash(token)) is None:
            return task
        await asyncio.sleep(0)
    raise AssertionError("it is still there")


async def wait_for_revocations(server: Server) -> None:
    """Wait until all revocations have finished. After a restart, there is one for each token with remaining
    children.
    """
    trees = server.tenant.tokens.trees
    for key in list(trees._trees):
        await trees.wait_until_revoked(key)


@pytest.mark.parametrize("path", ["auth/token/revoke", "sys/leases/revoke"])
async def test_a_thousand_children_are_deleted_before_the_revocation_returns(big, path):
    lease = lease_id(await big.tenant.tokens.lookup(big.tenant.store, big.parent))
    await big.call("update", path, {"token": big.parent, "lease_id": lease, "sync": True})
    assert set(await big.plain()) == big.before


async def test_revocation_transactions_are_bounded_in_size(big, monkeypatch):
    sizes = []
    commit = big.store.commit
    monkeypatch.setattr(big.store, "commit", lambda batch: [sizes.append(len(batch)), commit(batch)][1])
    await big.call("update", "auth/token/revoke", {"token": big.parent})
    assert len(sizes) > 5
    assert max(sizes) < 5 * (token_trees._MAX_DESCENDANTS_PER_TXN + 2)


@pytest.mark.slow
async def test_a_chain_of_5000_is_revoked_with_its_first_token(big):
    first = await child(big, big.root)
    last = (await create_descendants(big, first, 5000, chain=True))[-1]
    await big.call("update", "auth/token/revoke", {"token": first})
    await big.call("update", "auth/token/revoke", {"token": big.parent})
    assert not await big.alive(last)
    assert set(await big.plain()) == big.before


async def test_descendants_are_invalid_before_they_are_deleted(big):
    other = await child(big, big.root)
    batch = await child(big, big.grandchild, type="batch")
    accessor = (await big.lookup(big.grandchild))["accessor"]
    stop_worker(big)
    waiting = await start_revocation(big, big.parent)
    stored = [big.tenant.tokens.hash(text) for text in (big.child, *big.children)]
    assert sum([await big.tenant.tokens.by_key(big.tenant.store, key) is not None for key in stored]) > 800
    assert not any([await big.alive(text) for text in (big.child, *big.children, big.grandchild, batch)])
    assert await big.tenant.tokens.by_accessor(big.tenant.store, accessor) is None
    assert await big.alive(other)
    assert not waiting.done()
    await big.seal()
    with pytest.raises(Sealed):
        await waiting


async def test_an_interrupted_revocation_continues_after_the_next_unseal(big):
    stop_worker(big)
    waiting = await start_revocation(big, big.parent)
    assert await big.keys_stored(ENDING)
    await big.seal()
    with pytest.raises(Sealed):
        await waiting
    await big.unseal()
    stop_worker(big)
    assert not await big.alive(big.children[-1])
    await big.seal()
    await big.unseal()
    await wait_for_revocations(big)
    assert set(await big.plain()) == big.before


async def test_a_thousand_become_orphans(big):
    stop_worker(big)
    waiting = await start_revocation(big, big.parent, "auth/token/revoke-orphan")
    assert all([await big.alive(text) for text in (big.child, *big.children, big.grandchild)])
    await big.seal()
    with pytest.raises(Sealed):
        await waiting
    await big.unseal()
    await wait_for_revocations(big)
    assert all([(await big.lookup(text))["orphan"] for text in (big.child, *big.children)])
    assert not (await big.lookup(big.grandchild))["orphan"]
    assert not await big.keys_stored(ENDING)


async def test_an_expired_token_revokes_all_its_descendants(big):
    big.clock.advance(3601 * 24 * 40)
    while await big.reap():
        pass
    await wait_for_revocations(big)
    assert set(await big.plain()) == big.before


async def test_a_failing_revocation_does_not_block_others(big, monkeypatch):
    tokens, other = big.tenant.tokens, await child(big, big.root)
    await create_descendants(big, other, 500)
    monkeypatch.setattr(token_trees, "_RETRY_SECONDS", 0.0)
    broken, by_key = max(map(tokens.hash, big.children)), tokens.by_key  # The last to be revoked, in key order.

    async def fail(view, key):
        if key == broken:
            raise StoreError("this page is gone")
        return await by_key(view, key)

    stop_worker(big)
    first, second = await start_revocation(big, other), await start_revocation(big, big.parent)
    monkeypatch.setattr(tokens, "by_key", fail)
    worker = asyncio.create_task(tokens.trees.work(big.tenant.store))
    await first
    assert not second.done()
    await appears(big.core, "cleanup", "this page is gone")
    monkeypatch.undo()
    await second
    await clears(big.core, "cleanup")
    worker.cancel()
    assert set(await big.plain()) == big.before
