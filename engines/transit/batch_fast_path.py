"""A fast path for batches whose items contain only a plaintext, a ciphertext or an input to sign, as nearly all do.

Most of the time for a batch is spent in the interpreter, so this module applies each step to many items with ``map``
and writes the JSON of the response directly. Each function returns None if the batch or the key does not qualify, or if
any item is invalid. The caller then processes the items one by one (see ``batch``), which reports the errors.
"""

import asyncio
import re
from collections.abc import Callable, Iterable, Sequence
from itertools import repeat
from operator import add, itemgetter
from os import urandom
from typing import Any

import orjson
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from pybase64 import b64decode, b64encode

from ...common.errors import InvalidRequest
from .encryption import SymmetricCipher, get_cipher
from .keytypes import EXTERNAL
from .named_key import Key, Version

# Numbers of items to process before yielding to the event loop.
_CIPHERTEXTS_PER_CHUNK = 400
_SIGNATURES_PER_CHUNK = 10

_VERSION_PREFIX = re.compile(r"vault:v[1-9][0-9]*:")


async def encrypt(key: Key, items: list[Any]) -> dict[str, Any] | None:
    """Encrypt a batch of plaintexts with the latest version of ``key``, and return the response data."""
    aead = _aead(key, key.latest)
    if aead is None:
        return None
    head = b'{"ciphertext":"vault:v%d:' % key.latest_version
    tail = b'","key_version":%d,"reference":""}' % key.latest_version
    nonce_size = aead.nonce_size

    def encrypt_chunk(plaintexts: Sequence[str]) -> bytes:
        random = urandom(nonce_size * len(plaintexts))
        nonces = [random[start : start + nonce_size] for start in range(0, len(random), nonce_size)]
        ciphertexts = map(aead.encrypt, nonces, _decode_all(plaintexts), repeat(None))
        return _json_results(head, map(add, nonces, ciphertexts, strict=True), tail)

    return await _process(items, "plaintext", encrypt_chunk, _CIPHERTEXTS_PER_CHUNK)


async def decrypt(key: Key, items: list[Any]) -> dict[str, Any] | None:
    """Decrypt a batch of ciphertexts that all have the same key version, and return the response data."""
    try:
        match = _VERSION_PREFIX.match(items[0]["ciphertext"])
        if match is None:
            return None
        prefix = match[0]
        version, _ = key.split_versioned(prefix, "ciphertext")
        aead = _aead(key, key.versions[version])
    except IndexError, InvalidRequest, KeyError, TypeError, ValueError:
        return None
    if aead is None:
        return None
    nonce_size, aead_decrypt = aead.nonce_size, aead.decrypt

    def decrypt_one(ciphertext: bytes) -> bytes:
        return aead_decrypt(ciphertext[:nonce_size], ciphertext[nonce_size:], None)

    def decrypt_chunk(ciphertexts: Sequence[str]) -> bytes:
        # One split removes all prefixes. An item with another prefix, or with a line break, either changes the number
        # of parts or leaves a line break in a part, which is then not valid base64.
        before_first, *encoded = ("\n" + "\n".join(ciphertexts)).split("\n" + prefix)
        if before_first or len(encoded) != len(ciphertexts):
            raise ValueError("the ciphertexts have different key versions")
        return _json_results(b'{"plaintext":"', map(decrypt_one, _decode_all(encoded)), b'","reference":""}')

    return await _process(items, "ciphertext", decrypt_chunk, _CIPHERTEXTS_PER_CHUNK)


async def sign(key: Key, requested_version: int, items: list[Any]) -> dict[str, Any] | None:
    """Sign a batch of inputs with an Ed25519 key, and return the response data. Version 0 means the latest."""
    if key.type.family != "ed25519" or key.derived or key.soft_deleted:
        return None
    try:
        version = key.select_version(requested_version, "signing")
        private = key.versions[version].private
    except InvalidRequest, KeyError:
        return None
    assert isinstance(private, Ed25519PrivateKey)
    head = b'{"key_version":%d,"reference":"","signature":"vault:v%d:' % (version, version)

    def sign_chunk(inputs: Sequence[str]) -> bytes:
        return _json_results(head, map(private.sign, _decode_all(inputs)), b'"}')

    return await _process(items, "input", sign_chunk, _SIGNATURES_PER_CHUNK)


def _aead(key: Key, version: Version) -> SymmetricCipher | None:
    """Return the cipher of a version, or None if the key is derived, external, or not a symmetric encryption key."""
    if key.derived or key.soft_deleted or not key.type.encrypts or key.type is EXTERNAL:
        return None
    cipher = get_cipher(key, version, b"")
    return cipher if isinstance(cipher, SymmetricCipher) else None


async def _process(
    items: list[Any], field: str, process_chunk: Callable[[Sequence[str]], bytes], chunk_size: int
) -> dict[str, Any] | None:
    """Apply ``process_chunk`` to the ``field`` of all items, which must be their only field, and join the results."""
    results = []
    try:
        if set().union(*items) != {field}:
            return None
        values = list(map(itemgetter(field), items))
        for start in range(0, len(values), chunk_size):
            if start:
                await asyncio.sleep(0)
            results.append(process_chunk(values[start : start + chunk_size]))
    except InvalidTag, KeyError, TypeError, ValueError:
        return None
    return {"batch_results": orjson.Fragment(b"[%b]" % b",".join(results))}


def _decode_all(encoded: Sequence[str]) -> Iterable[bytes]:
    return map(b64decode, encoded, repeat(None), repeat(True))  # like ``base64text.strict``


def _json_results(head: bytes, values: Iterable[bytes], tail: bytes) -> bytes:
    """Return comma-separated JSON objects, each with one value in base64 between ``head`` and ``tail``."""
    return head + (tail + b"," + head).join(map(b64encode, values)) + tail
