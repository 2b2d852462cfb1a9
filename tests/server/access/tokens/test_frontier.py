"""Multi-transaction revocations and tokens of disabled auth mounts, tested on a token store without a server."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from caveau.common.errors import Sealed
from caveau.server.access.tokens import token_trees
from caveau.server.access.tokens.entry import ROOT_PATH
from caveau.server.access.tokens.token_trees import DISABLED_MOUNTS_PREFIX, FRONTIER_PREFIX
from caveau.server.mounts.layout import ROOT
from caveau.tests.support.waiting import eventually

from .bare import TEAM, BareTokens


async def family(bare, children=3, **fields):
    """Create a parent, its children and one grandchild for each. Return the parent's key and the descendants'
    tokens.
    """
    parent, _ = await bare.create(**fields)
    texts = []
    for _ in range(children):
        child, text = await bare.create(parent=parent.key)
        texts += [text, (await bare.create(parent=child.key))[1]]
    return parent.key, texts


@asynccontextmanager
async def running_worker(bare):
    """Run the background revocation worker for the duration of the block."""
    task = asyncio.create_task(bare.tokens.trees.work(bare.store))
    try:
        yield task
    finally:
        task.cancel()


@pytest.mark.parametrize("limit", range(7))
async def test_descendants_are_invalid_immediately_and_deleted_in_the_background(bare, limit):
    other, other_text = await bare.create()
    before, trees = bare.stored(), bare.tokens.trees
    key, texts = await family(bare)
    texts.append((await bare.create(type="batch", parent=bare.tokens.hash(texts[-1])))[1])
    accessors = [(await bare.lookup(text)).accessor for text in texts]
    assert await bare.write(trees.revoke, key, limit=limit) is True
    assert len(bare.stored(ROOT.prefix + "sys/token/id/")) == 1 + 6 - limit
    assert bare.tokens.is_revoking is (limit < 6)
    assert set(bare.stored(FRONTIER_PREFIX).values()) <= {b""}
    assert not any([await bare.lookup(text) for text in texts])
    assert not any([await bare.tokens.by_accessor(bare.store, accessor) for accessor in accessors])
    assert await bare.lookup(other_text) == await bare.tokens.by_accessor(bare.store, other.accessor) == other
    async with running_worker(bare):
        await trees.wait_until_revoked(key)
    assert (bare.stored(), bare.tokens.is_revoking) == (before, False)
    assert await bare.write(trees.revoke, key) is False


async def test_the_worker_waits_for_the_next_revocation(bare):
    async with running_worker(bare):
        for _ in range(2):
            key, _ = await family(bare)
            await bare.write(bare.tokens.trees.revoke, key, limit=1)
            await bare.tokens.trees.wait_until_revoked(key)
            assert bare.stored() == {}


async def test_an_expired_token_deletes_only_a_few_descendants_in_the_shared_transaction(bare):
    key, _ = await family(bare, 5, creation_ttl=1)
    bare.clock.advance(1)
    await bare.write(bare.tokens.expire, key)
    assert len(bare.stored(ROOT.prefix + "sys/token/id/")) == 2


@pytest.mark.parametrize("spare", [False, True])
async def test_a_standby_and_a_restarted_server_know_the_unfinished_work(bare, spare):
    key, texts = await family(bare)
    await bare.write(bare.tokens.trees.revoke, key, orphan_children=spare, limit=0)
    assert bare.stored(FRONTIER_PREFIX) == {key: b"spare" if spare else b""}
    standby, restarted = BareTokens(bare.physical), BareTokens(bare.physical)
    await standby.tokens.trees.sync_from_store(standby.store)
    await restarted.tokens.trees.open(restarted.store)
    for server in (bare, standby, restarted):
        assert [bool(await server.lookup(text)) for text in texts] == [spare] * 6
    async with running_worker(restarted):
        await restarted.tokens.trees.wait_until_revoked(key)
    if spare:
        assert [(await restarted.lookup(text)).parent == "" for text in texts] == [True, False] * 3
        assert not bare.stored(FRONTIER_PREFIX) | bare.stored(bare.tokens.children(key))
    else:
        assert bare.stored() == {}


async def test_a_large_family_stays_in_the_stored_frontier_until_it_is_deleted(bare):
    key, _ = await family(bare, 65)
    await bare.write(bare.tokens.trees.revoke, key, limit=0)
    frontiers = []

    async def record(view, entries, is_expiry):
        frontiers.append(key in bare.stored(FRONTIER_PREFIX) or not bare.stored(bare.tokens.children(key)))

    bare.tokens.on_revoke.append(record)
    async with running_worker(bare):
        await bare.tokens.trees.wait_until_revoked(key)
    assert len(frontiers) > 2
    assert all(frontiers)
    assert bare.stored() == {}


async def test_a_reference_to_a_missing_child_is_deleted_with_the_parent(bare):
    for spare in (False, True):
        parent, _ = await bare.create()
        await bare.write(lambda txn, key=parent.key: txn.put(bare.tokens.children(key) + "missing", b""))
        await bare.write(bare.tokens.trees.revoke, parent.key, orphan_children=spare)
        assert bare.stored() == {}


async def test_cleanups_get_all_revoked_tokens_and_their_transaction(bare):
    async def cleanup(view, entries, is_expiry):
        for entry in entries:
            view.put(f"cleaned/{entry.key}", b"")

    bare.tokens.on_revoke.append(cleanup)
    key, texts = await family(bare)
    await bare.write(bare.tokens.trees.revoke, key)
    assert bare.stored("cleaned/").keys() == {key, *map(bare.tokens.hash, texts)}


async def test_sealing_stops_the_worker_and_fails_those_who_wait(bare):
    key, _ = await family(bare)
    await bare.write(bare.tokens.trees.revoke, key, limit=0)
    bare.store.close()
    await bare.tokens.trees.work(bare.store)
    bare.tokens.trees.close()
    with pytest.raises(Sealed):
        await bare.tokens.trees.wait_until_revoked(key)


async def test_a_failing_revocation_is_reported_and_retried_after_the_others(bare, monkeypatch, caplog):
    monkeypatch.setattr(token_trees, "_RETRY_SECONDS", 0)
    keys = [(await family(bare, 1))[0] for _ in range(2)]
    for key in keys:
        await bare.write(bare.tokens.trees.revoke, key, limit=0)
    attempts, problems = [], []
    bare.store.problems.subscribe(lambda problem, is_present: problems.append(problem))

    async def fail_once(view, entries, is_expiry):
        attempts.append(entries[0].parent)
        if len(attempts) == 1:
            raise OSError

    bare.tokens.on_revoke.append(fail_once)
    async with running_worker(bare):
        await bare.tokens.trees.wait_until_revoked(keys[1])
        await eventually(lambda: not bare.store.problems.current())
    assert attempts == [keys[1], keys[0], keys[1]]
    cause = "revoking the descendants of a token failed; trying again: OSError"
    assert problems[0][:3] == ("cleanup", "revoked tokens", cause)
    assert [record.levelname for record in caplog.records if record.message == cause] == ["ERROR"]


@pytest.mark.parametrize("namespace", [ROOT, TEAM], ids=["root", "team"])
async def test_a_disabled_mount_covers_its_service_tokens_and_their_descendants(bare, namespace):
    login = {"path": "auth/a.b/login", "namespace": namespace.token_id}
    _, invalid = await family(bare, 1, **login)
    others = [{"type": "batch"}, {"path": "auth/a.bc/login"}, {"namespace": "" if namespace.token_id else TEAM.id}]
    others.append({"path": "auth/other/login", "creation_time": 0.0})
    valid = [(await bare.create(**login | fields))[1] for fields in others]
    disabled, now = bare.tokens.disabled, bare.clock.time()
    until = await bare.write(disabled.add, namespace, "auth/a.b/", now)
    assert bare.stored(DISABLED_MOUNTS_PREFIX) == {f"{namespace.id}.auth%2Fa.b%2F": b"%d" % (now * 1000)}
    assert until == pytest.approx(now + 0.0005, abs=1e-6)
    _, text = await bare.create(**login)  # by a new mount, in the same millisecond
    standby, restarted = BareTokens(bare.physical), BareTokens(bare.physical)
    await standby.tokens.trees.sync_from_store(standby.store)
    await restarted.tokens.trees.open(restarted.store)
    assert all([await bare.lookup(token) for token in valid])
    for server in (bare, standby, restarted):
        assert [bool(await server.lookup(token)) for token in [*invalid, text]] == [False, False, True]
    await bare.write(disabled.remove, namespace, "auth/a.b/", int(until * 1000))
    assert (bare.stored(DISABLED_MOUNTS_PREFIX), bare.tokens.is_revoking) == ({}, False)


async def test_a_mount_that_is_disabled_again_stays_so_until_its_last_tokens_are_deleted(bare):
    disabled, now = bare.tokens.disabled, bare.clock.time()
    first = await bare.write(disabled.add, ROOT, "auth/a/", now)
    _, text = await bare.create(path="auth/a/login")
    second = await bare.write(disabled.add, ROOT, "auth/a/", now)
    assert second == pytest.approx(first + 0.001, abs=1e-6)
    await bare.write(disabled.remove, ROOT, "auth/a/", int(first * 1000))
    other = await bare.write(disabled.add, ROOT, "auth/b/", now)
    await bare.write(disabled.remove, ROOT, "auth/b/", int(other * 1000))
    assert await bare.lookup(text) is None


async def test_the_disabled_mounts_of_a_deleted_namespace_are_removed(bare):
    disabled = bare.tokens.disabled
    await bare.write(disabled.add, TEAM, "auth/a/", bare.clock.time())
    await bare.write(disabled.drop_namespace, ROOT)
    assert bare.tokens.is_revoking
    await bare.write(disabled.drop_namespace, TEAM)
    assert (bare.stored(), bare.tokens.is_revoking) == ({}, False)


async def test_a_namespace_can_be_deleted_while_its_disabled_mount_is_being_finished(bare, caplog):
    disabled = bare.tokens.disabled
    until = await bare.write(disabled.add, TEAM, "auth/a/", bare.clock.time())

    async def both(txn):
        await disabled.remove(txn, TEAM, "auth/a/", int(until * 1000))
        disabled.drop_namespace(txn, TEAM)

    await bare.store.run(both)
    assert (caplog.messages, bare.tokens.is_revoking) == ([], False)


@pytest.mark.parametrize(("point", "is_valid"), [("auth/a/", False), ("auth/b/", True)])
async def test_a_transaction_sees_a_revoked_prefix_that_is_not_in_memory_yet(bare, point, is_valid):
    parent, _ = await bare.create(path="auth/a/login")
    child, _ = await bare.create(parent=parent.key)
    await bare.write(BareTokens().tokens.disabled.add, ROOT, point, bare.clock.time())
    assert await bare.write(bare.tokens.trees.is_valid_at_commit, child) is is_valid


@pytest.mark.parametrize("setback", [0, 60])
async def test_a_disabled_mount_covers_the_tokens_from_a_clock_that_was_ahead(bare, setback):
    now = bare.clock.time()
    texts = [(await bare.create(path="auth/a/login", creation_time=now + ahead))[1] for ahead in (1, 600)]
    await bare.write(bare.tokens.disabled.add, ROOT, "auth/a/", now)
    bare.clock.step(-setback)
    texts.append((await bare.create(path="auth/a/login", creation_time=now - setback))[1])  # by a new mount
    assert [bool(await bare.lookup(text)) for text in texts] == [False, False, True]


async def test_a_revoked_prefix_does_not_cover_the_root_token(bare):
    texts = [(await bare.create(path=path))[1] for path in (ROOT_PATH, "auth/token/create")]
    await bare.write(bare.tokens.disabled.add, ROOT, "auth/token/", bare.clock.time())
    assert [bool(await bare.lookup(text)) for text in texts] == [True, False]
