"""Client certificates for users of databases. ``credential_types`` imports this module when it is needed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from ...framework.clock import rfc3339
from ...framework.errors import InvalidRequest
from ...framework.offload import run_in_thread
from ..name_templates import render
from ..pki import certificate_builder, pem
from ..pki.aia import Urls
from ..pki.authorities import Issuer
from ..pki.certificate_builder import CertificateTemplate, new_serial
from ..pki.keypairs import check_kind, generate, private_text
from ..pki.lifetimes import Lifetime
from ..pki.signature_algorithms import algorithm, check_signature_bits
from ..pki.x509_extensions import Extensions
from .servers import Credential

_REQUIRED = ("ca_cert", "ca_private_key", "key_type", "common_name_template")
_NUMBERS = ("key_bits", "signature_bits")
_KEY_TYPES = ("rsa", "ec", "ed25519")
_EARLIER_SECONDS = 30.0  # certificates begin this long ago, as clocks differ


async def check_config(given: Mapping[str, str]) -> dict[str, Any]:
    """Return the ``credential_config`` of a role, with its defaults. Raises InvalidRequest."""
    try:
        if missing := [name for name in _REQUIRED if not given.get(name)]:
            raise InvalidRequest(f"client_certificate needs {missing[0]}")
        if given["key_type"] not in _KEY_TYPES:
            raise InvalidRequest(f"key_type must be rsa, ec or ed25519, not {given['key_type'][:64]!r}")
        numbers = {name: _number(name, given.get(name) or "0") for name in _NUMBERS}
        numbers["key_bits"] = check_kind(given["key_type"], numbers["key_bits"])
        check_signature_bits(numbers["signature_bits"])
        render(given["common_name_template"], {"DisplayName": "token", "RoleName": "role"}, 0.0)
        authority = pem.certificate(given["ca_cert"])
        private = await pem.private_key(given["ca_private_key"])
        if authority.public_key() != private.public_key():
            raise InvalidRequest("ca_private_key is not the key of ca_cert")
    except InvalidRequest as error:
        raise InvalidRequest(f"credential_config: {error}") from None
    return {**given, **numbers, "signature_bits": numbers["signature_bits"] or 256}


def _number(name: str, text: str) -> int:
    if not text.isascii() or not text.isdigit() or len(text) > 6:
        raise InvalidRequest(f"{name} must be a number, not {text[:64]!r}")
    return int(text)


async def issue(
    config: Mapping[str, Any], common_name: str, begins: float, ends: float
) -> tuple[Credential, dict[str, str]]:
    """Issue a certificate for ``common_name`` and return it with its private key. The times are in seconds since the
    epoch. Raises InvalidRequest."""
    authority = Issuer("", "", pem.certificate(config["ca_cert"]).public_bytes(Encoding.DER))
    if authority.ends <= begins:
        raise InvalidRequest(f"the ca_cert of the role expired at {rfc3339(authority.ends)}: replace it")
    key = await run_in_thread(pem.stored_private_key, config["ca_private_key"])
    own = await generate(config["key_type"], config["key_bits"])
    try:
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    except ValueError:
        raise InvalidRequest("common names have at most 64 characters: use truncate in common_name_template") from None
    extensions: Extensions = [
        (x509.BasicConstraints(ca=False, path_length=None), True),
        (x509.KeyUsage(True, False, False, False, False, False, False, False, False), True),
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), False),
    ]
    valid = Lifetime(begins - _EARLIER_SECONDS, ends)
    plan = CertificateTemplate(subject, own.public_key(), valid, extensions)
    how = algorithm(key, config["signature_bits"])
    certificate = await certificate_builder.sign_certificate(plan, new_serial(), authority, Urls(), key, how)
    return Credential(subject=subject.rfc4514_string()), {
        "client_certificate": pem.encode(certificate) + "\n",
        "private_key": private_text(own, Encoding.PEM, as_pkcs8=True).decode(),
        "private_key_type": config["key_type"],
    }
