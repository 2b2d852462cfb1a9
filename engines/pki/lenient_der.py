"""Reads CSRs and certificates that deviate from DER, as those of appliances and old CAs do.

``cryptography`` reads only DER. asn1crypto therefore takes the input apart, and this module encodes each part again for
``cryptography`` to interpret. Signatures are verified over the original bytes. The functions raise ``PARSE_ERRORS``.
"""

import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC
from functools import cached_property
from typing import Any, NamedTuple, cast, override

from asn1crypto import parser
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat import asn1
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtensionOID

PARSE_ERRORS = (
    ValueError, TypeError, LookupError, OverflowError, UnsupportedAlgorithm, x509.InvalidVersion,
    x509.DuplicateExtension, x509.UnsupportedGeneralNameType,
)  # fmt: skip
CRL_ISSUER_FIELD = 2
"""The position of the issuer in a TBSCertList."""

_BOOLEAN, _OCTET_STRING, _UTF8_STRING, _UTC_TIME, _GENERALIZED_TIME, _SEQUENCE, _SET = 1, 4, 12, 23, 24, 0x30, 0x31
_CONSTRUCTED, _LONG_TAG, _ATTRIBUTES, _CERTIFICATE_EXTENSIONS = 0x20, 0x1F, 0xA0, 0xA3
_MAX_DEPTH, _MAX_CHILDREN, _INDEFINITE_LENGTH = 16, 1000, 0x80
_MAX_REPAIRED_BYTES = 16_384  # Repairs are slow, so anything larger must be DER.

_FALSE, _VERSION_1, _NO_BITS = b"\1\1\0", b"\2\1\0", b"\3\1\0"
_PSS_DEFAULT_TRAILER = b"\xa3\3\2\1\1"
_ED25519 = bytes.fromhex("300506032b6570")
_EXTENSION_REQUEST, _MICROSOFT_EXTENSION_REQUEST = (
    asn1.encode_der(x509.ObjectIdentifier(oid)) for oid in ("1.2.840.113549.1.9.14", "1.3.6.1.4.1.311.2.1.14")
)
_ASCII, _EMPTY = re.compile(rb"[\0-\x7f]*"), re.compile(b"")
_VALID_TEXT = {19: re.compile(rb"[A-Za-z0-9 '()+,./:=?-]*"), 20: _ASCII, 22: _ASCII, 26: _ASCII, 27: _EMPTY}
"""What stays a PrintableString, TeletexString, IA5String, VisibleString or GeneralString. The rest becomes UTF-8."""
_INFORMATIONAL_EXTENSIONS = {
    ExtensionOID.AUTHORITY_KEY_IDENTIFIER, ExtensionOID.AUTHORITY_INFORMATION_ACCESS, ExtensionOID.CERTIFICATE_POLICIES,
    ExtensionOID.CRL_DISTRIBUTION_POINTS, ExtensionOID.ISSUER_ALTERNATIVE_NAME,
}  # fmt: skip
"""Extensions of a certificate that restrict nothing, and so can be skipped if they are malformed."""


class _Value(NamedTuple):
    """An ASN.1 value. ``tag`` is its first byte, and ``encoded`` has all of its original bytes."""

    tag: int
    contents: bytes
    encoded: bytes

    def children(self, tag: int = _SEQUENCE) -> list[_Value]:
        """Return the values inside this one, which must have ``tag``."""
        if self.tag != tag:
            raise ValueError("unexpected tag")
        children, rest = [], self.contents
        while rest:
            children.append(_parse(rest, strict=False))
            rest = rest[len(children[-1].encoded) :]
            if len(children) > _MAX_CHILDREN:
                raise ValueError("too many values")
        return children


_OMITTED_FROM_EXTENSION: dict[x509.ObjectIdentifier, Callable[[_Value], bool]] = {
    # The library has no types for x400Address and ediPartyName. Leaving out a name only narrows a certificate.
    ExtensionOID.SUBJECT_ALTERNATIVE_NAME: lambda value: value.tag in (0xA3, 0xA5),
    ExtensionOID.NAME_CONSTRAINTS: lambda value: value.encoded == b"\x80\1\0",  # the default of "minimum"
}


class MalformedExtension(x509.UnrecognizedExtension):
    """A known extension whose value cannot be read."""


class OriginalName(x509.Name):
    """A name in a CA certificate that the library would encode differently. Go and NSS compare names byte for byte, so
    what the CA signs must repeat ``public_bytes``, which the builders do not call.
    """

    def __init__(self, name: x509.Name, encoded: bytes) -> None:
        super().__init__(name.rdns)
        self._encoded = encoded

    @override
    def public_bytes(self, backend: Any = None) -> bytes:
        return self._encoded


class RequestParts(NamedTuple):
    """The parts of a CSR. ``signed`` are the original bytes that the signature covers. ``envelope`` has only the key,
    the signature and its algorithm.
    """

    signed: bytes
    name: x509.Name
    extensions: list[x509.Extension[Any]]
    envelope: x509.CertificateSigningRequest


def read_request(der: bytes) -> RequestParts:
    """Read a CSR of any version. Attributes other than extensions, such as a challenge password, are ignored."""
    if len(der) > _MAX_REPAIRED_BYTES:
        csr = x509.load_der_x509_csr(der)
        return RequestParts(csr.tbs_certrequest_bytes, csr.subject, [*map(_encodable, csr.extensions)], csr)
    info, algorithm, signature = _parse(der).children()
    _version, subject, key, *rest = info.children()
    requests: dict[bytes, list[_Value]] = {_EXTENSION_REQUEST: [], _MICROSOFT_EXTENSION_REQUEST: []}
    for attribute in rest[0].children(_ATTRIBUTES) if rest else ():
        fields = attribute.children() if attribute.tag == _SEQUENCE else []
        if len(fields) > 1 and fields[0].encoded in requests:
            for value in fields[1].children(_SET)[:1]:
                requests[fields[0].encoded] += value.children()
    extensions = [*map(_read_extension, requests[_EXTENSION_REQUEST] or requests[_MICROSOFT_EXTENSION_REQUEST])]
    if len({extension.oid for extension in extensions}) < len(extensions):
        raise ValueError("repeated extension")
    envelope = _load_request(_repair(key), b"", _repair(algorithm), _repair(signature))
    return RequestParts(info.encoded, x509.Name.from_bytes(_repair(subject)), extensions, envelope)


def load_certificate(der: bytes) -> x509.Certificate:
    """Read a certificate. Pass the result through ``strict_copy`` before the library gets it as an argument."""
    return read_certificate(der, _with_parsed_fields if len(der) <= _MAX_REPAIRED_BYTES else lambda parsed: parsed)


def read_certificate[T](der: bytes, read: Callable[[x509.Certificate], T]) -> T:
    """Return what ``read`` takes from a certificate. The library parses names and extensions only if they are used."""
    try:
        return read(x509.load_der_x509_certificate(der))
    except PARSE_ERRORS:
        if len(der) > _MAX_REPAIRED_BYTES:
            raise
    return read(cast(x509.Certificate, _RepairedCertificate(der)))


def _with_parsed_fields(certificate: x509.Certificate) -> x509.Certificate:
    if not isinstance(certificate, _RepairedCertificate):
        _ = certificate.subject.public_bytes(), certificate.issuer.public_bytes(), certificate.extensions
    return certificate


def strict_copy(certificate: x509.Certificate) -> x509.Certificate:
    """Return an object of the library with the same fields. Its signature may be invalid."""
    return getattr(certificate, "strict", certificate)


def load_crl(der: bytes) -> x509.CertificateRevocationList:
    """Read a CRL whose issuer may be an ``OriginalName``. Verify its signature over the original bytes."""
    with suppress(*PARSE_ERRORS):
        crl = x509.load_der_x509_crl(der)
        _ = crl.issuer
        return crl
    content, algorithm, signature = _parse(der).children()
    repaired = with_fields(content.encoded, {CRL_ISSUER_FIELD: _repair(content.children()[CRL_ISSUER_FIELD])})
    crl = x509.load_der_x509_crl(_emit(_SEQUENCE, repaired, algorithm.encoded, signature.encoded))
    _ = crl.issuer
    return crl


def with_fields(sequence: bytes, replacements: Mapping[int, bytes]) -> bytes:
    """Return a SEQUENCE with the fields at some positions replaced."""
    fields = _parse(sequence).children()
    return _emit(_SEQUENCE, *(replacements.get(index, field.encoded) for index, field in enumerate(fields)))


class _RepairedCertificate:
    """Stands in for an ``x509.Certificate``, with the fields of a repaired copy and the bytes of the original."""

    def __init__(self, der: bytes) -> None:
        content, algorithm, signature = _parse(der).children()
        fields = content.children()
        repaired = (_repair_extensions(f) if f.tag == _CERTIFICATE_EXTENSIONS else _repair(f) for f in fields)
        self.strict = x509.load_der_x509_certificate(
            _emit(_SEQUENCE, _emit(_SEQUENCE, *repaired), _repair(algorithm), _repair(signature))
        )
        self.tbs_certificate_bytes, self._der = content.encoded, der
        _, self._issuer, _, self._subject, _ = (field.encoded for field in fields if field.tag == _SEQUENCE)

    @cached_property
    def issuer(self) -> x509.Name:
        return _as_encoded(self.strict.issuer, self._issuer)

    @cached_property
    def subject(self) -> x509.Name:
        return _as_encoded(self.strict.subject, self._subject)

    def public_bytes(self, encoding: Encoding) -> bytes:
        assert encoding is Encoding.DER
        return self._der

    def __getattr__(self, name: str) -> Any:
        return getattr(self.strict, name)

    @override
    def __eq__(self, other: object) -> bool:
        return isinstance(other, _RepairedCertificate) and other._der == self._der

    @override
    def __hash__(self) -> int:
        return hash(self._der)


def _as_encoded(name: x509.Name, encoded: bytes) -> x509.Name:
    return name if name.public_bytes() == encoded else OriginalName(name, encoded)


def _repair_extensions(field: _Value) -> bytes:
    """Return the extensions field of a certificate in DER. Values that are malformed stay so, unless informational."""
    (values,) = field.children(_CERTIFICATE_EXTENSIONS)
    encoded = [
        _encode_extension(extension.oid, extension.critical, extension.value.public_bytes())
        for extension in map(_read_extension, values.children())
        if not (isinstance(extension.value, MalformedExtension) and extension.oid in _INFORMATIONAL_EXTENSIONS)
    ]
    return _emit(field.tag, _emit(_SEQUENCE, *encoded)) if encoded else b""


def _read_extension(extension: _Value) -> x509.Extension[Any]:
    """Read one extension. The value of an unknown one stays as it is."""
    identifier, *fields = extension.children()
    oid = asn1.decode_der(x509.ObjectIdentifier, identifier.encoded)
    critical = fields[0].tag == _BOOLEAN and any(fields.pop(0).contents)
    if fields[0].tag != _OCTET_STRING:
        raise ValueError("unexpected tag")
    value = fields[0].contents
    with suppress(*PARSE_ERRORS):
        return _load_extension(oid, critical, value)
    with suppress(*PARSE_ERRORS):
        return _load_extension(oid, critical, _repair(_parse(value), _OMITTED_FROM_EXTENSION.get(oid)))
    return x509.Extension(oid, critical, MalformedExtension(oid, value))


def _load_extension(oid: x509.ObjectIdentifier, critical: bool, value: bytes) -> x509.Extension[Any]:
    """Return an extension that the library can also encode. It reads them only as part of a CSR or the like."""
    values = _emit(_SET, _emit(_SEQUENCE, _encode_extension(oid, critical, value)))
    attribute = _emit(_SEQUENCE, _EXTENSION_REQUEST, values)
    (extension,) = _load_request(_emit(_SEQUENCE, _ED25519, _NO_BITS), attribute, _ED25519, _NO_BITS).extensions
    return _encodable(extension)


def _encodable(extension: x509.Extension[Any]) -> x509.Extension[Any]:
    extension.value.public_bytes()
    return extension


def _encode_extension(oid: x509.ObjectIdentifier, critical: bool, value: bytes) -> bytes:
    return _emit(_SEQUENCE, asn1.encode_der(oid), asn1.encode_der(True) if critical else b"", asn1.encode_der(value))


def _load_request(key: bytes, attributes: bytes, algorithm: bytes, signature: bytes) -> x509.CertificateSigningRequest:
    info = _emit(_SEQUENCE, _VERSION_1, _emit(_SEQUENCE), key, _emit(_ATTRIBUTES, attributes))
    return x509.load_der_x509_csr(_emit(_SEQUENCE, info, algorithm, signature))


def _repair(value: _Value, is_omitted: Callable[[_Value], bool] | None = None, depth: int = 0) -> bytes:
    """Return ``value`` in DER, without the values inside it for which ``is_omitted`` is true."""
    tag, contents = value.tag, value.contents
    if depth > _MAX_DEPTH or len(contents) > _MAX_REPAIRED_BYTES:
        raise ValueError("not a structure of X.509")
    if tag & _CONSTRUCTED:
        # DER omits defaults, and every BOOLEAN of X.509 defaults to FALSE.
        children = [
            _repair(child, is_omitted, depth + 1)
            for child in value.children(tag)
            if child.encoded not in (_FALSE, _PSS_DEFAULT_TRAILER) and not (is_omitted and is_omitted(child))
        ]
        if tag == _SET:  # a part of a name, which can be neither empty nor repetitive
            return _emit(tag, *sorted(set(children))) if children else b""
        return _emit(tag, *children)
    if tag in _VALID_TEXT and not _VALID_TEXT[tag].fullmatch(contents):
        try:
            text = contents.decode()
        except UnicodeDecodeError:
            text = contents.decode("latin-1")  # which OpenSSL and Go also assume for a TeletexString
        return _emit(_UTF8_STRING, text.encode())
    if tag in (_UTC_TIME, _GENERALIZED_TIME):  # They may lack seconds, or have a time zone.
        from asn1crypto.core import load  # imported here because it is slow

        time = load(value.encoded).native
        if not time or not time.tzinfo or not time.year:
            raise ValueError("ambiguous time")
        return asn1.encode_der(asn1.GeneralizedTime(time.astimezone(UTC).replace(microsecond=0)))
    return _emit(tag, contents)


def _parse(encoded: bytes, *, strict: bool = True) -> _Value:
    """Return the first value in ``encoded``. With ``strict``, nothing may follow it."""
    # X.509 has no long tags, and asn1crypto takes quadratic time to read one. It also reads the tags inside a value of
    # indefinite length, which Go rejects too.
    if encoded[0] & _LONG_TAG == _LONG_TAG or encoded[1] == _INDEFINITE_LENGTH:
        raise ValueError("not a structure of X.509")
    *_, header, contents, _ = parser.parse(encoded, strict=strict)
    return _Value(header[0], contents, header + contents)


def _emit(tag: int, *contents: bytes) -> bytes:
    return cast(bytes, parser.emit(tag >> 6, tag >> 5 & 1, tag & _LONG_TAG, b"".join(contents)))
