"""Writes PEM (RFC 7468), and parses what users paste: one or several certificates, requests, CRLs and keys in a text.

Byte order marks, Windows line endings, text between the blocks, missing line breaks, chains in PKCS #7 and OpenSSL's
trusted certificates are accepted. Errors name the reason, but never contain any part of a key.
"""

import binascii
import re
from collections.abc import Iterator
from contextlib import suppress

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat import asn1
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.serialization import Encoding
from pybase64 import b64decode

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.concurrency.offload import run_in_thread, run_keygen
from ..private_keys import load_private_key
from ..rsa_keys import is_consistent
from .der import first_value, signed_content
from .keypairs import PSS_KEY_MESSAGE, PrivateKey, check_key
from .lenient_der import PARSE_ERRORS, load_certificate, load_crl

MAX_PEM_LENGTH = 1 << 20
"""Maximum length of a text with PEM blocks, in characters: a thousand certificates."""

_MIN_PEM_LENGTH = 75
_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----([^-]*(?:-(?!----)[^-]*)*)-----END \1-----")
"""The content ends at the next five hyphens. Searching further would take minutes for many blocks without an end."""
_HEADERS = re.compile(r"^\s*(?:[\w-]+:.*\n)+\s*\n", re.ASCII)  # RFC 1421 headers, as in old encrypted keys
_CERTIFICATES = {"CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"}
_REQUESTS = {"CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"}
_PKCS7_SIGNED_DATA_OID = asn1.encode_der(x509.ObjectIdentifier("1.2.840.113549.1.7.2"))
"""The OID that marks a PKCS #7 certificate chain. Windows saves such chains with the PEM label of one certificate."""
_RSA_PSS_OID = asn1.encode_der(x509.PublicKeyAlgorithmOID.RSASSA_PSS)


@record_class(frozen=True, slots=True)
class Bundle:
    """The certificates and private keys in a text, in their original order."""

    certificates: tuple[x509.Certificate, ...]
    keys: tuple[PrivateKey, ...]


def encode(der: bytes, label: str = "CERTIFICATE") -> str:
    """Convert DER to PEM, without a line break at the end, as in responses."""
    text = binascii.b2a_base64(der, newline=False).decode()
    lines = "\n".join([text[start : start + 64] for start in range(0, len(text), 64)])
    return f"-----BEGIN {label}-----\n{lines}\n-----END {label}-----"


async def bundle(text: str) -> Bundle:
    """Return the certificates and the validated private keys in ``text``. Raises InvalidRequest for any bad block."""
    certificates, keys = await run_in_thread(_parse_bundle, text)
    for description, key in keys.items():
        await validate_private_key(key, description)
    return Bundle(tuple(certificates), tuple(keys.values()))


def _parse_bundle(text: str) -> tuple[list[x509.Certificate], dict[str, PrivateKey]]:
    """Return the certificates in ``text``, and its unvalidated private keys by their description for errors."""
    certificates: list[x509.Certificate] = []
    keys: dict[str, PrivateKey] = {}
    for number, (label, der) in enumerate(_iter_blocks(text, "provided data for import"), 1):
        if _PKCS7_SIGNED_DATA_OID in der[:30]:
            certificates += _parse_pkcs7(der, f"chain in PEM block {number}")
        elif label in _CERTIFICATES:
            certificates.append(_parse_certificate(der, f"certificate in PEM block {number}"))
        elif label.endswith("PRIVATE KEY"):
            description = f"private key in PEM block {number}"
            keys[description] = _parse_private_key(label, der, description)
        elif label != "EC PARAMETERS":
            raise InvalidRequest(
                f"PEM block {number} is a {label.lower()}: only certificates and private keys can be imported"
            )
    return certificates, keys


def certificate(text: str) -> x509.Certificate:
    """Return the first certificate in ``text``. Raises InvalidRequest."""
    for label, der in _iter_blocks(text, "provided certificate data"):
        if label in _CERTIFICATES:
            return _parse_certificate(der, "certificate")
    raise InvalidRequest("the provided PEM data has no certificate")


async def private_key(text: str) -> PrivateKey:
    """Return the first private key in ``text``, after validating it. Raises InvalidRequest."""
    key = await run_in_thread(stored_private_key, text)
    await validate_private_key(key, "private key")
    return key


def stored_private_key(text: str) -> PrivateKey:
    """Return the first private key in ``text``. If it is untrusted, call ``validate_private_key`` before using it."""
    for label, der in _iter_blocks(text, "provided private key"):
        if label.endswith("PRIVATE KEY"):
            return _parse_private_key(label, der, "private key")
    raise InvalidRequest("the provided PEM data has no private key")


def request(text: str) -> bytes:
    """Return the certificate signing request in ``text``, in DER. Raises InvalidRequest."""
    if not text.strip():
        raise InvalidRequest('"csr" is empty')
    for label, der in _iter_blocks(text, "csr", shortest=0):
        if label in _REQUESTS:
            return der
    raise InvalidRequest("csr contains no data: a PEM block 'CERTIFICATE REQUEST' is expected")


def is_authority(certificate: x509.Certificate) -> bool:
    """Return whether ``certificate`` is a CA certificate, which may issue others."""
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound, ValueError:
        return False


def revocation_list(text: str) -> tuple[x509.CertificateRevocationList, bytes]:
    """Return the first CRL in ``text``, and the bytes that its signature covers. Raises InvalidRequest."""
    for label, der in _iter_blocks(text, "provided CRL"):
        if label == "X509 CRL":
            try:
                return load_crl(der), signed_content(der)
            except PARSE_ERRORS:
                raise InvalidRequest("CRL could not be parsed: it is malformed") from None
    raise InvalidRequest("the provided PEM data has no CRL")


def _iter_blocks(text: str, description: str, *, shortest: int = _MIN_PEM_LENGTH) -> Iterator[tuple[str, bytes]]:
    """Yield the label and DER of each PEM block. Raises InvalidRequest, also if there is no block."""
    if len(text) < shortest:
        raise InvalidRequest(
            f"{description} was too short; perhaps a path was passed to the API rather than the contents of a PEM file"
        )
    if len(text) > MAX_PEM_LENGTH:
        raise InvalidRequest(f"{description} is too long: at most {MAX_PEM_LENGTH} characters")
    blocks = list(_BLOCK.finditer(text.replace("\\n", "\n") if "\n" not in text else text))
    if len(blocks) < text.count("-----BEGIN "):
        raise InvalidRequest(f"{description} has an incomplete PEM block: a '-----END ...-----' line is missing")
    if not blocks:
        raise InvalidRequest(f"{description} contains no data in PEM: a '-----BEGIN ...-----' line is missing")
    for number, block in enumerate(blocks, 1):
        if "Proc-Type" in block[2]:
            raise InvalidRequest(f"{description} has an encrypted private key: remove its password first")
        try:
            der = b64decode("".join(_HEADERS.sub("", block[2]).split()), validate=True)
        except ValueError:
            raise InvalidRequest(f"PEM block {number} of the {description} is not valid base64") from None
        yield block[1], first_value(der) if block[1] == "TRUSTED CERTIFICATE" else der


def _parse_pkcs7(der: bytes, description: str) -> list[x509.Certificate]:
    """Return the certificates in a PKCS #7 message (RFC 2315)."""
    from cryptography.hazmat.primitives.serialization import pkcs7  # imported here because it is slow

    try:
        certificates = pkcs7.load_der_pkcs7_certificates(der)
    except ValueError, UnsupportedAlgorithm:
        raise InvalidRequest(f"{description} cannot be read: it is malformed") from None
    return [
        _parse_certificate(parsed.public_bytes(Encoding.DER), f"certificate in the {description}")
        for parsed in certificates
    ]


def _parse_certificate(der: bytes, description: str) -> x509.Certificate:
    """Parse a certificate, except for its extensions: errors in them matter only where they are used."""
    try:
        parsed = load_certificate(der)
        _ = parsed.public_key(), parsed.subject.public_bytes(), parsed.issuer.public_bytes()
        negative = parsed.serial_number < 0
        with suppress(ValueError):
            len(parsed.extensions)
    except PARSE_ERRORS:
        raise InvalidRequest(
            f"{description} cannot be read: it is malformed, not X.509, or for an unknown kind of key"
        ) from None
    if negative:
        raise InvalidRequest(f"{description} cannot be read: its serial number is negative")
    return parsed


def _parse_private_key(label: str, der: bytes, description: str) -> PrivateKey:
    """Parse a DER private key of a supported type, without the slow RSA consistency check. Raises InvalidRequest."""
    if label == "ENCRYPTED PRIVATE KEY":
        raise InvalidRequest(f"{description} is encrypted: remove its password first")
    if _RSA_PSS_OID in der[:30]:  # The header of PKCS #8 names the type, which the loaded key does not show.
        raise InvalidRequest(f"{description} cannot be used: {PSS_KEY_MESSAGE}")
    try:
        key = load_private_key(der)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise InvalidRequest(f"{description} cannot be read: PKCS #8, PKCS #1 or SEC 1 is expected") from None
    if not isinstance(key, PrivateKey):
        raise InvalidRequest(f"{description} is of a kind that is not supported: use RSA, EC, Ed25519 or ML-DSA")
    check_key(key.public_key())
    return key


async def validate_private_key(key: PrivateKey, description: str) -> None:
    """Raise InvalidRequest if ``key`` is an invalid RSA key. Other keys are validated when they are parsed.

    Each key is a separate job in the thread pool, so the work stops when the request times out or is cancelled.
    """
    if isinstance(key, RSAPrivateKey) and not await run_keygen(is_consistent, key):
        raise InvalidRequest(f"{description} is invalid: its RSA parameters are inconsistent")
