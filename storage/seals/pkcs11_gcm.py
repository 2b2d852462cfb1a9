"""AES-GCM with a key in a PKCS #11 token (OASIS, version 2.40, section 2.12.3)."""

import os
import struct
from ctypes import addressof, create_string_buffer
from typing import Any

from pkcs11 import GCMParams, Mechanism, MechanismParamInvalid

from ...common.errors import StoreError

_NONCE_SIZE, _TAG_SIZE = 12, 16


def encrypt(key: Any, plaintext: bytes, associated_data: bytes = b"") -> bytes:
    """Encrypt, and return the nonce followed by the ciphertext. Raises StoreError or PKCS11Error.

    Some modules choose the nonce themselves and overwrite the one that is passed in. AWS CloudHSM requires it to be all
    zeros.
    """
    try:
        return _encrypt(key, plaintext, associated_data, os.urandom(_NONCE_SIZE))
    except MechanismParamInvalid:
        return _encrypt(key, plaintext, associated_data, bytes(_NONCE_SIZE))


def _encrypt(key: Any, plaintext: bytes, associated_data: bytes, proposed: bytes) -> bytes:
    """Encrypt with the ``proposed`` nonce, which the module may replace. Return the actual nonce and the ciphertext."""
    nonce, data = create_string_buffer(proposed, _NONCE_SIZE), create_string_buffer(associated_data)
    # Build CK_GCM_PARAMS by hand: the library's would point to an immutable buffer, and the module may write the nonce.
    parameters = struct.pack(
        "PLLPLL", addressof(nonce), _NONCE_SIZE, _NONCE_SIZE * 8, addressof(data), len(associated_data), _TAG_SIZE * 8
    )
    ciphertext = bytes(key.encrypt(plaintext, mechanism=Mechanism.AES_GCM, mechanism_param=parameters))
    if not any(nonce.raw) or len(ciphertext) != len(plaintext) + _TAG_SIZE:  # nonce reuse reveals plaintexts
        raise StoreError(
            "the PKCS #11 token did not return a nonce or a ciphertext of the expected length for AES_GCM: use "
            "another mechanism"
        )
    return nonce.raw + ciphertext


def decrypt(key: Any, ciphertext: bytes, associated_data: bytes = b"") -> bytes:
    """Decrypt what ``encrypt`` returned. Raises PKCS11Error."""
    parameters = GCMParams(ciphertext[:_NONCE_SIZE], associated_data or None)
    return bytes(key.decrypt(ciphertext[_NONCE_SIZE:], mechanism=Mechanism.AES_GCM, mechanism_param=parameters))
