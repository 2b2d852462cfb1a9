"""Encodes PKCS #12 archives (RFC 7292) for ``format=pkcs12_bundle``."""

import base64
from collections.abc import Sequence
from contextlib import suppress

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    KeySerializationEncryption,
    NoEncryption,
    PrivateFormat,
    pkcs12,
)

from ...common.errors import InvalidRequest
from .fields import CertificateFormatFields
from .keypairs import PrivateKey
from .lenient_der import PARSE_ERRORS

_MODERN = pkcs12.PBES.PBESv2SHA256AndAES256CBC, hashes.SHA256()
_ENCODERS: dict[str, tuple[pkcs12.PBES, hashes.HashAlgorithm]] = {
    "modern2026": _MODERN,  # The library cannot write this profile's PBMAC1 (RFC 9579).
    "modern2023": _MODERN,
    "legacy": (pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC, hashes.SHA1()),  # noqa: S303 # older phones read no other
}
_KDF_ROUNDS = 2048  # OpenSSL's default
_MAX_PASSWORD_LENGTH = 256


def encode(p: CertificateFormatFields, private: PrivateKey | None, chain: Sequence[bytes]) -> str:
    """Return an archive in base64. ``chain`` is in DER, and starts with the new certificate. Raises InvalidRequest."""
    encryption, certificates = _encryption(p), [_load(der) for der in chain]
    if private is None:  # Java ignores a certificate without a key, unless it is marked as trusted.
        archive = pkcs12.serialize_java_truststore(
            [pkcs12.PKCS12Certificate(c, None) for c in certificates], encryption
        )
    elif isinstance(private, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey):
        archive = pkcs12.serialize_key_and_certificates(None, private, certificates[0], certificates[1:], encryption)
    else:
        raise InvalidRequest("a pkcs12_bundle cannot contain an ML-DSA private key: use format=pem_bundle")
    return base64.b64encode(archive).decode()


def _encryption(p: CertificateFormatFields) -> KeySerializationEncryption:
    if p.pkcs12_encoder and p.pkcs12_encoder not in _ENCODERS:
        raise InvalidRequest('pkcs12_encoder must be "modern2026", "modern2023" or "legacy"')
    password = p.pkcs12_password
    # The format stores a password as a null-terminated BMPString, and readers disagree about anything else.
    if len(password) > _MAX_PASSWORD_LENGTH or not all("\0" < character <= "\uffff" for character in password):
        raise InvalidRequest(
            f"pkcs12_password must have at most {_MAX_PASSWORD_LENGTH} characters, and no emoji or null characters"
        )
    if not password:  # the library cannot encrypt with an empty password
        return NoEncryption()
    cipher, mac = _ENCODERS.get(p.pkcs12_encoder, _MODERN)
    builder = PrivateFormat.PKCS12.encryption_builder().kdf_rounds(_KDF_ROUNDS)
    return builder.key_cert_algorithm(cipher).hmac_hash(mac).build(password.encode())


def _load(der: bytes) -> x509.Certificate:
    """The library encodes each certificate again, and any change would invalidate its signature."""
    with suppress(*PARSE_ERRORS):
        if (certificate := x509.load_der_x509_certificate(der)).public_bytes(Encoding.DER) == der:
            return certificate
    raise InvalidRequest("a pkcs12_bundle cannot contain a certificate that is not strict DER: use format=pem_bundle")
