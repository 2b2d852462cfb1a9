"""Rekeying replaces the shares once a threshold of old shares is submitted (and of new ones, if verification is
required).
"""

import asyncio
from collections.abc import Awaitable
from typing import Any

import pytest
from caveau.common.errors import InvalidRequest, OutcomeUnknown, Sealed, StoreError, StoreUnreachable
from caveau.framework.storage import Batch
from caveau.server.seal.init import initialize
from caveau.server.seal.rekey import Rekey, rotate_status
from caveau.server.seal.root_key import RECOVERY_KEY, STORED_ROOT
from caveau.storage.encryption import verified_commit
from caveau.storage.encryption.handover import public_key
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.storage.doubles import FailingStore

from .conftest import FakeAutoSeal, Node, damaged


async def can_unseal(node: Node, *keys: str) -> bool:
    """Return whether a new process on the same store unseals with ``keys``."""
    fresh = Node(node.store, ShamirSeal())
    try:
        for key in keys:
            status = await fresh.core.unseal(key)
    except InvalidRequest:
        return False
    return not status["sealed"]


async def rekey(operation: Rekey, keys: list[str], **parameters: Any) -> dict[str, Any]:
    """Start a rekey, submit ``keys``, and return the last response."""
    status = await operation.init(**parameters)
    response: dict[str, Any] = {}
    for key in keys:
        response = await operation.update(key, status["nonce"])
    return response


async def test_new_shares_replace_the_old(node: Node) -> None:
    old = await node.open()
    entry = node.core.barrier.encrypt("a", b"x")
    root_key = node.core.barrier.keyring.root_key
    assert await node.rekey.status() == {
        "nonce": "", "started": False, "t": 0, "n": 0, "progress": 0, "required": 2,
        "pgp_fingerprints": None, "backup": False, "verification_required": False,
    }  # fmt: skip
    status = await node.rekey.init(secret_shares=5, secret_threshold=3)
    nonce = status["nonce"]
    assert status == {
        "nonce": nonce, "started": True, "t": 3, "n": 5, "progress": 0, "required": 2,
        "pgp_fingerprints": None, "backup": False, "verification_required": False,
    }  # fmt: skip
    assert await node.rekey.update(old[0], nonce) == {**status, "progress": 1}
    response = await node.rekey.update(old[2], nonce)
    new = response["keys"]
    assert response == {
        "nonce": nonce, "complete": True, "keys": new, "keys_base64": response["keys_base64"],
        "pgp_fingerprints": None, "backup": False, "verification_required": False,
    }  # fmt: skip
    assert len(new) == 5
    assert not (await node.rekey.status())["started"]
    assert (await node.core.status())["n"] == 5
    assert node.core.barrier.keyring.root_key != root_key
    assert node.core.barrier.decrypt("a", entry) == b"x"
    assert not await can_unseal(node, *old[:2])
    assert not await can_unseal(node, *old)
    assert await can_unseal(node, *new[1:4])


async def test_to_one_share_and_back(node: Node) -> None:
    keys = await node.open()
    (single,) = (await rekey(node.rekey, keys[:2], secret_shares=1, secret_threshold=1))["keys"]
    assert await can_unseal(node, single)
    several = (await rekey(node.rekey, [single], secret_shares=3, secret_threshold=3))["keys"]
    assert await can_unseal(node, *several)


async def test_without_a_nonce_or_with_a_wrong_one(node: Node) -> None:
    keys = await node.open()
    nonce = (await node.rekey.init(secret_shares=2, secret_threshold=2))["nonce"]
    for wrong in ("", "x", nonce + "x"):
        with pytest.raises(InvalidRequest) as caught:
            await node.rekey.update(keys[0], wrong)
        assert str(caught.value) == f'incorrect nonce supplied; nonce for this rekey operation is "{nonce}"'
    assert (await node.rekey.status())["progress"] == 0


async def test_repeated_and_wrong_shares(node: Node) -> None:
    keys = await node.open()
    nonce = (await node.rekey.init(secret_shares=2, secret_threshold=2))["nonce"]
    await node.rekey.update(keys[0], nonce)
    with pytest.raises(InvalidRequest, match="given key has already been provided"):
        await node.rekey.update(keys[0], nonce)
    assert (await node.rekey.status())["progress"] == 1
    with pytest.raises(InvalidRequest, match="failed to read root key: invalid key: failed to decrypt"):
        await node.rekey.update(damaged(keys[1]), nonce)
    assert (await node.rekey.status())["progress"] == 0
    await node.rekey.update("00" * 32, nonce)
    with pytest.raises(InvalidRequest, match="failed to compute root key: all parts must be the same length"):
        await node.rekey.update(keys[0], nonce)
    assert await can_unseal(node, *keys[:2])


@pytest.mark.parametrize(
    ("parameters", "text"),
    [
        ({}, "invalid rekey seal configuration: shares must be at least one"),
        (
            {"secret_shares": 2, "secret_threshold": 3},
            "invalid rekey seal configuration: threshold cannot be larger than shares",
        ),
        ({"secret_shares": 2, "secret_threshold": 2, "pgp_keys": ["x"]}, "incorrect number of PGP keys for rekey"),
        (
            {"secret_shares": 2, "secret_threshold": 2, "backup": True},
            "cannot request a backup of the new keys without providing PGP keys for encryption",
        ),
    ],
)
async def test_invalid_configurations_are_rejected(node: Node, parameters: dict[str, Any], text: str) -> None:
    await node.open()
    with pytest.raises(InvalidRequest) as caught:
        await node.rekey.init(**parameters)
    assert str(caught.value) == text
    assert not (await node.rekey.status())["started"]


async def test_order_of_calls(node: Node) -> None:
    keys = await node.open()
    for call, text in [
        (node.rekey.update(keys[0], "x"), "no barrier rekey in progress"),
        (node.rekey.update(), "'key' must be specified"),
        (node.rekey.verify(keys[0], "x"), "no rekey in progress"),
        (node.rekey.verify_status(), "no rekey configuration found"),
        (node.rekey.cancel_verify(), "no rekey configuration found"),
        (node.rekey.backup(), "no backed-up keys found"),
    ]:
        with pytest.raises(InvalidRequest, match=text):
            await call
    await node.rekey.init(secret_shares=1, secret_threshold=1)
    with pytest.raises(InvalidRequest, match="rekey already in progress"):
        await node.rekey.init(secret_shares=1, secret_threshold=1)
    node.rekey.cancel()
    assert not (await node.rekey.status())["started"]


async def test_verification(node: Node) -> None:
    old = await node.open()
    response = await rekey(node.rekey, old[:2], secret_shares=3, secret_threshold=2, require_verification=True)
    new, nonce = response["keys"], response["verification_nonce"]
    assert response["verification_required"] is True
    status = await node.rekey.status()
    assert (status["progress"], status["verification_nonce"]) == (0, nonce)
    assert await node.rekey.verify_status() == {"nonce": nonce, "started": True, "t": 2, "n": 3, "progress": 0}
    with pytest.raises(InvalidRequest, match=f'verification must be performed; .* operation is "{nonce}"'):
        await node.rekey.update(old[0], response["nonce"])
    with pytest.raises(InvalidRequest, match=f'nonce for this verify operation is "{nonce}"'):
        await node.rekey.verify(new[0], "x")
    assert await can_unseal(node, *old[:2]), "the old shares count until the new ones are shown"

    await node.rekey.verify(new[0], nonce)
    with pytest.raises(InvalidRequest, match="already been provided during this verify operation"):
        await node.rekey.verify(new[0], nonce)
    with pytest.raises(InvalidRequest, match="rekey verification failed; incorrect key shares supplied"):
        await node.rekey.verify(damaged(new[1]), nonce)
    new_nonce = (await node.rekey.verify_status())["nonce"]
    assert new_nonce != nonce
    await node.rekey.verify(new[0], new_nonce)
    cancelled = await node.rekey.cancel_verify()
    assert cancelled["progress"] == 0
    assert await node.rekey.verify(new[2], cancelled["nonce"]) == {**cancelled, "progress": 1}
    assert await node.rekey.verify(new[1], cancelled["nonce"]) == {
        "nonce": cancelled["nonce"],
        "complete": True,
    }
    assert not await can_unseal(node, *old[:2])
    assert await can_unseal(node, *new[:2])


async def test_cancelled_before_verification_changes_nothing(node: Node) -> None:
    old = await node.open()
    response = await rekey(node.rekey, old[:2], secret_shares=2, secret_threshold=2, require_verification=True)
    node.rekey.cancel()
    with pytest.raises(InvalidRequest, match="no rekey in progress"):
        await node.rekey.verify(response["keys"][0], response["verification_nonce"])
    assert await can_unseal(node, *old[:2])
    assert not await can_unseal(node, *response["keys"])


async def test_store_failure_keeps_the_old_shares_and_the_operation() -> None:
    store = FailingStore()
    node = Node(store, ShamirSeal())
    keys = await node.open()
    nonce = (await node.rekey.init(secret_shares=2, secret_threshold=2))["nonce"]
    await node.rekey.update(keys[0], nonce)
    store.failing = True
    with pytest.raises(StoreError, match="disk full"):
        await node.rekey.update(keys[1], nonce)
    store.failing = False
    assert await can_unseal(node, *keys[:2])
    await node.rekey.update(keys[0], nonce)
    response = await node.rekey.update(keys[1], nonce)
    assert await can_unseal(node, *response["keys"])


async def test_root_key_alone_is_replaced_without_shares(node: Node, auto_node: Node) -> None:
    keys = await node.open()
    await auto_node.init()
    for one in (node, auto_node):
        before = one.core.barrier.keyring.root_key
        await one.core.root_key.replace()
        assert one.core.barrier.keyring.root_key != before
    assert await can_unseal(node, *keys[:2])
    assert await Node(auto_node.store, auto_node.seal).core.auto_unseal()


async def test_standby_that_becomes_active_knows_the_new_seal_key(node: Node) -> None:
    """The standby was unsealed with the old shares. Replacing the root key there must not make them valid again."""
    old = await node.open()
    standby = Node(node.store, ShamirSeal())
    for key in old[:2]:
        await standby.core.unseal(key)

    async def handover_keys():
        return {"standby": public_key(standby.core.barrier.handover_key)}

    node.core.root_key.handover_keys = handover_keys
    new = (await rekey(node.rekey, old[:2], secret_shares=2, secret_threshold=2))["keys"]
    await standby.core.barrier.reload()
    await standby.core.root_key.replace()
    assert await can_unseal(node, *new)
    assert not await can_unseal(node, *old[:2])


async def test_recovery_shares(auto_node: Node) -> None:
    node = auto_node
    old = await node.init()
    operation = node.rekey_recovery
    nonce = (await operation.init(secret_shares=2, secret_threshold=2))["nonce"]
    await operation.update(damaged(old[1]), nonce)
    with pytest.raises(InvalidRequest, match="recovery key verification failed: recovery key does not match"):
        await operation.update(old[0], nonce)
    await operation.update(old[0], nonce)
    new = (await operation.update(old[1], nonce))["keys"]
    assert (await node.core.status())["n"] == 2
    with pytest.raises(InvalidRequest, match="no recovery rekey in progress"):
        await operation.update(old[1], nonce)
    await node.core.seal()
    for key in new:
        status = await node.core.unseal(key)
    assert not status["sealed"]


async def test_recovery_shares_with_verification(auto_node: Node) -> None:
    old = await auto_node.init()
    operation = auto_node.rekey_recovery
    response = await rekey(operation, old[:2], secret_shares=2, secret_threshold=2, require_verification=True)
    for key in response["keys"]:
        done = await operation.verify(key, response["verification_nonce"])
    assert done["complete"]
    await rekey(operation, response["keys"], secret_shares=1, secret_threshold=1)


async def test_a_barrier_rekey_with_auto_unseal_replaces_the_root_key(auto_node: Node) -> None:
    keys = await auto_node.init()
    before = auto_node.core.barrier.keyring.root_key
    response = await rekey(auto_node.rekey, keys[:2], secret_shares=3, secret_threshold=2)
    assert response["keys"] == []
    assert auto_node.core.barrier.keyring.root_key != before
    with pytest.raises(InvalidRequest, match="manages its own key"):
        await auto_node.rekey.init(secret_shares=1, secret_threshold=1, require_verification=True)


async def test_shamir_has_no_recovery_shares(node: Node) -> None:
    keys = await node.open()
    operation = node.rekey_recovery
    for call in (
        operation.status(),
        operation.init(secret_shares=1, secret_threshold=1),
        operation.update(keys[0], "x"),
        operation.verify_status(),
    ):
        with pytest.raises(InvalidRequest, match="recovery rekeying not supported"):
            await call


async def test_shape_of_rotate(node: Node) -> None:
    keys = await node.open()
    assert rotate_status(await node.rekey.status()) == {"started": False, "t": 0, "n": 0, "required": 2}
    status = await node.rekey.init(secret_shares=2, secret_threshold=2)
    assert rotate_status(status) == {
        "nonce": status["nonce"], "started": True, "t": 2, "n": 2, "progress": 0, "required": 2,
        "verification_required": False, "verification_nonce": "",
    }  # fmt: skip
    await node.rekey.update(keys[0], status["nonce"])
    done = rotate_status(await node.rekey.update(keys[1], status["nonce"]))
    assert sorted(done) == [
        "backup", "complete", "keys", "keys_base64", "nonce", "pgp_fingerprints",
        "verification_nonce", "verification_required",
    ]  # fmt: skip


async def test_the_first_recovery_shares_need_a_token_and_no_shares(auto_node: Node) -> None:
    await initialize(auto_node.core)
    operation = auto_node.rekey_recovery
    assert (await operation.init(secret_shares=1, secret_threshold=1))["started"]  # Starting a rekey needs no token.
    with pytest.raises(InvalidRequest, match="no recovery key is configured"):
        await operation.update("00" * 32, (await operation.status())["nonce"])
    operation.cancel()
    response = await operation.init(secret_shares=2, secret_threshold=2, by_token=True)
    assert (response["complete"], len(response["keys"])) == (True, 2)
    await auto_node.core.seal()
    for key in response["keys"]:
        await auto_node.core.unseal(key)
    assert not auto_node.core.sealed
    assert (await operation.init(secret_shares=1, secret_threshold=1, by_token=True))["required"] == 2


async def test_first_recovery_shares_can_be_requested_again_after_a_failure(auto_node):
    await initialize(auto_node.core)
    wrap = auto_node.seal.wrap

    async def out_of_reach(_: bytes) -> bytes:
        raise StoreError("no answer")

    auto_node.seal.wrap = out_of_reach
    with pytest.raises(StoreError, match="no answer"):
        await auto_node.rekey_recovery.init(secret_shares=1, secret_threshold=1, by_token=True)
    auto_node.seal.wrap = wrap
    response = await auto_node.rekey_recovery.init(secret_shares=1, secret_threshold=1, by_token=True)
    assert len(response["keys"]) == 1


async def test_an_operation_that_waits_while_the_server_is_sealed(auto_node: Node) -> None:
    await initialize(auto_node.core)
    before = await auto_node.store.get("core/seal-config")
    async with auto_node.core.lock:
        sealing = asyncio.create_task(auto_node.core.seal())
        rekeying = asyncio.create_task(
            auto_node.rekey_recovery.init(secret_shares=1, secret_threshold=1, by_token=True)
        )
        for _ in range(5):
            await asyncio.sleep(0)
    await sealing
    with pytest.raises(Sealed):
        await rekeying
    assert await auto_node.store.get("core/seal-config") == before


class InterruptedStore(InmemStore):
    """A store that loses its connection during the next commit of ``key`` and for the following read. ``stored``
    controls whether that commit is applied.
    """

    key, stored, lost = "", False, False

    def commit(self, batch: Batch) -> Awaitable[None]:
        if self.key not in batch:
            return super().commit(batch)
        self.key = ""
        return self._lose(super().commit(batch) if self.stored else None)

    async def _lose(self, done: Awaitable[None] | None) -> None:
        if done is not None:
            await done
        self.lost = True
        raise OutcomeUnknown("the connection broke")

    async def get(self, key: str) -> bytes | None:
        if self.lost:
            self.lost = False
            raise StoreUnreachable("not yet")
        return await super().get(key)


@pytest.mark.parametrize("stored", [True, False])
@pytest.mark.parametrize("kind", ["barrier", "recovery"])
async def test_a_broken_connection_during_a_rekey_locks_nobody_out(
    monkeypatch: pytest.MonkeyPatch, kind: str, stored: bool
) -> None:
    monkeypatch.setattr(verified_commit, "_RETRY_INTERVAL_SECONDS", 0)
    store = InterruptedStore()
    node = Node(store, ShamirSeal() if kind == "barrier" else FakeAutoSeal())
    old = await node.open()
    operation = node.rekey if kind == "barrier" else node.rekey_recovery
    store.key, store.stored = (STORED_ROOT if kind == "barrier" else RECOVERY_KEY), stored
    if stored:
        valid = (await rekey(operation, old[:2], secret_shares=1, secret_threshold=1))["keys"]
    else:
        with pytest.raises(StoreUnreachable, match="nothing was changed"):
            await rekey(operation, old[:2], secret_shares=1, secret_threshold=1)
        operation.cancel()
        valid = old[:2]
    await rekey(operation, valid, secret_shares=1, secret_threshold=1)


async def test_shares_that_may_be_valid_are_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(verified_commit, "_VERIFY_TIMEOUT_SECONDS", 0)
    store = InterruptedStore()
    node = Node(store, ShamirSeal())
    old = await node.open()
    store.key, store.stored = STORED_ROOT, True
    response = await rekey(node.rekey, old[:2], secret_shares=1, secret_threshold=1)
    assert "Keep the old ones" in response["warnings"][0]
    assert await can_unseal(node, *response["keys"])


async def test_a_new_recovery_key_is_passed_to_the_unseal_key_hook(auto_node: Node) -> None:
    old, saved = await auto_node.init(), []

    async def save(key: bytes) -> None:
        saved.append(key.hex())

    auto_node.core.root_key.on_unseal_key = save
    response = await rekey(auto_node.rekey_recovery, old[:2], secret_shares=1, secret_threshold=1)
    assert saved == response["keys"]  # a single share is the key itself
