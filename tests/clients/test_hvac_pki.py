"""hvac against the PKI secrets engine, covering every method from root CA generation to leaf certificates."""

from typing import Any

import hvac
import pytest
from cryptography import x509
from hvac.exceptions import InvalidRequest


def load_certificate(text: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(text.encode())


@pytest.fixture
def pki(root: hvac.Client, name: str) -> Any:
    """hvac's PKI API, with a root CA mounted at ``NAME-root`` and an intermediate CA signed by it at ``NAME``."""
    for path in (f"{name}-root", name):
        root.sys.enable_secrets_engine("pki", path=path, config={"max_lease_ttl": "87600h"})
    api, root_mount = root.secrets.pki, f"{name}-root"
    api.generate_root("internal", "Root", {"key_type": "ec", "ttl": "8760h"}, mount_point=root_mount)
    csr = api.generate_intermediate("internal", "Int", {"key_type": "ec"}, mount_point=name)["data"]["csr"]
    signed = api.sign_intermediate(csr, "Int", {"ttl": "8000h"}, mount_point=root_mount)["data"]["certificate"]
    api.set_signed_intermediate(signed, mount_point=name)
    api.create_or_update_role("web", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"}, mount_point=name)
    return api


def test_from_a_root_to_a_certificate(pki: Any, name: str) -> None:
    issued = pki.generate_certificate("web", "a.example.com", {"alt_names": "b.example.com"}, mount_point=name)["data"]
    leaf, issuer = load_certificate(issued["certificate"]), load_certificate(pki.read_ca_certificate(mount_point=name))
    leaf.verify_directly_issued_by(issuer)
    issuer.verify_directly_issued_by(load_certificate(pki.read_ca_certificate(mount_point=f"{name}-root")))
    assert load_certificate(pki.read_ca_certificate_chain(mount_point=name)) == issuer
    serial = issued["serial_number"]
    assert pki.read_certificate(serial, mount_point=name)["data"]["certificate"] == issued["certificate"]
    assert serial in pki.list_certificates(mount_point=name)["data"]["keys"]


def test_csrs_are_signed(pki: Any, root: hvac.Client, name: str) -> None:
    params = {"key_type": "ec", "alt_names": "c.example.com"}
    csr = pki.generate_intermediate("internal", "c.example.com", params, mount_point=name)["data"]["csr"]
    key = x509.load_pem_x509_csr(csr.encode()).public_key()
    for response in (
        pki.sign_certificate("web", csr, "c.example.com", mount_point=name),
        pki.sign_verbatim(csr, "web", mount_point=name),
    ):
        assert load_certificate(response["data"]["certificate"]).public_key() == key
    root_pem = pki.read_ca_certificate(mount_point=f"{name}-root")
    assert load_certificate(
        pki.sign_self_issued(root_pem, mount_point=name)["data"]["certificate"]
    ).issuer.rfc4514_string() == ("CN=Int")


def test_what_is_revoked_is_in_the_crl(pki: Any, name: str) -> None:
    serial = pki.generate_certificate("web", "a.example.com", mount_point=name)["data"]["serial_number"]
    assert pki.revoke_certificate(serial, mount_point=name)["data"]["revocation_time"]
    (entry,) = x509.load_pem_x509_crl(pki.read_crl(mount_point=name).encode())
    assert entry.serial_number == int(serial.replace(":", ""), 16)
    assert pki.rotate_crl(mount_point=name)["data"]["success"]
    pki.set_crl_configuration("24h", mount_point=name)
    assert pki.read_crl_configuration(mount_point=name)["data"]["expiry"] == "24h"
    pki.tidy({"tidy_cert_store": True}, mount_point=name)


def test_settings_roles_and_issuers(pki: Any, name: str) -> None:
    pki.set_urls({"ocsp_servers": "http://example.com/ocsp"}, mount_point=name)
    assert pki.read_urls(mount_point=name)["data"]["ocsp_servers"] == ["http://example.com/ocsp"]
    assert pki.read_role("web", mount_point=name)["data"]["key_type"] == "ec"
    assert pki.list_roles(mount_point=name)["data"]["keys"] == ["web"]
    pki.delete_role("web", mount_point=name)
    with pytest.raises(InvalidRequest, match="unknown role"):
        pki.generate_certificate("web", "a.example.com", mount_point=name)
    (issuer,) = pki.list_issuers(mount_point=name)["data"]["keys"]
    pki.update_issuer(issuer, {"issuer_name": "int"}, mount_point=name)
    assert pki.read_issuer("int", mount_point=name)["data"]["issuer_id"] == issuer
    assert pki.revoke_issuer("int", mount_point=name)["data"]["revoked"]
    pki.delete_issuer("int", mount_point=name)
    pki.delete_root(mount_point=name)


def test_ca_is_exported_and_imported(pki: Any, name: str) -> None:
    exported = pki.generate_root("exported", "Mine", {"key_type": "ec", "ttl": "1000h"}, mount_point=name)["data"]
    bundle = f"{exported['private_key']}\n{exported['certificate']}"
    response = pki.submit_ca_information(bundle, mount_point=f"{name}-root")
    (issuer,) = response["data"]["imported_issuers"]
    assert response["data"]["mapping"][issuer]
