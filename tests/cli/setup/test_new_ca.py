"""``caveau setup -new-ca`` with real servers."""

import ssl

import pytest
from caveau.tests.clients.home_network import HomeServer, served_certificate
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import until
from cryptography import x509

pytestmark = [pytest.mark.heavy, pytest.mark.long]


def constraints(pem):
    return x509.load_pem_x509_certificate(pem.encode()).extensions.get_extension_for_class(x509.NameConstraints).value


def assert_serves(port, ca, name):
    def is_verified():
        try:
            return served_certificate(port, ca, name)
        except ssl.SSLError:
            return None

    until(is_verified)


@pytest.mark.parametrize("flags", [(), ("-lockdown",)], ids=["alone", "after a lockdown"])
def test_only_the_new_ca_remains_and_a_restore_keeps_it(tmp_path, flags):
    server, port = HomeServer(tmp_path / "machine"), free_port()
    server.set_up("-name=vault.example.com", f"-port={port}")
    old = server.ca_file.read_text()
    with server.running():
        admin = server.admin()
        admin.write("sys/auth/approle", {"type": "approle"})
        admin.write("sys/auth/cert", {"type": "cert"})
        admin.write("identity/machine", {"name": "mediabox"})
        planted = admin.write("pki/root/generate/internal", {"common_name": "Unlimited", "key_type": "ec"})["data"]
        admin.write("pki/root/replace", {"default": planted["issuer_id"]})
    assert "DELETES" in server.set_up("-new-ca", "-dry-run")
    assert server.ca_file.read_text() == old

    output, new = server.set_up("-new-ca", *flags), server.ca_file.read_text()
    assert (new != old, constraints(new)) == (True, constraints(old))
    assert all(text in output for text in ("join again: mediabox", "Roles at auth/cert/", "fingerprint"))
    with server.running():
        assert_serves(port, new, "vault.example.com")
        with pytest.raises(ssl.SSLError):
            served_certificate(port, old, "vault.example.com")
        admin = server.admin()
        assert [len(admin.list(f"pki/{kind}")["data"]["keys"]) for kind in ("issuers", "keys")] == [1, 1]

    snapshot = max(tmp_path.rglob("*Z.snap"), key=lambda file: file.stat().st_mtime)
    (restored := HomeServer(tmp_path / "restored")).restore(server, snapshot.read_bytes())
    assert restored.ca_file.read_text() == new


def test_a_name_in_another_domain_needs_a_new_ca_and_the_next_ca_keeps_that_domain(tmp_path):
    server, port = HomeServer(tmp_path / "machine"), free_port()
    server.set_up("-name=vault.example.com", f"-port={port}")
    with pytest.raises(AssertionError, match="add -new-ca"):
        server.set_up("-new-name=vault.example.org")
    server.set_up("-new-name=vault.example.org", "-new-ca")
    second = server.ca_file.read_text()
    with server.running():
        for name in ("vault.example.com", "vault.example.org"):
            assert_serves(port, second, name)
    server.set_up("-new-ca", "-proxy=https://vault.example.net")
    third = server.ca_file.read_text()
    assert (third != second, constraints(third)) == (True, constraints(second))
