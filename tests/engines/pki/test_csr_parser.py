"""Tests that CSRs with every key type are parsed, and that tampering invalidates their signature."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.pki import csr_parser
from caveau.tests.engines.pki import raw_der
from caveau.tests.support.rsa_keys import RSA
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import dsa, ec, ed25519, mldsa, padding
from cryptography.hazmat.primitives.serialization import Encoding

PSS = padding.PSS(padding.MGF1(hashes.SHA384()), 48)


def request(key, hash_=None, **options) -> bytes:
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "app.example.com")])
    return (
        x509.CertificateSigningRequestBuilder()
        .subject_name(name)
        .sign(key, hash_, **options)
        .public_bytes(Encoding.DER)
    )


@pytest.fixture(scope="module")
def rsa_key():
    return RSA


@pytest.mark.parametrize(
    ("generate", "hash_"),
    [
        *(
            (lambda curve=curve: ec.generate_private_key(curve), hashes.SHA384())
            for curve in (ec.SECP224R1(), ec.SECP521R1())
        ),
        (ed25519.Ed25519PrivateKey.generate, None),
        (mldsa.MLDSA44PrivateKey.generate, None),
    ],
    ids=["P-224", "P-521", "Ed25519", "ML-DSA"],
)
def test_kinds_of_keys(generate, hash_):
    check(request(generate(), hash_))


@pytest.mark.parametrize("how", [{}, {"rsa_padding": PSS}], ids=["PKCS1v15", "PSS"])
def test_rsa(rsa_key, how):
    check(request(rsa_key, hashes.SHA384(), **how))


def check(raw: bytes) -> None:
    """Assert that the CSR parses and verifies, and that a tampered copy does not verify."""
    parsed = csr_parser.parse_csr(raw)
    assert (parsed.names.common_name, parsed.has_valid_signature()) == ("app.example.com", True)
    assert not csr_parser.parse_csr(raw.replace(b"app.example.com", b"abc.example.com")).has_valid_signature()


def test_invalid_uri_is_rejected():
    """Many clients reject the whole certificate because of one invalid URI."""
    names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier("spiffe://example.com/a b")])
    csr = x509.CertificateSigningRequestBuilder(x509.Name([])).add_extension(names, False).sign(RSA, hashes.SHA256())
    parsed = csr_parser.parse_csr(csr.public_bytes(Encoding.DER))
    with pytest.raises(InvalidRequest, match="not a valid URI"):
        _ = parsed.names


def test_unknown_signature_algorithm():
    raw = request(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
    changed = raw.replace(raw_der.oid("1.2.840.10045.4.3.2"), raw_der.oid("1.2.840.10045.4.3.127"))
    with pytest.raises(InvalidRequest, match="unsupported signature algorithm"):
        csr_parser.parse_csr(changed).has_valid_signature()


def test_unsupported_key():
    with pytest.raises(InvalidRequest, match="unsupported kind of key"):
        csr_parser.parse_csr(request(dsa.generate_private_key(2048), hashes.SHA256()))
