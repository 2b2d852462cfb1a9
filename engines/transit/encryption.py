"""Encrypts and decrypts bytes with a version of a key.

The result is the concatenated nonce, ciphertext and tag, or an RSA block (RFC 8017): OAEP with SHA-256, or the older
PKCS #1 v1.5 for clients that support nothing else.
"""

import hmac
from collections.abc import Callable
from functools import partial
from os import urandom
from typing import Protocol, override
from weakref import ref

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.padding import MGF1, OAEP, AsymmetricPadding, PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

from ...common.errors import InvalidRequest
from .keytypes import EXTERNAL
from .named_key import Key, Version

_DERIVED_CACHE_SIZE = 64  # Cached contexts per key version.


class Aead(Protocol):
    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None) -> bytes: ...
    def decrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None) -> bytes: ...


class XChaCha20Poly1305:
    """XChaCha20-Poly1305 with the interface of the AEADs in ``cryptography``, which lacks it. Nonces have 24 bytes
    (draft-irtf-cfrg-xchacha-03)."""

    def __init__(self, key: bytes) -> None:
        from Crypto.Cipher import ChaCha20_Poly1305  # slow to import, and rarely needed

        self._new_cipher = partial(ChaCha20_Poly1305.new, key=key)

    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None) -> bytes:
        """Encrypt ``data``, and return the ciphertext followed by the tag that authenticates it and
        ``associated_data``.
        """
        cipher = self._new_cipher(nonce=nonce)
        cipher.update(associated_data or b"")
        sealed, tag = cipher.encrypt_and_digest(data)
        return sealed + tag

    def decrypt(self, nonce: bytes, data: bytes, associated_data: bytes | None) -> bytes:
        """Verify and decrypt ``data``, a ciphertext followed by its tag. Raises InvalidTag if authentication fails."""
        if len(data) < _TAG_BYTES:
            raise InvalidTag
        cipher = self._new_cipher(nonce=nonce)
        cipher.update(associated_data or b"")
        try:
            return cipher.decrypt_and_verify(data[:-_TAG_BYTES], data[-_TAG_BYTES:])
        except ValueError:
            raise InvalidTag from None


_TAG_BYTES = 16
_CIPHERS: dict[str, tuple[Callable[[bytes], Aead], int]] = {
    "aes128-gcm96": (AESGCM, 12),
    "aes256-gcm96": (AESGCM, 12),
    "chacha20-poly1305": (ChaCha20Poly1305, 12),
    "xchacha20-poly1305": (XChaCha20Poly1305, 24),
}


class Cipher(Protocol):
    """Encrypts (``seal``) and decrypts (``open``) with one key version. ``associated_data`` is None if there is
    none.
    """

    def seal(self, data: bytes, associated_data: bytes | None) -> bytes: ...

    def open(self, sealed: bytes, associated_data: bytes | None) -> bytes:
        """Decrypt ``sealed``. Raises InvalidRequest if it was not encrypted with this key."""
        ...


class SymmetricCipher:
    """An AEAD cipher that prepends the nonce to the ciphertext.

    With a ``nonce_key``, the nonce is derived from the plaintext (convergent encryption). Otherwise it is random.
    """

    __slots__ = ("_nonce_key", "decrypt", "encrypt", "nonce_size")

    def __init__(self, kind: str, key: bytes, nonce_key: bytes) -> None:
        cipher, self.nonce_size = _CIPHERS[kind]
        aead = cipher(key)
        self.encrypt, self.decrypt = aead.encrypt, aead.decrypt
        self._nonce_key = nonce_key

    def seal(self, data: bytes, associated_data: bytes | None) -> bytes:
        """Encrypt ``data``, and return the nonce followed by the ciphertext. The nonce is random, or derived from
        ``data`` for convergent encryption.
        """
        size = self.nonce_size
        nonce = hmac.digest(self._nonce_key, data, "sha256")[:size] if self._nonce_key else urandom(size)
        return nonce + self.encrypt(nonce, data, associated_data)

    def open(self, sealed: bytes, associated_data: bytes | None) -> bytes:
        """Decrypt a ciphertext that starts with its nonce. Raises InvalidRequest if authentication fails."""
        size = self.nonce_size
        if len(sealed) < size:
            raise InvalidRequest("invalid ciphertext length")
        try:
            return self.decrypt(sealed[:size], sealed[size:], associated_data)
        except InvalidTag:
            raise InvalidRequest("cipher: message authentication failed") from None


class _DerivedCipher(SymmetricCipher):
    """The cipher for one context of a derived key.

    The same key can be imported into several servers that use different KDFs, so decryption falls back to the other
    KDF.
    """

    __slots__ = ("_context", "_version")

    def __init__(self, version: Version, context: bytes) -> None:
        super().__init__(version.type.name, version.derive(context, version.type.size), b"")
        self._version, self._context = ref(version), context  # Weak, because the version caches this object.

    @override
    def open(self, sealed: bytes, associated_data: bytes | None) -> bytes:
        """Decrypt ``sealed``. If that fails, retry with the key from the other key derivation function. Raises
        InvalidRequest if neither works.
        """
        try:
            return super().open(sealed, associated_data)
        except InvalidRequest:
            if (version := self._version()) is None:
                raise
            other = version.with_other_kdf.derive(self._context, version.type.size)
            return SymmetricCipher(version.type.name, other, b"").open(sealed, associated_data)


_PADDINGS: dict[str, AsymmetricPadding] = {
    "": OAEP(MGF1(hashes.SHA256()), hashes.SHA256(), None),
    "oaep": OAEP(MGF1(hashes.SHA256()), hashes.SHA256(), None),
    "pkcs1v15": PKCS1v15(),
}


class _RsaCipher:
    """RSA encryption with OAEP or PKCS #1 v1.5 padding. Decryption takes milliseconds."""

    __slots__ = ("_name", "_padding", "_version")

    def __init__(self, version: Version, padding: str) -> None:
        self._version, self._name = version, version.type.name
        scheme = _PADDINGS.get(padding)
        if scheme is None:
            raise InvalidRequest(f"unknown padding scheme: {padding[:64]}. Use oaep or pkcs1v15")
        self._padding = scheme

    def seal(self, data: bytes, associated_data: bytes | None) -> bytes:
        """Encrypt ``data`` with the RSA public key. Raises InvalidRequest if it is too long for the key, or if there is
        associated data.
        """
        self._reject_associated_data(associated_data)
        try:
            return self._version.public.encrypt(data, self._padding)  # type: ignore[union-attr]
        except ValueError:
            raise InvalidRequest(
                "failed to RSA encrypt the plaintext: crypto/rsa: message too long for RSA key size"
            ) from None

    def open(self, sealed: bytes, associated_data: bytes | None) -> bytes:
        """Decrypt ``sealed`` with the RSA private key. Raises InvalidRequest if decryption fails, or if there is
        associated data.
        """
        self._reject_associated_data(associated_data)
        private = self._version.private
        try:
            if isinstance(self._padding, PKCS1v15) and isinstance(private, RSAPrivateKey):
                return _decrypt_pkcs1v15(private, sealed)
            return private.decrypt(sealed, self._padding)  # type: ignore[union-attr]
        except ValueError:
            raise InvalidRequest("failed to RSA decrypt the ciphertext: crypto/rsa: decryption error") from None

    def _reject_associated_data(self, associated_data: bytes | None) -> None:
        if associated_data:
            raise InvalidRequest(f"'associated_data' provided for non-AEAD cipher suite {self._name}")


def _decrypt_pkcs1v15(key: RSAPrivateKey, sealed: bytes) -> bytes:
    """Decrypt RSA PKCS #1 v1.5, and raise ValueError if the padding is invalid.

    OpenSSL would return random bytes instead (implicit rejection), which a client could mistake for the plaintext and
    store. Use this only for clients that may decrypt: to others, the errors would be a padding oracle.
    """
    from Crypto.Cipher import PKCS1_v1_5
    from Crypto.PublicKey import RSA

    numbers = key.private_numbers()
    public = numbers.public_numbers
    rsa_key = RSA.construct((public.n, public.e, numbers.d, numbers.p, numbers.q), consistency_check=False)
    sentinel = urandom(16)  # With None, old library releases return empty bytes.
    plaintext: bytes = PKCS1_v1_5.new(rsa_key).decrypt(sealed, sentinel)
    if plaintext == sentinel:
        raise ValueError("wrong padding")
    return plaintext


class _ExternalCipher:
    """A cipher that delegates to a symmetric external key."""

    __slots__ = ("_version",)

    def __init__(self, version: Version) -> None:
        self._version = version

    def seal(self, data: bytes, associated_data: bytes | None) -> bytes:
        return self._version.external_key.encrypt(data, associated_data or b"")

    def open(self, sealed: bytes, associated_data: bytes | None) -> bytes:
        return self._version.external_key.decrypt(sealed, associated_data or b"")


def get_cipher(key: Key, version: Version, context: bytes, padding: str = "") -> Cipher:
    """Return the cipher for a key version. ``padding`` only affects RSA keys. Raises InvalidRequest.

    Symmetric ciphers are cached on the version, by context for derived keys, because derivation takes longer than
    encryption. RSA and external ciphers only refer to the version, and are not cached.
    """
    if version.type is EXTERNAL:
        return _ExternalCipher(version)
    if version.type.family == "ecdsa":  # only external keys get here
        raise InvalidRequest(f'external key "{version.external}" is an EC key, so it does not encrypt')
    if version.type.family:
        return _RsaCipher(version, padding)
    cache: dict[bytes, Cipher] = version.cache
    if not key.derived:
        context = b""
    cipher = cache.get(context)
    if cipher is None:
        if len(cache) >= _DERIVED_CACHE_SIZE:
            cache.clear()
        cipher = cache[context] = _create_symmetric_cipher(key, version, context)
    return cipher


def _create_symmetric_cipher(key: Key, version: Version, context: bytes) -> Cipher:
    """Return the AEAD cipher for a key version. For a derived key, the encryption key (and the nonce key for convergent
    encryption) is derived from ``context``, and an empty one raises InvalidRequest.
    """
    if not key.derived:
        return SymmetricCipher(version.type.name, version.material, b"")
    if not context:
        raise InvalidRequest(MISSING_CONTEXT_MESSAGE)
    size = version.type.size
    if not key.convergent_encryption:
        return _DerivedCipher(version, context)
    derived = version.derive(context, size + 32)
    return SymmetricCipher(version.type.name, derived[:size], derived[size:])


MISSING_CONTEXT_MESSAGE = (
    "missing 'context' for key derivation; the key was created using a derived key, which means additional, "
    "per-request information must be included in order to perform operations with the key"
)
