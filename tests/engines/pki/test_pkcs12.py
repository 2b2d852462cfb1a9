"""``format=pkcs12_bundle``."""

from base64 import b64decode

import pytest
from caveau.common.errors import InvalidRequest
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.hazmat.primitives.serialization.pkcs12 import load_key_and_certificates

from .appliances import ROOTS
from .conftest import certificate
from .test_lenient_der import import_root

PKCS12 = {"format": "pkcs12_bundle"}


def unpack(data, password="changeit"):
    return load_key_and_certificates(b64decode(data["certificate"], validate=True), password.encode())


@pytest.mark.parametrize("password", ["s3cret", "", " grün "])
@pytest.mark.parametrize("encoder", ["", "modern2026", "modern2023", "legacy"])
async def test_the_archive_has_the_key_the_certificate_and_the_chain(ca, encoder, password):
    data = await ca.issue(**PKCS12, pkcs12_password=password, pkcs12_encoder=encoder)
    key, leaf, chain = unpack(data, password)
    assert leaf == certificate(await ca.get(f"cert/{data['serial_number']}"))
    assert (
        key.public_key() == leaf.public_key() == load_pem_private_key(data["private_key"].encode(), None).public_key()
    )
    assert chain == [certificate(data["issuing_ca"])]
    with pytest.raises(ValueError, match="Invalid password"):
        unpack(data)


async def test_the_root_can_be_left_out(ca):
    assert unpack(await ca.issue(**PKCS12, remove_roots_from_chain=True))[2] == []


@pytest.mark.parametrize("path", ["sign/any", "sign-verbatim", "root/sign-intermediate"])
async def test_a_signed_request_gets_only_certificates(ca, path):
    csr = (await ca.post("intermediate/generate/internal", common_name="a.example.com", key_type="ec"))["csr"]
    key, _, (signed, root) = unpack(await ca.post(path, csr=csr, ttl="1h", **PKCS12))
    signed.verify_directly_issued_by(root)
    assert (key, signed.subject.rfc4514_string()) == (None, "CN=a.example.com")


async def test_the_key_of_a_root_is_included_only_if_it_is_exported(pki):
    internal = await pki.root(**PKCS12)
    assert unpack(internal) == (None, None, [certificate(internal["issuing_ca"])])
    existing = await pki.post("root/generate/existing", common_name="Again", key_ref=internal["key_id"], **PKCS12)
    assert unpack(existing)[0] is None
    key, root, _ = unpack(await pki.root(exported="exported", key_type="ed25519", **PKCS12))
    assert key.public_key() == root.public_key()


@pytest.mark.parametrize("path", ["issue/all", "root/generate/exported"])
@pytest.mark.parametrize(("fields", "problem"), [
    ({"pkcs12_encoder": "modern2020"}, "pkcs12_encoder must be"),
    ({"pkcs12_password": "a" * 257}, "at most 256 characters"),
    ({"pkcs12_password": "a\0"}, "null characters"),
    ({"pkcs12_password": "\U0001f511"}, "no emoji"),
    ({"key_type": "mldsa"}, "ML-DSA private key"),
    ({"format": "jks_bundle"}, "use pkcs12_bundle"),
])  # fmt: skip
async def test_a_rejected_request_stores_nothing(ca, path, fields, problem):
    await ca.post("roles/all", allow_any_name=True, key_type="any")
    with pytest.raises(InvalidRequest, match=problem):
        await ca.post(path, common_name="a", ttl="1h", **PKCS12 | {"key_type": "ec"} | fields)
    assert [len((await ca("list", name)).data["keys"]) for name in ("certs/", "issuers/", "keys/")] == [1, 1, 1]


async def test_other_formats_ignore_the_parameters_and_a_csr_has_no_archive(ca):
    assert certificate(await ca.issue(pkcs12_encoder="modern2020")).subject.rfc4514_string() == "CN=a.example.com"
    with pytest.raises(InvalidRequest, match='must be "pem", "der", or "pem_bundle"'):
        await ca.post("intermediate/generate/internal", common_name="a", **PKCS12)


@pytest.mark.parametrize("fields", ROOTS.values(), ids=ROOTS)
async def test_a_root_that_is_not_strict_der_is_included_unchanged_or_rejected(pki, fields):
    await import_root(pki, **fields)
    try:
        outcome = unpack(await pki.issue(**PKCS12))[2][0].public_bytes(Encoding.DER) == await pki.raw("ca")
    except InvalidRequest as error:
        outcome = "is not strict DER: use format=pem_bundle" in str(error)
    assert outcome
