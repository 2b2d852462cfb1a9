"""Tests for ``keys/NAME/csr`` and ``keys/NAME/set-certificate``."""

import base64
import datetime

import pytest
from caveau.common.errors import InvalidRequest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_public_key
from cryptography.x509.oid import ExtensionOID, NameOID, SignatureAlgorithmOID

KINDS = {
    "ed25519": SignatureAlgorithmOID.ED25519,
    "ecdsa-p256": SignatureAlgorithmOID.ECDSA_WITH_SHA256,
    "ecdsa-p384": SignatureAlgorithmOID.ECDSA_WITH_SHA384,
    "ecdsa-p521": SignatureAlgorithmOID.ECDSA_WITH_SHA512,
    "rsa-2048": SignatureAlgorithmOID.RSA_WITH_SHA256,
}
ISSUER = ec.generate_private_key(ec.SECP256R1())
DAY = datetime.datetime(2025, 1, 1, tzinfo=datetime.UTC)


def named(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def certificate(public, *, authority: bool = False, constrained: bool = True) -> str:
    builder = (
        x509.CertificateBuilder().subject_name(named("subject")).issuer_name(named("issuer")).public_key(public)
        .serial_number(1).not_valid_before(DAY).not_valid_after(DAY + datetime.timedelta(days=90))
    )  # fmt: skip
    if constrained:
        builder = builder.add_extension(x509.BasicConstraints(authority, None), True)
    return builder.sign(ISSUER, hashes.SHA256()).public_bytes(Encoding.PEM).decode()


CA_CERTIFICATE = certificate(ISSUER.public_key(), authority=True)


async def public_of(transit, number="1"):
    public_key = (await transit("read", "keys/k")).data["keys"][number]["public_key"]
    if public_key.startswith("-----"):
        return load_pem_public_key(public_key.encode())
    return Ed25519PublicKey.from_public_bytes(base64.b64decode(public_key))


@pytest.mark.parametrize("kind", KINDS)
async def test_a_request_is_for_the_key_and_signed_by_it(transit, kind):
    await transit("update", "keys/k", type=kind)
    data = (await transit("update", "keys/k/csr")).data
    assert (data["name"], data["type"]) == ("k", kind)
    request = x509.load_pem_x509_csr(data["csr"].encode())
    assert request.is_signature_valid
    assert request.signature_algorithm_oid == KINDS[kind]
    assert request.public_key() == await public_of(transit)
    assert list(request.subject) == list(request.extensions) == []


async def test_a_request_takes_name_and_extensions_from_a_template(transit):
    await transit("update", "keys/k", type="ed25519")
    names, usage = x509.SubjectAlternativeName([x509.DNSName("example.com")]), x509.BasicConstraints(False, None)
    template = (
        x509.CertificateSigningRequestBuilder().subject_name(named("wanted")).add_extension(names, False)
        .add_extension(usage, True).sign(ISSUER, hashes.SHA256()).public_bytes(Encoding.PEM).decode()
    )  # fmt: skip
    request = x509.load_pem_x509_csr((await transit("update", "keys/k/csr", csr=template)).data["csr"].encode())
    assert request.is_signature_valid
    assert request.public_key() == await public_of(transit)
    assert request.subject == named("wanted")
    assert [(extension.value, extension.critical) for extension in request.extensions] == [
        (names, False),
        (usage, True),
    ]


@pytest.mark.parametrize(("oid", "value"), [
    (ExtensionOID.SUBJECT_ALTERNATIVE_NAME, "0500"), (ExtensionOID.TLS_FEATURE, "3000"),
    (ExtensionOID.TLS_FEATURE, "300302017f"),
])  # fmt: skip
async def test_template_with_an_unreadable_extension_is_rejected(transit, oid, value):
    await transit("update", "keys/k", type="ed25519")
    extension = x509.UnrecognizedExtension(oid, bytes.fromhex(value))
    template = (
        x509.CertificateSigningRequestBuilder().subject_name(named("wanted")).add_extension(extension, False)
        .sign(ISSUER, hashes.SHA256()).public_bytes(Encoding.PEM).decode()
    )  # fmt: skip
    with pytest.raises(InvalidRequest, match="could not create the csr"):
        await transit("update", "keys/k/csr", csr=template)


async def test_a_request_for_another_version(transit):
    await transit("update", "keys/k", type="ed25519")
    await transit("update", "keys/k/rotate")
    for version in (1, 2):
        request = (await transit("update", "keys/k/csr", version=version)).data["csr"]
        assert x509.load_pem_x509_csr(request.encode()).public_key() == await public_of(transit, str(version))
    for version in (0, 3, -1):
        with pytest.raises(InvalidRequest, match="no such key version"):
            await transit("update", "keys/k/csr", version=version)


@pytest.mark.parametrize("kind", KINDS)
async def test_the_certificates_of_a_key_are_shown_with_it(transit, kind):
    await transit("update", "keys/k", type=kind)
    leaf = certificate(await public_of(transit))
    for chain in (leaf, leaf + CA_CERTIFICATE, certificate(await public_of(transit), constrained=False)):
        data = (await transit("update", "keys/k/set-certificate", certificate_chain=chain)).data
        assert data["certificate_chain"] == data["certificate-chain"] == chain
        assert (await transit("read", "keys/k")).data["keys"]["1"]["certificate_chain"] == chain.strip()
    await transit("update", "keys/k/rotate")
    versions = (await transit("read", "keys/k")).data["keys"]
    assert versions["1"]["certificate_chain"] == chain.strip()
    assert versions["2"]["certificate_chain"] == ""
    await transit("update", "keys/k/set-certificate", certificate_chain=leaf, version=1)
    with pytest.raises(InvalidRequest, match="does not match the selected key version"):
        await transit("update", "keys/k/set-certificate", certificate_chain=leaf)


async def test_invalid_chains_are_rejected(transit):
    await transit("update", "keys/k", type="ecdsa-p256")
    public = await public_of(transit)
    leaf = certificate(public)
    for chain, problem in (
        ("", "did not contain any valid PEM"),
        ("x", "could not decode a PEM block"),
        (leaf[:100], "could not decode a PEM block"),
        (leaf.replace("CERTIFICATE", "THING"), "could not decode a PEM block"),
        (CA_CERTIFICATE + leaf, "first element is not a valid leaf certificate"),
        (certificate(public, authority=True), "first element is not a valid leaf certificate"),
        (leaf + leaf, "last element is not a valid CA certificate"),
        (certificate(ISSUER.public_key()), "does not match the selected key version"),
        ("x" * (1 << 18) + "x", "at most 262144 characters"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await transit("update", "keys/k/set-certificate", certificate_chain=chain)
    assert (await transit("read", "keys/k")).data["keys"]["1"]["certificate_chain"] == ""


@pytest.mark.parametrize("path", ["csr", "set-certificate"])
@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ({"type": "aes256-gcm96"}, "key type 'aes256-gcm96' does not support signing"),
        ({"type": "ed25519", "derived": True}, "not supported for keys with derivation enabled"),
        (None, "key with provided name 'k' not found"),
    ],
)
async def test_keys_without_certificates(transit, path, body, problem):
    if body:
        await transit("update", "keys/k", body)
    with pytest.raises(InvalidRequest, match=problem):
        await transit("update", f"keys/k/{path}")


@pytest.mark.parametrize(
    "template",
    ["x", CA_CERTIFICATE[:80], "-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n"],
    ids=["no PEM", "half a certificate", "no request"],
)
async def test_invalid_templates_are_rejected(transit, template):
    await transit("update", "keys/k", type="ed25519")
    with pytest.raises(InvalidRequest, match="could not decode PEM CSR"):
        await transit("update", "keys/k/csr", csr=template)


async def test_a_request_is_signed_only_with_a_version_that_may_sign(transit):
    await transit("update", "keys/k", type="ed25519")
    await transit("update", "keys/k/rotate")
    await transit("update", "keys/k/csr", version=1)
    await transit("update", "keys/k/config", min_encryption_version=2)
    with pytest.raises(InvalidRequest, match="less than the minimum encryption key version"):
        await transit("update", "keys/k/csr", version=1)
    await transit("update", "keys/k/csr")
    await transit("delete", "keys/k/soft-delete")
    with pytest.raises(InvalidRequest, match="refusing to use soft-deleted key"):
        await transit("update", "keys/k/csr")
