"""Imports and exports key material in its various formats."""

from typing import Any, Final, cast

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_public_key,
)
from pybase64 import b64encode_as_string

from ...common.errors import InvalidRequest
from ..private_keys import load_private_key
from ..rsa_keys import is_consistent
from .keytypes import HMAC_SIZES, KeyType, label_of_public_key, pkcs8
from .named_key import PrivateKey, PublicKey, Version

FORMATS: Final = ("", "raw", "der", "pem")
"""Formats for exports. Empty means the usual format for the type of key."""


def private_material(type_: KeyType, raw: bytes) -> bytes:
    """Convert an imported key to the material of a version: a symmetric key, or PKCS #8 in DER.

    Raises InvalidRequest.
    """
    if not type_.family:
        check_size(type_, len(raw))
        return raw
    try:
        key = load_private_key(raw)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise InvalidRequest("error parsing asymmetric key: it is not a private key in PKCS #8 and DER") from None
    check_public_key_type(type_, key.public_key())
    if isinstance(key, RSAPrivateKey) and not is_consistent(key):
        raise InvalidRequest("error parsing asymmetric key: its RSA parameters are inconsistent")
    return pkcs8(cast(PrivateKey, key))


def public_material(type_: KeyType, pem: str) -> bytes:
    """Convert a public key from PEM to SubjectPublicKeyInfo in DER. Raises InvalidRequest."""
    try:
        key = load_pem_public_key(pem.encode())
    except ValueError, UnsupportedAlgorithm:
        if "PRIVATE KEY-----" in pem:
            raise InvalidRequest("error parsing public key: it is a private key, which must be wrapped") from None
        raise InvalidRequest("error parsing public key: not in PEM format") from None
    check_public_key_type(type_, key)
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def check_size(type_: KeyType, length: int) -> None:
    """Raise InvalidRequest if a symmetric key of this type cannot be ``length`` bytes long."""
    if length not in ((type_.size,) if type_.size else HMAC_SIZES):
        raise InvalidRequest(f"invalid key size {length} bytes for key type {type_.name}")


def check_public_key_type(type_: KeyType, public: Any) -> None:
    """Raise InvalidRequest if the public key is not of this key type."""
    if (label := label_of_public_key(public)) != type_.label:
        raise InvalidRequest(f"invalid key type: expected {type_.label}, got {label}")


def export_version(version: Version, kind: str, format_: str) -> str:
    """Export a key version as ``kind`` (``encryption-key``, ``certificate-chain``, ...) in one of ``FORMATS``.

    A private key export is empty if only the public key was imported. Raises InvalidRequest if the version does not
    support the kind or format.
    """
    if kind == "certificate-chain":
        if not version.certificates:
            raise InvalidRequest("selected key version does not have a certificate chain imported")
        chain = (x509.load_der_x509_certificate(der).public_bytes(Encoding.PEM) for der in version.certificates)
        return b"".join(chain).decode().strip()
    family = version.type.family
    if kind == "public-key" and not family:
        raise InvalidRequest(f"unknown key type {version.type.name} for export type public-key")
    if kind == "hmac-key" or not family:
        if format_ not in ("", "raw"):
            raise InvalidRequest("unknown format for HMAC key; supported values are `` or `raw`")
        return b64encode_as_string(version.hmac_key if kind == "hmac-key" else version.material)
    if format_ == "raw" and family != "ed25519":
        name = family.removesuffix("dsa")
        raise InvalidRequest(f"unknown key format for {name} key; supported values are ``, `der`, or `pem`")
    if kind == "public-key":
        encoded = _export_public_key(version.public, format_)
    else:
        encoded = _export_private_key(version.private, format_) if version.material else ""
    return encoded if family == "rsa" else encoded.strip()  # As in Vault, only PEM RSA keys end with a newline.


def _export_public_key(key: PublicKey, format_: str) -> str:
    """Encode a public key for export: base64 DER if ``format_`` is ``der``, and otherwise PEM. Ed25519 keys default to
    their raw bytes in base64.
    """
    if isinstance(key, Ed25519PublicKey) and format_ in ("", "raw"):
        return b64encode_as_string(key.public_bytes_raw())
    if format_ == "der":
        return b64encode_as_string(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def _export_private_key(key: PrivateKey, format_: str) -> str:
    """Encode a private key for export: PKCS #8 for the formats ``der`` (in base64) and ``pem``. The default is raw
    bytes in base64 for Ed25519, and traditional OpenSSL PEM for other keys.
    """
    if format_ == "der":
        return b64encode_as_string(pkcs8(key))
    if isinstance(key, Ed25519PrivateKey) and format_ in ("", "raw"):
        return b64encode_as_string(key.private_bytes_raw() + key.public_key().public_bytes_raw())
    form = PrivateFormat.PKCS8 if format_ == "pem" else PrivateFormat.TraditionalOpenSSL
    return key.private_bytes(Encoding.PEM, form, NoEncryption()).decode()
