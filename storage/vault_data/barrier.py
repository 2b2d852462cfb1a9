"""Decrypts the entries of an old server."""

import gzip
import json
import struct
from base64 import b64decode
from collections.abc import Mapping, Sequence
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ..encryption.shamir import combine
from .copy import EntryCopy
from .proto import BlobInfo
from .snappy import decompress_snappy

_HEADER = struct.Struct(">IB")  # term, version
_NONCE_SIZE = 12
_KEY_SIZE = 32
_WRAPPED_ROOT_KEY = "core/hsm/barrier-unseal-keys"


class WrongKeys(Exception):
    """The unseal keys do not decrypt the data."""


def combine_unseal_key(shares: Sequence[bytes]) -> bytes:
    """Combine key shares into the unseal key. A single share is the key itself."""
    return shares[0] if len(shares) == 1 and len(shares[0]) == _KEY_SIZE else combine(shares)


def unwrap_root_key(copy: EntryCopy, key: bytes, prefix: str = "") -> bytes:
    """Unwrap the root key with the Shamir unseal key. Raises WrongKeys if that is the wrong key.

    ``prefix`` is the storage prefix of a namespace that has its own seal.
    """
    wrapped = copy.get(prefix + _WRAPPED_ROOT_KEY)
    if wrapped is None:  # Vault before 1.3
        return key
    blob = BlobInfo.decode(wrapped)
    ciphertext = blob.iv + blob.ciphertext
    try:
        (encoded_key,) = json.loads(AESGCM(key).decrypt(ciphertext[:_NONCE_SIZE], ciphertext[_NONCE_SIZE:], None))
    except InvalidTag, ValueError:
        raise WrongKeys("the unseal keys do not match this data, or too few were provided") from None
    return b64decode(encoded_key)


class OldBarrier:
    """Decrypts the entries of an old server or, with a ``prefix``, those of a namespace that has its own seal."""

    def __init__(self, copy: EntryCopy, root: bytes, prefix: str = "") -> None:
        """Decrypt the keyring with the root key ``root``. Raises WrongKeys if it is missing or the key is wrong."""
        self._copy = copy
        self._prefix = prefix
        path = f"{prefix}core/keyring"
        raw = copy.get(path)
        if raw is None:
            raise WrongKeys("no keyring found: check that the data is from an initialized server")
        try:
            keyring = json.loads(_decrypt_entry(AESGCM(root), path, raw))
        except InvalidTag, ValueError:
            raise WrongKeys(
                "the unseal keys cannot decrypt the keyring: they may be older or newer than this data"
            ) from None
        self.keys = {term_key["Term"]: b64decode(term_key["Value"]) for term_key in keyring["Keys"]}
        self.rotation: Mapping[str, Any] = keyring.get("RotationConfig") or {}
        self._ciphers = {term: AESGCM(key) for term, key in self.keys.items()}

    def get(self, key: str) -> bytes | None:
        """Return the decrypted value of an entry, or None if it does not exist or is not encrypted with these keys."""
        raw = self._copy.get(key)
        if raw is None:
            return None
        term = _HEADER.unpack_from(raw)[0] if len(raw) > _HEADER.size + _NONCE_SIZE else 0
        if (cipher := self._ciphers.get(term)) is None:
            return None
        try:
            return _decrypt_entry(cipher, key, raw)
        except InvalidTag:
            return None

    def get_decompressed(self, key: str) -> bytes | None:
        """Return the decrypted value of an entry, decompressed if necessary.

        Mount tables, identity data and locked users may be compressed. Do not use this for user data, which never is.
        """
        value = self.get(key)
        if value is None or len(value) < 3:
            return value
        if value[:3] == b"G\x1f\x8b":
            return gzip.decompress(value[1:])
        return decompress_snappy(value[1:]) if value[:2] == b"S\xff" else value

    def json(self, key: str) -> Any:
        """Return an entry decoded as JSON, with integers of any size, or None if it does not exist."""
        value = self.get_decompressed(key)
        return None if value is None else json.loads(value)

    def names(self, folder: str = "") -> list[str]:
        """List the children of ``folder``, which ends in a slash. Subfolders have a trailing slash."""
        return self._copy.names(folder)


def _decrypt_entry(cipher: AESGCM, key: str, raw: bytes) -> bytes:
    """Decrypt an entry in Vault's barrier format. Raises InvalidTag if authentication fails."""
    _, version = _HEADER.unpack_from(raw)
    nonce, ciphertext = raw[_HEADER.size : _HEADER.size + _NONCE_SIZE], raw[_HEADER.size + _NONCE_SIZE :]
    if version == 1:
        return cipher.decrypt(nonce, ciphertext, None)
    path = key.encode(errors="surrogateescape")
    try:
        return cipher.decrypt(nonce, ciphertext, path)
    except InvalidTag:  # file storage drops a key's trailing slash
        return cipher.decrypt(nonce, ciphertext, path + b"/")
