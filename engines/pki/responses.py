"""Encodes certificates and keys for responses, according to ``format`` and ``private_key_format``."""

import asyncio
import base64
from typing import Any

from cryptography.hazmat.primitives.serialization import Encoding

from ...common.errors import InvalidRequest
from ...framework.messages import SecretText
from . import pem
from .fields import CertificateFormatFields
from .issuance import IssuedCertificate
from .keypairs import PrivateKey, encode_private_key, key_type_and_bits


def check_format(name: str, *, is_csr: bool = False) -> None:
    """Raise InvalidRequest if ``name`` is not a known format."""
    if name == "jks_bundle" and not is_csr:
        raise InvalidRequest("the format jks_bundle is not supported: use pkcs12_bundle, which Java also reads")
    if name not in ("pem", "der", "pem_bundle") and (is_csr or name != "pkcs12_bundle"):
        raise InvalidRequest('the "format" path parameter must be "pem", "der", or "pem_bundle"')


async def archive_data(p: CertificateFormatFields, private: PrivateKey | None, *chain: bytes) -> dict[str, str]:
    """Return the field that ``format=pkcs12_bundle`` replaces, if it was requested. The other fields stay in PEM."""
    if p.format != "pkcs12_bundle":
        return {}
    from . import pkcs12

    # Even an archive without a key would let a reader of the audit log guess its password offline.
    return {"certificate": SecretText(await asyncio.to_thread(pkcs12.encode, p, private, chain))}


def bundle(form: str, private: dict[str, str], text: str, *issuers: str) -> str:
    """Return a certificate or CSR. ``pem_bundle`` adds the issuers, and the key from ``private_key_data`` if any."""
    if form != "pem_bundle":
        return text
    public = "\n".join([text, *issuers])
    return SecretText(f"{private['private_key']}\n{public}") if private else public


def format_certificate(der: bytes, form: str) -> str:
    return base64.b64encode(der).decode() if form == "der" else pem.encode(der)


def format_csr(der: bytes, form: str) -> str:
    return base64.b64encode(der).decode() if form == "der" else pem.encode(der, "CERTIFICATE REQUEST")


def private_key_data(private: PrivateKey, form: str, key_form: str) -> dict[str, str]:
    """Return the response fields for a private key."""
    encoding = Encoding.DER if form == "der" else Encoding.PEM
    raw = encode_private_key(private, encoding, as_pkcs8=key_form == "pkcs8")
    text = base64.b64encode(raw).decode() if form == "der" else raw.decode().rstrip("\n")
    return {"private_key": text, "private_key_type": key_type_and_bits(private)[0]}


def issued_certificate_data(
    result: IssuedCertificate, form: str, private: dict[str, str], *, without_roots: bool = False
) -> dict[str, Any]:
    """Return the response data for an issued certificate.

    ``private`` is the result of ``private_key_data``, or empty if the client generated the key.
    """
    encoded_issuers = [
        issuer.pem if form != "der" else format_certificate(issuer.der, form) for issuer in result.issuers
    ]
    chain = [
        encoded
        for encoded, issuer in zip(encoded_issuers, result.issuers, strict=True)
        if not (without_roots and issuer.self_signed)
    ]
    return {
        **({"ca_chain": chain} if chain else {}),
        "certificate": bundle(form, private, format_certificate(result.der, form), *encoded_issuers),
        "expiration": int(result.lifetime.not_after),
        "issuing_ca": result.issuer.pem if form != "der" else format_certificate(result.issuer.der, form),
        "not_before": int(result.lifetime.not_before),
        "serial_number": result.serial,
        **private,
    }
