"""Conformance tests for auto-unseal seals.

The test module of a seal subclasses ``Conformance`` and provides the ``kms`` fixture.
"""

from __future__ import annotations

import asyncio
import os
import signal

import hvac
import pytest
from caveau.framework.errors import StoreError
from caveau.server.mounts import plugins
from caveau.storage.inmem import InmemStore
from caveau.storage.seals import Seal, WrongSealKey
from caveau.storage.seals.keeper import KeeperSeal
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.vault_data import unsealed
from caveau.tests.adopting import protobuf
from caveau.tests.clients.test_auto_unseal import opened
from caveau.tests.peers import CAVEAU, CAVEAU_CONFIG, server_at
from caveau.tests.server.seal.conftest import Node
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from .keepers import Keeper

ROOT = b"r" * 32


async def seal(kms: Keeper, **changed: str) -> Seal:
    """Create a seal from the KMS's configuration with overrides. Runs in a thread, because it reads files."""
    return await asyncio.to_thread(lambda: plugins.load("seal", kms.seal).from_config({**kms.config, **changed}))


class Conformance:
    @pytest.fixture(autouse=True)
    def _environment(self, kms: Keeper, monkeypatch: pytest.MonkeyPatch) -> None:
        for name, value in kms.environment.items():
            monkeypatch.setenv(name, value)

    async def test_what_it_wraps_it_unwraps_after_a_restart(self, kms: Keeper) -> None:
        wrapped = await (await seal(kms)).wrap(ROOT)
        assert ROOT not in wrapped
        assert await (await seal(kms)).unwrap(wrapped) == ROOT

    async def test_what_was_changed_or_cut_short_is_refused(self, kms: Keeper) -> None:
        kms_seal = await seal(kms)
        wrapped = await kms_seal.wrap(ROOT)
        for text in (wrapped[:-1] + bytes([wrapped[-1] ^ 1]), b"\xff" + wrapped[1:], wrapped[:2], wrapped[:-5], b""):
            with pytest.raises(WrongSealKey):
                await kms_seal.unwrap(text)

    async def test_it_opens_what_an_old_server_has_sealed(self, kms: Keeper) -> None:
        """Vault and OpenBao have the KMS encrypt either the value itself or a data key (envelope encryption)."""
        kms_seal = await seal(kms)
        if not isinstance(kms_seal, KeeperSeal):
            assert await unsealed(protobuf({1: await kms_seal.wrap(ROOT)}), [kms_seal]) == ROOT  # type: ignore[list-item]
            return
        name, sealed_key = await asyncio.to_thread(kms_seal.encrypt, ROOT)
        key_id, nonce = name.rpartition("/")[2], b"n" * 12
        ciphertext = AESGCM(ROOT).encrypt(nonce, b"the root key", None)
        direct = protobuf({1: sealed_key, 5: {1: 0, 3: key_id}})
        envelope = protobuf({1: ciphertext, 2: nonce, 5: {1: 1, 3: key_id, 5: sealed_key}})
        assert await unsealed(direct, [kms_seal]) == ROOT
        assert await unsealed(envelope, [kms_seal]) == b"the root key"
        multiwrap = b"multiwrapvalue:1" + bytes(4) + protobuf({1: 3, 2: [protobuf({1: b"x" * 60, 5: {}}), envelope]})
        assert await unsealed(multiwrap, [kms_seal]) == b"the root key"

    async def test_a_new_key_takes_over(self, kms: Keeper) -> None:
        """Covers both rotation within the KMS and a configuration that names another key."""
        before = Node(store := InmemStore(), await seal(kms))
        await before.init()
        assert await before.core.auto_unseal()
        wrapped = await store.get("core/stored-root")
        assert wrapped is not None
        assert await before.seal.is_current(wrapped)  # type: ignore[attr-defined]
        if kms.renew is not None:
            await asyncio.to_thread(kms.renew)
            after = before
        else:
            after = Node(store, await seal(kms, **kms.other_key))
            assert await after.core.auto_unseal()
        assert not await after.seal.is_current(wrapped)  # type: ignore[attr-defined]
        await after.core.maintain()
        wrapped = await store.get("core/stored-root")
        assert await after.seal.is_current(wrapped)  # type: ignore[attr-defined]
        assert await Node(store, after.seal).core.auto_unseal()

    async def test_failures_are_named_without_secrets_and_pass(self, kms: Keeper) -> None:
        await (node := Node(InmemStore(), await seal(kms))).init()
        for problem, changed in kms.failures.items():
            with pytest.raises(StoreError, match=problem) as caught:
                await Node(node.store, await seal(kms, **changed)).core.auto_unseal()
            assert not isinstance(caught.value, WrongSealKey)
            assert not [secret for secret in kms.secrets if secret in str(caught.value)]
        assert await node.core.auto_unseal()

    async def test_it_takes_over_from_shares_and_gives_back(self, kms: Keeper) -> None:
        keys = (await Node(store := InmemStore(), ShamirSeal()).open())[:2]
        after, back = Node(store, await seal(kms)), Node(store, ShamirSeal(), leaving=await seal(kms))
        for node in (after, back):
            for key in keys:
                await node.core.unseal(key, migrate=True)
            await node.core.maintain()
            assert (await node.core.status())["type"] == node.seal.type
            if node is after:
                assert await Node(store, await seal(kms)).core.auto_unseal()
        last = Node(store, ShamirSeal())
        for key in keys:
            await last.core.unseal(key)
        assert not last.core.sealed

    @pytest.mark.slow
    def test_a_server_that_was_killed_opens_by_itself(self, kms: Keeper, tmp_path) -> None:
        config = f"{CAVEAU_CONFIG}\n{kms.block()}"
        with server_at(tmp_path, CAVEAU, config) as first:
            init_result = hvac.Client(first.address).sys.initialize(
                secret_shares=None, secret_threshold=None, recovery_shares=1, recovery_threshold=1
            )
            opened(first)
            os.kill(first.pid, signal.SIGKILL)
        if kms.repair is not None:
            kms.repair()
        with server_at(tmp_path, CAVEAU, config) as restarted:
            assert opened(restarted, init_result["root_token"]).auth.token.lookup_self()["data"]["policies"] == ["root"]
