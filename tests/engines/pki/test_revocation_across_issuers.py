"""A revocation belongs to the name and the key of a CA, and not to one of its issuers."""

import pytest
import requests
from caveau.tests.engines.pki.conftest import certificate
from caveau.tests.engines.pki.external_ca import ExternalCa, pem
from caveau.tests.engines.pki.relying_party import listed_serials, ocsp_path, ocsp_says_revoked
from caveau.tests.support.api import Api
from cryptography import x509
from cryptography.hazmat.primitives import hashes


class Pki:
    """The mount ``pki/`` of a server. Issuers are named by their certificates."""

    def __init__(self, api: Api) -> None:
        self.api, self.ids = api, {}

    def add(self, ca, issuer):
        data = self.api.write("pki/issuers/import/bundle", {"pem_bundle": pem(issuer) + ca.key_pem}).data
        (self.ids[issuer],) = data["mapping"]
        return issuer

    def revoke(self, certificate):
        self.api.write("pki/revoke", {"certificate": pem(certificate)})
        return certificate

    def download(self, path):
        response = requests.get(f"{self.api.server.address}/v1/pki/{path}", timeout=120)
        response.raise_for_status()
        return response.content

    def crl(self, issuer):
        return listed_serials(issuer, self.download(f"issuer/{self.ids[issuer]}/crl/der"))

    def ocsp_says_revoked(self, issuer, certificate):
        return ocsp_says_revoked(issuer, self.download(ocsp_path(issuer, certificate)))


@pytest.fixture
def pki(api):
    api.write("sys/mounts/pki", {"type": "pki"})
    return Pki(api)


def test_ocsp_reports_a_revocation_after_the_ca_was_renewed(pki):
    ca = ExternalCa()
    former = pki.add(ca, ca.root(b"former"))
    leaf = pki.revoke(ca.sign(7, b"former"))
    renewed = pki.add(ca, ca.root(b"renewed"))
    pki.api.require("DELETE", f"pki/issuer/{pki.ids[former]}")
    assert pki.ocsp_says_revoked(renewed, leaf)


@pytest.mark.parametrize("is_stored", [False, True])
def test_ocsp_ignores_the_revocations_of_a_ca_with_another_key(pki, is_stored):
    revoking, namesake = ExternalCa(), ExternalCa()
    deleted, issuer = pki.add(revoking, revoking.root(b"one")), pki.add(namesake, namesake.root(b"other"))
    leaf = namesake.sign(7, b"other")
    if is_stored:
        pki.api.write("pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
        issued = pki.api.write(f"pki/issuer/{pki.ids[issuer]}/issue/any", {"common_name": "a.example.com"})
        leaf = certificate(issued.data)
    pki.revoke(revoking.sign(leaf.serial_number, b"one"))
    pki.api.require("DELETE", f"pki/issuer/{pki.ids[deleted]}")
    assert not pki.ocsp_says_revoked(issuer, leaf)


def test_the_crl_of_a_renewed_ca_keeps_its_revocations(pki):
    ca = ExternalCa()
    pki.add(ca, ca.root(b"former"))
    pki.revoke(ca.sign(7, None))
    assert pki.crl(pki.add(ca, ca.root(b"renewed"))) == {7}


@pytest.mark.parametrize("key_id", [None, b"former", b"unknown"])
def test_a_revocation_stays_with_its_ca_when_another_ca_takes_the_key_identifier(pki, key_id):
    ca, namesake = ExternalCa(), ExternalCa()
    former = pki.add(ca, ca.root(b"former"))
    leaf = pki.revoke(ca.sign(7, key_id))
    pki.api.require("DELETE", f"pki/issuer/{pki.ids[former]}")
    pki.add(namesake, namesake.root(b"former"))
    renewed = pki.add(ca, ca.root(b"renewed"))
    assert (pki.crl(renewed), pki.ocsp_says_revoked(renewed, leaf)) == ({7}, True)


@pytest.mark.parametrize("key_id", [None, b"own", b"other"])
def test_a_revoked_copy_that_another_ca_has_signed_does_not_stand_for_the_certificate(pki, key_id):
    ca, namesake = ExternalCa(), ExternalCa()
    issuer = pki.add(ca, ca.root(b"own"))
    pki.add(namesake, namesake.root(b"other"))
    leaf = ca.sign(7, key_id)
    validity = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    builder = x509.CertificateBuilder(leaf.issuer, leaf.subject, leaf.public_key(), 7, *validity, list(leaf.extensions))
    copy = pki.revoke(builder.sign(namesake.key, hashes.SHA256()))
    assert copy.tbs_certificate_bytes == leaf.tbs_certificate_bytes
    pki.revoke(leaf)
    assert (pki.crl(issuer), pki.ocsp_says_revoked(issuer, leaf)) == ({7}, True)
    assert pki.crl(pki.add(ca, ca.root(b"renewed"))) == {7}


def test_a_ca_with_a_new_key_starts_with_an_empty_crl(pki):
    ca, rotated = ExternalCa(), ExternalCa()
    former = pki.add(ca, ca.root(b"former"))
    pki.revoke(ca.sign(7, None))
    assert (pki.crl(former), pki.crl(pki.add(rotated, rotated.root(b"rotated")))) == ({7}, set())


def test_a_revoked_issuer_is_in_the_crl_of_a_parent_that_is_imported_later(pki):
    parent, child = ExternalCa("Parent"), ExternalCa("Child")
    issuer = pki.add(child, parent.sign(7, b"parent", ca=child, ca_key_id=b"child"))
    pki.api.write(f"pki/issuer/{pki.ids[issuer]}/revoke")
    assert pki.crl(pki.add(parent, parent.root(b"parent"))) == {7}


def test_a_revoked_root_is_not_in_its_own_crl(pki):
    ca = ExternalCa()
    root = pki.add(ca, ca.root(b"root"))
    pki.api.write(f"pki/issuer/{pki.ids[root]}/revoke")
    assert pki.crl(root) == set()


@pytest.mark.parametrize("is_imported_first", [False, True])
def test_a_revoked_issuer_is_not_in_the_crl_of_a_parent_that_it_only_claims(pki, is_imported_first):
    parent, forger, child = ExternalCa("Parent"), ExternalCa("Parent"), ExternalCa("Child")
    root = parent.root(b"parent")
    if is_imported_first:
        pki.add(parent, root)
    forged = pki.add(child, forger.sign(7, b"parent", ca=child, ca_key_id=b"child"))
    pki.api.write(f"pki/issuer/{pki.ids[forged]}/revoke")
    assert pki.crl(pki.add(parent, root)) == set()
    assert not pki.ocsp_says_revoked(root, parent.sign(7, b"parent"))


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_parent_with_a_copied_key_identifier_revokes_nothing_for_the_real_one(pki, is_deleted):
    parent, forger, child = ExternalCa("Parent"), ExternalCa("Parent"), ExternalCa("Child")
    forged = (
        pki.add(forger, forger.root(b"parent")),
        pki.add(child, forger.sign(7, b"parent", ca=child, ca_key_id=b"c")),
    )
    pki.api.write(f"pki/issuer/{pki.ids[forged[1]]}/revoke")
    for issuer in forged if is_deleted else ():
        pki.api.require("DELETE", f"pki/issuer/{pki.ids[issuer]}")
    root, leaf = pki.add(parent, parent.root(b"parent")), parent.sign(7, b"parent")
    assert pki.crl(root) == set()
    assert not pki.ocsp_says_revoked(root, leaf)
    pki.revoke(leaf)
    assert pki.crl(root) == {7}
    assert pki.ocsp_says_revoked(root, leaf)


def test_the_usage_of_an_issuer_is_read_back_as_written(api):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"})
    for usage in ("crl-signing", "crl-signing,read-only"):
        api.write("pki/issuer/default", {"usage": usage})
        assert api.read("pki/issuer/default")["usage"] == usage
