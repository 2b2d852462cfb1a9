"""The few DER (X.690) structures that the X.509 API of ``cryptography`` cannot read or write.

Certificates, CSRs, CRLs and OCSP responses come from its builders. This module declares the exceptions with its ASN.1
API. Only ``first_value`` and ``_sequence_of`` touch a tag or a length directly.
"""

from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Annotated, cast

from cryptography import x509
from cryptography.hazmat import asn1

EARLIEST_UTC_TIME = datetime(1950, 1, 1, tzinfo=UTC)
"""The builders cannot encode earlier times."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_FIRST_GENERALIZED_TIME = datetime(2050, 1, 1, tzinfo=UTC)
_SEQUENCE_TAG = b"\x30"


@asn1.sequence
class _Signed:
    """The outer structure of a certificate or a CRL."""

    content: asn1.TLV
    algorithm: asn1.TLV
    signature: asn1.BitString


@asn1.sequence
class _Validity:
    not_before: asn1.UTCTime | asn1.GeneralizedTime
    not_after: asn1.UTCTime | asn1.GeneralizedTime


@asn1.sequence
class _TbsCertificate:
    """RFC 5280, section 4.1, with the optional fields that our certificates have."""

    version: Annotated[int, asn1.Explicit(0)]
    serial_number: int
    algorithm: asn1.TLV
    issuer: asn1.TLV
    validity: _Validity
    subject: asn1.TLV
    public_key: asn1.TLV
    extensions: asn1.TLV


@asn1.sequence
class _TbsCertList:
    """RFC 5280, section 5.1, with the optional fields that our non-empty CRLs have."""

    version: int
    algorithm: asn1.TLV
    issuer: asn1.TLV
    this_update: asn1.TLV
    next_update: asn1.TLV
    revoked_certificates: asn1.TLV
    extensions: asn1.TLV


@asn1.sequence
class _SubjectPublicKeyInfo:
    algorithm: asn1.TLV
    public_key: asn1.BitString


@asn1.sequence
class _AttributeTypeAndValue:
    type: x509.ObjectIdentifier
    value: asn1.PrintableString | str


@asn1.sequence
class _SingleAttributeName:
    rdn: asn1.SetOf[_AttributeTypeAndValue]


def utc_datetime(seconds: float) -> datetime:
    """Convert seconds since the epoch to a datetime, without fractions of a second.

    ``datetime.fromtimestamp`` would fail for dates after 2038 on systems with a 32-bit ``time_t``.
    """
    return _EPOCH + timedelta(seconds=int(seconds))


def nonconforming_attribute(oid: x509.ObjectIdentifier, value: str, *, printable: bool) -> x509.NameAttribute[str]:
    """Return a name attribute that Vault accepts and the ``x509.NameAttribute`` constructor rejects.

    Examples are the country "Germany" and a common name of more than 64 bytes. The library does accept them when it
    parses a name. ``printable`` selects PrintableString instead of UTF8String.
    """
    attribute = _AttributeTypeAndValue(type=oid, value=asn1.PrintableString(value) if printable else value)
    (parsed,) = x509.Name.from_bytes(asn1.encode_der(_SingleAttributeName(rdn=asn1.SetOf([attribute]))))
    return cast("x509.NameAttribute[str]", parsed)


def public_key_bits(spki: bytes) -> bytes:
    """Return the key in a SubjectPublicKeyInfo without its algorithm, which is what OCSP requests hash."""
    return asn1.decode_der(_SubjectPublicKeyInfo, spki).public_key.as_bytes()


def signed_content(signed: bytes) -> bytes:
    """Return the part of a certificate or a CRL that its signature covers. Raises ValueError."""
    return asn1.encode_der(asn1.decode_der(_Signed, signed).content)


def with_signed_content(signed: bytes, content: bytes, signature: bytes) -> bytes:
    """Replace the content and the signature of a certificate or a CRL, and keep its signature algorithm."""
    algorithm = asn1.decode_der(_Signed, signed).algorithm
    return asn1.encode_der(_Signed(content=_tlv(content), algorithm=algorithm, signature=asn1.BitString(signature, 0)))


def tbs_with_validity(certificate: bytes, not_before: datetime, not_after: datetime) -> bytes:
    """Return the TBSCertificate of ``certificate`` with another validity period, which may begin before 1950."""
    tbs = asn1.decode_der(_Signed, certificate).content.parse(_TbsCertificate)
    return asn1.encode_der(replace(tbs, validity=_Validity(not_before=_time(not_before), not_after=_time(not_after))))


def tbs_with_entries(crl: bytes, sources: Iterable[bytes]) -> bytes:
    """Return the TBSCertList of ``crl`` with the entries of the CRLs in ``sources`` instead of its own.

    None of the CRLs may be empty.
    """
    entries = b"".join(_tbs_cert_list(source).revoked_certificates.data for source in sources)
    return asn1.encode_der(replace(_tbs_cert_list(crl), revoked_certificates=_sequence_of(entries)))


def first_value(encoded: bytes) -> bytes:
    """Return the first of several concatenated values, without validating it. The library rejects trailing data."""
    if len(encoded) < 2:
        return encoded
    if encoded[1] < 0x80:
        return encoded[: 2 + encoded[1]]
    header_length = 2 + (encoded[1] & 0x7F)  # in the long form, this byte counts the bytes of the length
    return encoded[: header_length + int.from_bytes(encoded[2:header_length])]


def _tbs_cert_list(crl: bytes) -> _TbsCertList:
    """Parse a DER-encoded CRL and return its signed content (``TBSCertList``), without verifying the signature."""
    tbs: _TbsCertList = asn1.decode_der(_Signed, crl).content.parse(_TbsCertList)
    return tbs


def _sequence_of(encoded_items: bytes) -> asn1.TLV:
    """Wrap encoded items in a SEQUENCE without parsing them. It differs from an OCTET STRING only in its tag."""
    return _tlv(_SEQUENCE_TAG + asn1.encode_der(encoded_items)[1:])


def _tlv(encoded: bytes) -> asn1.TLV:
    return asn1.decode_der(asn1.TLV, encoded)


def _time(value: datetime) -> asn1.UTCTime | asn1.GeneralizedTime:
    """Choose the ASN.1 type for a time (RFC 5280, section 4.1.2.5)."""
    return asn1.UTCTime(value) if EARLIEST_UTC_TIME <= value < _FIRST_GENERALIZED_TIME else asn1.GeneralizedTime(value)
