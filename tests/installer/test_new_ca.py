"""``caveau setup -new-ca`` with real servers."""

import ssl
from datetime import UTC, datetime, timedelta

import pytest
from caveau.cli.http.client import APIError, Client
from caveau.tests.clients.home_network import HomeServer, served_certificate
from caveau.tests.installer.machine import Machine
from caveau.tests.installer.test_setup import LOG_IN, parse_credentials
from caveau.tests.installer.wheel import CAVEAU
from caveau.tests.support import released
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import until
from cryptography import x509

pytestmark = pytest.mark.long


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
def test_only_the_new_ca_can_issue_and_a_restore_keeps_it(tmp_path, flags):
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
    assert "REVOKES" in server.set_up("-new-ca", "-dry-run")
    assert server.ca_file.read_text() == old

    output, new = server.set_up("-new-ca", *flags), server.ca_file.read_text()
    assert (new != old, constraints(new)) == (True, constraints(old))
    assert all(text in output for text in ("join again: mediabox", "role at auth/cert/certs", "fingerprint"))
    with server.running():
        assert_serves(port, new, "vault.example.com")
        with pytest.raises(ssl.SSLError):
            served_certificate(port, old, "vault.example.com")
        admin = server.admin()
        issuers = [admin.read(f"pki/issuer/{id_}")["data"] for id_ in admin.list("pki/issuers")["data"]["keys"]]
        (issuer,) = [issuer for issuer in issuers if not issuer["revoked"]]
        assert (issuer["certificate"].strip(), issuer["key_id"]) == (
            new.strip(),
            admin.read("pki/config/keys")["data"]["default"],
        )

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


def test_what_a_deleted_ca_and_its_mount_allowed_does_not_carry_over(tmp_path):
    def issue(admin, name):
        data = admin.write("pki/issue/clients", {"common_name": name})["data"]
        (file := tmp_path / name).write_text(f"{data['certificate']}\n{data['private_key']}")
        return str(file)

    def log_in(admin, file):
        tls = admin.settings.tls._replace(client_cert=file, client_key=file)
        return Client(admin.settings._replace(token="", tls=tls)).write("auth/cert/login", {})["auth"]

    server = HomeServer(tmp_path / "machine")
    server.set_up(f"-port={free_port()}")
    with server.running():
        admin = server.admin()
        issuer = admin.read("pki/config/issuers")["data"]["default"]
        admin.write("pki/roles/clients", {"allow_any_name": True, "key_type": "ec", "issuer_ref": issuer})
        admin.write("pki/roles/servers", {"allowed_domains": "lan"})
        admin.write("sys/auth/cert", {"type": "cert"})
        admin.write("auth/cert/certs/old", {"certificate": server.ca_file.read_text()})
        old = issue(admin, "old.lan")
        assert log_in(admin, old)
        admin.write("pki/config/acme", {"enabled": True, "allowed_issuers": issuer})
        admin.write("sys/mounts/pki/tune", {"default_lease_ttl": "1h", "max_lease_ttl": "2h"})
        admin.write("pki/config/urls", {"ocsp_servers": "http://planted.invalid"})
        admin.write("sys/namespaces/family", {})
        admin.delete("pki/root")

    output = server.set_up("-new-ca")
    assert "caveau patch pki/roles/clients issuer_ref=default" in output
    assert ("ACME is off" in output, "pki/roles/servers" in output) == (True, False)
    assert "namespace family/" in output
    root = x509.load_pem_x509_certificate(server.ca_file.read_bytes())
    assert root.not_valid_after_utc > datetime.now(UTC) + timedelta(days=3600)
    assert b"planted" not in root.tbs_certificate_bytes
    with server.running():
        admin = server.admin()
        with pytest.raises(APIError, match="no chain matching"):
            log_in(admin, old)
        assert not admin.read("pki/config/acme")["data"]["enabled"]
        admin.write("pki/config/acme", {"enabled": True, "allowed_issuers": "default"})
        admin.write("pki/roles/clients", {"allow_any_name": True, "key_type": "ec"})
        admin.write("auth/cert/certs/new", {"certificate": server.ca_file.read_text()})
        assert log_in(admin, issue(admin, "new.lan"))


def test_a_server_of_the_last_release_gets_a_new_ca_even_if_its_mount_is_gone(tmp_path):
    server, port = HomeServer(tmp_path / "machine"), free_port()
    current, server.program = server.program, released.command(released.V0_10)
    server.set_up("-name=vault.example.com", f"-port={port}")
    server.program, old = current, server.ca_file.read_text()
    with server.running():
        server.admin().delete("sys/mounts/pki")
    server.set_up("-new-ca")
    new = server.ca_file.read_text()
    assert (new != old, constraints(new)) == (True, constraints(old))
    server.config.unlink()
    server.set_up("-new-config")
    with server.running():
        assert_serves(port, new, "vault.example.com")


def test_the_system_service_gets_a_new_ca_and_a_new_configuration_and_its_host_follows(tmp_path):
    join = "caveau machine new-code -revoke -field=join_code nas | caveau machine join -force"
    verify = "openssl verify -CAfile /etc/caveau/ca.pem /srv/tls/tls.crt"
    with Machine(tmp_path / "service", has_wheel=True) as machine:

        def run(script):
            return machine.run("sh", "-lec", script, PASSWORD=password)

        password = parse_credentials(machine.run(CAVEAU, "setup", "-yes"))["Password"]
        run(f"{LOG_IN}; caveau machine add nas -certificates=wiki.home.arpa; {join}; mkdir /srv/tls; cd /srv/tls; "
            f"caveau sync add -certificate=wiki.home.arpa -no-command; {verify}")  # fmt: skip

        password = parse_credentials(run("caveau setup -yes -lockdown -new-ca"))["Password"]
        for command, error in ((verify, "verification failed"), ("caveau sync", "failed to verify certificate")):
            with pytest.raises(RuntimeError, match=error):
                run(command)
        run(f"{LOG_IN}; {join}; caveau sync; {verify}")

        run("echo damaged >/etc/caveau/caveau.hcl; caveau setup -yes -new-config")
        assert run("stat -c '%a %U:%G' /etc/caveau/caveau.hcl; find /var/lib/caveau -user root") == "640 root:caveau\n"
        run(f"rm /srv/tls/tls.crt; caveau sync; {verify}")
