"""Certificate logins with hvac, ``bao`` and ``caveau``, over a listener that requests client certificates."""

import contextlib
import ipaddress
import json
import subprocess
import sys
from pathlib import Path

import hvac
import pytest
from caveau.tests.auth.test_cert import CA, OTHER, Identity
from caveau.tests.support.peers import bao_binary, caveau_server, clean_environment, free_port
from cryptography import x509
from cryptography.hazmat.primitives import serialization

LISTENER = """
listener "tcp" {{
  address       = "127.0.0.1:{port}"
  tls_cert_file = "{home}/server.pem"
  tls_key_file  = "{home}/server-key.pem"
}}
"""


def write_certificates(directory: Path) -> None:
    """Write certificates and keys for a local server, the client ``web``, and a client from an untrusted CA."""
    # Since Python 3.13, clients require the CA's key usage and the server's authority key identifier.
    usage = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
    server_ca = Identity("servers", ca=True, critical=[usage])
    signed_by = x509.AuthorityKeyIdentifier.from_issuer_public_key(server_ca.key.public_key())
    loopback = x509.IPAddress(ipaddress.ip_address("127.0.0.1"))
    server = Identity("server", server_ca, names=[loopback], extensions=[signed_by])
    (directory / "ca.pem").write_text(server_ca.pem)
    intermediate = Identity("between", CA, ca=True)  # Only the client has the intermediate's certificate.
    for name, identity in (
        ("server", server),
        ("web", Identity("web", intermediate)),
        ("stranger", Identity("web", OTHER)),
    ):
        key = identity.key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        (directory / f"{name}.pem").write_text(identity.pem + intermediate.pem)
        (directory / f"{name}-key.pem").write_bytes(key)


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    directory = tmp_path_factory.mktemp("certificates")
    write_certificates(directory)
    return directory


@pytest.fixture(scope="module")
def address(home):
    port = free_port()
    (home / "listener.hcl").write_text(LISTENER.format(port=port, home=home))
    with caveau_server(f"-config={home / 'listener.hcl'}") as server:
        root = hvac.Client(server.address, token=server.token)
        root.sys.enable_auth_method("cert")
        root.auth.cert.create_ca_certificate_role("web", certificate=CA.pem, token_policies=["p"])
        root.adapter.close()
        yield f"https://127.0.0.1:{port}"


def test_login_with_hvac(home, address):
    client = hvac.Client(address, token="", cert=(f"{home}/web.pem", f"{home}/web-key.pem"), verify=f"{home}/ca.pem")
    with contextlib.closing(client.adapter):
        assert client.login("/v1/auth/cert/login", use_token=False)["auth"]["policies"] == ["default", "p"]


@pytest.mark.peer
@pytest.mark.slow
@pytest.mark.parametrize("cli", ["bao", "caveau"])
def test_login_with_a_client_certificate(home, address, cli, tmp_path):
    command = [bao_binary()] if cli == "bao" else [sys.executable, "-m", "caveau"]

    def login(name: str) -> subprocess.CompletedProcess[str]:
        flags = [f"-address={address}", f"-ca-cert={home}/ca.pem", f"-client-cert={home}/{name}.pem",
                 f"-client-key={home}/{name}-key.pem", "-no-store", "-format=json"]  # fmt: skip
        return subprocess.run(
            [*command, "login", *flags, "-method=cert"],
            env=clean_environment(tmp_path), capture_output=True, text=True,
        )  # fmt: skip

    result = login("web")
    assert result.returncode == 0, result.stderr
    assert json.loads(result.stdout)["auth"]["token_policies"] == ["default", "p"]
    assert login("stranger").returncode == 2
