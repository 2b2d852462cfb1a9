"""Seal migration from one seal to another, which keeps the existing key shares valid."""

import pytest
from caveau.common.errors import InvalidRequest, StoreError
from caveau.server.seal.root_key import STORED_ROOT
from caveau.storage.inmem import InmemStore
from caveau.storage.seals import WrongSealKey
from caveau.storage.seals.group import SealGroup
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.seals.static import StaticSeal
from caveau.tests.server.seal.conftest import Node
from caveau.tests.support.problems import appears, clears


def static_seal(name: str = "a", **previous: str) -> StaticSeal:
    return StaticSeal.from_config({"current_key_id": name, "current_key": name.encode().hex() * 32} | previous)


async def submit_shares(node: Node, keys: list[str], **options: bool) -> None:
    for key in keys:
        await node.core.unseal(key, **options)


async def test_from_shares_to_a_key_and_back():
    keys = (await Node(store := InmemStore(), ShamirSeal()).open())[:2]

    after = Node(store, static_seal())
    assert not await after.core.auto_unseal()
    assert (await after.core.status())["migration"] is True
    with pytest.raises(InvalidRequest, match="'static' is pending: submit every key with 'migrate'"):
        await submit_shares(after, keys)
    await submit_shares(after, keys, migrate=True)
    assert not after.core.sealed
    await after.core.maintain()
    status = await after.core.status()
    assert (status["type"], status["migration"], status["t"], status["n"]) == ("static", False, 2, 3)

    restarted = Node(store, static_seal())
    assert await restarted.core.auto_unseal()
    await restarted.core.seal()
    await submit_shares(restarted, keys)  # The same shares are now recovery shares.
    assert not restarted.core.sealed
    with pytest.raises(InvalidRequest, match="configure the original seal, with disabled"):
        await submit_shares(Node(store, ShamirSeal()), keys, migrate=True)

    back = Node(store, ShamirSeal(), leaving=static_seal())
    await submit_shares(back, keys, migrate=True)
    await back.core.maintain()
    last = Node(store, ShamirSeal())
    await submit_shares(last, keys)
    assert not last.core.sealed
    assert not await Node(store, ShamirSeal()).core.auto_unseal()


async def test_a_seal_migration_needs_the_key_shares():
    await Node(store := InmemStore(), ShamirSeal()).open()
    node = Node(store, static_seal())
    with pytest.raises(InvalidRequest, match="unable to retrieve stored keys"):
        await submit_shares(node, ["00" * 32 + "01", "00" * 32 + "02"], migrate=True)
    assert node.core.sealed
    await node.core.maintain()
    assert not await Node(store, static_seal()).core.auto_unseal()


async def test_migrate_without_a_migration_seal_is_rejected(node):
    keys = await node.init()
    with pytest.raises(InvalidRequest, match="no migration seal found"):
        await node.core.unseal(keys[0], migrate=True)


async def test_a_replaced_key_is_needed_once_more():
    before = Node(store := InmemStore(), static_seal("a"))
    shares = await before.init()
    previous = {"previous_key_id": "a", "previous_key": "61" * 32}
    between = Node(store, static_seal("b", **previous))
    assert await between.core.auto_unseal()
    await between.core.maintain()
    after = Node(store, static_seal("b"))
    assert await after.core.auto_unseal()
    await after.core.seal()
    await submit_shares(after, shares[:2])
    assert not after.core.sealed


async def test_an_unsealed_server_keeps_running_and_reports_an_unreachable_seal():
    class Far(StaticSeal):
        reachable = True

        async def is_current(self, wrapped: bytes) -> bool:
            if not self.reachable:
                raise StoreError("https://far cannot be reached")
            return await super().is_current(wrapped)

    node = Node(InmemStore(), seal := Far.from_config({"current_key_id": "a", "current_key": "6b" * 32}))
    await node.init()
    seal.reachable = False
    await node.core.maintain()
    await appears(node.core, "seal", "cannot be reached")
    health = node.core.root_key.health()
    assert (health["healthy"], health["backends"][0]["name"], node.core.sealed) == (False, "static", False)
    seal.reachable = True
    await node.core.maintain()
    await clears(node.core, "seal")
    assert node.core.root_key.health() == {
        "healthy": True,
        "backends": [{"name": "static", "healthy": True}],
    }


class FlakyKmsSeal(StaticSeal):
    """A seal whose KMS can be made unreachable."""

    reachable = True

    async def wrap(self, plaintext: bytes) -> bytes:
        self.check_reachable()
        return await super().wrap(plaintext)

    async def unwrap(self, wrapped: bytes) -> bytes:
        self.check_reachable()
        return await super().unwrap(wrapped)

    async def is_current(self, wrapped: bytes) -> bool:
        self.check_reachable()
        return await super().is_current(wrapped)

    def check_reachable(self) -> None:
        if not self.reachable:
            raise StoreError("the keeper cannot be reached")


def kms_seal(name: str) -> FlakyKmsSeal:
    return FlakyKmsSeal.from_config({"current_key_id": name, "current_key": name.encode().hex() * 32})


async def test_any_of_several_seals_unseals_the_server():
    store, one, other = InmemStore(), kms_seal("a"), kms_seal("b")
    node = Node(store, SealGroup({"one": one, "other": other}))
    await node.init()
    assert (await node.core.status())["type"] == "multiseal"
    for down, up in ((one, other), (other, one)):
        down.reachable, up.reachable = False, True
        assert await Node(store, SealGroup({"one": one, "other": other})).core.auto_unseal()
    one.reachable = other.reachable = False
    with pytest.raises(StoreError, match="no seal could unseal this server: one: the keeper cannot be reached; other:"):
        await Node(store, SealGroup({"one": one, "other": other})).core.auto_unseal()


async def test_seals_are_added_and_removed_without_shares():
    store, old, new = InmemStore(), kms_seal("a"), kms_seal("b")
    await Node(store, SealGroup({"transit": old})).init()
    both = Node(store, SealGroup({"transit": old, "new": new}))
    assert await both.core.auto_unseal()
    new.reachable = False
    await both.core.maintain()
    assert await both.core.root_key.is_fully_wrapped() is False
    assert list(both.core.root_key.failing) == ["new"]
    new.reachable = True
    await both.core.maintain()
    assert await both.core.root_key.is_fully_wrapped() is True
    after = Node(store, SealGroup({"new": new}))
    assert await after.core.auto_unseal()
    await after.core.maintain()
    assert (await after.core.status())["type"] == "static"
    with pytest.raises(WrongSealKey):
        await Node(store, SealGroup({"transit": old})).core.auto_unseal()
    assert await Node(store, SealGroup({"renamed": new})).core.auto_unseal()


async def test_a_seal_can_be_replaced_by_another_of_the_same_type():
    store = InmemStore()
    keys = (await Node(store, static_seal("a")).init())[:2]
    node = Node(store, static_seal("b"), leaving=static_seal("a"))
    assert not await node.core.auto_unseal()
    assert (await node.core.status())["migration"] is True
    await submit_shares(node, keys, migrate=True)
    await node.core.maintain()
    assert (await node.core.status())["migration"] is False
    assert await Node(store, static_seal("b"), leaving=static_seal("a")).core.auto_unseal()
    last = Node(store, static_seal("b"))
    assert await last.core.auto_unseal()
    await last.core.seal()
    await submit_shares(last, keys)
    assert not last.core.sealed


async def test_a_truncated_root_key_of_several_seals_is_rejected():
    store, seals = InmemStore(), {"one": kms_seal("a"), "other": kms_seal("b")}
    await Node(store, SealGroup(seals)).init()
    whole = await store.get(STORED_ROOT)
    await store.commit({STORED_ROOT: whole[:-9]})
    with pytest.raises(WrongSealKey, match="the stored value is damaged"):
        await Node(store, SealGroup(seals)).core.auto_unseal()
