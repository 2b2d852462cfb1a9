import asyncio
import base64
import datetime

import pytest
from caveau.engines.pki.acme.renewal import certificate_id
from caveau.tests.engines.pki.acme.client import Client, b64, csr, new_key
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp


@pytest.fixture
async def issued(acme, prove):
    """A client, the key of its certificate, and the certificate."""
    client, key = await acme.account(), new_key()
    order = await client.order("a.example")
    await prove(client, order)
    response = await client.post(order.json["finalize"], {"csr": csr("a.example", key=key)})
    return client, key, x509.load_pem_x509_certificate((await client.post(response.json["certificate"])).body)


def _der(certificate) -> str:
    return b64(certificate.public_bytes(Encoding.DER))


async def test_by_the_account(acme, issued):
    client, _, certificate = issued
    url = client.directory["revokeCert"]
    other = await acme.account()
    assert (await other.post(url, {"certificate": _der(certificate)})).problem == "unauthorized"
    assert (await client.post(url, {"certificate": _der(certificate), "reason": 2})).problem == "badRevocationReason"
    of_version_6 = certificate.public_bytes(Encoding.DER).replace(b"\2\1\2", b"\2\1\5", 1)
    for bad in ("AAAA", b64(of_version_6)):
        assert (await client.post(url, {"certificate": bad})).problem == "malformed"
    assert (await client.post(url, {"certificate": _der(certificate), "reason": 4})).status == 200
    assert (await client.post(url, {"certificate": _der(certificate)})).problem == "alreadyRevoked"


async def test_the_reason_is_published(acme, issued):
    client, _, certificate = issued
    assert (
        await client.post(client.directory["revokeCert"], {"certificate": _der(certificate), "reason": 1})
    ).status == 200
    (entry,) = x509.load_der_x509_crl((await acme("read", "crl")).body)
    assert entry.serial_number == certificate.serial_number
    assert entry.extensions.get_extension_for_class(x509.CRLReason).value.reason == x509.ReasonFlags.key_compromise
    issuer = x509.load_der_x509_certificate((await acme("read", "ca")).body)
    ocsp_request = ocsp.OCSPRequestBuilder().add_certificate(certificate, issuer, hashes.SHA1()).build()
    path = f"ocsp/{base64.b64encode(ocsp_request.public_bytes(Encoding.DER)).decode()}"
    response = ocsp.load_der_ocsp_response((await acme("read", path)).body)
    assert response.revocation_reason == x509.ReasonFlags.key_compromise
    acme.clock.advance(400 * 86400)
    await acme("update", "tidy", tidy_revoked_certs=True)
    await asyncio.gather(*(task for task in asyncio.all_tasks() if task.get_name().startswith("tidy ")))
    assert not await acme.mount.view.list("revoked-by/")


async def test_with_the_key_of_the_certificate(acme, issued):
    client, key, certificate = issued
    holder = await Client(client.transport, client.directory_url, key=key).start()
    url = client.directory["revokeCert"]
    stranger = await acme.client()
    assert (await stranger.post(url, {"certificate": _der(certificate)})).problem == "unauthorized"
    assert (await holder.post(url, {"certificate": _der(certificate)})).status == 200


async def test_certificates_of_a_role_that_stores_none(acme, prove):
    await acme("update", "roles/web", allow_any_name=True, key_type="any", no_store=True)
    client = await acme.account(place="roles/web/")
    order = await client.order("a.example")
    await prove(client, order)
    response = await client.post(order.json["finalize"], {"csr": csr("a.example")})
    certificate = x509.load_pem_x509_certificate((await client.post(response.json["certificate"])).body)
    assert (await client.post(client.directory["revokeCert"], {"certificate": _der(certificate)})).status == 200


async def test_when_to_renew(issued):
    """RFC 9773, section 4."""
    client, _, certificate = issued
    url = f"{client.directory['renewalInfo']}/{certificate_id(certificate)}"
    response = await client.ask("GET", url)
    window = {name: datetime.datetime.fromisoformat(text) for name, text in response.json["suggestedWindow"].items()}
    assert certificate.not_valid_before_utc < window["start"] < window["end"] < certificate.not_valid_after_utc
    assert int(response.headers["Retry-After"]) > 0
    await client.post(client.directory["revokeCert"], {"certificate": _der(certificate)})
    end = datetime.datetime.fromisoformat((await client.ask("GET", url)).json["suggestedWindow"]["end"])
    assert end.timestamp() <= certificate.not_valid_before_utc.timestamp() + 3600  # now
    for bad, status in (("AAAA.AAAA", 404), (certificate_id(certificate)[4:], 404), ("x", 400), (".", 400)):
        assert (await client.ask("GET", f"{client.directory['renewalInfo']}/{bad}")).status == status


def test_rfc_9773_certificate_id():
    """The example of RFC 9773, section 4.1."""
    from caveau.engines.pki.acme.renewal import serial_from_certificate_id

    assert serial_from_certificate_id("aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE") == "87:65:43:21"
