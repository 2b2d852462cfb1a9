"""The types of keys, their capabilities, and how each is generated."""

import secrets
from collections.abc import Callable
from functools import partial

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from ...common.errors import InvalidRequest
from ...common.records import record_class


@record_class(frozen=True, slots=True)
class KeyType:
    """A transit key type and its capabilities.

    ``size`` is the length of a symmetric key in bytes, or 0 for key pairs and for HMAC keys, whose length can be
    chosen. ``generate`` creates key material of the given length; for key pairs, it returns the private key as PKCS #8
    DER (RFC 5958).

    Only key pairs have a ``family`` (``rsa``, ``ecdsa`` or ``ed25519``) and a ``label``, the type name that responses
    show for each version. ``slow`` means that generation and private key operations must not run on the event loop.
    """

    name: str
    generate: Callable[[int], bytes]
    size: int = 0
    family: str = ""
    label: str = ""
    encrypts: bool = False
    signs: bool = False
    derives: bool = False
    slow: bool = False

    @property
    def supports_convergent(self) -> bool:
        """Whether convergent encryption is supported: the same plaintext gives the same ciphertext."""
        return self.derives and self.encrypts


def pkcs8(key: PrivateKeyTypes) -> bytes:
    return key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())


def _generate_ed25519(_: int) -> bytes:
    return pkcs8(ed25519.Ed25519PrivateKey.generate())


def _generate_ecdsa(curve: ec.EllipticCurve, _: int) -> bytes:
    return pkcs8(ec.generate_private_key(curve))


def _generate_rsa(bits: int, _: int) -> bytes:
    return pkcs8(rsa.generate_private_key(65537, bits))


_AEADS = {"aes128-gcm96": 16, "aes256-gcm96": 32, "chacha20-poly1305": 32, "xchacha20-poly1305": 32}
_CURVES = {"ecdsa-p256": ec.SECP256R1(), "ecdsa-p384": ec.SECP384R1(), "ecdsa-p521": ec.SECP521R1()}

HMAC_SIZES = range(32, 513)
"""Possible lengths of an HMAC key, in bytes."""

_ALL = [
    *(KeyType(name, secrets.token_bytes, size, encrypts=True, derives=True) for name, size in _AEADS.items()),
    KeyType("ed25519", _generate_ed25519, family="ed25519", label="ed25519", signs=True, derives=True),
    *(
        KeyType(name, partial(_generate_ecdsa, curve), family="ecdsa", label=f"P-{curve.key_size}", signs=True)
        for name, curve in _CURVES.items()
    ),
    *(
        KeyType(
            f"rsa-{bits}",
            partial(_generate_rsa, bits),
            family="rsa",
            label=f"rsa-{bits}",
            encrypts=True,
            signs=True,
            slow=True,
        )
        for bits in (2048, 3072, 4096)
    ),
    KeyType("hmac", secrets.token_bytes),
    KeyType("aes128-cmac", secrets.token_bytes, 16),
    KeyType("aes256-cmac", secrets.token_bytes, 32),
]

KEY_TYPES = {type_.name: type_ for type_ in _ALL}
"""The types of keys that the server generates and imports."""


def _reject_generation(_: int) -> bytes:
    raise InvalidRequest("this server cannot generate key material for an external key")


TYPES_THAT_VAULT_LACKS = ("aes128-cmac", "aes256-cmac", "external-key", "xchacha20-poly1305")
EXTERNAL = KeyType("external-key", _reject_generation, encrypts=True, signs=True, slow=True)
"""The type of external keys. Only the external system knows which operations each of them supports."""


def key_type(name: str) -> KeyType:
    """Return the key type called ``name``. Raises InvalidRequest if it is unknown."""
    if name not in KEY_TYPES:
        raise InvalidRequest(f"unknown key type {name[:64]}")
    return KEY_TYPES[name]


def type_of_public_key(public: object) -> KeyType:
    """Return the key type of a public key. Raises InvalidRequest if it is not supported."""
    label = label_of_public_key(public)
    for type_ in _ALL:
        if type_.label == label:
            return type_
    raise InvalidRequest(f"unsupported kind of key: {label}")


def label_of_public_key(public: object) -> str:
    """Return the type label of a public key, such as ``P-256`` or ``rsa-2048``, even if the type is not supported."""
    match public:
        case ed25519.Ed25519PublicKey():
            return "ed25519"
        case ec.EllipticCurvePublicKey():
            return {"secp256r1": "P-256", "secp384r1": "P-384", "secp521r1": "P-521"}.get(
                public.curve.name, public.curve.name
            )
        case rsa.RSAPublicKey():
            return f"rsa-{public.key_size}"
        case _:
            return "another kind of key"
