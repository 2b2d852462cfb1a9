"""Pure functions that check a client certificate against the constraints of a certificate role."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from cryptography import x509
from cryptography.hazmat import asn1

from ...common.formats.globs import matches
from .certs import Entry

_STRING_TYPES = (str, asn1.PrintableString, asn1.IA5String)
"""Values of these ASN.1 types are compared without tag and length. ``str`` is UTF8String."""


def matches_constraints(certificate: x509.Certificate, entry: Entry) -> bool:
    """Return whether the certificate has the names and extensions that the entry requires. Empty settings allow any."""
    common_names = _common_name(certificate)
    units = _subject_values(certificate, x509.NameOID.ORGANIZATIONAL_UNIT_NAME)
    organizations = _subject_values(certificate, x509.NameOID.ORGANIZATION_NAME)
    hosts, emails = _subject_alt_names(certificate, x509.DNSName), _subject_alt_names(certificate, x509.RFC822Name)
    uris = _subject_alt_names(certificate, x509.UniformResourceIdentifier)
    return (
        _matches_any(entry.allowed_names, [*common_names, *hosts, *emails])
        and _matches_any(entry.allowed_common_names, common_names)
        and _matches_any(entry.allowed_dns_sans, hosts)
        and _matches_any(entry.allowed_email_sans, emails)
        and _matches_any(entry.allowed_uri_sans, uris)
        and _matches_any(entry.allowed_organizational_units, units)
        and _matches_any(entry.allowed_organizations, organizations)
        and all(_has_extension(certificate, required) for required in entry.required_extensions)
    )


def certificate_metadata(certificate: x509.Certificate, extensions: Sequence[str]) -> dict[str, str]:
    """Return the login metadata for a certificate, including the extensions whose OIDs are in ``extensions``."""
    metadata = {
        "common_name": "".join(_common_name(certificate)),
        "serial_number": str(certificate.serial_number),
        "subject_key_id": "",
        "authority_key_id": "",
    }
    for extension in certificate.extensions:
        value = extension.value
        if isinstance(value, x509.SubjectKeyIdentifier):
            metadata["subject_key_id"] = value.digest.hex(":")
        elif isinstance(value, x509.AuthorityKeyIdentifier) and value.key_identifier:
            metadata["authority_key_id"] = value.key_identifier.hex(":")
        if extension.oid.dotted_string in extensions:
            metadata[extension.oid.dotted_string.replace(".", "-")] = _decode_string(value.public_bytes())
    return metadata


def _matches_any(globs: Sequence[str], names: Sequence[str]) -> bool:
    """Return whether any name matches any glob, or True if there are no globs."""
    return not globs or any(matches(name, globs) for name in names)


def _common_name(certificate: x509.Certificate) -> list[str]:
    """Return the common name as a list of one element, or an empty list.

    If there are several, only the last is used, so that a client cannot match a role with one name and be identified by
    another.
    """
    return _subject_values(certificate, x509.NameOID.COMMON_NAME)[-1:]


def _subject_values(certificate: x509.Certificate, oid: x509.ObjectIdentifier) -> list[str]:
    return [str(attribute.value) for attribute in certificate.subject.get_attributes_for_oid(oid)]


def _subject_alt_names(certificate: x509.Certificate, kind: type[x509.GeneralName]) -> list[str]:
    """Return the certificate's subject alternative names of the type ``kind`` as strings, or an empty list if it has
    none.
    """
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return [str(name.value) for name in names if isinstance(name, kind)]


def _has_extension(certificate: x509.Certificate, required: str) -> bool:
    """Return whether the certificate has the ``required`` extension.

    ``OID:GLOB`` is matched against its string value, and ``hex:OID:GLOB`` against its DER encoding in hex.
    """
    is_hex = required.startswith("hex:")
    oid, _, pattern = required.removeprefix("hex:").partition(":")
    return any(
        matches(value.hex(), [pattern.lower()]) if is_hex else matches(_decode_string(value), [pattern])
        for value in _extension_values(certificate, oid)
    )


def _extension_values(certificate: x509.Certificate, oid: str) -> Iterator[bytes]:
    return (ext.value.public_bytes() for ext in certificate.extensions if ext.oid.dotted_string == oid)


def _decode_string(value: bytes) -> str:
    """Decode a DER-encoded ASN.1 string. Return an empty string for other types."""
    for kind in _STRING_TYPES:
        with suppress(ValueError):
            text: Any = asn1.decode_der(kind, value)
            return str(text if kind is str else text.as_str())
    return ""
