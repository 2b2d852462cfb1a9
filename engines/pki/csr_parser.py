"""Certificate signing requests (RFC 2986): reads them, and finds the requested names."""

from collections import defaultdict
from dataclasses import replace
from typing import Any

from cryptography import x509
from cryptography.hazmat import asn1
from cryptography.x509.oid import ExtensionOID, NameOID

from ...common.errors import InvalidRequest
from ...common.records import record_class
from .keypairs import PublicKey, certifiable_key
from .lenient_der import PARSE_ERRORS, MalformedExtension, read_request
from .names import Address, Names, OtherName, alternative_names, unique, unmap_ipv4, validate_uris
from .signature_algorithms import is_signed_by
from .x509_extensions import Extensions

_MALFORMED_CSR_MESSAGE = "certificate request could not be parsed: it is malformed or not PKCS #10"
_UTF8_STRING_TAG = b"\x0c"
_EMPTY_SEQUENCE = b"\x30\0"

_ISSUER_EXTENSIONS = (
    ExtensionOID.BASIC_CONSTRAINTS, ExtensionOID.SUBJECT_KEY_IDENTIFIER, ExtensionOID.AUTHORITY_KEY_IDENTIFIER,
    ExtensionOID.AUTHORITY_INFORMATION_ACCESS, ExtensionOID.CRL_DISTRIBUTION_POINTS, ExtensionOID.FRESHEST_CRL,
)  # fmt: skip
"""Extensions that are not copied from a request: only the issuer decides on them."""
_LIST_EXTENSIONS = (ExtensionOID.SUBJECT_ALTERNATIVE_NAME, ExtensionOID.EXTENDED_KEY_USAGE)
"""Extensions that devices send empty if their form was left blank. A certificate must then omit them."""


@record_class(frozen=True, slots=True)
class SigningRequest:
    """A parsed certificate signing request (CSR). ``der`` is the original encoding, and the other fields are as in
    ``RequestParts``. A malformed extension is an error only where it is used.
    """

    der: bytes
    key: PublicKey
    signed: bytes
    name: x509.Name
    extensions: list[x509.Extension[Any]]
    envelope: x509.CertificateSigningRequest

    @property
    def subject(self) -> x509.Name:
        """The subject, for copying into a certificate. Raises InvalidRequest if it cannot be encoded again."""
        try:
            self.name.public_bytes()
        except PARSE_ERRORS:
            raise InvalidRequest(_MALFORMED_CSR_MESSAGE) from None
        return self.name

    def has_valid_signature(self) -> bool:
        """Return whether the signature is valid. Raises InvalidRequest if its algorithm is not supported."""
        try:
            return is_signed_by(self.key, self.envelope, self.signed)
        except PARSE_ERRORS:
            raise InvalidRequest(
                "certificate request has an unsupported signature algorithm: sign it with SHA-256, for example"
            ) from None

    @property
    def copyable_extensions(self) -> Extensions:
        """The extensions that may be copied verbatim into a certificate. Raises InvalidRequest if one is malformed."""
        return [
            (_well_formed(extension).value, extension.critical)
            for extension in self.extensions
            if extension.oid not in _ISSUER_EXTENSIONS
        ]

    @property
    def key_identifier(self) -> bytes:
        """The subject key identifier that the request has; empty if it has none."""
        digests = (
            extension.value.digest
            for extension in self.extensions
            if isinstance(extension.value, x509.SubjectKeyIdentifier)
        )
        return next(digests, b"")

    @property
    def alternative_names(self) -> x509.Extension[x509.SubjectAlternativeName] | None:
        """The extension with the subject alternative names. Raises InvalidRequest."""
        found = (item for item in self.extensions if item.oid == x509.SubjectAlternativeName.oid)
        return next(map(_well_formed, found), None)

    @property
    def has_basic_constraints(self) -> bool:
        """Whether there are basic constraints, which only the issuer may set."""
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


def _well_formed(extension: x509.Extension[Any]) -> x509.Extension[Any]:
    """Return ``extension``. Raises InvalidRequest if it is malformed."""
    if isinstance(extension.value, MalformedExtension):
        raise InvalidRequest(
            f"certificate request could not be parsed: the extension {extension.oid.dotted_string} is malformed"
        )
    return extension


def _other_name(name: x509.OtherName) -> OtherName:
    """Return the text of an otherName. Raises InvalidRequest unless it is a UTF8String."""
    value = asn1.decode_der(asn1.TLV, name.value)
    if value.tag_bytes != _UTF8_STRING_TAG:
        raise InvalidRequest("only utf8 other SANs are supported in a CSR")
    return OtherName(name.type_id.dotted_string, bytes(value.data).decode(errors="replace"))


def parse_csr(der: bytes) -> SigningRequest:
    """Parse a CSR without verifying its signature. Raises InvalidRequest if it is malformed."""
    try:
        signed, name, extensions, envelope = read_request(der)
        key = certifiable_key(envelope)
    except PARSE_ERRORS:
        raise InvalidRequest(_MALFORMED_CSR_MESSAGE) from None
    extensions = [
        item for item in extensions if item.oid not in _LIST_EXTENSIONS or item.value.public_bytes() != _EMPTY_SEQUENCE
    ]
    return SigningRequest(der, key, signed, name, extensions, envelope)
