"""Tests for the OCSP responder."""

import base64

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import OCSPNonce, ocsp

from .conftest import certificate
from .external_ca import ExternalCa

SUCCESSFUL, MALFORMED, UNAUTHORIZED = (
    ocsp.OCSPResponseStatus.SUCCESSFUL, ocsp.OCSPResponseStatus.MALFORMED_REQUEST, ocsp.OCSPResponseStatus.UNAUTHORIZED,
)  # fmt: skip


def build_request(leaf, issuer, algorithm=None, nonce=b""):
    builder = ocsp.OCSPRequestBuilder().add_certificate(leaf, issuer, algorithm or hashes.SHA1())
    if nonce:
        builder = builder.add_extension(OCSPNonce(nonce), False)
    return builder.build().public_bytes(Encoding.DER)


async def send_request(pki, body, status=200):
    """Send an OCSP request with GET, and return the parsed response."""
    response = await pki("read", f"ocsp/{base64.b64encode(body).decode()}")
    assert response.status in (0, status)
    return ocsp.load_der_ocsp_response(response.body)


@pytest.mark.parametrize("kind", ["rsa", "ec", "ed25519", "mldsa"])
@pytest.mark.parametrize("algorithm", [hashes.SHA1(), hashes.SHA256()], ids=["SHA-1", "SHA-256"])
async def test_a_certificate_is_good_until_it_is_revoked(pki, clock, kind, algorithm):
    root = certificate(await pki.root(key_type=kind))
    await pki.post("roles/any", allow_any_name=True, key_type="ec")
    data = await pki.issue()
    body = build_request(certificate(data), root, algorithm)
    for _ in range(2):
        ocsp_response = await send_request(pki, body)
        assert ocsp_response.certificate_status == ocsp.OCSPCertStatus.GOOD
        assert ocsp_response.next_update_utc.timestamp() == clock.time() + 12 * 3600
    clock.advance(5)
    await pki.post("revoke", serial_number=data["serial_number"])
    ocsp_response = await send_request(pki, body)
    assert ocsp_response.certificate_status == ocsp.OCSPCertStatus.REVOKED
    assert ocsp_response.revocation_time_utc.timestamp() == clock.time()
    assert ocsp_response.serial_number == certificate(data).serial_number


async def test_nonce_is_echoed(ca):
    data = await ca.issue()
    leaf, root = certificate(data), certificate(data["issuing_ca"])
    for nonce in (b"first", b"second"):
        ocsp_response = await send_request(ca, build_request(leaf, root, nonce=nonce))
        assert ocsp_response.extensions.get_extension_for_class(OCSPNonce).value.nonce == nonce


async def test_certificates_of_others_are_unknown(ca):
    other = certificate(await ca.root(common_name="Other"))
    stranger = build_request(other, other)
    ids = (await ca("list", "issuers")).data["key_info"]
    (id_,) = [id_ for id_, info in ids.items() if not info["is_default"]]
    await ca("delete", f"issuer/{id_}")
    assert (await send_request(ca, stranger)).certificate_status == ocsp.OCSPCertStatus.UNKNOWN


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_a_revocation_applies_to_all_issuers_with_the_same_name_and_key(pki, is_deleted):
    ca = ExternalCa()
    namesake, reissued, original = ExternalCa().bundle(b"a"), ca.bundle(b"b"), ca.bundle(b"c")
    for bundle in (namesake, reissued, original):
        (issuer,) = (await pki.post("issuers/import/bundle", pem_bundle=bundle))["imported_issuers"]
    await pki.post("roles/any", allow_any_name=True, key_type="ec", issuer_ref=issuer)
    data = await pki.issue()
    await pki.post("revoke", serial_number=data["serial_number"])
    if is_deleted:
        await pki("delete", f"issuer/{issuer}")
    for bundle, status in ((original, ocsp.OCSPCertStatus.REVOKED), (namesake, ocsp.OCSPCertStatus.GOOD)):
        response = await send_request(pki, build_request(certificate(data), certificate(bundle)))
        assert response.certificate_status == status


async def test_malformed_requests(ca):
    for path in ("ocsp/", "ocsp/x", "ocsp/AAAA"):
        response = await ca("read", path)
        assert response.status == 400
        assert ocsp.load_der_ocsp_response(response.body).response_status == MALFORMED


async def test_requests_that_are_too_long_or_have_a_negative_serial_number(ca):
    data = await ca.issue()
    leaf, root = certificate(data), certificate(data["issuing_ca"])
    body = build_request(leaf, root)
    number = leaf.serial_number.to_bytes(20, "big")
    negative = body.replace(number, bytes([number[0] | 0x80]) + number[1:])
    padded = next(
        text for size in range(1900, 2048) if len(text := build_request(leaf, root, nonce=b"x" * size)) == 2048
    )
    assert (await send_request(ca, padded)).response_status == SUCCESSFUL
    for broken in (negative, padded + b"more"):
        assert (await send_request(ca, broken, 400)).response_status == MALFORMED


async def test_a_serial_number_that_another_issuer_revoked_is_good(ca):
    data = await ca.issue()
    await ca.post("revoke", serial_number=data["serial_number"])
    other = certificate(await ca.root(common_name="Other"))
    key = x509.SubjectKeyIdentifier.from_public_key(other.public_key()).digest
    name = hashes.Hash(hashes.SHA1())
    name.update(other.subject.public_bytes())
    builder = ocsp.OCSPRequestBuilder().add_certificate_by_hash(
        name.finalize(), key, certificate(data).serial_number, hashes.SHA1()
    )
    ocsp_response = await send_request(ca, builder.build().public_bytes(Encoding.DER))
    assert ocsp_response.certificate_status == ocsp.OCSPCertStatus.GOOD


async def test_it_can_be_turned_off(ca):
    data = await ca.issue()
    body = build_request(certificate(data), certificate(data["issuing_ca"]))
    assert (await send_request(ca, body)).response_status == SUCCESSFUL
    await ca.post("config/crl", ocsp_disable=True)
    assert (await send_request(ca, body, 401)).response_status == UNAUTHORIZED
    await ca.post("config/crl", ocsp_disable=False)
    await ca("patch", "issuer/default", usage="issuing-certificates,read-only")
    assert (await send_request(ca, body, 401)).response_status == UNAUTHORIZED


async def test_a_hash_of_the_wrong_length_is_malformed(ca):
    data = await ca.issue()
    body = build_request(certificate(data), certificate(data["issuing_ca"]), hashes.SHA256())
    sha256, sha512 = (bytes.fromhex(f"60864801650304020{number}") for number in (1, 3))  # the object identifiers
    assert (await send_request(ca, body.replace(sha256, sha512), 400)).response_status == MALFORMED
