"""Tests for malformed certificates, CSRs and keys."""

import base64
from datetime import UTC, datetime, timedelta

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.pki import Pki
from caveau.engines.pki.pem import encode
from caveau.tests.support.rsa_keys import RSA
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs7
from cryptography.x509.oid import NameOID

from .conftest import PkiMount
from .raw_der import algorithm, oid, sequence, tlv

KEY = ec.generate_private_key(ec.SECP256R1())
NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "a.example.com")])
CA_CONSTRAINT = x509.BasicConstraints(True, None), True


def signed(label, content, old, new):
    """Replace ``old`` in a certificate or request, and sign it again, so that its signature is valid."""
    assert old in content
    content = content.replace(old, new)
    value = tlv(3, b"\0", KEY.sign(content, ec.ECDSA(hashes.SHA256())))
    der = sequence(content, algorithm("1.2.840.10045.4.3.2"), value)
    return f"-----BEGIN {label}-----\n{base64.b64encode(der).decode()}\n-----END {label}-----\n"


CORRUPTIONS = {
    "a name of an unknown type": (b"\x0c\x0da.example.com", b"\x15\x0da.example.com"),
    "a name that is no UTF-8": (b"\x0c\x0da.example.com", b"\x0c\x0da.example.\xffom"),
    "an unknown kind of key": (b"\x2a\x86\x48\xce\x3d\x02\x01", b"\x2a\x86\x48\xce\x3d\x02\x7f"),
    "an unknown curve": (b"\x2a\x86\x48\xce\x3d\x03\x01\x07", b"\x2a\x86\x48\xce\x3d\x03\x01\x7f"),
}


@pytest.mark.parametrize("damage", CORRUPTIONS.values(), ids=CORRUPTIONS)
async def test_corruption_with_a_valid_signature(ca, damage):
    csr = x509.CertificateSigningRequestBuilder(NAME).add_extension(*CA_CONSTRAINT)
    csr = csr.sign(KEY, hashes.SHA256())
    text = signed("CERTIFICATE REQUEST", csr.tbs_certrequest_bytes, *damage)
    for path in ("sign/any", "sign-verbatim", "root/sign-intermediate"):
        with pytest.raises(InvalidRequest, match="certificate request could not be parsed"):
            await ca.post(path, csr=text, use_csr_values=True)
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(NAME, NAME, KEY.public_key(), 7, now, now + timedelta(9))
    builder = builder.add_extension(*CA_CONSTRAINT)
    text = signed("CERTIFICATE", builder.sign(KEY, hashes.SHA256()).tbs_certificate_bytes, *damage)
    for path in ("root/sign-self-issued", "revoke", "issuers/import/cert"):
        with pytest.raises(InvalidRequest, match="cannot be read"):
            await ca.post(path, certificate=text)


@pytest.mark.parametrize("label", ["PKCS7", "CERTIFICATE"])  # as OpenSSL and Windows write it
async def test_a_chain_in_one_block_is_imported(ca, mount, label):
    roots = [x509.load_pem_x509_certificate((await ca.root(common_name=name))["certificate"].encode()) for name in "ab"]
    chain = pkcs7.serialize_certificates(roots, Encoding.DER)
    other = PkiMount(mount(Pki))
    data = await other.post("issuers/import/cert", pem_bundle=encode(chain, label))
    assert len(data["imported_issuers"]) == 2
    with pytest.raises(InvalidRequest, match="chain in PEM block 1 cannot be read"):
        await other.post("issuers/import/cert", pem_bundle=encode(chain[:90], label))


async def test_a_certificate_that_openssl_trusts_is_imported(ca, mount):
    text = (await ca.root())["certificate"]
    trust = sequence(sequence(oid("1.3.6.1.5.5.7.3.1")))
    der = x509.load_pem_x509_certificate(text.encode()).public_bytes(Encoding.DER)
    other = PkiMount(mount(Pki))
    (id_,) = (await other.post("issuers/import/cert", pem_bundle=encode(der + trust, "TRUSTED CERTIFICATE")))["mapping"]
    assert (await other.get(f"issuer/{id_}"))["certificate"].strip() == text


async def test_inconsistent_rsa_key_is_rejected(ca):
    good = RSA.private_numbers()
    other = rsa.RSAPrivateNumbers(
        good.p, good.q, good.d + 2, good.dmp1, good.dmq1, good.iqmp, good.public_numbers
    ).private_key(unsafe_skip_rsa_key_validation=True)  # fmt: skip
    for numbers, is_valid in ((good.private_key(), True), (other, False)):
        text = numbers.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
        if is_valid:
            assert (await ca.post("keys/import", pem_bundle=text))["key_type"] == "rsa"
        else:
            with pytest.raises(InvalidRequest, match="RSA parameters are inconsistent"):
                await ca.post("keys/import", pem_bundle=text)
