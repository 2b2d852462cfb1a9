"""certbot and lego obtain, renew and revoke certificates from a PKI mount, with each challenge type they support."""

import os
import re
import socket
import ssl
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import caveau
import hvac
import pytest
from caveau.tests.engines.pki.acme.dns_server import DnsServer, serve_dns
from caveau.tests.support.peers import caveau_server, caveau_server_sealed, clean_environment
from caveau.tests.support.waiting import until
from cryptography import x509

pytestmark = [pytest.mark.peer, pytest.mark.slow]

HOOK = """#!/bin/sh
# certbot gives name and text in its environment, lego as arguments
if [ -n "$CERTBOT_DOMAIN" ]; then set -- present "_acme-challenge.$CERTBOT_DOMAIN" "$CERTBOT_VALIDATION"; fi
if [ "$1" = present ]; then echo "$3" >>"$DNS/${2%.}"; else rm -f "$DNS/${2%.}"; fi
"""


@dataclass
class AcmeSetup:
    """A PKI mount that serves ACME, and the environment in which its clients run.

    ``address`` is an otherwise unused loopback address, to which the names under ``example`` resolve.
    """

    root: hvac.Client
    directory: str
    names: DnsServer
    home: Path
    address: str

    def run(self, tool: str, *args: object) -> None:
        hook = {"DNS": str(self.names.folder), "EXEC_PATH": str(self.home / "hook"), "EXEC_POLLING_INTERVAL": "1"}
        environment = clean_environment(self.home) | hook
        result = subprocess.run([tool, *map(str, args)], cwd=self.home, env=environment, capture_output=True, text=True)
        assert result.returncode == 0, result.stdout + result.stderr

    def certbot(self, *args: object) -> None:
        directory_flags = [f"--{kind}-dir={self.home / 'certbot'}" for kind in ("config", "work", "logs")]
        self.run("certbot", "--non-interactive", *directory_flags, *args)

    def lego(self, *args: object) -> None:
        self.run("lego", "--server", self.directory, "--accept-tos", "--email=a@example.com", "--path=lego", *args)

    def load_certificate(self, path: str, *names: str) -> x509.Certificate:
        """Load a certificate from a file, assert that it is for exactly these DNS names, and return it."""
        certificate = x509.load_pem_x509_certificate((self.home / path).read_bytes())
        alt_names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert sorted(alt_names.get_values_for_type(x509.DNSName)) == sorted(names)
        return certificate

    def is_revoked(self, certificate: x509.Certificate) -> bool:
        serial = certificate.serial_number.to_bytes(20).lstrip(b"\0").hex(":")
        return bool(self.root.read(f"pki/cert/{serial}")["data"]["revocation_time"])


@pytest.fixture(scope="module")
def acme_setup(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AcmeSetup]:
    home = tmp_path_factory.mktemp("acme")
    (home / "dns").mkdir()
    (home / "hook").write_text(HOOK)
    (home / "hook").chmod(0o755)
    address = "127.{}.{}.{}".format(*os.urandom(2), 1 + os.urandom(1)[0] % 250)
    with socket.socket() as probe:
        try:
            probe.bind((address, 80))
        except PermissionError:
            pytest.skip("only root may listen at port 80 and 443 here")
    with caveau_server() as server, serve_dns(home / "dns") as names:
        root = hvac.Client(url=server.address, token=server.token)
        root.sys.enable_secrets_engine("pki")
        base = f"{server.address}/v1/pki"
        for path, data in (
            ("root/generate/internal", {"common_name": "Root", "key_type": "ec"}),
            ("config/cluster", {"path": base}),
            (
                "config/acme",
                {
                    "enabled": True,
                    "dns_resolver": names.address,
                    "allowed_addresses": "127.0.0.0/8",
                    "challenge_permitted_ip_ranges": "127.0.0.0/8",
                },
            ),
        ):
            root.write_data(f"pki/{path}", data=data)
        yield AcmeSetup(root, f"{base}/acme/directory", names, home, address)
        root.adapter.close()


@pytest.mark.parametrize("kind", ["http", "dns"])
def test_certbot(acme_setup: AcmeSetup, kind: str) -> None:
    name = f"certbot-{kind}.example"
    names = [name, f"*.{name}"] if kind == "dns" else [name]
    acme_setup.names.host(name, acme_setup.address)
    server = ("--server", acme_setup.directory)
    challenge = {
        "http": ("--standalone", f"--http-01-address={acme_setup.address}"),
        "dns": ("--manual", "--preferred-challenges=dns", f"--manual-auth-hook={acme_setup.home / 'hook'}"),
    }[kind]
    domains = [f"--domain={domain}" for domain in names]
    acme_setup.certbot("certonly", *server, "--agree-tos", "--register-unsafely-without-email", *challenge, *domains)
    path = f"certbot/live/{name}/cert.pem"
    first = acme_setup.load_certificate(path, *names)
    acme_setup.certbot("renew", f"--cert-name={name}", "--force-renewal", "--no-random-sleep-on-renew")
    second = acme_setup.load_certificate(path, *names)
    assert first.serial_number != second.serial_number
    acme_setup.certbot("revoke", f"--cert-name={name}", "--no-delete-after-revoke", *server)
    assert (acme_setup.is_revoked(first), acme_setup.is_revoked(second)) == (False, True)


@pytest.mark.parametrize("kind", ["http", "tls", "dns"])
def test_lego(acme_setup: AcmeSetup, kind: str) -> None:
    name = f"lego-{kind}.example"
    acme_setup.names.host(name, acme_setup.address)
    challenge = {
        "http": ("--http", f"--http.port={acme_setup.address}:80"),
        "tls": ("--tls", f"--tls.port={acme_setup.address}:443"),
        "dns": ("--dns=exec", "--dns.disable-cp", f"--dns.resolvers={acme_setup.names.address}"),
    }[kind]
    acme_setup.lego(f"--domains={name}", *challenge, "run")
    path = f"lego/certificates/{name}.crt"
    first = acme_setup.load_certificate(path, name)
    acme_setup.lego(f"--domains={name}", *challenge, "renew", "--days=9999", "--no-random-sleep")
    second = acme_setup.load_certificate(path, name)
    assert first.serial_number != second.serial_number
    acme_setup.lego(f"--domains={name}", "revoke", "--keep")
    assert (acme_setup.is_revoked(first), acme_setup.is_revoked(second)) == (False, True)


def test_challenges_to_excluded_networks_fail(acme_setup: AcmeSetup) -> None:
    """Validation fails if certbot listens on an address that the configuration excludes."""
    acme_setup.names.host("excluded.example", acme_setup.address)
    acme_setup.root.write_data("pki/config/acme", data={"challenge_excluded_ip_ranges": acme_setup.address})
    try:
        with pytest.raises(AssertionError, match="not allowed for challenge validation"):
            acme_setup.certbot(
                "certonly", "--server", acme_setup.directory, "--agree-tos", "--register-unsafely-without-email",
                "--standalone", f"--http-01-address={acme_setup.address}", "--domain=excluded.example",
            )  # fmt: skip
    finally:
        acme_setup.root.write_data("pki/config/acme", data={"challenge_excluded_ip_ranges": ""})


def test_documented_role(acme_setup: AcmeSetup) -> None:
    """Clients choose their own key type, so the documented role must allow it."""
    page = Path(caveau.__file__).with_name("docs") / "acme.md"
    (settings,) = re.findall("caveau write pki/roles/home (.*)", page.read_text())
    acme_setup.root.write_data("pki/roles/home", data=dict(setting.split("=") for setting in settings.split()))
    server = acme_setup.directory.replace("/pki/", "/pki/roles/home/")
    acme_setup.names.host("www.home.example", acme_setup.address)
    acme_setup.certbot(
        "certonly", "--server", server, "--agree-tos", "--register-unsafely-without-email", "--standalone",
        f"--http-01-address={acme_setup.address}", "--domain=www.home.example",
    )  # fmt: skip
    acme_setup.load_certificate("certbot/live/www.home.example/cert.pem", "www.home.example")


def test_external_account_binding(acme_setup: AcmeSetup) -> None:
    """Both clients can decode and use an EAB key."""
    acme_setup.root.write_data("pki/config/acme", data={"eab_policy": "new-account-required"})
    try:
        keys = [acme_setup.root.write_data("pki/acme/new-eab")["data"] for _ in range(2)]
        acme_setup.names.host("eab.example", acme_setup.address)
        eab = ("--eab", f"--kid={keys[0]['id']}", f"--hmac={keys[0]['key']}", "--email=eab@example.com")
        acme_setup.lego(*eab, "--domains=eab.example", "--http", f"--http.port={acme_setup.address}:80", "run")
        eab = (f"--eab-kid={keys[1]['id']}", f"--eab-hmac-key={keys[1]['key']}")
        config_flag = f"--config-dir={acme_setup.home / 'eab'}"  # Use a separate account.
        server = ("--server", acme_setup.directory, "--agree-tos", "--register-unsafely-without-email")
        acme_setup.certbot("register", config_flag, *server, *eab)
        assert acme_setup.root.list("pki/eab") is None  # both are used
    finally:
        acme_setup.root.write_data("pki/config/acme", data={"eab_policy": "not-required"})


LISTENERS = """
storage "sqlite" {{ path = "$HOME/caveau.db" }}
listener "tcp" {{
  address = "127.0.0.1:$PORT"
  tls_disable = true
}}
listener "tcp" {{
  address = "{address}:443"
  tls_acme_domains = ["by-tls.example", "{address}"]
  tls_acme_ca_directory = "{directory}"
  tls_acme_disable_http_challenge = true
}}
listener "tcp" {{
  address = "{address}:8443"
  tls_acme_domains = ["by-http.example"]
  tls_acme_ca_directory = "{directory}"
  tls_acme_challenge_host = "{address}"
  tls_acme_disable_alpn_challenge = true
}}
listener "tcp" {{
  address = "{address}:9443"
  tls_acme_domains = ["refused.example"]
  tls_acme_ca_directory = "{strict}"
}}
"""


def test_another_server_obtains_listener_certificates(acme_setup: AcmeSetup) -> None:
    """As an ACME client, Caveau obtains listener certificates while it is still sealed."""
    root = x509.load_pem_x509_certificate(acme_setup.root.read("pki/cert/ca")["data"]["certificate"].encode())
    for name in ("by-tls.example", "by-http.example"):
        acme_setup.names.host(name, acme_setup.address)
    acme_setup.root.write_data("pki/roles/strict", data={"allowed_domains": "other.example"})
    strict = acme_setup.directory.replace("/pki/", "/pki/roles/strict/")
    config = LISTENERS.format(address=acme_setup.address, directory=acme_setup.directory, strict=strict)
    with caveau_server_sealed(config) as server:

        def issued_certificate(port):
            served = x509.load_pem_x509_certificate(ssl.get_server_certificate((acme_setup.address, port)).encode())
            return served.issuer == root.subject and served

        for port, name in ((443, "by-tls.example"), (8443, "by-http.example")):
            served = until(lambda port=port: issued_certificate(port), problem=server.log.read_text)
            served.verify_directly_issued_by(root)
            names = served.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
            assert names.get_values_for_type(x509.DNSName) == [name]
        errors = "subject alternate name refused.example not allowed by this role", "failed to obtain a new certificate"
        until(lambda: all(error in server.log.read_text() for error in errors), problem=server.log.read_text)
        assert f"error while attempting to bind on address ('{acme_setup.address}', 80)" not in server.log.read_text()
