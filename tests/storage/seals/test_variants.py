"""A seal plugin gets its settings unchanged, and still opens the data of 0.4.0, which stripped them."""

import hashlib
from functools import cached_property

import pytest
from caveau.server.config import ConfigError, ServerConfig
from caveau.server.config.model import SealConfig
from caveau.server.process.parts import make_seal
from caveau.storage.seals.sdk import InvalidRequest, KmsSeal, Settings
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM


class Box(KmsSeal):
    type = "box"

    @classmethod
    def from_config(cls, config):
        seal = cls()
        seal.settings = Settings(cls.type, config)
        if not seal.settings.text("slot").isalnum():
            raise InvalidRequest("invalid slot")
        return seal

    @cached_property
    def cipher(self):
        return AESGCM(hashlib.sha256(self.settings.required("passphrase").encode()).digest())

    def encrypt(self, plaintext):
        return "1", self.cipher.encrypt(bytes(12), plaintext, None)

    def decrypt(self, key, ciphertext):
        return self.cipher.decrypt(bytes(12), ciphertext, None)


@pytest.fixture
def box(monkeypatch):
    monkeypatch.setattr("caveau.server.process.parts._load_factory", lambda kind, name: Box)
    return lambda **options: make_seal(ServerConfig(seals=(SealConfig(type="box", options={"slot": "1"} | options),)))


async def test_a_seal_plugin_gets_its_passphrase_unchanged(box):
    wrapped = await box(passphrase="horse\n").wrap(b"key")
    assert await box(passphrase="horse\n").unwrap(wrapped) == b"key"
    for other in ("horse", "donkey\n"):
        with pytest.raises(InvalidTag):
            await box(passphrase=other).unwrap(wrapped)


@pytest.mark.parametrize("slot", ["1", "1\n"])
async def test_data_from_a_stripped_passphrase_opens_and_can_go_back(box, slot):
    earlier, seal = box(passphrase="horse"), box(passphrase="horse\n", slot=slot)
    wrapped = await earlier.wrap(b"key")
    assert await seal.unwrap(wrapped) == b"key"
    assert (await seal.check_health(wrapped)).complete
    assert await earlier.unwrap(await seal.wrap(b"new")) == b"new"


async def test_both_variants_of_a_seal_stay_usable(box):
    seal = box(passphrase="horse\n")
    for passphrase in ("horse", "horse\n", "horse"):
        assert await seal.unwrap(await box(passphrase=passphrase).wrap(b"key")) == b"key"
    with pytest.raises(ConfigError, match="invalid slot"):
        box(passphrase="horse", slot="?")
