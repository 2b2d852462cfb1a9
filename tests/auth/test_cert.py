"""TLS certificate logins: matching of entries, revocation, and token renewal."""

import asyncio
import contextlib
import datetime
import ssl
import subprocess
import tempfile
import threading
import time
from base64 import b64encode
from pathlib import Path
from types import SimpleNamespace

import asn1crypto.crl
import asn1crypto.x509
import pytest
from caveau.auth.cert import crls
from caveau.common.errors import InvalidRequest, PermissionDenied, RateLimited
from caveau.tests.server.harness import Server
from caveau.tests.storage.seals.fake_kms import serve_fixed_response, serve_json
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.problems import appears, clears
from cryptography import x509
from cryptography.hazmat import asn1
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509 import ocsp
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID, NameOID

MOUNT = "auth/cert/"
NOW = datetime.datetime.now(datetime.UTC)
HOUR = datetime.timedelta(hours=1)
PEM, DER = serialization.Encoding.PEM, serialization.Encoding.DER


class Identity:
    """A key and its certificate, signed by ``issuer`` or self-signed.

    ``name`` is the common name, or several separated by slashes. ``depth`` is the path length constraint of a CA.
    """

    def __init__(
        self, name, issuer=None, *, ca=False, depth=None, units=(), organization="", names=(), extensions=(),
        critical=(), hours=24, key=None, serial=None,
    ) -> None:  # fmt: skip
        self.key = key or ec.generate_private_key(ec.SECP256R1())
        attributes = [x509.NameAttribute(NameOID.COMMON_NAME, part) for part in name.split("/")]
        attributes += [x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, unit) for unit in units]
        if organization:
            attributes.append(x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization))
        self.name = x509.Name(attributes)
        signer = issuer or self
        builder = (
            x509.CertificateBuilder().subject_name(self.name).issuer_name(signer.name)
            .public_key(self.key.public_key()).serial_number(serial or x509.random_serial_number())
            .not_valid_before(NOW - 30 * HOUR).not_valid_after(NOW + hours * HOUR)
            .add_extension(x509.BasicConstraints(ca, depth), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(self.key.public_key()), critical=False)
        )  # fmt: skip
        if names:
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        for extension in extensions:
            builder = builder.add_extension(extension, critical=False)
        for extension in critical:
            builder = builder.add_extension(extension, critical=True)
        is_ed25519 = isinstance(signer.key, ed25519.Ed25519PrivateKey)
        self.certificate = builder.sign(signer.key, None if is_ed25519 else hashes.SHA256())
        self.pem = self.certificate.public_bytes(PEM).decode()
        self.der = self.certificate.public_bytes(DER)


CA, OTHER = Identity("house", ca=True), Identity("elsewhere", ca=True)
NOTE = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), b"\x0c\x05blue1")
WEB = Identity(
    "web", CA, units=("dev", "ops"), organization="acme", extensions=[NOTE],
    names=[x509.DNSName("web.house.example"), x509.RFC822Name("web@house.example"),
           x509.UniformResourceIdentifier("spiffe://house/web")],
)  # fmt: skip


@pytest.fixture
async def server():
    server = await Server().start()
    server.clock.advance(NOW.timestamp() - server.clock.time())
    await server.call("update", "sys/auth/cert", {"type": "cert"})
    await server.call("update", MOUNT + "certs/web", {"certificate": CA.pem, "policies": "p"})
    yield server
    await server.seal()


async def login(server, client=WEB, *intermediates, **data):
    """Log in with the certificate of ``client``, sent together with those of ``intermediates``."""
    chain = tuple(identity.der for identity in (client, *intermediates) if identity)
    return (await server.call("update", MOUNT + "login", data, token="", peer_certificates=chain)).auth


@pytest.mark.parametrize("text", [b64encode(CA.der).decode(), "\n".join(CA.pem.splitlines()[1:-1]) + "\n"])
async def test_a_certificate_without_the_lines_of_pem(server, text):
    await server.call("update", MOUNT + "certs/web", {"certificate": text})
    await login(server)


async def test_a_client_logs_in_with_its_certificate(server):
    auth = await login(server)
    assert auth["policies"] == ("default", "p")
    meta = auth["metadata"]
    assert (meta["cert_name"], meta["common_name"]) == ("web", "web")
    assert meta["serial_number"] == str(WEB.certificate.serial_number)
    assert (await login(server, Identity("web", CA)))["entity_id"] == auth["entity_id"]


@pytest.mark.advisory("GHSA-5v22-543h-wg96")
async def test_a_quota_for_an_entry_counts_logins_that_do_not_name_it(server):
    await server.call("update", MOUNT + "certs/other", {"certificate": OTHER.pem})
    await server.call("update", "sys/quotas/rate-limit/q", {"path": MOUNT, "role": "web", "rate": 1, "interval": 60})
    await login(server, Identity("web", OTHER))
    await login(server)
    for data in ({}, {"name": "web"}):
        with pytest.raises(RateLimited):
            await login(server, **data)


@pytest.mark.parametrize(("client", "problem"), [
    (None, "no client certificate found"),
    (Identity("web", OTHER), "invalid certificate or no client certificate supplied"),
    (Identity("web", CA, hours=-1), "invalid certificate or no client certificate supplied"),
    (Identity("web", CA, extensions=[x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])]),
     "invalid certificate or no client certificate supplied"),
    (Identity("web", Identity("house")), "invalid certificate or no client certificate supplied"),
    (Identity("web", Identity("web", CA)), "invalid certificate or no client certificate supplied"),
    *((Identity("web", CA, extensions=[x509.UnrecognizedExtension(oid, bytes.fromhex(value))]),
       "invalid certificate or no client certificate supplied")
      for oid, value in ((ExtensionOID.SUBJECT_ALTERNATIVE_NAME, "3004a3020500"), (ExtensionOID.KEY_USAGE, "3000"),
                         (ExtensionOID.TLS_FEATURE, "3000"))),
])  # fmt: skip
async def test_untrusted_certificates_are_rejected(server, client, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await login(server, client)


@pytest.mark.parametrize("signs", [True, False])
async def test_an_issuer_needs_the_cert_sign_key_usage(server, signs):
    usage = x509.KeyUsage(False, False, False, False, False, signs, True, False, False)
    intermediate = Identity("below", CA, ca=True, extensions=[usage])
    with contextlib.nullcontext() if signs else pytest.raises(InvalidRequest, match="invalid certificate"):
        await login(server, Identity("web", intermediate), intermediate)


@pytest.mark.parametrize("key", [None, ed25519.Ed25519PrivateKey.generate()])
async def test_a_ca_for_servers_signs_no_certificates_of_clients(server, key):
    for purpose, allowed in ((ExtendedKeyUsageOID.CLIENT_AUTH, True), (ExtendedKeyUsageOID.SERVER_AUTH, False)):
        intermediate = Identity("below", CA, ca=True, extensions=[x509.ExtendedKeyUsage([purpose])], key=key)
        with contextlib.nullcontext() if allowed else pytest.raises(InvalidRequest, match="invalid certificate"):
            await login(server, Identity("web", intermediate), intermediate)


@pytest.mark.parametrize(("limit", "allowed", "refused"), [
    (x509.DNSName("house.example"), x509.DNSName("web.house.example"), x509.DNSName("web.example")),
    (x509.DNSName(".house.example"), x509.DNSName("web.house.example"), x509.DNSName("house.example")),
    (x509.RFC822Name("house.example"), x509.RFC822Name("web@house.example"), x509.RFC822Name("web@example")),
])  # fmt: skip
async def test_a_ca_signs_only_names_that_its_constraints_allow(server, limit, allowed, refused):
    house = Identity("house", ca=True, extensions=[x509.NameConstraints([limit], None)])
    await server.call("update", MOUNT + "certs/web", {"certificate": house.pem})
    intermediate = Identity("below", house, ca=True)
    await login(server, Identity("web", intermediate, names=[allowed]), intermediate)
    with pytest.raises(InvalidRequest, match="invalid certificate"):
        await login(server, Identity("web", intermediate, names=[allowed, refused]), intermediate)


async def test_of_several_common_names_only_the_last_counts(server):
    """A client that may log in as "web" must not be able to become "boss"."""
    await server.call("update", MOUNT + "certs/web", {"allowed_common_names": "web"})
    assert (await login(server, Identity("boss/web", CA)))["metadata"]["common_name"] == "web"
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server, Identity("web/boss", CA))


@pytest.mark.parametrize(("values", "allowed"), [
    ({"allowed_names": "web"}, True),
    ({"allowed_names": "web.house.example"}, True),
    ({"allowed_names": "other"}, False),
    ({"allowed_common_names": "w*"}, True),
    ({"allowed_common_names": "x*"}, False),
    ({"allowed_dns_sans": "*.house.example"}, True),
    ({"allowed_dns_sans": "house.example"}, False),
    ({"allowed_email_sans": "*@house.example"}, True),
    ({"allowed_uri_sans": "spiffe://house/*"}, True),
    ({"allowed_uri_sans": "spiffe://other/*"}, False),
    ({"allowed_organizational_units": "ops"}, True),
    ({"allowed_organizational_units": "sales"}, False),
    ({"allowed_organizations": ["other", "ac*"]}, True),
    ({"allowed_organizations": "ops"}, False),
    ({"allowed_organizations": ""}, True),
    ({"required_extensions": "1.2.3.4:blue*"}, True),
    ({"required_extensions": "1.2.3.4:red*"}, False),
    ({"required_extensions": "hex:1.2.3.4:0C05626C756531"}, True),
    ({"required_extensions": "hex:1.2.3.4:0C05626C*"}, True),
    ({"required_extensions": "hex:1.2.3.4:0C04*"}, False),
    ({"required_extensions": "1.2.3.4:blue1,1.2.3.5:x"}, False),
])  # fmt: skip
async def test_entry_constraints(server, values, allowed):
    await server.call("update", MOUNT + "certs/web", values)
    if allowed:
        await login(server)
        return
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server)


@pytest.mark.parametrize("value", [",", " ", [""]])
async def test_a_constraint_with_only_empty_items_is_rejected(server, value):
    """For example, ``allowed_common_names="$FIRST,$SECOND"`` with unset variables would allow every client."""
    with pytest.raises(InvalidRequest, match="only empty items"):
        await server.call("update", MOUNT + "certs/web", {"allowed_common_names": value})


async def test_the_legacy_lease_parameter_sets_the_ttl(server):
    await server.call("update", MOUNT + "certs/web", {"lease": 60})
    assert (await login(server))["lease_duration"] == 60


async def test_intermediate_cas_that_the_client_sends(server):
    intermediate, last = Identity("between", CA, ca=True), Identity("last", CA)
    client = Identity("x", intermediate)
    with pytest.raises(InvalidRequest, match="invalid certificate"):
        await login(server, client)
    token = (await login(server, client, intermediate))["client_token"]
    await server.call(
        "update", "auth/token/renew-self", {}, token=token, peer_certificates=(client.der, intermediate.der)
    )
    for not_a_ca in (last, Identity("between", OTHER, ca=True)):
        with pytest.raises(InvalidRequest, match="invalid certificate"):
            await login(server, Identity("x", not_a_ca), not_a_ca)
    await server.call("update", MOUNT + "crls/house", {"crl": revocation_list(intermediate).public_bytes(PEM).decode()})
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server, client, intermediate)


def with_ed25519(name, issuer=None, **more):
    return Identity(name, issuer, key=ed25519.Ed25519PrivateKey.generate(), **more)


async def test_intermediate_cas_with_ed25519(server):
    house = with_ed25519("house", ca=True, depth=2)
    await server.call("update", MOUNT + "certs/web", {"certificate": house.pem})
    intermediate = Identity("between", house, ca=True)
    last = with_ed25519("last", intermediate, ca=True, depth=0)
    client = Identity("web", last)
    await login(server, client, intermediate, last)
    await login(server, client, last, OTHER, intermediate)
    too_deep = Identity("deeper", last, ca=True)
    unknown = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), b"")
    for wrong in (
        [client, last], [client, intermediate], [client], [Identity("web", too_deep), too_deep, last, intermediate],
        *([Identity("web", identity), identity] for identity in (
            Identity("old", house, ca=True, hours=-1), Identity("client", house),
            Identity("between", with_ed25519("house", ca=True), ca=True),
            Identity("odd", house, ca=True, critical=[unknown]),
        )),
    ):  # fmt: skip
        with pytest.raises(InvalidRequest, match="invalid certificate"):
            await login(server, *wrong)


async def test_ed25519(server):
    await login(server, with_ed25519("web", CA))
    house = with_ed25519("house", ca=True)
    await server.call("update", MOUNT + "certs/web", {"certificate": house.pem})
    await login(server, with_ed25519("web", house))
    await login(server, Identity("web", house))
    for_servers = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
    impostor = with_ed25519("house", ca=True)
    for wrong in (
        with_ed25519("web", impostor), with_ed25519("web", house, hours=-1),
        with_ed25519("web", house, extensions=[for_servers]), with_ed25519("web"),
    ):  # fmt: skip
        with pytest.raises(InvalidRequest, match="invalid certificate"):
            await login(server, wrong)
    unreadable = x509.UnrecognizedExtension(ExtensionOID.NAME_CONSTRAINTS, b"")
    odd = Identity("odd", ca=True, extensions=[unreadable])
    await server.call("update", MOUNT + "certs/odd", {"certificate": odd.pem})
    client = with_ed25519("web", house)
    await login(server, client)
    await server.call("update", MOUNT + "certs/web", {"certificate": client.pem})
    await login(server, client)
    for other in (house, with_ed25519("web", client)):
        with pytest.raises(InvalidRequest, match="invalid certificate"):
            await login(server, other)


def with_version(number, client, issuer):
    """Return a copy of the certificate of ``client`` with another X.509 version and no extensions."""
    certificate = asn1crypto.x509.Certificate.load(client.der)
    certificate["tbs_certificate"]["version"] = number
    del certificate["tbs_certificate"]["extensions"]
    signed = certificate["tbs_certificate"].dump(force=True)
    certificate["signature_value"] = issuer.key.sign(signed, ec.ECDSA(hashes.SHA256()))
    return SimpleNamespace(der=certificate.dump(force=True))


async def test_certificates_of_version_1(server):
    """``openssl x509 -req`` creates them unless extensions are requested."""
    assert (await login(server, with_version("v1", WEB, CA)))["metadata"]["common_name"] == "web"
    for wrong in (
        with_version("v1", WEB, OTHER),
        with_version("v2", WEB, CA),
        with_version("v1", Identity("web", CA, hours=-1), CA),
    ):
        with pytest.raises(InvalidRequest, match="invalid certificate"):
            await login(server, wrong)
    unknown = ssl.DER_cert_to_PEM_cert(with_version("v2", CA, CA).der)
    with pytest.raises(InvalidRequest, match="failed to parse certificate"):
        await server.call("update", MOUNT + "certs/web", {"certificate": unknown})


async def test_one_of_several_entries(server):
    """An entry can hold a leaf certificate or an intermediate CA as well as a root CA."""
    intermediate = Identity("between", OTHER, ca=True)
    await server.call("update", MOUNT + "certs/one", {"certificate": WEB.pem, "policies": "q", "display_name": "shown"})
    await server.call("update", MOUNT + "certs/two", {"certificate": intermediate.pem + OTHER.pem, "policies": "r"})
    assert (await login(server))["token_policies"] == ("default", "q")
    assert (await login(server, name="web"))["token_policies"] == ("default", "p")
    assert (await login(server, Identity("x", intermediate)))["token_policies"] == ("default", "r")
    with pytest.raises(InvalidRequest, match="invalid certificate"):
        await login(server, name="none")


async def test_an_entry_for_the_certificate_itself_comes_before_those_for_its_ca(server):
    await server.call("update", MOUNT + "certs/wobbly", {"certificate": WEB.pem, "policies": "fewer"})
    assert (await login(server))["token_policies"] == ("default", "fewer")
    assert (await login(server, Identity("web", CA)))["token_policies"] == ("default", "p")


async def test_an_entry_with_a_full_chain_trusts_only_its_leaf(server):
    """Many tools write such a chain to ``fullchain.pem``."""
    await server.call("update", MOUNT + "certs/web", {"certificate": WEB.pem + CA.pem})
    await login(server)
    with pytest.raises(InvalidRequest, match="invalid certificate"):
        await login(server, Identity("other", CA))


@pytest.mark.advisory("HCSEC-2024-05", "CVE-2024-2048")
async def test_a_trusted_leaf_is_not_recognized_by_its_serial_number_and_key_identifier(server):
    key_identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(CA.key.public_key())
    trusted = Identity("web", CA, extensions=[key_identifier])
    await server.call("update", MOUNT + "certs/web", {"certificate": trusted.pem})
    await login(server, trusted)
    forged = Identity(
        "web", Identity("house", ca=True), extensions=[key_identifier], serial=trusted.certificate.serial_number
    )
    with pytest.raises(InvalidRequest, match="invalid certificate"):
        await login(server, forged)


@pytest.mark.advisory("HCSEC-2025-18", "CVE-2025-6037")
async def test_the_key_of_a_trusted_leaf_does_not_log_in_under_another_name(server):
    await server.call("update", MOUNT + "certs/web", {"certificate": WEB.pem})
    await login(server)
    same_key = Identity("admin", Identity("house", ca=True), key=WEB.key, serial=WEB.certificate.serial_number)
    for sent in ([same_key], [Identity("admin", WEB)], [Identity("admin", WEB), WEB]):
        with pytest.raises(InvalidRequest, match="invalid certificate"):
            await login(server, *sent)


async def test_metadata_from_extensions(server):
    """Only string values are included in the metadata."""
    await server.call("update", MOUNT + "certs/web", {"allowed_metadata_extensions": "1.2.3.4,2.5.29.14"})
    metadata = (await login(server))["metadata"]
    assert (metadata["1-2-3-4"], metadata["2-5-29-14"]) == ("blue1", "")


@pytest.mark.parametrize("size", [5, 127, 128, 300])
async def test_long_extensions(server, size):
    text = "a" * size
    value = asn1.encode_der(asn1.IA5String(text))
    client = Identity("web", CA, extensions=[x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), value)])
    entry = {"required_extensions": f"1.2.3.4:{text}", "allowed_metadata_extensions": "1.2.3.4"}
    await server.call("update", MOUNT + "certs/web", entry)
    assert (await login(server, client))["metadata"]["1-2-3-4"] == text


async def test_addresses(server):
    await server.call("update", MOUNT + "certs/web", {"token_bound_cidrs": "10.0.0.0/8"})
    with pytest.raises(PermissionDenied):
        await login(server)


def revocation_list(*identities, hours=24) -> x509.CertificateRevocationList:
    builder = x509.CertificateRevocationListBuilder().issuer_name(CA.name).last_update(NOW - HOUR)
    for identity in identities:
        revoked = x509.RevokedCertificateBuilder().serial_number(identity.certificate.serial_number)
        builder = builder.add_revoked_certificate(revoked.revocation_date(NOW - HOUR).build())
    return builder.next_update(NOW + hours * HOUR).sign(CA.key, hashes.SHA256())


async def test_a_revoked_certificate(server):
    await server.call("update", MOUNT + "crls/house", {"crl": revocation_list(WEB).public_bytes(PEM).decode()})
    assert (await server.call("read", MOUNT + "crls/house")).data == {
        "serials": {str(WEB.certificate.serial_number): {}}
    }
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server)
    await login(server, Identity("web", CA))
    await server.call("delete", MOUNT + "crls/house")
    await login(server)
    for values, problem in (({}, "one of 'crl' or 'url'"), ({"crl": "x"}, "failed to parse CRL"),
                            ({"url": f"http://{REFUSING_ADDRESS}/"}, "cannot be fetched")):  # fmt: skip
        with pytest.raises(InvalidRequest, match=problem):
            await server.call("update", MOUNT + "crls/house", values)


async def test_several_revocation_lists_in_a_file(server):
    lists = "".join(revocation_list(identity).public_bytes(PEM).decode() for identity in (OTHER, WEB))
    await server.call("update", MOUNT + "crls/all", {"crl": lists})
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server)


async def test_a_revoked_intermediate_ca(server):
    intermediate = Identity("between", CA, ca=True)
    await server.call("update", MOUNT + "certs/web", {"certificate": intermediate.pem + CA.pem})
    await login(server, Identity("x", intermediate))
    await server.call("update", MOUNT + "crls/house", {"crl": revocation_list(intermediate).public_bytes(PEM).decode()})
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server, Identity("x", intermediate))


def http_response(body: bytes, kind="application/pkix-crl") -> bytes:
    head = f"HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    return head.encode() + body


@pytest.fixture(scope="module")
def revocation_urls():
    """The URLs of a CRL and of two OCSP responders: one reports WEB as good, the other as revoked."""
    responses = []
    for status in (ocsp.OCSPCertStatus.GOOD, ocsp.OCSPCertStatus.REVOKED):
        revoked = status is ocsp.OCSPCertStatus.REVOKED
        builder = ocsp.OCSPResponseBuilder().add_response(
            WEB.certificate, CA.certificate, hashes.SHA1(), status, NOW - HOUR, NOW + HOUR,
            NOW - HOUR if revoked else None, None,
        )  # fmt: skip
        response = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, CA.certificate).sign(CA.key, hashes.SHA256())
        responses.append(http_response(response.public_bytes(DER), "application/ocsp-response"))
    with (
        serve_fixed_response(http_response(revocation_list(WEB).public_bytes(DER))) as crl,
        serve_fixed_response(responses[0]) as good,
        serve_fixed_response(responses[1]) as bad,
    ):
        yield f"http://{crl}/", f"http://{good}/", f"http://{bad}/"


async def test_a_crl_is_fetched_from_its_url(server, revocation_urls):
    await server.call("update", MOUNT + "crls/house", {"url": revocation_urls[0]})
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server)


@pytest.fixture
def crl_without_next_update():
    """The URL of a CRL without a nextUpdate field, and the list of the identities that it revokes."""
    revoked = []

    def handle(request, body):
        crl = asn1crypto.crl.CertificateList.load(revocation_list(*revoked).public_bytes(DER))
        del crl["tbs_cert_list"]["next_update"]
        return crl.dump(force=True)

    with serve_json(handle) as address:
        yield f"http://{address}/", revoked


async def test_a_crl_without_next_update_is_refetched(server, crl_without_next_update):
    url, revoked = crl_without_next_update
    await server.call("update", MOUNT + "crls/house", {"url": url})
    await login(server)
    revoked.append(WEB)
    server.clock.advance(61)
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server)


@pytest.fixture
def crl_responses():
    """A URL that contains a secret, and a list whose last item it serves."""
    responses = [revocation_list(hours=1).public_bytes(DER)]
    with serve_json(lambda request, body: responses[-1]) as address:
        yield f"http://{address}/?key=hunter2", responses


async def test_a_crl_that_cannot_be_refreshed_is_reported(server, crl_responses):
    url, responses = crl_responses
    await server.call("update", MOUNT + "crls/house", {"url": url})
    responses.append(b"under maintenance")
    server.clock.advance(2 * 3600)
    await login(server)
    assert "hunter2" not in (await appears(server.core, "login_data", "crls/house")).cause
    responses.pop()
    server.clock.advance(600)
    await login(server)
    await clears(server.core, "login_data")


async def test_an_uploaded_crl_is_refreshed_from_its_url(server, crl_without_next_update):
    url, revoked = crl_without_next_update
    revoked.append(WEB)
    await server.call(
        "update", MOUNT + "crls/house", {"url": url, "crl": revocation_list(hours=2).public_bytes(PEM).decode()}
    )
    await login(server)
    server.clock.advance(3 * 3600)
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server)


async def test_parsing_a_crl_does_not_block_the_event_loop(server, revocation_urls, monkeypatch):
    loop, others, parse = asyncio.get_running_loop(), threading.Event(), crls._parse_crl

    def parsed(raw, url):
        others.clear()
        loop.call_soon_threadsafe(others.set)
        assert others.wait(60)
        return parse(raw, url)

    monkeypatch.setattr(crls, "_parse_crl", parsed)
    await server.call("update", MOUNT + "crls/house", {"url": revocation_urls[0]})
    await server.call("update", MOUNT + "crls/house", {"crl": revocation_list(WEB).public_bytes(PEM).decode()})


async def test_a_certificate_on_a_refreshed_crl_stays_rejected(server, revocation_urls, monkeypatch):
    """This applies both during and after the login that fetched the CRL."""
    with monkeypatch.context() as patched:
        patched.setattr(crls, "_parse_crl", lambda raw, url: crls.Crl(frozenset(), url, 1.0))
        await server.call("update", MOUNT + "crls/house", {"url": revocation_urls[0]})
    for result in await asyncio.gather(login(server), login(server), return_exceptions=True):
        assert "no chain matching all constraints" in str(result)
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login(server)


async def test_an_unreachable_crl_delays_at_most_one_login(server, hanging, monkeypatch):
    monkeypatch.setattr(crls, "_REFRESH_WAIT_SECONDS", 0.01)
    with monkeypatch.context() as patched:
        patched.setattr(crls.Crls, "_fetch", lambda self, url: asyncio.sleep(0, crls.Crl(frozenset(), url, 1.0)))
        await server.call("update", MOUNT + "crls/house", {"url": hanging})
    async with asyncio.timeout(12):  # an attempt to fetch it takes 15 seconds
        for _ in range(3):
            await login(server)


async def test_ocsp(server, revocation_urls):
    _, good, bad = revocation_urls
    entry = {"certificate": CA.pem, "ocsp_enabled": True}
    await server.call("update", MOUNT + "certs/web", entry | {"ocsp_servers_override": good})
    await login(server)
    server.clock.advance(1)
    await server.call("update", MOUNT + "certs/web", {"ocsp_servers_override": f"http://{REFUSING_ADDRESS}/"})
    await login(server)  # the cached response is still valid
    with pytest.raises(InvalidRequest, match="no OCSP server returned"):
        await login(server, Identity("new", CA))
    await server.call("update", MOUNT + "certs/web", {"ocsp_fail_open": True})
    await login(server, Identity("new", CA))
    await server.call("update", MOUNT + "certs/web", {"ocsp_fail_open": False, "ocsp_servers_override": good})
    for age, fresh in (("1h", False), ("90m", True)):
        await server.call("update", MOUNT + "certs/web", {"ocsp_this_update_max_age": age})
        with contextlib.nullcontext() if fresh else pytest.raises(InvalidRequest, match="no OCSP server returned"):
            await login(server)
    server.clock.advance(7200)
    with pytest.raises(InvalidRequest, match="no OCSP server returned"):  # the response has expired
        await login(server)
    for urls in ([good, bad], [good]):  # A revocation does not expire, not even in the cache.
        await server.call("update", MOUNT + "certs/web", {"ocsp_fail_open": True, "ocsp_servers_override": urls})
        with pytest.raises(InvalidRequest, match="the certificate was revoked"):
            await login(server)


async def test_ocsp_for_the_only_certificate_of_an_entry(server, revocation_urls):
    """The chain then contains no CA, but an OCSP request needs the issuer's name."""
    _, good, _ = revocation_urls
    entry = {"certificate": WEB.pem, "ocsp_enabled": True, "ocsp_servers_override": f"http://{REFUSING_ADDRESS}/"}
    await server.call("update", MOUNT + "certs/web", entry)
    with pytest.raises(InvalidRequest, match="add it to ocsp_ca_certificates"):
        await login(server)
    await server.call("update", MOUNT + "certs/web", {"ocsp_ca_certificates": CA.pem})
    with pytest.raises(InvalidRequest, match="no OCSP server returned"):
        await login(server)
    await server.call("update", MOUNT + "certs/web", {"ocsp_servers_override": good})
    await login(server)
    await server.call("update", MOUNT + "certs/web", {"ocsp_ca_certificates": "", "ocsp_fail_open": True})
    await login(server)
    await server.call("update", MOUNT + "certs/web", {"certificate": WEB.pem + CA.pem, "ocsp_fail_open": False})
    await login(server)
    alone = Identity("alone")  # self-signed
    await server.call("update", MOUNT + "certs/web", {"certificate": alone.pem, "ocsp_fail_open": False})
    await login(server, alone)


@pytest.fixture
def mutable_ocsp():
    """An OCSP responder that omits nextUpdate, and a one-element list with the status that it reports for WEB."""
    current = [ocsp.OCSPCertStatus.GOOD]

    def handle(request, body):
        revoked = NOW - HOUR if current[0] is ocsp.OCSPCertStatus.REVOKED else None
        builder = ocsp.OCSPResponseBuilder().add_response(
            WEB.certificate, CA.certificate, hashes.SHA1(), current[0], NOW - HOUR, None, revoked, None
        )
        builder = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, CA.certificate)
        return builder.sign(CA.key, hashes.SHA256()).public_bytes(DER)

    with serve_json(handle) as address:
        yield f"http://{address}/", current


async def test_an_ocsp_response_without_next_update_is_not_cached(server, mutable_ocsp):
    url, current = mutable_ocsp
    entry = {"certificate": CA.pem, "ocsp_enabled": True, "ocsp_servers_override": url}
    await server.call("update", MOUNT + "certs/web", entry)
    await login(server)
    current[0] = ocsp.OCSPCertStatus.REVOKED
    with pytest.raises(InvalidRequest, match="the certificate was revoked"):
        await login(server)
    current[0] = ocsp.OCSPCertStatus.GOOD  # it was on hold
    await login(server)


EDWARDS = Identity("house", ca=True, key=ed25519.Ed25519PrivateKey.generate())
CLIENT = Identity("web", EDWARDS)


@pytest.fixture
def ed25519_ocsp():
    """An OCSP server of a CA with an Ed25519 key."""
    builder = ocsp.OCSPResponseBuilder().add_response(
        CLIENT.certificate, EDWARDS.certificate, hashes.SHA1(), ocsp.OCSPCertStatus.GOOD, NOW - HOUR, NOW + HOUR, None,
        None,
    )  # fmt: skip
    response = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, EDWARDS.certificate).sign(EDWARDS.key, None)
    with serve_fixed_response(http_response(response.public_bytes(DER), "application/ocsp-response")) as address:
        yield f"http://{address}/"


async def test_ocsp_with_an_ed25519_key(server, ed25519_ocsp):
    entry = {"certificate": EDWARDS.pem, "ocsp_enabled": True, "ocsp_servers_override": ed25519_ocsp}
    await server.call("update", MOUNT + "certs/web", entry)
    await login(server, CLIENT)


OCSP_SIGNING = ExtendedKeyUsageOID.OCSP_SIGNING


@pytest.fixture(params=[(OCSP_SIGNING, 24), (ExtendedKeyUsageOID.SERVER_AUTH, 24), (OCSP_SIGNING, -2)])
def delegated_ocsp(request):
    """An OCSP responder with a delegated signing certificate. Yields its URL and whether that signer is authorized."""
    purpose, hours = request.param
    signer = Identity("ocsp", CA, extensions=[x509.ExtendedKeyUsage([purpose])], hours=hours)
    builder = ocsp.OCSPResponseBuilder().add_response(
        WEB.certificate, CA.certificate, hashes.SHA1(), ocsp.OCSPCertStatus.GOOD, NOW - HOUR, NOW + HOUR, None, None
    )
    builder = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, signer.certificate)
    response = builder.certificates([OTHER.certificate, signer.certificate]).sign(signer.key, hashes.SHA256())
    with serve_fixed_response(http_response(response.public_bytes(DER), "application/ocsp-response")) as address:
        yield f"http://{address}/", purpose == OCSP_SIGNING and hours > 0


async def test_a_ca_can_delegate_ocsp_signing(server, delegated_ocsp):
    address, is_authorized = delegated_ocsp
    entry = {"certificate": CA.pem, "ocsp_enabled": True, "ocsp_servers_override": address}
    await server.call("update", MOUNT + "certs/web", entry)
    if is_authorized:
        await login(server)
    else:
        with pytest.raises(InvalidRequest, match="no OCSP server returned"):
            await login(server)


SECOND = Identity("web", CA)


@pytest.fixture
def foreign_ocsp():
    """An OCSP responder of another CA that reports two certificates as good in one response."""
    with serve_fixed_response(
        http_response(multi_certificate_ocsp_response(OTHER, SECOND, WEB), "application/ocsp-response")
    ) as address:
        yield f"http://{address}/"


async def test_an_ocsp_response_is_accepted_only_if_its_signer_is_trusted(server, foreign_ocsp):
    server.clock.advance(time.time() - server.clock.time())  # openssl dates its response with the real time
    entry = {"certificate": CA.pem, "ocsp_enabled": True, "ocsp_servers_override": foreign_ocsp}
    await server.call(
        "update", MOUNT + "certs/web", entry | {"ocsp_ca_certificates": b64encode(OTHER.pem.encode()).decode()}
    )
    await login(server)
    await login(server, SECOND)
    with pytest.raises(InvalidRequest, match="no OCSP server returned"):
        await login(server, Identity("web", CA))
    await server.call("update", MOUNT + "certs/web", {"ocsp_ca_certificates": ""})
    with pytest.raises(InvalidRequest, match="no OCSP server returned"):
        await login(server)


def multi_certificate_ocsp_response(signer, *identities) -> bytes:
    """Return an OCSP response that reports all ``identities`` as good.

    It runs ``openssl ocsp`` because the cryptography library can build responses for only one certificate.
    """
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory)
        key = signer.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        (path / "signer.pem").write_bytes(key + signer.pem.encode())
        (path / "ca.pem").write_text(CA.pem)
        serials = [identity.certificate.serial_number for identity in identities]
        (path / "index.txt").write_text(
            "".join(f"V\t491231235959Z\t\t{serial:X}\tunknown\t/CN={serial}\n" for serial in serials)
        )
        serial_arguments = [part for serial in serials for part in ("-serial", str(serial))]
        subprocess.run(
            [
                "openssl",
                "ocsp",
                "-index",
                "index.txt",
                "-CA",
                "ca.pem",
                "-issuer",
                "ca.pem",
                *serial_arguments,
                "-ndays",
                "1",
                "-rsigner",
                "signer.pem",
                "-respout",
                "answer",
                "-no_nonce",
            ],
            cwd=directory,
            check=True,
            capture_output=True,
        )
        return (path / "answer").read_bytes()


@pytest.mark.advisory("HCSEC-2024-07", "CVE-2024-2660")
async def test_ocsp_reports_revoked(server, revocation_urls):
    await server.call("update", MOUNT + "certs/web", {
        "ocsp_enabled": True, "ocsp_servers_override": list(revocation_urls[1:]), "ocsp_query_all_servers": True,
    })  # fmt: skip
    with pytest.raises(InvalidRequest, match="the certificate was revoked"):
        await login(server)


@pytest.fixture(params=["other serial number", "foreign signer", "signed by the client"])
def forged_ocsp(request):
    """The URL of an OCSP server whose response has the status "good", but proves nothing about WEB."""
    subject = Identity("web", CA) if request.param == "other serial number" else WEB
    signer = {"other serial number": CA, "foreign signer": OTHER, "signed by the client": WEB}[request.param]
    builder = ocsp.OCSPResponseBuilder().add_response(
        subject.certificate, CA.certificate, hashes.SHA1(), ocsp.OCSPCertStatus.GOOD, NOW - HOUR, NOW + HOUR, None, None
    )
    builder = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, signer.certificate)
    response = builder.certificates([signer.certificate]).sign(signer.key, hashes.SHA256())
    with serve_fixed_response(http_response(response.public_bytes(DER), "application/ocsp-response")) as address:
        yield f"http://{address}/"


@pytest.mark.advisory("HCSEC-2024-07", "CVE-2024-2660")
async def test_a_forged_ocsp_response_is_rejected(server, forged_ocsp):
    await server.call("update", MOUNT + "certs/web", {"ocsp_enabled": True, "ocsp_servers_override": forged_ocsp})
    with pytest.raises(InvalidRequest, match="no OCSP server returned"):
        await login(server)


@pytest.mark.advisory("CVE-2026-39388")
async def test_a_token_is_renewed_with_the_certificate_it_was_issued_for(server):
    async def renew(token, client):
        data = {"token": token, "peer_certificates": (client.der,) if client else ()}
        return await server.call("update", "auth/token/renew-self", {}, **data)

    token = (await login(server))["client_token"]
    await renew(token, WEB)
    for client, problem in (
        (None, "no client certificate"),
        (Identity("web", CA), "issued for a different certificate"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await renew(token, client)
    await server.call("update", MOUNT + "config", {"disable_binding": True})
    await server.call("update", MOUNT + "config", {"enable_identity_alias_metadata": True})  # the other setting stays
    await renew(token, None)
    await server.call("delete", MOUNT + "certs/web")
    with pytest.raises(InvalidRequest, match="certificate role of this token has been deleted"):
        await renew(token, WEB)


async def test_an_intermediate_with_an_unknown_curve_is_not_trusted(server):
    intermediate = Identity("branch", CA, ca=True)
    p256 = bytes.fromhex("2a8648ce3d030107")  # the object identifier
    intermediate.der = intermediate.der.replace(p256, p256[:-1] + b"\x7f")
    with pytest.raises(InvalidRequest, match="invalid certificate"):
        await login(server, Identity("web", intermediate), intermediate)
