"""Certificate signing requests (RFC 2986): reads them, and finds the requested names."""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress
from dataclasses import replace
from typing import Any, cast

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat import asn1
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from .der import csr_with_version_0, signed_content
from .keypairs import PublicKey, check_key
from .names import Address, Names, OtherName, alternative_names, unique, unmap_ipv4, validate_uris
from .x509_extensions import Extensions

PARSE_ERRORS = (
    ValueError, TypeError, KeyError, UnsupportedAlgorithm, x509.InvalidVersion, x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)  # fmt: skip
_MALFORMED_CSR_MESSAGE = "certificate request could not be parsed: it is malformed or not PKCS #10"
_UTF8_STRING_TAG = b"\x0c"
_MAX_OTHER_NAME_BYTES = 127

_ISSUER_EXTENSIONS = (
    x509.BasicConstraints, x509.SubjectKeyIdentifier, x509.AuthorityKeyIdentifier, x509.AuthorityInformationAccess,
    x509.CRLDistributionPoints, x509.FreshestCRL,
)  # fmt: skip
"""Extensions that are not copied from a request: only the issuer decides on them."""


@dataclass(frozen=True, slots=True)
class SigningRequest:
    """A parsed certificate signing request (CSR). ``der`` is the original encoding.

    ``key`` and ``name`` (the subject) are cached here, because ``csr`` parses them again on every access.
    """

    der: bytes
    csr: x509.CertificateSigningRequest
    key: PublicKey
    name: x509.Name

    @property
    def subject(self) -> x509.Name:
        """The subject, for copying into a certificate. Raises InvalidRequest if it cannot be encoded again."""
        try:
            self.name.public_bytes()
        except PARSE_ERRORS:
            raise InvalidRequest(_MALFORMED_CSR_MESSAGE) from None
        return self.name

    def has_valid_signature(self) -> bool:
        """Return whether the signature is valid. Raises InvalidRequest if its algorithm is not supported.

        Unlike ``csr.is_signature_valid``, this distinguishes an unsupported algorithm from a wrong signature, and works
        for CSRs whose version ``parse_csr`` had to correct.
        """
        csr, key, signed = self.csr, cast(Any, self.key), signed_content(self.der)
        try:
            parameters = csr.signature_algorithm_parameters
            verify_args = (
                ()
                if parameters is None
                else (parameters,)
                if isinstance(parameters, ec.ECDSA)
                else (parameters, csr.signature_hash_algorithm)
            )
            key.verify(csr.signature, signed, *verify_args)
        except InvalidSignature:
            return False
        except PARSE_ERRORS:
            raise InvalidRequest(
                "certificate request has an unsupported signature algorithm: sign it with SHA-256, for example"
            ) from None
        return True

    @property
    def extensions(self) -> x509.Extensions:
        """The requested extensions. Raises InvalidRequest if one is malformed."""
        try:
            return self.csr.extensions
        except ValueError:
            raise InvalidRequest("certificate request could not be parsed: an extension is malformed") from None

    @property
    def copyable_extensions(self) -> Extensions:
        """The extensions that may be copied verbatim into a certificate. Raises InvalidRequest if one is malformed."""
        return [
            (extension.value, extension.critical)
            for extension in self.extensions
            if not isinstance(extension.value, _ISSUER_EXTENSIONS)
        ]

    @property
    def key_identifier(self) -> bytes:
        """The subject key identifier that the request has; empty if it has none. Raises InvalidRequest."""
        digests = (
            extension.value.digest
            for extension in self.extensions
            if isinstance(extension.value, x509.SubjectKeyIdentifier)
        )
        return next(digests, b"")

    @property
    def alternative_names(self) -> x509.Extension[x509.SubjectAlternativeName] | None:
        """The extension with the subject alternative names. Raises InvalidRequest."""
        return next(
            (extension for extension in self.extensions if extension.oid == x509.SubjectAlternativeName.oid), None
        )

    @property
    def has_basic_constraints(self) -> bool:
        """Whether there are basic constraints, which only the issuer may set. Raises InvalidRequest."""
        return any(extension.oid == x509.BasicConstraints.oid for extension in self.extensions)

    @property
    def subject_names(self) -> Names:
        """The common name, serial number and user IDs in the CSR's subject."""
        parts: dict[Any, list[str]] = defaultdict(list)
        for part in self.name:
            parts[part.oid].append(str(part.value))
        return Names(
            parts[NameOID.COMMON_NAME][-1] if parts[NameOID.COMMON_NAME] else "",
            serial_number=parts[NameOID.SERIAL_NUMBER][0] if parts[NameOID.SERIAL_NUMBER] else "",
            user_ids=tuple(parts[NameOID.USER_ID]),
            source="CSR",
        )

    @property
    def names(self) -> Names:
        """The requested names. No role is checked yet. Raises InvalidRequest."""
        alternative: dict[type, list[Any]] = defaultdict(list)
        if extension := self.alternative_names:
            for name in extension.value:
                alternative[type(name)].append(name if type(name) is x509.OtherName else name.value)
        texts = alternative_names([*alternative[x509.DNSName], *alternative[x509.RFC822Name]])
        addresses = (unmap_ipv4(address) for address in alternative[x509.IPAddress] if isinstance(address, Address))
        return replace(
            self.subject_names,
            hosts=texts.hosts,
            emails=texts.emails,
            addresses=unique((*texts.addresses, *addresses)),
            uris=validate_uris(alternative[x509.UniformResourceIdentifier]),
            others=tuple(map(_other_name, alternative[x509.OtherName])),
            warnings=texts.warnings,
        )


def _other_name(name: x509.OtherName) -> OtherName:
    """Return the text of an otherName. Raises InvalidRequest unless it is a short UTF8String."""
    value = asn1.decode_der(asn1.TLV, name.value)
    if value.tag_bytes != _UTF8_STRING_TAG or len(value.data) > _MAX_OTHER_NAME_BYTES:
        raise InvalidRequest(f"only utf8 other SANs of up to {_MAX_OTHER_NAME_BYTES} bytes are supported in a CSR")
    return OtherName(name.type_id.dotted_string, bytes(value.data).decode(errors="replace"))


def parse_csr(der: bytes) -> SigningRequest:
    """Parse a DER CSR without verifying its signature. Raises InvalidRequest if it is malformed.

    Invalid extension values are only reported when the extensions are used.
    """
    try:
        try:
            csr = x509.load_der_x509_csr(der)
        except x509.InvalidVersion:  # certbot before 1.29 (Ubuntu 22.04) and many Ruby clients send 2.
            csr = x509.load_der_x509_csr(csr_with_version_0(der))
        key, name = check_key(csr.public_key()), csr.subject
        with suppress(ValueError):
            len(csr.extensions)
    except PARSE_ERRORS:
        raise InvalidRequest(_MALFORMED_CSR_MESSAGE) from None
    return SigningRequest(der, csr, key, name)
