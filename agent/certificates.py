"""Finds the certificates of the ``pkiCert`` template function in responses and in rendered files."""

import base64
import re
import ssl
import textwrap
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from cryptography import x509

_PEM = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.+?)-----END \1-----", re.DOTALL)
_LAYOUT = re.compile(r"\s|\\[nr]")  # what a template adds for YAML or JSON


class IssuedCertificate(NamedTuple):
    """A certificate, its private key (unless it was requested with a CSR), and its chain, starting with the issuer."""

    cert: x509.Certificate
    key: str
    chain: tuple[x509.Certificate, ...] = ()

    def time_at(self, fraction: float) -> float:
        """Return the time at which this fraction of the lifetime has passed, in seconds since the epoch."""
        start, end = self.cert.not_valid_before_utc.timestamp(), self.cert.not_valid_after_utc.timestamp()
        return start + fraction * (end - start)

    @property
    def serial(self) -> str:
        """The serial number as the PKI engine writes it."""
        number = self.cert.serial_number
        return abs(number).to_bytes((number.bit_length() + 7) // 8 or 1).hex(":")

    def has_only_names_of(self, params: Mapping[str, str]) -> bool:
        """Return whether the certificate has exactly the names that a request with ``params`` asks for."""
        lists = (params.get(name, "") for name in ("common_name", "alt_names", "ip_sans", "uri_sans"))
        requested = {_normalized(name.strip()) for names in lists for name in names.split(",")}
        return _names(self.cert) == requested - {""}


class PemBundle:
    """The leaf certificates and the CAs of PEM texts, in their order, and the private keys by their public key."""

    def __init__(self, *texts: object) -> None:
        from cryptography.hazmat.primitives.serialization import load_der_private_key  # slow to import

        from ..engines.pki.lenient_der import PARSE_ERRORS, load_certificate

        self.leaves: list[x509.Certificate] = []
        self.cas: list[x509.Certificate] = []
        self.keys: dict[bytes, str] = {}
        for label, body in (block for text in texts if isinstance(text, str) for block in _PEM.findall(text)):
            with suppress(*PARSE_ERRORS):  # corrupt, or encrypted with a passphrase
                encoded = _LAYOUT.sub("", body)
                if label.endswith("PRIVATE KEY"):
                    # Serializing the key again could change its format, such as PKCS #8.
                    pem = f"-----BEGIN {label}-----\n{textwrap.fill(encoded, 64)}\n-----END {label}-----\n"
                    self.keys[_public_key_der(load_der_private_key(base64.b64decode(encoded), None))] = pem
                elif label == "CERTIFICATE":
                    cert = load_certificate(base64.b64decode(encoded))
                    if cert not in (group := self.cas if _is_ca(cert) else self.leaves):
                        group.append(cert)

    def key_of(self, cert: x509.Certificate) -> str:
        return self.keys.get(_public_key_der(cert), "")

    def requested_with(self, params: Mapping[str, str], own: PemBundle) -> list[IssuedCertificate]:
        """Return the certificates that a request with ``params`` may have produced, judging by their names.

        The certificate or its key must be in ``own``, the template's file. Many applications need a file for each.
        """
        name, csr = _normalized(params.get("common_name", "")), params.get("csr", "")
        return [
            IssuedCertificate(cert, self.key_of(cert))
            for cert in self.leaves
            if (not name or name in _names(cert))
            and (cert in own.leaves or own.key_of(cert))
            and (self.key_of(cert) or _csr_matches(csr, cert))
        ]

    def chain_of(self, cert: x509.Certificate) -> tuple[x509.Certificate, ...]:
        """Return the CAs that verify ``cert``, starting with its issuer."""
        path = [cert]
        while issuer := next((ca for ca in self.cas if ca not in path and is_signed_by(path[-1], ca)), None):
            path.append(issuer)
        return tuple(path[1:])


def certificate_from_response(data: Mapping[str, Any]) -> IssuedCertificate | None:
    """Extract the certificate from the response data of a PKI engine, or return None if there is none."""
    chain = data.get("ca_chain")
    bundle = PemBundle(data.get("issuing_ca"), *(chain if isinstance(chain, list) else ()), *data.values())
    return next((IssuedCertificate(cert, bundle.key_of(cert), tuple(bundle.cas)) for cert in bundle.leaves), None)


def is_signed_by(cert: x509.Certificate, ca: x509.Certificate) -> bool:
    from ..engines.pki.authorities import is_issued_by_parent

    return is_issued_by_parent(ca, cert)


def to_pem(cert: x509.Certificate) -> str:
    from cryptography.hazmat.primitives.serialization import Encoding

    return ssl.DER_cert_to_PEM_cert(cert.public_bytes(Encoding.DER))


def _is_ca(cert: x509.Certificate) -> bool:
    """Return whether the certificate's basic constraints mark it as a CA. Without that extension, it is not one."""
    from cryptography import x509

    return any(isinstance(each.value, x509.BasicConstraints) and each.value.ca for each in cert.extensions)


def _names(cert: x509.Certificate) -> set[str]:
    """Return the common name and the subject alternative names except those of ``other_sans``, normalized."""
    from cryptography import x509

    names = {str(attribute.value) for attribute in cert.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)}
    with suppress(x509.ExtensionNotFound):
        others = cert.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        names |= {str(name.value) for name in others if not isinstance(name, x509.OtherName)}
    return set(map(_normalized, names))


def _normalized(name: str) -> str:
    """Return one spelling for a name in a request and in the certificate, which has it in ASCII."""
    from ..engines.pki.names import email_address, host_name, ip_address

    return str(ip_address(name) or email_address(name) or host_name(name) or name).lower()


def _csr_matches(csr: str, cert: x509.Certificate) -> bool:
    """Return whether a CSR has the same public key as a certificate."""
    from cryptography import x509

    try:
        return _public_key_der(x509.load_pem_x509_csr(csr.encode())) == _public_key_der(cert)
    except ValueError:
        return False


def _public_key_der(holder: Any) -> bytes:
    """Return the public key of a certificate, CSR or private key as DER-encoded SubjectPublicKeyInfo."""
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    return bytes(holder.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
