"""CSRs and CA certificates that deviate from DER or from RFC 5280, like those of printers and management boards."""

from caveau.engines.pki.authorities import spki
from caveau.engines.pki.pem import encode
from caveau.tests.support.rsa_keys import RSA
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding

from .raw_der import algorithm, integer, oid, sequence, signed, tlv

UTF8, PRINTABLE, TELETEX, IA5, BMP = 0x0C, 0x13, 0x14, 0x16, 0x1E
FALSE, TRUE, NULL = tlv(1, b"\0"), tlv(1, b"\xff"), tlv(5)
SHA256_WITH_RSA = algorithm("1.2.840.113549.1.1.11", NULL)
HOST = b"printer.home.arpa"


def attribute(dotted, text, tag=UTF8):
    return sequence(oid(dotted), tlv(tag, text))


def rdn(dotted, text, tag=UTF8):
    return tlv(0x31, attribute(dotted, text, tag))


def extension(dotted, value, critical=b""):
    return sequence(oid(dotted), critical, tlv(4, value))


def sans(*names, critical=b""):
    return extension("2.5.29.17", sequence(*names), critical)


def requested(*extensions):
    """Return the attribute of a CSR that has its extensions."""
    return sequence(oid("1.2.840.113549.1.9.14"), tlv(0x31, sequence(*extensions)))


COMMON_NAME, DNS_NAME = rdn("2.5.4.3", HOST), tlv(0x82, HOST)
IS_CA = extension("2.5.29.19", sequence(TRUE), TRUE)


def sign(content, label, identifier=SHA256_WITH_RSA, hash_=hashes.SHA256):
    return encode(signed(content, identifier, RSA.sign(content, padding.PKCS1v15(), hash_())), label)


def request_info(subject=COMMON_NAME, attributes=b"", version=0, more=b""):
    return sequence(integer(version), sequence(subject), spki(RSA.public_key()), tlv(0xA0, attributes), more)


def request(*, identifier=SHA256_WITH_RSA, hash_=hashes.SHA256, **fields):
    return sign(request_info(**fields), "CERTIFICATE REQUEST", identifier, hash_)


def root(subject=COMMON_NAME, extensions=IS_CA, serial=b"\7", begins=b"200101000000Z", identifier=SHA256_WITH_RSA):
    validity = sequence(tlv(0x17, begins), tlv(0x17, b"490101000000Z"))
    content = sequence(
        tlv(0xA0, integer(2)), tlv(2, serial), identifier, sequence(subject), validity, sequence(subject),
        spki(RSA.public_key()), tlv(0xA3, sequence(extensions)),
    )  # fmt: skip
    return sign(content, "CERTIFICATE", identifier)


SUBJECTS = {
    "ampersand": rdn("2.5.4.10", b"R&D", PRINTABLE) + COMMON_NAME,
    "asterisk": rdn("2.5.4.11", b"*", PRINTABLE) + COMMON_NAME,
    "teletex": rdn("2.5.4.7", b"K\xf6ln", TELETEX) + COMMON_NAME,
    "bmp": rdn("2.5.4.7", "Köln".encode("utf-16-be"), BMP) + COMMON_NAME,
    "country": rdn("2.5.4.6", b"Germany", PRINTABLE) + rdn("2.5.4.10", b"") + COMMON_NAME,
    "unsorted": tlv(0x31, attribute("2.5.4.3", HOST), attribute("2.5.4.10", b"A")),
    "repeated": tlv(0x31, attribute("2.5.4.10", b"A") * 2) + COMMON_NAME,
    "empty_rdn": tlv(0x31) + COMMON_NAME,
}
USAGE_WITH_ZEROS = extension("2.5.29.15", tlv(3, b"\0\x86\0"))
REQUESTS = {
    **{name: {"subject": subject} for name, subject in SUBJECTS.items()},
    "version": {"version": 1},
    "extra_field": {"more": NULL},
    "not_critical": {"attributes": requested(sans(DNS_NAME, critical=FALSE))},
    "not_ca": {"attributes": requested(extension("2.5.29.19", sequence(FALSE)))},
    "path_length": {"attributes": requested(extension("2.5.29.19", sequence(FALSE, integer(0))))},
    "usage": {"attributes": requested(USAGE_WITH_ZEROS)},
    "long_length": {"attributes": requested(extension("2.5.29.37", b"\x30\x81\x0a" + oid("1.3.6.1.5.5.7.3.1")))},
    "no_names": {"attributes": requested(sans())},
    "no_extensions": {"attributes": requested()},
    "no_values": {"attributes": sequence(oid("1.2.840.113549.1.9.14"), tlv(0x31))},
    "password": {
        "attributes": requested(sans(DNS_NAME)) + sequence(oid("1.2.840.113549.1.9.7"), tlv(0x31, tlv(PRINTABLE, b"_")))
    },
    "no_null": {"identifier": algorithm("1.2.840.113549.1.1.11")},
    "old_sha1": {"identifier": algorithm("1.3.14.3.2.29", NULL), "hash_": hashes.SHA1},
}
"""The arguments of ``request`` for CSRs that Vault signs."""
ROOTS = {
    **{name: {"subject": subject} for name, subject in SUBJECTS.items()},
    "not_critical": {"extensions": extension("2.5.29.19", sequence(TRUE), FALSE)},
    "usage": {"extensions": IS_CA + USAGE_WITH_ZEROS},
    "no_seconds": {"begins": b"2001010000Z"},
    "no_null": {"identifier": algorithm("1.2.840.113549.1.1.11")},
}
"""The arguments of ``root`` for CA certificates that Vault imports."""
