"""Tests that CSRs and CA certificates that deviate from DER work, and that a role's rules still apply to them."""

import base64
from contextlib import suppress

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.pki import pem
from caveau.engines.pki.keypairs import pkcs8
from caveau.engines.pki.lenient_der import load_certificate, load_crl, read_request
from caveau.engines.transit import Transit
from caveau.tests.support.rsa_keys import RSA
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp
from cryptography.x509.oid import NameOID
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from . import appliances
from .appliances import COMMON_NAME, DNS_NAME, FALSE, IS_CA, REQUESTS, ROOTS, SUBJECTS, extension, rdn, requested, sans
from .conftest import certificate
from .raw_der import oid, sequence, tlv

ROLE = {"allowed_domains": "home.arpa", "allow_subdomains": True, "allow_ip_sans": False, "ttl": "1h"}


def strict(data) -> x509.Certificate:
    """Return an issued certificate, after the library, which reads only DER, has read all of it."""
    issued = certificate(data)
    assert issued.subject is not None
    assert issued.extensions
    return issued


def assert_role_allows(issued: x509.Certificate) -> None:
    names = issued.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {type(name) for name in names} <= {x509.DNSName, x509.RFC822Name}
    assert {attribute.oid for attribute in issued.subject} <= {NameOID.COMMON_NAME}
    for name in (*names, *issued.subject):
        assert name.value.lower().endswith(".home.arpa")
        assert name.value.isprintable()


@pytest.mark.parametrize("fields", REQUESTS.values(), ids=REQUESTS)
async def test_the_csr_of_an_appliance_is_signed(ca, fields):
    await ca.post("roles/home", **ROLE)
    csr = appliances.request(**fields)
    assert_role_allows(strict(await ca.post("sign/home", csr=csr)))
    for path in ("sign-verbatim", "root/sign-intermediate"):
        issued = strict(await ca.post(path, csr=csr, use_csr_values=True, ttl="1h"))
        assert "CN=printer.home.arpa" in issued.subject.rfc4514_string()
        assert issued.public_key() == RSA.public_key()
    altered = pem.request(csr).replace(b"printer", b"scanner", 1)
    with pytest.raises(InvalidRequest, match="signature invalid"):
        await ca.post("sign/home", csr=pem.encode(altered, "CERTIFICATE REQUEST"))


@pytest.mark.parametrize(("kind", "text"), [("teletex", "L=Köln"), ("ampersand", "O=R&D")])
async def test_text_keeps_its_meaning(ca, mount, kind, text):
    csr = appliances.request(**REQUESTS[kind])
    assert text in strict(await ca.post("sign-verbatim", csr=csr, ttl="1h")).subject.rfc4514_string()
    transit = mount(Transit)
    await transit("update", "keys/k", type="ed25519")
    copy = (await transit("update", "keys/k/csr", csr=csr)).data["csr"]
    assert text in x509.load_pem_x509_csr(copy.encode()).subject.rfc4514_string()


async def test_a_malformed_extension_matters_only_where_it_is_used(ca):
    await ca.post("roles/home", **ROLE)
    csr = appliances.request(attributes=requested(extension("2.5.29.37", b"serverAuth")))
    assert_role_allows(strict(await ca.post("sign/home", csr=csr)))
    with pytest.raises(InvalidRequest, match=r"2\.5\.29\.37 is malformed"):
        await ca.post("sign-verbatim", csr=csr)
    with pytest.raises(InvalidRequest, match=r"2\.5\.29\.17 is malformed"):
        await ca.post("sign/home", csr=appliances.request(attributes=requested(extension("2.5.29.17", b"DNS:a"))))


@pytest.mark.parametrize("der", [b"\x1f\xff\1\0", b"\x30\x80\x1f\xff\1\0\0\0"], ids=["outside", "inside"])
@pytest.mark.parametrize("read", [read_request, load_certificate, load_crl])
def test_a_long_tag_is_rejected_before_it_is_decoded_in_quadratic_time(read, der):
    with pytest.raises(ValueError, match=r"not a structure of X\.509"):
        read(der)


async def test_a_large_csr_is_signed_only_if_it_is_der(ca):
    await ca.post("roles/home", **ROLE)
    names = [tlv(0x82, b"host-%d.home.arpa" % number) for number in range(1100)]
    assert_role_allows(strict(await ca.post("sign/home", csr=appliances.request(attributes=requested(sans(*names))))))
    with pytest.raises(InvalidRequest, match="malformed"):
        await ca.post("sign/home", csr=appliances.request(attributes=requested(sans(*names, critical=FALSE))))


_NAMES = st.sampled_from([b"a.home.arpa", b"*.home.arpa", b"k\xf6ln.home.arpa", b"evil.test", b"evil.test\0.home.arpa"])
_TEXT_TAGS = st.sampled_from([appliances.UTF8, appliances.PRINTABLE, appliances.TELETEX, appliances.IA5])
_SUBJECTS = st.lists(st.builds(rdn, st.sampled_from(["2.5.4.3", "2.5.4.10"]), _NAMES, _TEXT_TAGS), max_size=2)
_GENERAL_NAMES = st.lists(st.builds(tlv, st.sampled_from([0x82, 0x82, 0x81, 0x86, 0xA5]), _NAMES), max_size=2)
_ATTRIBUTES = st.lists(
    st.builds(
        lambda names, flag: requested(sans(*names, critical=flag)), _GENERAL_NAMES, st.sampled_from([b"", FALSE])
    ),
    max_size=2,
)
_DAMAGE = st.dictionaries(st.integers(0, 600), st.integers(0, 255), max_size=1)


@settings(max_examples=100, suppress_health_check=list(HealthCheck))
@given(subject=_SUBJECTS, attributes=_ATTRIBUTES, damage=_DAMAGE)
async def test_no_csr_gets_a_name_that_the_role_forbids(ca, subject, attributes, damage):
    await ca.post("roles/home", **ROLE)
    info = appliances.request_info(b"".join(subject), b"".join(attributes))
    csr = appliances.sign(bytes(damage.get(index, byte) for index, byte in enumerate(info)), "CERTIFICATE REQUEST")
    with suppress(InvalidRequest):
        assert_role_allows(strict(await ca.post("sign/home", csr=csr, common_name="default.home.arpa")))
    with suppress(InvalidRequest):
        strict(await ca.post("sign-verbatim", csr=csr, ttl="1h"))


async def import_root(pki, **fields) -> str:
    root = appliances.root(**fields)
    await pki.post("config/ca", pem_bundle=f"{root}\n{pem.encode(pkcs8(RSA), 'PRIVATE KEY')}")
    await pki.post("roles/any", allow_any_name=True, key_type="ec")
    return root


@pytest.mark.parametrize("fields", ROOTS.values(), ids=ROOTS)
async def test_an_old_ca_issues_and_revokes(pki, fields):
    root = await import_root(pki, **fields)
    await pki.post("config/crl", auto_rebuild=True, enable_delta=True)
    await pki.raw("crl")
    issued = await pki.issue(format="der")
    assert (await pki.get("cert/ca"))["certificate"] == root
    der = base64.b64decode(issued["certificate"])
    leaf = load_certificate(der)
    RSA.public_key().verify(leaf.signature, leaf.tbs_certificate_bytes, padding.PKCS1v15(), hashes.SHA256())
    await pki.post("revoke", certificate=pem.encode(der))
    await pki.get("crl/rotate-delta")
    delta = await pki.raw("crl/delta")
    assert [entry.serial_number for entry in load_crl(delta)] == [leaf.serial_number]
    assert await pki.post("issuer/default/resign-crls", crls=[pem.encode(delta, "X509 CRL")])

    name = sequence(fields.get("subject", COMMON_NAME))
    assert name in der  # Go compares names byte for byte.
    assert name in delta
    name_hash = hashes.Hash(hashes.SHA1())
    name_hash.update(name)
    key_hash = x509.SubjectKeyIdentifier.from_public_key(RSA.public_key()).digest
    request = ocsp.OCSPRequestBuilder().add_certificate_by_hash(
        name_hash.finalize(), key_hash, leaf.serial_number, name_hash.algorithm
    )
    response = await pki.engine._respond(pki.view, request.build().public_bytes(Encoding.DER))
    assert ocsp.load_der_ocsp_response(response.body).certificate_status is ocsp.OCSPCertStatus.REVOKED


async def test_a_cross_signed_ca_keeps_its_name(ca):
    signed = await ca.post("root/sign-self-issued", certificate=appliances.root(SUBJECTS["ampersand"]))
    assert SUBJECTS["ampersand"] in pem.certificate(signed["certificate"]).tbs_certificate_bytes


async def test_name_constraints_that_are_not_der_are_enforced(pki):
    def constrained(*subtree):
        return IS_CA + extension("2.5.29.30", sequence(tlv(0xA0, sequence(*subtree))))

    with pytest.raises(InvalidRequest, match="not a CA certificate"):
        await import_root(pki, extensions=constrained(oid("1.2.3")))
    await import_root(pki, extensions=constrained(DNS_NAME, tlv(0x80, b"\0")))
    assert await pki.issue(common_name="printer.home.arpa")
    with pytest.raises(InvalidRequest, match="name constraints"):
        await pki.issue()


def test_deep_nesting_is_rejected_without_exhausting_the_stack():
    nested = b""
    for _ in range(2000):
        nested = sequence(nested)
    with pytest.raises(ValueError, match=r"not a structure of X\.509"):
        load_crl(sequence(sequence(tlv(2, b"\1"), sequence(), nested), sequence(), tlv(3, b"\0")))
