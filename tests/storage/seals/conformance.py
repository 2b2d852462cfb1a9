"""Conformance tests for auto-unseal seals.

The test module of a seal subclasses ``Conformance`` and provides the ``kms`` fixture.
"""

import asyncio
import os
import signal

import hvac
import pytest
from caveau.common.errors import StoreError
from caveau.server.mounts import plugins
from caveau.storage.inmem import InmemStore
from caveau.storage.seals import Seal, WrongSealKey
from caveau.storage.seals.kms import KmsSeal
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.vault_data import decrypt_with_seals
from caveau.tests.clients.test_auto_unseal import wait_until_active
from caveau.tests.server.seal.conftest import Node
from caveau.tests.support.adopting import protobuf
from caveau.tests.support.peers import CAVEAU, CAVEAU_CONFIG, server_at
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from .fake_kms import KmsFixture

ROOT_KEY = b"r" * 32


async def create_seal(kms: KmsFixture, **changed: str) -> Seal:
    """Create a seal from the KMS's configuration with overrides. Runs in a thread, because it reads files."""
    return await asyncio.to_thread(lambda: plugins.load("seal", kms.seal).from_config({**kms.config, **changed}))


class Conformance:
    @pytest.fixture(autouse=True)
    def _environment(self, kms: KmsFixture, monkeypatch: pytest.MonkeyPatch) -> None:
        for name, value in kms.environment.items():
            monkeypatch.setenv(name, value)

    async def test_unwraps_after_a_restart(self, kms: KmsFixture) -> None:
        wrapped = await (await create_seal(kms)).wrap(ROOT_KEY)
        assert ROOT_KEY not in wrapped
        assert await (await create_seal(kms)).unwrap(wrapped) == ROOT_KEY

    async def test_modified_or_truncated_values_are_rejected(self, kms: KmsFixture) -> None:
        kms_seal = await create_seal(kms)
        wrapped = await kms_seal.wrap(ROOT_KEY)
        for text in (wrapped[:-1] + bytes([wrapped[-1] ^ 1]), b"\xff" + wrapped[1:], wrapped[:2], wrapped[:-5], b""):
            with pytest.raises(WrongSealKey):
                await kms_seal.unwrap(text)

    async def test_unwraps_values_from_vault_and_openbao(self, kms: KmsFixture) -> None:
        """Vault and OpenBao have the KMS encrypt either the value itself or a data key (envelope encryption)."""
        kms_seal = await create_seal(kms)
        if not isinstance(kms_seal, KmsSeal):
            assert await decrypt_with_seals(protobuf({1: await kms_seal.wrap(ROOT_KEY)}), [kms_seal]) == ROOT_KEY  # type: ignore[list-item]
            return
        name, sealed_key = await asyncio.to_thread(kms_seal.encrypt, ROOT_KEY)
        key_id, nonce = name.rpartition("/")[2], b"n" * 12
        ciphertext = AESGCM(ROOT_KEY).encrypt(nonce, b"the root key", None)
        direct = protobuf({1: sealed_key, 5: {1: 0, 3: key_id}})
        envelope = protobuf({1: ciphertext, 2: nonce, 5: {1: 1, 3: key_id, 5: sealed_key}})
        assert await decrypt_with_seals(direct, [kms_seal]) == ROOT_KEY
        assert await decrypt_with_seals(envelope, [kms_seal]) == b"the root key"
        multiwrap = b"multiwrapvalue:1" + bytes(4) + protobuf({1: 3, 2: [protobuf({1: b"x" * 60, 5: {}}), envelope]})
        assert await decrypt_with_seals(multiwrap, [kms_seal]) == b"the root key"

    async def test_key_rotation(self, kms: KmsFixture) -> None:
        """Covers both rotation within the KMS and a configuration that names another key."""
        before = Node(store := InmemStore(), await create_seal(kms))
        await before.init()
        assert await before.core.auto_unseal()
        wrapped = await store.get("core/stored-root")
        assert wrapped is not None
        assert await before.seal.is_current(wrapped)  # type: ignore[attr-defined]
        if kms.rotate_key is not None:
            await asyncio.to_thread(kms.rotate_key)
            after = before
        else:
            after = Node(store, await create_seal(kms, **kms.other_key))
            assert await after.core.auto_unseal()
        assert not await after.seal.is_current(wrapped)  # type: ignore[attr-defined]
        await after.core.maintain()
        wrapped = await store.get("core/stored-root")
        assert await after.seal.is_current(wrapped)  # type: ignore[attr-defined]
        assert await Node(store, after.seal).core.auto_unseal()

    async def test_failures_are_transient_and_reported_without_secrets(self, kms: KmsFixture) -> None:
        await (node := Node(InmemStore(), await create_seal(kms))).init()
        for problem, changed in kms.failures.items():
            with pytest.raises(StoreError, match=problem) as caught:
                await Node(node.store, await create_seal(kms, **changed)).core.auto_unseal()
            assert not isinstance(caught.value, WrongSealKey)
            assert not [secret for secret in kms.secrets if secret in str(caught.value)]
        assert await node.core.auto_unseal()

    async def test_migration_from_shamir_and_back(self, kms: KmsFixture) -> None:
        keys = (await Node(store := InmemStore(), ShamirSeal()).open())[:2]
        after, back = Node(store, await create_seal(kms)), Node(store, ShamirSeal(), leaving=await create_seal(kms))
        for node in (after, back):
            for key in keys:
                await node.core.unseal(key, migrate=True)
            await node.core.maintain()
            assert (await node.core.status())["type"] == node.seal.type
            if node is after:
                assert await Node(store, await create_seal(kms)).core.auto_unseal()
        last = Node(store, ShamirSeal())
        for key in keys:
            await last.core.unseal(key)
        assert not last.core.sealed

    @pytest.mark.slow
    def test_a_killed_server_auto_unseals(self, kms: KmsFixture, tmp_path) -> None:
        config = f"{CAVEAU_CONFIG}\n{kms.block()}"
        with server_at(tmp_path, CAVEAU, config) as first:
            init_result = hvac.Client(first.address).sys.initialize(
                secret_shares=None, secret_threshold=None, recovery_shares=1, recovery_threshold=1
            )
            wait_until_active(first)
            os.kill(first.pid, signal.SIGKILL)
        if kms.repair is not None:
            kms.repair()
        with server_at(tmp_path, CAVEAU, config) as restarted:
            assert wait_until_active(restarted, init_result["root_token"]).auth.token.lookup_self()["data"][
                "policies"
            ] == ["root"]
