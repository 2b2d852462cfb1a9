"""A seal whose key is stored next to the server: in a file, in an environment variable, or in a systemd credential.

Anyone who has this key and the data can read every secret, so the protection depends on where the key is stored.
"""

import binascii
import os
from collections.abc import Mapping
from contextlib import suppress
from typing import ClassVar, Self

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ...common.errors import InvalidRequest, NotSet
from ...common.text import decode_file_text
from ...framework.formats import base64text
from . import WrongSealKey
from .references import read_reference
from .settings import Settings

_KEY_SIZE, _NONCE_SIZE = 32, 12
_VERSION = b"\x01"
_KEY_FILE_ADVICE = "; if a key file is lost or damaged, replace it with your saved copy of the key"
_CONTEXT = b"caveau seal static" + _VERSION


class StaticSeal:
    """AES-256-GCM with the key named ``current``. Wrapped form: version (1 byte), length of the key's name (1), its
    name, nonce (12), ciphertext."""

    type: ClassVar[str] = "static"

    def __init__(self, current: str, keys: Mapping[str, bytes]) -> None:
        """Create the seal. ``keys`` holds the ``current`` key by name, and the previous one during a rotation."""
        self._current = current
        self._keys = {name: AESGCM(key) for name, key in keys.items()}

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the seal from a ``seal "static"`` block and the environment, loading the current key and the optional
        previous one. Raises InvalidRequest if the keys or their IDs are invalid.
        """
        settings, keys = Settings(cls.type, config, strip=True), {}
        current = settings.required("current_key_id", "VAULT_STATIC_SEAL_CURRENT_KEY_ID", environment_first=True)
        source = settings.required("current_key", "VAULT_STATIC_SEAL_CURRENT_KEY", environment_first=True)
        keys[current] = _read_key("current_key", source)
        previous = settings.text("previous_key_id", "VAULT_STATIC_SEAL_PREVIOUS_KEY_ID", environment_first=True)
        source = settings.text("previous_key", "VAULT_STATIC_SEAL_PREVIOUS_KEY", environment_first=True)
        settings.finish()
        if bool(previous) != bool(source):
            raise InvalidRequest("previous_key and previous_key_id must be set together")
        if previous == current:
            raise InvalidRequest("previous_key_id and current_key_id must be different")
        if previous:
            keys[previous] = _read_key("previous_key", source)
        if max(len(name.encode()) for name in keys) > 255:
            raise InvalidRequest("a key ID must be at most 255 bytes")
        return cls(current, keys)

    async def wrap(self, plaintext: bytes) -> bytes:
        """Encrypt with the current key, and return the ciphertext prefixed with the format version, the key's ID and a
        random nonce.
        """
        name, nonce = self._current.encode(), os.urandom(_NONCE_SIZE)
        head = _VERSION + bytes([len(name)]) + name
        return head + nonce + self._key(self._current).encrypt(nonce, plaintext, _CONTEXT + head)

    async def unwrap(self, wrapped: bytes) -> bytes:
        """Decrypt the output of ``wrap`` with any configured key. Raises WrongSealKey if none matches.

        The key need not have its original ID, because an owner who restores a snapshot has often saved only the key.
        """
        name, end = self._parse_key_name(wrapped)
        for plaintext in self._decryptions(wrapped, end).values():
            return plaintext
        self._key(name)  # raises a more helpful error for an unknown ID
        raise WrongSealKey(
            f"the configured key {name!r} is not the key that sealed the store, or the store is damaged"
            f"{_KEY_FILE_ADVICE}"
        )

    def _decryptions(self, wrapped: bytes, end: int) -> dict[str, bytes]:
        """Return the plaintext by the ID of each key that decrypts it. The key's name ends at ``end``."""
        plaintexts = {}
        nonce, ciphertext = wrapped[end : end + _NONCE_SIZE], wrapped[end + _NONCE_SIZE :]
        for name, key in self._keys.items():
            with suppress(InvalidTag, ValueError):
                plaintexts[name] = key.decrypt(nonce, ciphertext, _CONTEXT + wrapped[:end])
        return plaintexts

    async def unwrap_old(self, key_id: str, ciphertext: bytes) -> bytes:
        """Decrypt a value that an OpenBao static seal encrypted with the key ``key_id``. Implements
        ``OpensOldData``.
        """
        try:
            return self._key(key_id).decrypt(ciphertext[:_NONCE_SIZE], ciphertext[_NONCE_SIZE:], None)
        except InvalidTag, ValueError:
            raise WrongSealKey(
                f"the configured key {key_id!r} cannot decrypt the old server's data: the old server used a different "
                "key with that ID"
            ) from None

    async def is_current(self, wrapped: bytes) -> bool:
        name, end = self._parse_key_name(wrapped)
        fitting = self._decryptions(wrapped, end)  # damage is left to the scrub
        return name == self._current and (self._current in fitting or not fitting)

    async def close(self) -> None:
        self._keys = {}

    def _parse_key_name(self, wrapped: bytes) -> tuple[str, int]:
        """Return the name of the key that wrapped this, and the position where the name ends."""
        if wrapped[:1] != _VERSION or len(wrapped) < 2:
            raise WrongSealKey
        end = 2 + wrapped[1]
        return wrapped[2:end].decode(errors="replace"), end

    def _key(self, name: str) -> AESGCM:
        """Return the cipher for the key ``name``. Raises WrongSealKey if it is not configured."""
        if name not in self._keys:
            configured = " and ".join(map(repr, self._keys))
            raise WrongSealKey(
                f"the storage is encrypted with the seal key {name!r}, but the seal is configured with {configured}"
            )
        return self._keys[name]


def _read_key(setting: str, source: str) -> bytes:
    """Read a key from ``source``: ``file://PATH``, ``env://VARIABLE``, ``credential://NAME`` (systemd), or a literal.

    Raises InvalidRequest, naming ``setting``, if the key is missing or malformed.
    """
    advice = _KEY_FILE_ADVICE if source.startswith("file://") else ""
    try:
        content = read_reference(setting, source)
    except NotSet as error:
        raise NotSet(f"{error}{advice}") from None
    key = decode_key(source.encode() if content is None else content)
    if key is None:
        hint = advice if "://" in source else "; to read the key from a file, use file:///PATH"
        raise InvalidRequest(f"{setting}: the key must be {_KEY_SIZE} bytes, either raw, in hex or in base64{hint}")
    return key


def decode_key(raw: bytes) -> bytes | None:
    """Decode a 32-byte key that is raw, hex or base64. Return None if it is none of these."""
    if len(raw) == _KEY_SIZE:
        return raw
    try:
        text = decode_file_text(raw).strip()
        key = binascii.unhexlify(text) if len(text) == 2 * _KEY_SIZE else base64text.decode(text, "")
    except ValueError, InvalidRequest:
        return None
    return key if len(key) == _KEY_SIZE else None
