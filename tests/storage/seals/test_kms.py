"""The base class of KMS and HSM seals, with a key service that runs in the test."""

import threading

import pytest
from caveau.common.errors import StoreError
from caveau.storage.seals import WrongSealKey
from caveau.storage.seals import kms as keeper

ROOT = b"the root key"


class ReversingSeal(keeper.KmsSeal):
    type = "reversing"
    key = "v1"

    def encrypt(self, plaintext):
        return self.key, plaintext[::-1]

    def decrypt(self, key, ciphertext):
        if not key.startswith("v"):
            raise WrongSealKey(f"unknown key {key}")
        return ciphertext[::-1]


async def test_the_stored_format_names_the_key():
    seal = ReversingSeal()
    assert await seal.wrap(b"abc") == b"\x01\x00\x02v1cba"
    assert await seal.unwrap(b"\x01\x01\x00" + b"v" * 256 + b"a") == b"a"
    assert await seal.unwrap_old("v1", b"cba") == b"abc"


@pytest.mark.parametrize(
    ("wrapped", "problem"),
    [
        (b"\x02\x00\x02v1cba", "not wrapped by this seal"),
        (b"\x01\x00\x02v1", "truncated"),
        (b"\x01\x00\x01\xffcba", "unknown key"),
    ],
)
async def test_a_damaged_value_is_rejected(wrapped, problem):
    with pytest.raises(WrongSealKey, match=problem):
        await ReversingSeal().unwrap(wrapped)


async def test_nothing_is_wrapped_that_could_not_be_unwrapped():
    seal = ReversingSeal()
    seal.decrypt = lambda key, ciphertext: b"something else"
    with pytest.raises(StoreError, match='seal "reversing" failed to decrypt its own ciphertext'):
        await seal.wrap(ROOT)


async def test_a_value_is_current_if_the_newest_key_wrapped_it_and_can_unwrap_it():
    seal = ReversingSeal()
    wrapped = await seal.wrap(ROOT)
    assert await seal.is_current(wrapped)
    seal.key = "v2"
    assert not await seal.is_current(wrapped)
    with pytest.raises(WrongSealKey):
        await seal.is_current(wrapped.replace(b"v1", b"x1"))


async def test_a_key_service_that_does_not_respond_times_out(monkeypatch):
    monkeypatch.setattr(keeper, "_OPERATION_TIMEOUT_SECONDS", 0)
    seal, finished = ReversingSeal(), threading.Event()
    seal.encrypt = lambda plaintext: finished.wait()
    try:
        with pytest.raises(StoreError, match='seal "reversing" timed out after 0 seconds'):
            await seal.wrap(ROOT)
    finally:
        finished.set()
