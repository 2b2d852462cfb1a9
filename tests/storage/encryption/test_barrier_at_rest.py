"""The bytes that real commits leave in the physical store, checked with a second implementation of AES-GCM."""

import base64
import json
import os

import pytest
from caveau.storage.encryption.barrier import KEYRING, ROOT, Barrier
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store
from caveau.storage.transactions.transaction import LARGE_VALUE_BYTES
from Crypto.Cipher import AES

ROOT_KEY = bytes(range(32))
NOW = 1_750_000_000.0
SMALL_VALUE, LARGE_VALUE = b"a secret", b"s" * (LARGE_VALUE_BYTES + 1)
COMMITS = {
    "single": {"kv/é": SMALL_VALUE},
    "batch": {"a": SMALL_VALUE, "deleted": None, "b": SMALL_VALUE, "empty": b""},
    "large": {"a": LARGE_VALUE},
    "mixed": {"a": LARGE_VALUE, "b": SMALL_VALUE, "deleted": None, "c": LARGE_VALUE},
}
each_commit = pytest.mark.parametrize("writes", COMMITS.values(), ids=COMMITS)


class RecordingStore(InmemStore):
    """Keeps every entry that was ever written, as someone with access to all backups would."""

    def __init__(self):
        super().__init__()
        self.written = []

    def commit(self, batch):
        self.written += [(key, entry) for key, entry in batch.items() if entry is not None]
        return super().commit(batch)


@pytest.fixture
async def barrier():
    barrier = Barrier(RecordingStore())
    await barrier.initialize(ROOT_KEY, NOW)
    return barrier


async def commit(barrier, writes):
    async def write(txn):
        for key, value in writes.items():
            if value is None:
                txn.delete(key)
            else:
                txn.put(key, value)

    await Store(barrier.physical, barrier).run(write)


def decrypt(term_key, key, entry):
    """Decrypt with PyCryptodome, following the documented format. Raises ValueError if authentication fails."""
    cipher = AES.new(term_key, AES.MODE_GCM, nonce=entry[5:17])
    cipher.update(entry[:5] + key.encode())
    return cipher.decrypt_and_verify(entry[17:-16], entry[-16:])


async def stored_term_key(physical, term):
    entry = await physical.get(KEYRING)
    assert entry[:5] == b"\0\0\0\0\x01"
    return base64.b64decode(json.loads(decrypt(ROOT_KEY, KEYRING, entry))["terms"][str(term)]["key"])


@each_commit
@pytest.mark.parametrize("term", [1, 2])
async def test_the_root_key_and_the_documented_format_suffice_to_read_a_commit(barrier, writes, term):
    if term == 2:
        await barrier.rotate(NOW)
    await commit(barrier, writes)
    term_key = await stored_term_key(barrier.physical, term)
    assert len(term_key) == 32
    for key, value in writes.items():
        entry = await barrier.physical.get(key)
        if value is None:
            assert entry is None
        else:
            assert entry[:5] == bytes([0, 0, 0, term, 1])
            assert decrypt(term_key, key, entry) == value
    assert barrier.encryptions == sum(value is not None for value in writes.values())


@each_commit
async def test_the_key_the_term_and_the_version_are_authenticated(barrier, writes):
    await commit(barrier, writes)
    term_key = await stored_term_key(barrier.physical, 1)
    for key, entry in barrier.physical.written[2:]:
        for other_key, header in [(key + "x", entry[:5]), (key, b"\0\0\0\x02\x01"), (key, b"\0\0\0\x01\x02")]:
            with pytest.raises(ValueError, match="MAC check failed"):
                decrypt(term_key, other_key, header + entry[5:])


@each_commit
async def test_each_nonce_is_fresh_randomness_from_the_system(barrier, writes, monkeypatch):
    """A counter would also be unique here, but would repeat after a restart or on another node."""
    drawn, urandom = [], os.urandom

    def recording_urandom(size):
        drawn.append(urandom(size))
        return drawn[-1]

    monkeypatch.setattr(os, "urandom", recording_urandom)
    del barrier.physical.written[:]
    for _ in range(3):
        await commit(barrier, writes)
        await barrier.rekey(urandom(32), entries={"core/a": b"", "core/b": b""})
    nonces = [entry[5:17] for _, entry in barrier.physical.written]
    assert len(nonces) == 3 * (5 + sum(value is not None for value in writes.values()))
    assert len(set(nonces)) == len(nonces)
    assert set(nonces) <= {chunk[offset : offset + 12] for chunk in drawn for offset in range(0, len(chunk), 12)}


async def test_the_copy_of_the_root_key_is_encrypted_with_the_active_term(barrier):
    entry = await barrier.physical.get(ROOT)
    assert entry[:5] == b"\0\0\0\x01\x01"
    assert decrypt(await stored_term_key(barrier.physical, 1), ROOT, entry) == ROOT_KEY


def test_the_second_implementation_matches_the_published_vector():
    """Test case 16 of McGrew and Viega's specification of GCM."""
    cipher = AES.new(
        bytes.fromhex("feffe9928665731c6d6a8f9467308308" * 2),
        AES.MODE_GCM,
        nonce=bytes.fromhex("cafebabefacedbaddecaf888"),
    )
    cipher.update(bytes.fromhex("feedfacedeadbeeffeedfacedeadbeefabaddad2"))
    cipher.encrypt(
        bytes.fromhex(
            "d9313225f88406e5a55909c5aff5269a86a7a9531534f7da2e4c303d8a318a72"
            "1c3c0c95956809532fcf0e2449a6b525b16aedf5aa0de657ba637b39"
        )
    )
    assert cipher.hexdigest() == "76fc6ece0f4e1768cddf8853bb2d551b"
