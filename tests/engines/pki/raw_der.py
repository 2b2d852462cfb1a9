"""Encodes DER by hand, to create malformed certificates and CSRs that no builder produces."""

from cryptography import x509
from cryptography.hazmat import asn1


def tlv(tag, *contents):
    return bytes([tag]) + asn1.encode_der(b"".join(contents))[1:]


def sequence(*contents):
    return tlv(0x30, *contents)


def integer(number):
    return asn1.encode_der(number)


def oid(dotted):
    return asn1.encode_der(x509.ObjectIdentifier(dotted))


def algorithm(dotted, parameters=b""):
    return sequence(oid(dotted), parameters)


def signed(content, algorithm_identifier, signature):
    return sequence(content, algorithm_identifier, tlv(0x03, b"\0", signature))
