"""Builds and signs X.509 certificates and CSRs with the builders of ``cryptography``."""

import secrets

from cryptography import x509

from ...common.clock import system_time
from ...common.errors import InvalidRequest
from ...common.records import record_class
from . import der
from .aia import Urls
from .authorities import Issuer
from .keypairs import PrivateKey, PublicKey, certifiable_key
from .lenient_der import OriginalName, with_fields
from .lifetimes import Lifetime
from .names import Names
from .signature_algorithms import Algorithm, run_signing, sign, sign_amended
from .x509_extensions import Extensions, extension_list

_ISSUER_FIELD, _SUBJECT_FIELD = 3, 5  # positions in a TBSCertificate
_ISSUER_EXTENSIONS = (
    x509.AuthorityKeyIdentifier, x509.AuthorityInformationAccess, x509.CRLDistributionPoints, x509.FreshestCRL,
)  # fmt: skip


@record_class(frozen=True, slots=True)
class CertificateTemplate:
    """The contents of a certificate that do not depend on its issuer. If ``key_identifier`` is empty, the subject key
    identifier is computed from the key."""

    subject: x509.Name
    public_key: PublicKey
    lifetime: Lifetime
    extensions: Extensions
    key_identifier: bytes = b""


async def sign_certificate(
    template: CertificateTemplate, serial: int, issuer: Issuer | None, urls: Urls, key: PrivateKey, algorithm: Algorithm
) -> bytes:
    """Sign a certificate with ``key``, and return it in DER. Without ``issuer``, it is self-signed. Raises
    InvalidRequest."""
    if template.lifetime.not_after <= template.lifetime.not_before:
        raise InvalidRequest("the certificate's notAfter must be later than its notBefore")
    identifier = template.key_identifier or x509.SubjectKeyIdentifier.from_public_key(template.public_key).digest
    extensions = [
        (x509.SubjectKeyIdentifier(identifier), False),
        (x509.AuthorityKeyIdentifier(issuer.key_identifier if issuer else identifier, None, None), False),
        *template.extensions,
        *urls.extensions,
    ]
    issuer_name = issuer.subject if issuer else template.subject
    return await run_signing(key, _sign, template, serial, issuer_name, extensions, key, algorithm)


async def cross_sign(
    original: x509.Certificate, issuer: Issuer, urls: Urls, key: PrivateKey, algorithm: Algorithm
) -> bytes:
    """Sign a copy of ``original``, and return it in DER. Only the serial number and the data about the issuer are new.
    Raises InvalidRequest."""
    template = CertificateTemplate(
        original.subject,
        certifiable_key(original),
        Lifetime(original.not_valid_before_utc.timestamp(), original.not_valid_after_utc.timestamp()),
        [(old.value, old.critical) for old in original.extensions if not isinstance(old.value, _ISSUER_EXTENSIONS)],
    )
    authority_key = x509.AuthorityKeyIdentifier(issuer.key_identifier, None, None)
    extensions = [(authority_key, False), *template.extensions, *urls.extensions]
    return await run_signing(key, _sign, template, new_serial(), issuer.subject, extensions, key, algorithm)


async def extend_root(root: x509.Certificate, not_after: float, key: PrivateKey, algorithm: Algorithm) -> bytes:
    """Sign a copy of ``root`` with a new serial number and expiry, and return it in DER.

    The start of its validity stays, so the copy is valid even if the clock is ahead now.
    """
    lifetime = Lifetime(root.not_valid_before_utc.timestamp(), not_after)
    # An authority key identifier is optional in a root, and could refer to the old serial number.
    extensions = [(old.value, old.critical) for old in root.extensions if old.oid != x509.AuthorityKeyIdentifier.oid]
    template = CertificateTemplate(root.subject, certifiable_key(root), lifetime, extensions)
    return await run_signing(key, _sign, template, new_serial(), root.subject, extensions, key, algorithm)


async def sign_csr(subject: x509.Name, extensions: Extensions, key: PrivateKey, algorithm: Algorithm) -> bytes:
    """Create a certificate signing request for ``key``, and return it in DER."""
    builder = x509.CertificateSigningRequestBuilder(subject, extension_list(extensions))
    return await run_signing(key, sign, builder, key, algorithm)


def _sign(
    template: CertificateTemplate, serial: int, issuer_name: x509.Name, all_extensions: Extensions, key: PrivateKey,
    algorithm: Algorithm,
) -> bytes:  # fmt: skip
    """Sign a certificate with the subject, the public key and the validity period of ``template``."""
    not_before, not_after = (
        der.utc_datetime(template.lifetime.not_before),
        der.utc_datetime(template.lifetime.not_after),
    )
    builder = x509.CertificateBuilder(
        issuer_name=issuer_name,
        subject_name=template.subject,
        public_key=template.public_key,
        serial_number=serial,
        not_valid_before=max(not_before, der.EARLIEST_UTC_TIME),
        not_valid_after=max(not_after, der.EARLIEST_UTC_TIME),
        extensions=extension_list(all_extensions),
    )
    certificate = sign(builder, key, algorithm)
    names = {_ISSUER_FIELD: issuer_name, _SUBJECT_FIELD: template.subject}
    originals = {index: name.public_bytes() for index, name in names.items() if isinstance(name, OriginalName)}
    if min(not_before, not_after) >= der.EARLIEST_UTC_TIME and not originals:
        return certificate
    # The builder can encode neither an ``OriginalName`` nor dates before 1950, such as Go's zero time, which Vault
    # accepts. Put them into its result and sign again. The first certificate is discarded.
    content = with_fields(der.tbs_with_validity(certificate, not_before, not_after), originals)
    return sign_amended(certificate, content, key, algorithm)


def missing_subject_warnings(template: CertificateTemplate) -> list[str]:
    """Return a warning if the certificate has no subject, unless it is a leaf certificate with SANs."""
    if template.subject.rdns:
        return []
    is_ca = any(isinstance(value, x509.BasicConstraints) and value.ca for value, _ in template.extensions)
    if not is_ca and any(value.oid == x509.SubjectAlternativeName.oid for value, _ in template.extensions):
        return []
    return ["The certificate has no subject, so strict clients will reject it (RFC 5280): set common_name."]


def new_serial() -> int:
    """Return a serial number of 159 bits: positive, and at most 20 bytes long (RFC 5280, section 4.1.2.2).

    It consists of a timestamp followed by 118 random bits. Consecutively issued certificates therefore have adjacent
    storage keys, which reduces the data written per certificate to a quarter.
    """
    return (1 << 40 | int(system_time() * 256)) << 118 | secrets.randbits(118)


def alternative_names(names: Names, subject: x509.Name) -> Extensions:
    """Build the subjectAltName extension if there are any names. It is critical if the subject is empty."""
    return [(x509.SubjectAlternativeName(names.general_names), not subject.rdns)] if names.has_sans else []
