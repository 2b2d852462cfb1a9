"""Clients log in with the same certificates after a migration from Vault or OpenBao."""

from base64 import b64encode

import pytest
from caveau.common.errors import InvalidRequest
from caveau.tests.support.adopting import adopt_mount
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from .adopted import renew
from .test_cert import CA, DER, HOUR, NOW, Identity

ENTRY = {"Name": "web", "Certificate": CA.pem, "DisplayName": "web", "AllowedCommonNames": ["web*"],
         "AllowedNames": None, "OcspEnabled": False, "token_policies": ["app"], "token_ttl": 60 * 10**9}  # fmt: skip


def certificate(name: str, *extensions: x509.ExtensionType) -> x509.Certificate:
    """Return a certificate issued by CA that has only the given extensions."""
    key = ec.generate_private_key(ec.SECP256R1()).public_key()
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(CA.name).public_key(key)
    builder = builder.serial_number(x509.random_serial_number()).not_valid_before(NOW).not_valid_after(NOW + HOUR)
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(CA.key, hashes.SHA256())


async def login(server, client):
    return (await server.call("update", "auth/cert/login", {}, token="", peer_certificates=(client.der,))).auth


async def test_certificates_log_in_unless_they_were_revoked(server):
    good, revoked = Identity("web", CA), Identity("web", CA)
    lists = {
        "crls/own": {"cdp": None, "serials": {str(revoked.certificate.serial_number): {}}},
        "crls/far": {"cdp": {"url": "http://127.0.0.1:1/", "valid_until": "2100-01-01T00:00:00Z"}, "serials": None},
    }
    staff = ENTRY | {"Name": "staff", "AllowedCommonNames": None, "AllowedOrganizations": ["acme"]}
    report = await adopt_mount(server, "cert", {"cert/web": ENTRY, "cert/staff": staff, **lists}, table="auth")
    assert not report.warnings
    server.clock.advance(NOW.timestamp() - server.clock.time())
    auth = await login(server, good)
    assert (auth["policies"], auth["lease_duration"]) == (("app", "default"), 60)
    for client in (revoked, Identity("other", CA)):
        with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
            await login(server, client)
    assert (await server.call("read", "auth/cert/crls/far")).data["cdp"] == {"url": "http://127.0.0.1:1/"}


@pytest.mark.parametrize("key_id", [b"id", b""])
async def test_only_the_certificate_of_the_login_renews_a_token(server, key_id):
    authority_key_id = x509.AuthorityKeyIdentifier(b"house", None, None)
    web = certificate("web", authority_key_id, *([x509.SubjectKeyIdentifier(key_id)] if key_id else []))
    other = certificate("web", authority_key_id, *([x509.SubjectKeyIdentifier(b"other")] if key_id else []))
    internal = {"subject_key_id": b64encode(key_id).decode(), "authority_key_id": b64encode(b"house").decode()}
    meta = {"cert_name": "web", "serial_number": str(web.serial_number)}
    await adopt_mount(server, "cert", {"cert/web": ENTRY}, table="auth")
    server.clock.advance(NOW.timestamp() + 60 - server.clock.time())
    request_fields = {"peer_certificates": (web.public_bytes(DER),)}
    assert (await renew(server, "cert", internal, meta, ["app"], **request_fields)).ttl == 60
    with pytest.raises(InvalidRequest, match="issued for a different certificate"):
        await renew(server, "cert", internal, meta, ["app"], peer_certificates=(other.public_bytes(DER),))


async def test_the_settings(server):
    config = {"disable_binding": True, "enable_identity_alias_metadata": False, "ocsp_cache_size": 0}
    await adopt_mount(server, "cert", {"config": config, "cert/web": ENTRY}, table="auth")
    data = (await server.call("read", "auth/cert/config")).data
    assert data == {
        "disable_binding": True, "enable_identity_alias_metadata": False, "ocsp_cache_size": 100,
        "enable_metadata_on_failures": False, "role_cache_size": 0,
    }  # fmt: skip
    assert await renew(server, "cert", {"subject_key_id": "", "authority_key_id": ""}, {"cert_name": "web"}, ["app"])
