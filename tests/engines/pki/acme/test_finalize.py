import base64
from ipaddress import ip_address
from types import SimpleNamespace

import pytest
from caveau.engines.pki.acme.finalize import _validated_csr_names
from caveau.engines.pki.csr_parser import parse_csr
from caveau.tests.engines.pki.acme.client import b64, csr, new_key
from caveau.tests.engines.pki.raw_der import tlv
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID


def _corrupted_csr(old: str, new: str) -> str:
    """Return a validly signed CSR in which the bytes ``old`` are replaced with ``new``, both given in hex."""
    key = new_key()
    text = csr("a.example", "b.example", key=key, extensions=(x509.InhibitAnyPolicy(1),))
    body = x509.load_der_x509_csr(base64.urlsafe_b64decode(text + "==")).tbs_certrequest_bytes
    body = body.replace(bytes.fromhex(old), bytes.fromhex(new), 1)
    signature = key.sign(body, ec.ECDSA(hashes.SHA256()))
    return b64(tlv(0x30, body + bytes.fromhex("300a06082a8648ce3d040302") + tlv(0x03, b"\0" + signature)))


async def fetch_chain(client, order):
    response = await client.post(order.json["certificate"])
    assert response.headers["Content-Type"] == "application/pem-certificate-chain"
    return x509.load_pem_x509_certificates(response.body)


async def test_from_an_order_to_a_certificate(acme, prove):
    client = await acme.account()
    order = await client.order("a.example", "*.b.example", notAfter="2025-06-20T00:00:00Z")
    assert (await client.post(order.json["finalize"], {"csr": csr("a.example", "*.b.example")})).status == 403
    await prove(client, order)
    response = await client.post(order.json["finalize"], {"csr": csr("A.example", "*.b.example")})
    assert (response.status, response.json["status"]) == (200, "valid")
    assert acme.system.clients == [["a.example", "*.b.example"]]
    chain = await fetch_chain(client, response)
    names = chain[0].extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["a.example", "*.b.example"]
    assert chain[0].not_valid_after_utc.isoformat() == "2025-06-20T00:00:00+00:00"
    chain[0].verify_directly_issued_by(chain[1])
    assert (
        await client.post(order.json["finalize"], {"csr": csr("a.example", "*.b.example")})
    ).problem == "orderNotReady"


@pytest.mark.advisory("CVE-2026-105818", "GHSA-x8fg-h69x-p28f")
async def test_csr_must_match_the_order(acme, prove):
    client = await acme.account()
    order = await client.order("a.example", "b.example")
    await prove(client, order)
    good = csr("a.example", "b.example")
    for bad in (
        csr("a.example"), csr("a.example", "b.example", "c.example"),
        csr("a.example", "b.example", common_name="c.example"),
        csr("a.example", "b.example", key=client.key), good[:-4] + "AAAA", good[:50], "", "=", 5,
        _corrupted_csr("2a8648ce3d030107", "2a8648ce3d030102"),  # a curve that is not supported
        _corrupted_csr("551d36", "551d11"),  # alternative names twice
    ):  # fmt: skip
        response = await client.post(order.json["finalize"], {"csr": bad})
        assert response.status == 400
        assert response.problem in ("badCSR", "malformed")
    response = await client.post(order.json["finalize"], {"csr": csr("b.example", common_name="a.example")})
    assert response.json["status"] == "valid"


@pytest.mark.advisory("CVE-2026-105818", "GHSA-x8fg-h69x-p28f")
@pytest.mark.parametrize("unproven", [x509.UniformResourceIdentifier("spiffe://admin"), x509.RFC822Name("a@a.example")])
async def test_a_request_with_another_type_of_name_is_rejected(acme, prove, unproven):
    client = await acme.account()
    order = await client.order("a.example")
    await prove(client, order)
    names = x509.SubjectAlternativeName([x509.DNSName("a.example"), unproven])
    response = await client.post(order.json["finalize"], {"csr": csr(extensions=(names,))})
    assert (response.status, response.problem) == (400, "badCSR")


@pytest.mark.parametrize("allowed", [False, True])
async def test_certificates_are_for_servers_unless_roles_decide(acme, prove, allowed):
    """The extensions in the CSR are ignored, because only the names were validated."""
    await acme("update", "roles/web", allow_any_name=True, key_type="any")
    await acme("update", "config/acme", allow_role_ext_key_usage=allowed)
    for place in ("", "roles/web/"):
        client = await acme.account(place=place)
        order = await client.order("a.example")
        await prove(client, order)
        request = csr(
            "a.example",
            extensions=(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING]), x509.BasicConstraints(True, None)),
        )
        leaf = (await fetch_chain(client, await client.post(order.json["finalize"], {"csr": request})))[0]
        usages = list(leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value)
        server, both = (
            [ExtendedKeyUsageOID.SERVER_AUTH],
            [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH],
        )
        assert usages == (both if allowed else server)
        constraints = [extension for extension in leaf.extensions if isinstance(extension.value, x509.BasicConstraints)]
        assert not any(extension.value.ca for extension in constraints)


async def test_how_long_certificates_last(acme, prove):
    """The role sets the lifetime, capped by the issuer's. Clients may request less."""
    await acme("update", "roles/short", allow_any_name=True, key_type="any", max_ttl="1h")
    await acme("update", "roles/unset", allow_any_name=True, key_type="any", max_ttl="1h", not_after_bound="")
    await acme("update", "root/generate/internal", common_name="Old", key_type="ec", ttl="30m", issuer_name="old")
    for place, requested, seconds in (
        ("", "", 32 * 86400), ("roles/short/", "", 3600), ("issuer/old/", "", 1800),
        ("roles/short/", "2025-06-15T15:16:40Z", 600), ("roles/short/", "2025-06-16T00:00:00Z", 0),
        ("roles/unset/", "2025-06-16T00:00:00Z", 0),
    ):  # fmt: skip
        client = await acme.account(place=place)
        order = await client.order("a.example", **({"notAfter": requested} if requested else {}))
        if not seconds:
            assert order.problem == "malformed"
            continue
        await prove(client, order)
        response = await client.post(order.json["finalize"], {"csr": csr("a.example")})
        end = (await fetch_chain(client, response))[0].not_valid_after_utc.timestamp()
        assert end == acme.clock.time() + seconds


async def test_the_settings_limit_how_long_certificates_last(acme, prove):
    assert (await acme("update", "config/acme", max_ttl="2h")).data["max_ttl"] == 7200
    client = await acme.account()
    for requested, seconds in (({}, 7200), ({"notAfter": "2025-06-15T15:16:40Z"}, 600)):
        order = await client.order("a.example", **requested)
        await prove(client, order)
        response = await client.post(order.json["finalize"], {"csr": csr("a.example")})
        end = (await fetch_chain(client, response))[0].not_valid_after_utc.timestamp()
        assert end == acme.clock.time() + seconds


async def test_role_can_reject_the_key_type(acme, prove):
    await acme("update", "roles/web", allow_any_name=True, key_type="rsa")
    client = await acme.account(place="roles/web/")
    order = await client.order("a.example")
    await prove(client, order)
    response = await client.post(order.json["finalize"], {"csr": csr("a.example")})
    assert response.problem == "badCSR"
    assert "rsa" in response.json["detail"]
    response = await client.post(order.json["finalize"], {"csr": csr("a.example", key=new_key("RS256"))})
    assert response.json["status"] == "valid"


async def test_a_name_that_only_resembles_a_validated_one_is_rejected(acme, prove):
    client, kelvin = await acme.account(), "\N{KELVIN SIGN}.example"
    assert (await client.order(kelvin)).problem == "rejectedIdentifier"
    order = await client.order("k.example")
    await prove(client, order)
    assert (
        await client.post(order.json["finalize"], {"csr": csr("k.example", common_name=kelvin)})
    ).problem == "badCSR"
    assert (await client.post(order.json["finalize"], {"csr": csr("k.example", common_name="K.example")})).status == 200


async def test_an_address_is_never_certified_as_a_dns_name(acme):
    client = await acme.account()
    for value in ("192.0.2.1", "192.0.2.0x1", "0xc0000201"):
        order = await client.post(client.directory["newOrder"], {"identifiers": [{"type": "dns", "value": value}]})
        assert order.problem == "rejectedIdentifier"
    request = parse_csr(base64.urlsafe_b64decode(csr("192.0.2.1") + "=="))
    names = _validated_csr_names(request, SimpleNamespace(identifiers=[{"type": "ip", "value": "192.0.2.1"}]))
    assert names.general_names == [x509.IPAddress(ip_address("192.0.2.1"))]
