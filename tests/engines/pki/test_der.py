"""Tests for names, dates and large CRLs that the builders of ``cryptography`` cannot produce on their own."""

import time
from datetime import UTC, datetime
from ipaddress import ip_address

import pytest
from caveau.engines.pki import certificate_builder, crl_builder, der, subject
from caveau.engines.pki.authorities import Issuer, key_identifier, spki
from caveau.engines.pki.keypairs import generate
from caveau.engines.pki.names import Names, OtherName
from caveau.engines.pki.signature_algorithms import algorithm
from caveau.tests.support.rsa_keys import RSA
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from cryptography.x509.oid import NameOID

from .conftest import certificate
from .raw_der import oid, sequence, tlv

NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "ü" * 32)])
UTF8_STRING, PRINTABLE_STRING, UTC_TIME, GENERALIZED_TIME, SET = 0x0C, 0x13, 0x17, 0x18, 0x31
KEY_TYPES = [("rsa", {}), ("rsa", {"pss": True, "bits": 512}), ("ec", {}), ("ed25519", {}), ("mldsa", {})]


async def key_of(key_type):
    return RSA if key_type == "rsa" else await generate(key_type, 0)


async def self_signed(key, options, not_before, not_after):
    lifetime = certificate_builder.Lifetime(not_before.timestamp(), not_after.timestamp())
    template = certificate_builder.CertificateTemplate(
        NAME, key.public_key(), lifetime, [(x509.BasicConstraints(True, 3), True)]
    )
    return await certificate_builder.sign_certificate(
        template, 5, None, certificate_builder.Urls(), key, algorithm(key, **options)
    )


@pytest.mark.parametrize(("key_type", "options"), KEY_TYPES)
@pytest.mark.parametrize(
    ("years", "encoded"),
    [
        ((1, 2049), (tlv(GENERALIZED_TIME, b"00010101000000Z"), tlv(UTC_TIME, b"490101000000Z"))),
        ((1949, 2050), (tlv(GENERALIZED_TIME, b"19490101000000Z"), tlv(GENERALIZED_TIME, b"20500101000000Z"))),
        ((1950, 9999), (tlv(UTC_TIME, b"500101000000Z"), tlv(GENERALIZED_TIME, b"99990101000000Z"))),
    ],
    ids=["year 1", "1949", "1950"],
)
async def test_validity_periods(key_type, options, years, encoded):
    key = await key_of(key_type)
    raw = await self_signed(key, options, *(datetime(year, 1, 1, tzinfo=UTC) for year in years))
    root = x509.load_der_x509_certificate(raw)
    root.verify_directly_issued_by(root)
    assert sequence(*encoded) in root.tbs_certificate_bytes
    assert (root.subject, root.serial_number) == (NAME, 5)
    identifier = root.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest
    assert identifier == key_identifier(spki(key.public_key()))


async def test_dates_after_2038_with_a_32_bit_time_t(ca, monkeypatch):
    def overflow(*_):
        raise OverflowError("timestamp out of range for platform time_t")

    class Datetime32(datetime):
        fromtimestamp = utcfromtimestamp = overflow

    for module in (certificate_builder, crl_builder, der):
        monkeypatch.setattr(module, "datetime", Datetime32, raising=False)
    monkeypatch.setattr(time, "gmtime", overflow)
    root = certificate(await ca.root(ttl=0, not_after="2100-01-01T00:00:00Z"))
    assert root.not_valid_after_utc == datetime(2100, 1, 1, tzinfo=UTC)

    await ca.post("config/crl", expiry="876000h", ocsp_expiry="876000h")
    assert x509.load_der_x509_crl(await ca.raw("crl")).next_update_utc.year > 2038
    request = ocsp.OCSPRequestBuilder().add_certificate(root, root, hashes.SHA256()).build()
    response = await ca.engine._respond(ca.view, request.public_bytes(Encoding.DER))
    assert ocsp.load_der_ocsp_response(response.body).next_update_utc.year > 2038


@pytest.mark.parametrize(
    ("field", "attribute", "value", "tag"),
    [
        ("country", NameOID.COUNTRY_NAME, "DE", PRINTABLE_STRING),
        ("country", NameOID.COUNTRY_NAME, "Germany", PRINTABLE_STRING),
        ("country", NameOID.COUNTRY_NAME, "Ö", UTF8_STRING),
        ("serial_number", NameOID.SERIAL_NUMBER, "7_a", UTF8_STRING),
        ("common_name", NameOID.COMMON_NAME, "ü" * 64, UTF8_STRING),
    ],
)
async def test_subjects_that_rfc_5280_or_the_library_reject(pki, field, attribute, value, tag):
    root = certificate(await pki.root(**{field: value}))
    await pki.post("roles/any", allow_any_name=True, key_type="ec")
    leaf = certificate(await pki.issue())
    leaf.verify_directly_issued_by(root)
    assert tlv(SET, sequence(oid(attribute.dotted_string), tlv(tag, value.encode()))) in leaf.tbs_certificate_bytes


def test_order_of_names():
    names = Names(
        "ü" * 32, ("a.example.com", "b.example.com"), ("me@example.com",),
        (ip_address("192.0.2.1"), ip_address("2001:db8::1")), ("spiffe://a/b",), (OtherName("1.2.3", "ü"),),
        "7-a", ("u",),
    )  # fmt: skip
    fields = {"country": ["DE"], "organization": ["Bücher", "Bücher", "B"], "ou": [""], "locality": [], "province": []}
    name = subject.build(subject.attributes({**fields, "street_address": [], "postal_code": []}), names)
    assert name.public_bytes() == x509.Name([
        x509.RelativeDistinguishedName(x509.NameAttribute(*part) for part in parts) for parts in (
            [(NameOID.COUNTRY_NAME, "DE")], [(NameOID.ORGANIZATION_NAME, "Bücher"), (NameOID.ORGANIZATION_NAME, "B")],
            [(NameOID.COMMON_NAME, "ü" * 32)], [(NameOID.SERIAL_NUMBER, "7-a")], [(NameOID.USER_ID, "u")],
        )
    ]).public_bytes()  # fmt: skip
    ((extension, critical),) = certificate_builder.alternative_names(names, name)
    assert not critical
    assert extension.public_bytes() == x509.SubjectAlternativeName([
        x509.OtherName(x509.ObjectIdentifier("1.2.3"), tlv(UTF8_STRING, "ü".encode())),
        x509.DNSName("a.example.com"), x509.DNSName("b.example.com"), x509.RFC822Name("me@example.com"),
        x509.IPAddress(ip_address("192.0.2.1")), x509.IPAddress(ip_address("2001:db8::1")),
        x509.UniformResourceIdentifier("spiffe://a/b"),
    ]).public_bytes()  # fmt: skip


@pytest.mark.parametrize(("key_type", "options"), KEY_TYPES)
@pytest.mark.parametrize("count", [0, 3, 4, 6, 7])
async def test_a_crl_encoded_in_chunks_equals_one_encoded_whole(monkeypatch, key_type, options, count):
    key = await key_of(key_type)
    begins, ends = datetime(2049, 12, 31, tzinfo=UTC), datetime(2050, 1, 2, tzinfo=UTC)
    issuer = Issuer("", "", await self_signed(key, options, begins, ends))
    entries = [
        crl_builder.build_entry(f"{number << 150:x}.{number << 30}{'.4' * (number % 2)}")
        for number in range(1, count + 1)
    ]
    contents = crl_builder.CrlContents(7, begins.timestamp(), ends.timestamp(), entries)
    whole = x509.load_der_x509_crl(crl_builder.sign(contents, issuer, key, algorithm(key, **options)))
    monkeypatch.setattr(crl_builder, "_ENTRIES_PER_CHUNK", 3)
    chunked = x509.load_der_x509_crl(crl_builder.sign(contents, issuer, key, algorithm(key, **options)))
    assert chunked.tbs_certlist_bytes == whole.tbs_certlist_bytes
    assert chunked.is_signature_valid(key.public_key())
    assert [entry.serial_number >> 150 for entry in chunked] == list(range(1, count + 1))


@pytest.mark.parametrize("serial", [0, (1 << 160) - 1])
def test_nonconforming_serial_numbers_can_be_revoked(serial):
    assert crl_builder.build_entry(f"{serial:x}.1700000000").serial_number == serial
