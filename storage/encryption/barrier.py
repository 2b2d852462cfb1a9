"""The barrier encrypts everything that goes into a physical store.

An entry is::

    term (4 bytes, big-endian) | version (1 byte, 1) | nonce (12 random bytes) | AES-256-GCM output

The associated data is the first five bytes and the entry's key in UTF-8. An entry that was moved to another key, or
whose header was changed, therefore does not decrypt. Term 0 is the root key, which encrypts only the keyring. The terms
of the keyring start at 1.

In addition to the entries of its users, the barrier stores:

- ``core/keyring``: the keyring, encrypted with the root key;
- ``core/root``: the root key, encrypted with the active term. A node that knows this term reads the root key from here
  after a restore, or after a rekey that has added no term;
- ``core/root-handover``: the root key for each node that was unsealed during the last rekey (see ``handover.py``). The
  first term, which every node knows, only authenticates this entry.

The seal provides the root key: ``server/seal`` stores it, wrapped, at ``core/stored-root``. If the seal has to write
something together with a change of the keyring, it passes it to the barrier, so that both are one atomic batch: ``raw``
is stored unchanged, and ``entries`` is encrypted first.
"""

import asyncio
import os
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from operator import countOf
from types import MappingProxyType
from typing import cast

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ...common.errors import CaveauError, Sealed, StoreError
from ...common.errors import CorruptEntry as CorruptEntry
from ...framework.concurrency.tasks import shield
from ...framework.storage import Batch, Physical, SharedDatabase
from ..health import health_of
from . import handover
from .keyring import KEY_SIZE, Keyring, RotationConfig
from .seal_keys import KEYRING as KEYRING
from .verified_commit import commit_and_verify

ROOT = "core/root"
HANDOVER = "core/root-handover"

_VERSION = b"\x01"
_NONCE_SIZE = 12
_MAX_COPY_BYTES = 1 << 20
_EMPTY: Mapping[str, bytes] = MappingProxyType({})


class WrongRootKey(StoreError):
    """This root key does not decrypt the keyring."""

    def __init__(self) -> None:
        super().__init__("the root key cannot decrypt the keyring")


def encrypt_entries(aead: AESGCM, header: bytes, writes: Batch) -> dict[str, bytes | None]:
    """Encrypt each value of ``writes`` for its key, with a new random nonce. Deletions (None) stay unchanged.

    This is the barrier's only encryption primitive, and no caller can choose a nonce. The nonces of a batch are read
    from the system in one call. They are not generated in advance, because they would be used twice if a virtual
    machine were resumed from a snapshot of its memory.
    """
    nonces = os.urandom(_NONCE_SIZE * len(writes))
    entries: dict[str, bytes | None] = {}
    end = 0
    for key, plaintext in writes.items():
        if plaintext is None:
            entries[key] = None
            continue
        start, end = end, end + _NONCE_SIZE
        nonce = nonces[start:end]
        # Unlike ``+``, ``join`` releases the GIL while it copies a large value.
        entries[key] = b"".join((header, nonce, aead.encrypt(nonce, plaintext, header + key.encode())))
    return entries


def decrypt_entry(aead: AESGCM, header: bytes, key: str, entry: bytes) -> bytes:
    """Decrypt ``entry``, which begins with ``header``. Raises CorruptEntry."""
    try:
        # avoid copying large values
        ciphertext = entry[17:] if len(entry) < _MAX_COPY_BYTES else memoryview(entry)[17:]
        return aead.decrypt(entry[5:17], ciphertext, header + key.encode())
    except InvalidTag, ValueError:  # ValueError: too short to contain a nonce
        raise CorruptEntry(key) from None


def _header(term: int) -> bytes:
    return term.to_bytes(4, "big") + _VERSION


class Barrier:
    """Encrypts and decrypts entries while the server is unsealed. Raises Sealed otherwise.

    Python cannot wipe memory: sealing only drops all references to the keys.
    """

    def __init__(self, physical: Physical) -> None:
        self.physical = physical
        self.health = health_of(physical)
        self._keyring: Keyring | None = None
        self._aeads: dict[bytes, AESGCM] = {}  # by the header of their entries
        self._active: AESGCM | None = None
        self._active_header = b""
        self._encryptions = 0
        self._keyring_lock = asyncio.Lock()
        self.handover_key = os.urandom(KEY_SIZE)
        """The private key with which this node and its workers receive a new root key. It must never be stored."""
        self.unwrap_root_key: Callable[[], Awaitable[bytes]] | None = None
        """Gets the stored root key from an auto-unseal seal. Raises CaveauError."""
        self.on_change: Callable[[Collection[str]], None] | None = None
        """Called with the keys that were written without a ``Store``, before the change takes effect."""

    @property
    def sealed(self) -> bool:
        return self._active is None

    @property
    def keyring(self) -> Keyring:
        """The keyring as last stored. Its encryption count can be out of date; use the ``encryptions`` property
        instead.
        """
        if self._keyring is None:
            raise Sealed
        return self._keyring

    @property
    def encryptions(self) -> int:
        """A lower bound for the number of encryptions with the active term. A crash loses those not yet stored."""
        return self._encryptions

    def encrypt(self, key: str, plaintext: bytes) -> bytes:
        """Encrypt ``plaintext``, and return the entry to store at ``key``."""
        return cast("bytes", self.encrypt_batch({key: plaintext})[key])

    def encrypt_batch(self, writes: Batch) -> dict[str, bytes | None]:
        """Encrypt all of ``writes`` for storage. Deletions stay unchanged."""
        return encrypt_entries(self._use_active_term(writes), self._active_header, writes)

    async def encrypt_large(self, key: str, plaintext: bytes) -> bytes:
        """Encrypt like ``encrypt``, but in a thread, so that other requests can run meanwhile (31 MB take 60 ms)."""
        writes = {key: plaintext}
        entries = await asyncio.to_thread(encrypt_entries, self._use_active_term(writes), self._active_header, writes)
        return cast("bytes", entries[key])

    def _use_active_term(self, writes: Batch) -> AESGCM:
        """Return the cipher of the active term, and count the encryptions that ``writes`` needs."""
        if self._active is None:
            raise Sealed
        self._encryptions += len(writes) - countOf(writes.values(), None)
        return self._active

    def decrypt(self, key: str, entry: bytes) -> bytes:
        """Decrypt the entry at ``key``. Raises CorruptEntry if it was not encrypted for that key."""
        header = bytes(entry[:5])
        aead = self._aeads.get(header)
        if aead is None:
            if self._active is None:
                raise Sealed
            raise CorruptEntry(key)
        return decrypt_entry(aead, header, key, entry)

    async def check_entry(self, key: str) -> bool:
        """Read ``key`` from the physical store again, update its finding in ``health``, and return whether it is
        damaged.

        A failed decryption alone does not prove damage. Another node may have rotated the encryption key or restored a
        snapshot, and this node may not have loaded the new keyring yet. An entry is therefore reported only if it is
        still stored after the stored keyring was found to be the one in use.
        """
        entry = await self.physical.get(key)
        try:
            if entry is not None:
                self.decrypt(key, entry)
        except CorruptEntry as error:
            keyring = self._keyring
            if not await self._keyring_is_current() or await self.physical.get(key) != entry:
                return False
            if self._keyring is not keyring:
                return await self.check_entry(key)
            self.health.report("entry", key, str(error))
            return True
        self.health.clear("entry", key)
        return False

    async def check_keyring(self) -> bool:
        """Update the finding for the stored keyring in ``health``, and return whether the keyring is damaged."""
        root_key = self.keyring.root_key
        try:
            await self._read_keyring(root_key)
        except WrongRootKey:
            # Another node may have replaced the root key. It has then replaced ``ROOT`` in the same commit.
            with suppress(CorruptEntry):
                if self.decrypt(ROOT, await self.physical.get(ROOT) or b"") == root_key:
                    self.health.report("entry", KEYRING, str(CorruptEntry(KEYRING)))
                    return True
            return False
        self.health.clear("entry", KEYRING)
        return False

    async def rewrite_keys(self) -> None:
        """Store the keyring and the root key again from memory, to replace damaged copies."""
        async with self._keyring_lock:
            emptied = {HANDOVER: b""} if self.health.has("entry", HANDOVER) else {}
            await self._store_keyring(self.keyring, _EMPTY, {ROOT: self.keyring.root_key, **emptied})

    async def _keyring_is_current(self) -> bool:
        """Return whether no other node has changed the encryption keys since this node loaded them."""
        try:
            stored = await self._read_keyring(self.keyring.root_key)
        except WrongRootKey:
            return await self.check_keyring()
        return stored.active == self.keyring.active and stored.active_term.key == self.keyring.active_term.key

    async def initialized(self) -> bool:
        return await self.physical.get(KEYRING) is not None

    async def initialize(
        self, root_key: bytes, now: float, raw: Batch = _EMPTY, entries: Mapping[str, bytes] = _EMPTY
    ) -> None:
        """Store the first keyring, and unseal. The store must not have one yet."""
        assert not await self.initialized(), "a keyring is made once"
        await self._store_keyring(Keyring.generate(root_key, now), raw, entries)

    async def unseal(self, root_key: bytes) -> None:
        """Unseal with the root key. If it is the wrong one, raises WrongRootKey and changes nothing."""
        async with self._keyring_lock:
            self._install(await self._read_keyring(root_key))

    def seal(self) -> None:
        """Seal the barrier by dropping all keys."""
        self._keyring = self._active = None
        self._active_header = b""
        self._aeads = {}
        self.handover_key = os.urandom(KEY_SIZE)
        self._encryptions = 0

    async def reload(self) -> None:
        """Switch to a keyring that another node has stored.

        Raises WrongRootKey if this node cannot get the new root key. It must then be sealed and unsealed again.
        """
        async with self._keyring_lock:
            try:
                keyring = await self._read_keyring(self.keyring.root_key)
            except WrongRootKey:
                keyring = await self._read_keyring_with_new_root_key()
            if not self.sealed:  # it may have been sealed while the store was read
                self._install(keyring)

    async def _read_keyring_with_new_root_key(self) -> Keyring:
        """Read the root key that another node has stored, and then the keyring. Raises WrongRootKey."""
        tried: bytes | None = None
        while (stored := await self.physical.get(ROOT)) not in (None, tried):
            tried = stored
            with suppress(CorruptEntry, WrongRootKey):  # it may have been replaced again between the two reads
                return await self._read_keyring(self.decrypt(ROOT, tried))
            with suppress(CorruptEntry, WrongRootKey):
                messages = self.decrypt(HANDOVER, await self.physical.get(HANDOVER) or b"")
                if root_key := handover.decrypt(messages, self.handover_key):
                    return await self._read_keyring(root_key)
        if self.unwrap_root_key is not None:
            with suppress(CaveauError):
                keyring = await self._read_keyring(await self.unwrap_root_key())
                if keyring.terms[1].key == self.keyring.terms[1].key:  # otherwise, it is the data of another cluster
                    return keyring
        raise WrongRootKey

    async def rotate(self, now: float) -> int:
        """Install a new encryption key as the active term, and return the term's number."""
        return (await self._update_keyring(lambda keyring: keyring.rotate(now))).active

    async def wait_for_key_change(self) -> None:
        """Wait until a change of the keyring has taken effect. Its commit is visible in the store before that."""
        async with self._keyring_lock:
            pass

    async def rekey(
        self,
        root_key: bytes,
        raw: Batch = _EMPTY,
        entries: Mapping[str, bytes] = _EMPTY,
        *,
        standbys: Collection[bytes] = (),
        rotate_at: float | None = None,
    ) -> None:
        """Replace the root key. ``raw`` must contain the new one, wrapped by the seal.

        ``standbys`` are the public handover keys of the other nodes. With ``rotate_at``, the current time, the same
        commit adds a term. Only that locks out a holder of the old keyring, who could otherwise decrypt ``ROOT``.
        """
        if rotate_at is None and isinstance(self.physical, SharedDatabase):
            # A standby without a handover key needs the active term to decrypt ``ROOT``. If that term was only just
            # added, the standby must read it from the keyring while the old root key still opens that.
            await self.physical.wait_for_standbys(self.keyring.active)
        messages = handover.encrypt(root_key, {*standbys, handover.public_key(self.handover_key)})
        raw = {**raw, **encrypt_entries(AESGCM(self.keyring.terms[1].key), _header(1), {HANDOVER: messages})}

        def change(keyring: Keyring) -> Keyring:
            return replace(keyring if rotate_at is None else keyring.rotate(rotate_at), root_key=root_key)

        await self._update_keyring(change, raw, entries)

    async def configure_rotation(self, rotation: RotationConfig) -> None:
        await self._update_keyring(lambda keyring: replace(keyring, rotation=rotation))

    async def store_encryptions(self) -> None:
        """Store the count of encryptions, if it has grown."""
        if self._encryptions != self.keyring.active_term.encryptions:
            await self._update_keyring(lambda keyring: keyring)

    def rotation_due(self, now: float) -> bool:
        return self.keyring.rotation_due(now, self._encryptions)

    async def _read_keyring(self, root_key: bytes) -> Keyring:
        """Read and decrypt the stored keyring. Raises WrongRootKey, or StoreError if there is none."""
        entry = await self.physical.get(KEYRING)
        if entry is None:
            raise StoreError("the store has no keyring: it is not initialized")
        try:
            return Keyring.load(decrypt_entry(AESGCM(root_key), _header(0), KEYRING, entry))
        except CorruptEntry:
            raise WrongRootKey from None

    async def _update_keyring(
        self,
        change: Callable[[Keyring], Keyring],
        raw: Batch = _EMPTY,
        entries: Mapping[str, bytes] = _EMPTY,
    ) -> Keyring:
        """Apply ``change`` to the keyring, store the result and return it.

        Changes are serialized and start from the stored keyring, so that a node that missed a change cannot undo it. A
        change always completes, even if the caller is cancelled.
        """

        async def run() -> Keyring:
            async with self._keyring_lock:
                current = await self._read_keyring(self.keyring.root_key)
                if current.active == self.keyring.active:
                    current = current.with_encryptions(max(current.active_term.encryptions, self._encryptions))
                keyring = change(current)
                await self._store_keyring(keyring, raw, entries)
                return keyring

        return await shield(run())

    async def _store_keyring(self, keyring: Keyring, raw: Batch, entries: Mapping[str, bytes]) -> None:
        """Store ``keyring`` before using it, so that nothing is encrypted under a term that could be lost."""
        previous = self._keyring
        batch = {**raw, **encrypt_entries(AESGCM(keyring.root_key), _header(0), {KEYRING: keyring.dump()})}
        if previous is None or previous.root_key != keyring.root_key:
            entries = {**entries, ROOT: keyring.root_key}
        batch |= encrypt_entries(AESGCM(keyring.active_term.key), _header(keyring.active), entries)
        if ROOT in batch:  # new key shares are issued, so the outcome must be known
            await commit_and_verify(self.physical, batch, ROOT)
        else:
            await self.physical.commit(batch)
        self.health.clear_entries(batch)
        if self.on_change is not None:
            self.on_change(batch)
        if self._keyring is previous:  # still unsealed
            self._install(keyring)

    def _install(self, keyring: Keyring) -> None:
        """Start using ``keyring`` for encryption and decryption."""
        stored_count = keyring.active_term.encryptions
        same_term = self._keyring is not None and self._keyring.active == keyring.active
        self._encryptions = max(stored_count, self._encryptions) if same_term else stored_count
        self._keyring = keyring
        self._aeads = {_header(number): AESGCM(term.key) for number, term in keyring.terms.items()}
        self._active_header = _header(keyring.active)
        self._active = self._aeads[self._active_header]
