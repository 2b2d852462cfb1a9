"""The stored root key: which seal holds it, what replaces it, and the health of the seals."""

import json
from dataclasses import replace

import pytest
from caveau.common.clock import rfc3339
from caveau.common.errors import InvalidRequest, Sealed, StoreError, Unavailable
from caveau.server.seal.init import initialize
from caveau.server.seal.root_key import RECOVERY_KEY, SEAL_CONFIG, SHAMIR_KEY, STORED_ROOT, WrongShares
from caveau.server.seal.shares import ShareConfig
from caveau.server.seal.unseal import PendingJoin
from caveau.storage.inmem import InmemStore
from caveau.storage.seals import WrongSealKey
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.seals.static import StaticSeal
from caveau.tests.server.interleaving import run_after

from .conftest import Node


class Kms(StaticSeal):
    """A seal that counts its requests, and can be unreachable."""

    reachable, requests = True, 0

    def __init__(self, *names):
        super().__init__(names[0], {name: name.encode() * 32 for name in names})

    def _parse_key_name(self, wrapped):
        self.requests += 1
        if not self.reachable:
            raise StoreError("unreachable")
        return super()._parse_key_name(wrapped)


async def unsealed_node(seal):
    """Return an unsealed node, and its only key share."""
    node = Node(InmemStore(), seal)
    (share,) = await node.open(1, 1)
    return node, bytes.fromhex(share)


async def read_seal_entries(node):
    return await node.store.get(SEAL_CONFIG), await node.store.get(STORED_ROOT)


@pytest.mark.parametrize("seal", [ShamirSeal, lambda: Kms("a")], ids=["shamir", "kms"])
async def test_a_new_root_key_keeps_the_shares_valid(seal):
    node, secret = await unsealed_node(seal())
    before = node.core.barrier.keyring.root_key
    await node.core.root_key.replace()
    await node.core.root_key.replace()
    assert json.loads(await node.store.get(SEAL_CONFIG)) == {
        "version": 1, "type": node.seal.type, "shares": 1, "threshold": 1,
    }  # fmt: skip
    restarted = Node(node.store, seal())
    for _ in range(2):
        await restarted.core.unseal_with_shares(secret)
    assert restarted.hook_calls == ["unseal"]
    assert restarted.core.barrier.keyring.root_key == node.core.barrier.keyring.root_key != before
    await node.core.authorize(secret, "denied")
    problem = (
        "invalid key: failed to decrypt" if node.core.uses_shamir else "recovery key does not match submitted values$"
    )
    with pytest.raises(WrongShares, match=f"^denied: {problem}"):
        await node.core.authorize(bytes(32), "denied")


async def test_nothing_authorizes_without_a_recovery_key():
    node = Node(InmemStore(), Kms("a"))
    await initialize(node.core)
    await node.core.root_key.replace()
    with pytest.raises(WrongShares, match="no recovery key is configured"):
        await node.core.root_key.unwrap_with_shares(b"")


async def test_a_dev_server_receives_each_unseal_key():
    node, secret = await unsealed_node(ShamirSeal())
    keys = []

    async def keep(key):
        keys.append(key)

    node.core.root_key.on_unseal_key = keep
    await node.core.seal()
    await node.core.unseal(secret.hex())
    await node.core.root_key.replace_seal_key(b"n" * 32, ShareConfig(1, 1), {"core/extra": b"x"})
    assert keys == [secret, b"n" * 32]
    assert node.core.barrier.decrypt("core/extra", await node.store.get("core/extra")) == b"x"


async def test_which_snapshots_a_configuration_can_open():
    (shamir, _), (first, _), (second, _) = [await unsealed_node(seal) for seal in (ShamirSeal(), Kms("a"), Kms("b"))]
    several, _ = await unsealed_node(SealGroup({"static": Kms("a"), "other": Kms("c")}))
    snapshots = [await read_seal_entries(node) for node in (shamir, first, second, several)]
    snapshots.append((b'{"type": "transit"}', snapshots[1][1]))
    migrating = Node(first.store, Kms("b"), leaving=Kms("a"))
    for node, opens, could_open in [
        (shamir, "10000", "10000"),
        (first, "01010", "11010"),
        (migrating, "01010", "11110"),
    ]:
        root_key = node.core.root_key
        assert "".join([str(int(await root_key.current_seal_unwraps(*snapshot))) for snapshot in snapshots]) == opens
        assert "".join([str(int(await root_key.any_seal_unwraps(*snapshot))) for snapshot in snapshots]) == could_open
    assert not await shamir.core.root_key.current_seal_unwraps(
        *await read_seal_entries((await unsealed_node(ShamirSeal()))[0])
    )


async def test_the_status_reports_a_migration_without_contacting_a_seal():
    before, secret = await unsealed_node(Kms("a"))
    new, old = Kms("b"), Kms("a")
    node, other = Node(before.store, new, leaving=old), Node(before.store, Kms("b"), leaving=Kms("a"))
    assert (await node.core.status())["migration"] is False  # The server has not checked yet.
    assert new.requests == old.requests == 0
    assert not await node.core.auto_unseal()
    assert not await node.core.auto_unseal()
    assert (await node.core.status())["migration"] is True
    assert new.requests == 1
    await other.core.unseal(secret.hex(), migrate=True)
    assert (await node.core.status())["migration"] is False
    assert await node.core.auto_unseal()
    assert (await node.core.status())["migration"] is False
    assert (await Node(before.store, ShamirSeal()).core.status())["migration"] is False


async def test_a_migration_leaves_nothing_of_the_previous_seal():
    node, secret = await unsealed_node(ShamirSeal())
    for seal, leaving, gone in [(Kms("a"), None, SHAMIR_KEY), (ShamirSeal(), Kms("a"), RECOVERY_KEY)]:
        node = Node(node.store, seal, leaving=leaving)
        await node.core.unseal(secret.hex(), migrate=True)
        assert await node.store.get(gone) is None
        assert node.core._migration_key is None  # The shares were discarded.
    await node.core.root_key.replace()
    await node.core.authorize(secret, "denied")


@pytest.mark.parametrize("sealed_meanwhile", [False, True])
@pytest.mark.parametrize("error", [StoreError, Unavailable])
async def test_a_node_that_cannot_write_completes_the_migration_later(sealed_meanwhile, error):
    before, secret = await unsealed_node(ShamirSeal())
    node = Node(before.store, Kms("a"))
    on_unseal = node._on_unseal

    def reject(batch):
        raise error("this node does not write")

    async def become_read_only(barrier):
        await on_unseal(barrier)
        node.store.commit = reject

    node.core.hooks = replace(node.core.hooks, on_unseal=become_read_only)
    assert (await node.core.unseal(secret.hex(), migrate=True))["migration"]
    del node.store.commit
    if sealed_meanwhile:  # Sealing discards the shares.
        await node.core.seal()
        await node.core.maintain()
        assert node.core._migration_key is None
        return
    node.core.root_key._last_check = node.clock.time()
    await node.core.maintain(writes=False)
    assert (await node.core.status())["migration"]
    await node.core.maintain()
    assert node.core._migration_key is None
    assert await Node(node.store, Kms("a")).core.auto_unseal()


async def test_only_the_node_that_writes_moves_to_a_new_key():
    before, _ = await unsealed_node(Kms("a"))
    node = Node(before.store, Kms("b", "a"))
    await node.core.auto_unseal()
    wrapped = await read_seal_entries(node)
    await node.core.maintain(writes=False)
    assert (await read_seal_entries(node), await node.core.root_key.is_fully_wrapped()) == (wrapped, False)
    node.clock.advance(601)
    await node.core.maintain()
    assert await node.core.root_key.is_fully_wrapped() is True
    assert await Node(node.store, Kms("b")).core.auto_unseal()


async def test_the_health_of_the_seals():
    shamir, _ = await unsealed_node(ShamirSeal())
    assert await shamir.core.root_key.check_seals() is False
    healthy = {"healthy": True, "backends": [{"name": "shamir", "healthy": True}]}
    assert shamir.core.root_key.health() == healthy
    first, second = Kms("a"), Kms("b")
    node, _ = await unsealed_node(SealGroup({"a": first, "b": second}))
    root_key = node.core.root_key
    await node.core.maintain()
    first.reachable = False
    node.clock.advance(600)
    await node.core.maintain()
    assert root_key.health()["healthy"]  # The next health check is not due yet.
    node.clock.advance(1)
    since = {"healthy": False, "unhealthy_since": rfc3339(node.clock.time())}
    for _ in range(2):
        assert await root_key.check_seals() is False
        backends = [{"name": "a", **since}, {"name": "b", "healthy": True}]
        assert root_key.health() == {**since, "backends": backends}
        node.clock.advance(1)
    first.reachable = True
    await node.core.maintain()
    assert (root_key.health()["healthy"], await root_key.is_fully_wrapped()) == (True, True)


async def test_the_root_key_is_not_renewed_while_no_seal_is_reachable():
    before, _ = await unsealed_node(SealGroup({"static": Kms("a"), "removed": Kms("b")}))
    node = Node(before.store, seal := Kms("a"))
    seal.reachable = False
    assert await node.core.root_key.check_seals() is False
    seal.reachable = True
    assert await node.core.root_key.check_seals() is True


async def test_a_missing_entry_or_seal_is_reported():
    node, _ = await unsealed_node(Kms("a"))
    with pytest.raises(
        InvalidRequest, match="initialized with seal 'static', but the configuration specifies 'shamir'"
    ):
        await Node(node.store, ShamirSeal()).core.root_key.needs_migration()
    await node.store.commit({STORED_ROOT: None})
    with pytest.raises(StoreError, match="storage entry 'core/stored-root' is missing"):
        await node.core.root_key.read()


async def test_a_root_key_from_another_process_unseals_once():
    first, _ = await unsealed_node(ShamirSeal())
    node = Node(first.store, ShamirSeal())
    with pytest.raises(Sealed):
        async with node.core.unsealed():
            pass
    for _ in range(2):
        await node.core.unseal_with_root_key(first.core.barrier.keyring.root_key)
    assert node.hook_calls == ["unseal"]
    assert await node.core.required_config() == ShareConfig(1, 1)


async def test_an_invited_node_passes_the_shares_to_its_cluster(node):
    secrets = []

    async def accept(secret):
        secrets.append(secret)

    assert not await node.core.initialized()
    assert node.core._migration_key is None
    with pytest.raises(InvalidRequest, match="or 'reset' set to true"):
        await node.core.unseal()
    node.core.pending_join = PendingJoin(ShareConfig(1, 1), accept)
    assert await node.core.initialized()
    status = await node.core.unseal("ab" * 32)
    assert (status["initialized"], status["t"], status["sealed"], status["migration"]) == (True, 1, True, False)
    assert secrets == [b"\xab" * 32]


async def test_an_outdated_node_retries_with_backoff(monkeypatch):
    node, _ = await unsealed_node(seal := Kms("a"))
    pauses = []

    async def pause(seconds):
        pauses.append(seconds)
        assert node.core.problems.of_kind("unseal")
        seal.reachable = len(pauses) == 2

    monkeypatch.setattr("asyncio.sleep", pause)
    seal.reachable = False
    await node.core.seal_for_stale_root_key()
    await node.core._auto_unseal_task
    assert (pauses, node.core.sealed) == (pytest.approx([0.8, 1.6], rel=0.26), False)


@pytest.mark.parametrize("shares", [0, 1])
async def test_the_keys_are_wrapped_again_after_the_seal_has_retired_their_version(shares):
    node = Node(InmemStore(), kms := Kms("a"))
    keys = await initialize(node.core, recovery_shares=shares, recovery_threshold=shares)
    await node.core.maintain()
    kms.__init__("b")
    node.core.root_key.expire_health_check()
    await node.core.maintain()
    restarted = Node(node.store, Kms("b"))
    assert await restarted.core.auto_unseal()
    for share in keys.get("recovery_keys") or ():
        await restarted.core.authorize(bytes.fromhex(share), "denied")


async def test_a_server_that_is_sealed_during_a_health_check_keeps_no_recovery_key(monkeypatch):
    node = Node(InmemStore(), kms := Kms("a"))
    (share,) = (await initialize(node.core, recovery_shares=1, recovery_threshold=1))["recovery_keys"]
    node.core.root_key.expire_health_check()
    run_after(monkeypatch, kms, "is_current", node.core.seal)
    await node.core.maintain()
    assert node.core.sealed
    assert repr(bytes.fromhex(share)) not in repr(vars(node.core.root_key))


async def test_a_recovery_key_that_lacks_a_seal_is_wrapped_again():
    """Release 0.8.0 has left such data if a seal failed between the two keys."""
    node, secret = await unsealed_node(SealGroup({"a": Kms("a"), "b": Kms("b")}))
    assert not await node.core.root_key.is_fully_wrapped()
    await node.store.commit({RECOVERY_KEY: await Kms("a").wrap(secret)})
    await node.core.maintain()
    assert await node.core.root_key.is_fully_wrapped()
    await Node(node.store, SealGroup({"b": Kms("b")})).core.authorize(secret, "denied")


@pytest.mark.parametrize("is_active", [True, False])
async def test_a_seal_with_a_wrong_key_is_a_problem_until_the_root_key_is_rotated(is_active):
    before, secret = await unsealed_node(SealGroup({"a": Kms("a"), "b": Kms("b")}))
    replaced = StaticSeal("b", {"b": b"n" * 32})
    node = Node(before.store, SealGroup({"a": Kms("a"), "b": replaced}))
    await node.core.auto_unseal()
    await node.core.maintain(writes=is_active)
    assert (list(node.core.root_key.failing), await node.core.root_key.is_fully_wrapped()) == (["b"], False)
    await Node(node.store, SealGroup({"b": Kms("b")})).core.authorize(secret, "denied")
    await node.core.root_key.replace()
    await node.core.maintain()
    assert (node.core.root_key.failing, await node.core.root_key.is_fully_wrapped()) == ({}, True)
    await Node(node.store, SealGroup({"b": replaced})).core.authorize(secret, "denied")


@pytest.mark.parametrize("remedy", ["restore", "accept"])
@pytest.mark.parametrize("others", [("a", "c", "d"), ("a",), ("za", "c")], ids=["added", "removed", "rotated"])
async def test_a_change_to_another_seal_does_not_accept_a_wrong_key(others, remedy):
    before, secret = await unsealed_node(SealGroup({name: Kms(name) for name in "abc"}))
    seals = {keys[-1]: Kms(*keys) for keys in others} | {"b": StaticSeal("b", {"b": b"n" * 32})}
    node, stored = Node(before.store, SealGroup(seals)), await read_seal_entries(before)
    await node.core.auto_unseal()
    await node.core.maintain()
    assert await read_seal_entries(node) == stored
    (problem,) = node.core.problems.current()
    assert (problem.subject, "sys/rotate/root" in problem.advice) == ("b", True)

    if remedy == "restore":
        seals["b"].__init__("b", {"b": b"b" * 32})
    else:
        await node.core.root_key.replace()
    await node.core.maintain()
    assert (node.core.problems.current(), await node.core.root_key.is_fully_wrapped()) == ([], True)
    for name, seal in seals.items():
        await Node(node.store, SealGroup({name: seal})).core.authorize(secret, "denied")


@pytest.mark.parametrize("key", [RECOVERY_KEY, STORED_ROOT])
async def test_a_key_that_no_seal_unwraps_is_a_problem_and_is_left_alone(key):
    node, _ = await unsealed_node(Kms("a"))
    await node.store.commit({key: await StaticSeal("a", {"a": b"n" * 32}).wrap(bytes(32))})
    stored = await read_seal_entries(node)
    await node.core.maintain()
    assert (list(node.core.root_key.failing), await node.core.root_key.is_fully_wrapped()) == (["static"], False)
    assert await read_seal_entries(node) == stored


async def test_a_check_holds_only_for_the_keys_that_it_has_seen():
    assert await (await unsealed_node(ShamirSeal()))[0].core.root_key.is_fully_wrapped()
    node, _ = await unsealed_node(Kms("a"))
    for change in (node.core.root_key.replace, lambda: node.store.commit({STORED_ROOT: None})):
        await node.core.maintain()
        assert await node.core.root_key.is_fully_wrapped()
        await change()
        assert not await node.core.root_key.is_fully_wrapped()


async def test_a_seal_that_loses_its_previous_key_while_a_rewrap_waits_is_a_problem():
    before, _ = await unsealed_node(SealGroup({name: Kms(name) for name in "ab"}))
    rotated = Kms("z", "a")
    node = Node(before.store, SealGroup({"a": rotated, "b": StaticSeal("b", {"b": b"n" * 32})}))
    await node.core.auto_unseal()
    await node.core.maintain()
    assert [problem.subject for problem in node.core.problems.current()] == ["b"]
    rotated.__init__("z")
    await node.core.maintain()
    assert node.core.root_key.failing.keys() == {"a", "b"}
    await node.core.root_key.replace()
    await node.core.maintain()
    assert (node.core.problems.current(), await node.core.root_key.is_fully_wrapped()) == ([], True)


@pytest.mark.parametrize(("key", "is_accepted"), [("b", True), ("c", False)])
async def test_a_snapshot_from_before_a_seal_was_renamed_needs_only_its_key(key, is_accepted):
    before, _ = await unsealed_node(SealGroup({"old": Kms("a"), "new": Kms("b")}))
    snapshot, root_key = await read_seal_entries(before), (await unsealed_node(Kms(key)))[0].core.root_key
    assert await root_key.current_seal_unwraps(*snapshot) == await root_key.any_seal_unwraps(*snapshot) == is_accepted


@pytest.mark.parametrize("others", ["", "c"])
async def test_a_seal_may_take_the_name_of_a_removed_one(others):
    unchanged = {name: Kms(name) for name in others}
    before, secret = await unsealed_node(SealGroup({"a": Kms("a"), "b": Kms("b")} | unchanged))
    with pytest.raises(WrongSealKey):
        await Node(before.store, SealGroup({"a": Kms("x")})).core.root_key.read()
    node = Node(before.store, SealGroup({"a": Kms("b")} | unchanged))
    assert await node.core.auto_unseal()
    for _ in range(2):
        await node.core.maintain()
        assert not node.core.problems.current()
    assert await node.core.root_key.is_fully_wrapped()
    await Node(node.store, SealGroup({"a": Kms("b")})).core.authorize(secret, "denied")


async def test_a_seal_with_the_name_of_a_removed_one_is_healthy_before_the_rewrap():
    class Unversioned(Kms):
        async def is_current(self, wrapped):
            return True

    wrapped = await SealGroup({"a": Kms("a"), "b": Kms("b")}).wrap(b"key")
    health = await SealGroup({"a": Unversioned("b")}).check_health(wrapped)
    assert (health.failures, health.complete) == ({}, False)


async def test_the_last_seal_may_lose_its_name():
    before, secret = await unsealed_node(SealGroup({"old": Kms("a"), "new": Kms("b")}))
    with pytest.raises(WrongSealKey, match="wrapped by 'old' and 'new', but the configuration has 'static'"):
        await Node(before.store, Kms("c")).core.root_key.read()
    node = Node(before.store, Kms("b"))
    assert await node.core.auto_unseal()
    await node.core.maintain()
    assert await node.core.root_key.is_fully_wrapped()
    await Node(node.store, Kms("b")).core.authorize(secret, "denied")
