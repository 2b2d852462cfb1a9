"""Valid shares unseal the server and invalid ones do not. Any failure during unsealing leaves it sealed."""

import asyncio
import base64
import itertools
import re

import pytest
from caveau import __version__
from caveau.common.errors import AlreadyInitialized, InvalidRequest, Sealed, StoreError, Unavailable
from caveau.server.seal import unseal
from caveau.server.seal.root_key import SEAL_CONFIG, STORED_ROOT
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.server.seal.test_old_keys import start as start_with_seal

from .conftest import FakeAutoSeal, Node, damaged


async def test_status_before_and_after(node: Node) -> None:
    build = {"version": "0.1.0", "caveau_version": __version__, "build_date": "2026-11-24T00:00:00Z"}
    common = {**build, "migration": False, "recovery_seal": False, "storage_type": "inmem", "type": "shamir"}
    idle = {"progress": 0, "nonce": "", **common}
    assert await node.core.status() == {"initialized": False, "sealed": True, "t": 0, "n": 0, **idle}
    keys = await node.init()
    assert await node.core.status() == {"initialized": True, "sealed": True, "t": 2, "n": 3, **idle}
    first = await node.core.unseal(keys[0])
    assert first["progress"] == 1
    assert re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", first["nonce"])
    assert await node.core.unseal(keys[2]) == {
        "initialized": True, "sealed": False, "t": 2, "n": 3, **idle,
        "cluster_name": "vault-cluster-1", "cluster_id": "u-u-i-d",
    }  # fmt: skip


async def test_clients_may_initialize_the_server_unless_it_initializes_itself(node: Node) -> None:
    await node.core.check_clients_may_initialize()
    node.core.initializes_itself = True
    with pytest.raises(Unavailable, match="initializes itself"):
        await node.core.check_clients_may_initialize()
    await node.init()
    with pytest.raises(AlreadyInitialized):
        await node.core.check_clients_may_initialize()


async def test_any_threshold_of_shares_unseals(node: Node) -> None:
    keys = await node.init(4, 3)
    for chosen in itertools.permutations(keys, 3):
        for key in chosen:
            status = await node.core.unseal(key)
        assert not status["sealed"]
        await node.core.seal()


async def test_hex_and_base64(node: Node) -> None:
    keys = await node.init()
    await node.core.unseal(keys[0].upper() + "\n")  # A share read from a file ends in a newline.
    status = await node.core.unseal(base64.encodebytes(bytes.fromhex(keys[1])).decode())
    assert not status["sealed"]


async def test_shares_with_spaces_and_broken_lines(node: Node) -> None:
    keys = await node.init()
    await node.core.unseal(f" {keys[0][:20]}\n  {keys[0][20:]}")
    text = base64.b64encode(bytes.fromhex(keys[1])).decode()
    status = await node.core.unseal(" ".join(text[offset : offset + 4] for offset in range(0, len(text), 4)))
    assert not status["sealed"]


async def test_repeated_share_counts_once_and_keeps_the_nonce(node: Node) -> None:
    keys = await node.init()
    first = await node.core.unseal(keys[0])
    assert await node.core.unseal(keys[0]) == first


async def test_reset(node: Node) -> None:
    keys = await node.init()
    await node.core.unseal(keys[0])
    status = await node.core.unseal(keys[1], reset=True)
    assert (status["sealed"], status["progress"], status["nonce"]) == (True, 0, "")


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("", "'key' must be specified in request body as JSON, or 'reset' set to true"),
        ("zz!!", "'key' must be a valid hex or base64 string"),
        ("00" * 15, "invalid key: key is shorter than minimum 16 bytes"),
        ("00" * 34, "invalid key: key is longer than maximum 33 bytes"),
    ],
)
async def test_invalid_shares_are_rejected(node: Node, key: str, text: str) -> None:
    await node.init()
    with pytest.raises(InvalidRequest) as caught:
        await node.core.unseal(key)
    assert str(caught.value) == text
    assert (await node.core.status())["progress"] == 0


async def test_uninitialized(node: Node) -> None:
    with pytest.raises(InvalidRequest, match="Vault is not initialized"):
        await node.core.unseal("00" * 33)
    assert not await node.core.auto_unseal()


async def test_migrate_requires_a_migration_seal(node: Node) -> None:
    keys = await node.init()
    with pytest.raises(InvalidRequest, match="can't perform a seal migration, no migration seal found"):
        await node.core.unseal(keys[0], migrate=True)


async def test_wrong_combination_starts_over(node: Node) -> None:
    keys = await node.init()
    await node.core.unseal(damaged(keys[1]))
    with pytest.raises(InvalidRequest, match="unable to retrieve stored keys: invalid key: failed to decrypt"):
        await node.core.unseal(keys[0])
    status = await node.core.status()
    assert (status["sealed"], status["progress"], status["nonce"]) == (True, 0, "")
    assert node.hook_calls == ["unseal", "seal"]  # These calls come from initialization.
    for key in keys[:2]:
        await node.core.unseal(key)
    assert not node.core.sealed


async def test_shares_that_cannot_be_combined(node: Node) -> None:
    keys = await node.init()
    await node.core.unseal("00" * 32)
    with pytest.raises(InvalidRequest, match="invalid key: failed to compute combined key: all parts must"):
        await node.core.unseal(keys[0])
    await node.core.unseal(keys[0])
    with pytest.raises(InvalidRequest, match="failed to compute combined key: duplicate part detected"):
        await node.core.unseal("00" * 32 + keys[0][-2:])
    assert (await node.core.status())["progress"] == 0


async def test_single_key_of_the_wrong_size(node: Node) -> None:
    (key,) = await node.init(1, 1)
    with pytest.raises(InvalidRequest, match="an unseal key must be 32 bytes, not 31"):
        await node.core.unseal(key[:-2])


async def test_when_unsealed_keys_are_ignored_and_reset_is_rejected(node: Node) -> None:
    keys = await node.open()
    assert (await node.core.unseal(keys[2]))["progress"] == 0
    with pytest.raises(InvalidRequest, match="vault is unsealed"):
        await node.core.unseal(reset=True)


async def test_failing_setup_stays_sealed(node: Node) -> None:
    keys = await node.init()
    node.failing = "unseal"
    await node.core.unseal(keys[0])
    with pytest.raises(RuntimeError, match="mounts are broken"):
        await node.core.unseal(keys[1])
    assert node.core.sealed
    assert node.hook_calls[-2:] == ["unseal", "seal"]
    with pytest.raises(Sealed):
        node.core.barrier.encrypt("a", b"")


async def test_seal_even_when_teardown_fails(node: Node) -> None:
    await node.open()
    node.failing = "seal"
    with pytest.raises(RuntimeError, match="flush failed"):
        await node.core.seal()
    assert node.core.sealed
    await node.core.seal()  # Sealing again has no effect.
    assert node.hook_calls.count("seal") == 2


async def test_sealing_forgets_operations_in_progress(node: Node) -> None:
    keys = await node.open()
    rekey = await node.rekey.init(secret_shares=1, secret_threshold=1)
    await node.rekey.update(keys[0], rekey["nonce"])
    await node.root.init()
    await node.core.seal()
    for key in keys[:2]:
        await node.core.unseal(key)
    assert not (await node.rekey.status())["started"]
    assert not (await node.root.status())["started"]


class YieldingStore(InmemStore):
    """A store whose reads yield to the event loop, like those of a network store."""

    async def get(self, key: str) -> bytes | None:
        await asyncio.sleep(0)
        return await super().get(key)


async def test_concurrent_shares_unseal_once() -> None:
    node = Node(YieldingStore(), ShamirSeal())
    keys = await node.init(4, 2)
    node.hook_calls.clear()
    await asyncio.gather(*(node.core.unseal(key) for key in keys))
    assert not node.core.sealed
    assert node.hook_calls == ["unseal"]


async def test_tampered_store_does_not_unseal(node: Node) -> None:
    keys = await node.init()
    stored = await node.store.get("core/keyring")
    assert stored is not None
    await node.store.commit({"core/keyring": stored[:-1] + bytes((stored[-1] ^ 1,))})
    await node.core.unseal(keys[0])
    with pytest.raises(StoreError, match="root key cannot decrypt the keyring"):
        await node.core.unseal(keys[1])
    assert node.core.sealed


async def test_auto_unseal(auto_node: Node) -> None:
    await auto_node.init()
    status = await auto_node.core.status()
    assert (status["type"], status["recovery_seal"], status["recovery_seal_type"]) == ("static", True, "shamir")
    assert (status["t"], status["n"]) == (2, 3)
    again = Node(auto_node.store, FakeAutoSeal())
    assert await again.core.auto_unseal()
    assert again.hook_calls == ["unseal"]
    assert await again.core.auto_unseal()
    assert again.hook_calls == ["unseal"]


async def test_after_a_manual_seal_recovery_shares_unseal(auto_node: Node) -> None:
    keys = await auto_node.init()
    await auto_node.core.seal()
    await auto_node.core.unseal(keys[0])
    with pytest.raises(InvalidRequest, match="failed to verify recovery key: recovery key does not match"):
        await auto_node.core.unseal(damaged(keys[1]))
    for key in keys[:2]:
        await auto_node.core.unseal(key)
    assert not auto_node.core.sealed


async def test_shamir_never_auto_unseals(node: Node) -> None:
    await node.init()
    assert not await node.core.auto_unseal()


async def test_store_of_another_seal(auto_node: Node) -> None:
    keys = await auto_node.init()
    other = Node(auto_node.store, ShamirSeal())
    assert (await other.core.status())["sealed"]
    with pytest.raises(
        InvalidRequest, match="initialized with seal 'static', but the configuration specifies 'shamir'"
    ):
        await other.core.unseal(keys[0])


async def test_another_node_on_the_same_store_unseals_with_the_same_shares(node: Node) -> None:
    keys = await node.open()
    standby = Node(node.store, ShamirSeal())
    for key in keys[1:]:
        await standby.core.unseal(key)
    entry = node.core.barrier.encrypt("a", b"x")
    assert standby.core.barrier.decrypt("a", entry) == b"x"


async def test_nothing_secret_is_logged_or_stored_in_the_clear(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(0)
    keys = await node.open()
    root = node.core.barrier.keyring.root_key
    assert isinstance(node.store, InmemStore)
    for name in await node.store.list("core/"):
        stored = await node.store.get("core/" + name)
        assert stored is not None
        assert root not in stored
    assert not any(key in caplog.text for key in keys)


async def test_only_snapshots_of_the_same_seal_can_be_decrypted(node: Node, auto_node: Node) -> None:
    """A snapshot's root key can be decrypted only if the seal has not changed since."""
    snapshots = []
    for current in (node, auto_node):
        await current.open()
        snapshots.append([await current.store.get(key) for key in (SEAL_CONFIG, STORED_ROOT)])
        await current.core.root_key.replace()
    for current, own_entries, other_entries in ((node, *snapshots), (auto_node, *reversed(snapshots))):
        assert await current.core.root_key.current_seal_unwraps(*own_entries)
        assert not await current.core.root_key.current_seal_unwraps(*other_entries)


async def test_a_server_can_be_sealed_while_its_seal_hangs(auto_node):
    await auto_node.init()
    called = asyncio.Event()

    async def hang(_: bytes) -> bytes:
        called.set()
        await asyncio.Event().wait()
        return b""

    auto_node.seal.unwrap = hang
    maintenance = asyncio.create_task(auto_node.core.maintain())
    await called.wait()
    async with asyncio.timeout(60):
        await auto_node.core.seal()
    assert auto_node.core.sealed
    maintenance.cancel()


@pytest.mark.parametrize("stopped", [False, True])
async def test_a_server_whose_root_key_is_outdated_auto_unseals(
    auto_node: Node, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, stopped: bool
) -> None:
    await auto_node.open()
    attempts, read = [], auto_node.core.root_key.read

    async def fails_at_first() -> bytes:
        attempts.append(1)
        if len(attempts) < 3 or stopped:
            raise StoreError("the seal is out of reach")
        return await read()

    monkeypatch.setattr(unseal, "_UNSEAL_BACKOFF_SECONDS", (0, 0))
    monkeypatch.setattr(auto_node.core.root_key, "read", fails_at_first)
    async with auto_node.core.lock:
        await auto_node.core.seal_for_stale_root_key()
        assert auto_node.core.sealed
    task = auto_node.core._auto_unseal_task
    assert task is not None
    if stopped:
        while not attempts:  # noqa: ASYNC110
            await asyncio.sleep(0)
        await auto_node.core.seal()
        assert task.done()
    else:
        await task
    assert auto_node.core.sealed is stopped
    assert "the seal is out of reach" in caplog.text


async def test_a_server_whose_root_key_is_outdated_waits_for_shares(node: Node) -> None:
    await node.open()
    async with node.core.lock:
        await node.core.seal_for_stale_root_key()
    assert node.core.sealed
    assert node.core._auto_unseal_task is None


async def test_a_share_returns_503_until_a_joining_node_has_its_keyring(monkeypatch):
    async def time_out(seconds, event):
        """Return at once, as after the timeout."""

    node, key = await start_with_seal(ShamirSeal())
    await node.core.seal()
    node.core.accepts_shares.clear()
    monkeypatch.setattr("caveau.framework.concurrency.tasks.wait_at_most", time_out)
    with pytest.raises(Unavailable, match="has not received its data"):
        await node.core.unseal(key)
    node.core.accepts_shares.set()
    assert not (await node.core.unseal(key))["sealed"]
