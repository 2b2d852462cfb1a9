"""Client certificates for database users. ``credential_types`` imports this module lazily."""

from collections.abc import Mapping
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...framework.concurrency.offload import run_in_thread
from ..name_templates import render
from ..pki import certificate_builder, pem
from ..pki.aia import Urls
from ..pki.authorities import Issuer
from ..pki.certificate_builder import CertificateTemplate, new_serial
from ..pki.keypairs import check_key_type_and_bits, encode_private_key, generate, reject_pss_key
from ..pki.lifetimes import Lifetime
from ..pki.signature_algorithms import algorithm, check_signature_bits
from ..pki.x509_extensions import Extensions
from .servers import Credential

_REQUIRED_SETTINGS = ("ca_cert", "ca_private_key", "key_type", "common_name_template")
_NUMERIC_SETTINGS = ("key_bits", "signature_bits")
_KEY_TYPES = ("rsa", "ec", "ed25519")
_BACKDATE_SECONDS = 30.0  # Allows for clock skew.


async def check_config(config: Mapping[str, str]) -> dict[str, Any]:
    """Validate a ``client_certificate`` credential config, and return it with defaults applied.

    Raises InvalidRequest if it is invalid.
    """
    try:
        if missing := [name for name in _REQUIRED_SETTINGS if not config.get(name)]:
            raise InvalidRequest(f"client_certificate needs {missing[0]}")
        if config["key_type"] not in _KEY_TYPES:
            raise InvalidRequest(f"key_type must be rsa, ec or ed25519, not {config['key_type'][:64]!r}")
        numbers = {name: _parse_number(name, config.get(name) or "0") for name in _NUMERIC_SETTINGS}
        numbers["key_bits"] = check_key_type_and_bits(config["key_type"], numbers["key_bits"])
        check_signature_bits(numbers["signature_bits"])
        render(config["common_name_template"], {"DisplayName": "token", "RoleName": "role"}, 0.0)
        ca_cert = pem.certificate(config["ca_cert"])
        reject_pss_key(ca_cert)
        ca_key = await pem.private_key(config["ca_private_key"])
        if ca_cert.public_key() != ca_key.public_key():
            raise InvalidRequest("ca_private_key is not the key of ca_cert")
    except InvalidRequest as error:
        raise InvalidRequest(f"credential_config: {error}") from None
    return {**config, **numbers, "signature_bits": numbers["signature_bits"] or 256}


def _parse_number(name: str, text: str) -> int:
    """Parse the value of the setting ``name`` as an integer of at most six digits. Raises InvalidRequest otherwise."""
    if not text.isascii() or not text.isdigit() or len(text) > 6:
        raise InvalidRequest(f"{name} must be a number, not {text[:64]!r}")
    return int(text)


async def issue(
    config: Mapping[str, Any], common_name: str, not_before: float, not_after: float
) -> tuple[Credential, dict[str, str]]:
    """Issue a client certificate for ``common_name``, signed by the role's CA.

    Returns the credential for the database and the response data, which includes the private key. The times are in
    seconds since the epoch. Raises InvalidRequest if the CA has expired or the name is too long.
    """
    issuer = Issuer("", "", pem.certificate(config["ca_cert"]).public_bytes(Encoding.DER))
    if issuer.expires_at <= not_before:
        raise InvalidRequest(f"the ca_cert of the role expired at {rfc3339(issuer.expires_at)}: replace it")
    ca_key = await run_in_thread(pem.stored_private_key, config["ca_private_key"])
    client_key = await generate(config["key_type"], config["key_bits"])
    try:
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
    except ValueError:
        raise InvalidRequest("common names have at most 64 characters: use truncate in common_name_template") from None
    extensions: Extensions = [
        (x509.BasicConstraints(ca=False, path_length=None), True),
        (x509.KeyUsage(True, False, False, False, False, False, False, False, False), True),
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), False),
    ]
    validity = Lifetime(not_before - _BACKDATE_SECONDS, not_after)
    template = CertificateTemplate(subject, client_key.public_key(), validity, extensions)
    signature_algorithm = algorithm(ca_key, config["signature_bits"])
    certificate = await certificate_builder.sign_certificate(
        template, new_serial(), issuer, Urls(), ca_key, signature_algorithm
    )
    return Credential(subject=subject.rfc4514_string()), {
        "client_certificate": pem.encode(certificate) + "\n",
        "private_key": encode_private_key(client_key, Encoding.PEM, as_pkcs8=True).decode(),
        "private_key_type": config["key_type"],
    }
