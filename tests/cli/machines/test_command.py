"""``caveau machine`` against a real server that has its own CA, and the client of a joined host."""

import base64
import datetime
import json
import re
import ssl
import subprocess
from pathlib import Path

import hvac
import pytest
from caveau.cli.errors import CommandError
from caveau.cli.http.client import ClientError
from caveau.cli.machines.credentials import MachineCredential, load_credential
from caveau.cli.machines.join_code import decode_join_code
from caveau.framework.tls import certificates
from caveau.server.identity.machines.join_codes import ServerCa, encode_join_code
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.support.peers import caveau_server, free_port
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

pytestmark = pytest.mark.slow

LISTENERS = """
listener "tcp" {{
  address               = "127.0.0.1:{own}"
  tls_acme_domains      = ["127.0.0.1"]
  tls_acme_ca_directory = "pki"
  tls_acme_cache_path   = "{directory}/certificates"
}}
listener "tcp" {{
  address       = "127.0.0.1:{other}"
  tls_cert_file = "{files.cert}"
  tls_key_file  = "{files.key}"
}}
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory, certificate):
    """The server, its CA with the key, and an address that presents another certificate, as a reverse proxy does."""
    directory, own, other = tmp_path_factory.mktemp("machines"), free_port(), free_port()
    (directory / "server.hcl").write_text(
        LISTENERS.format(own=own, other=other, directory=directory, files=certificate)
    )
    with caveau_server(f"-config={directory}/server.hcl") as server:
        client = hvac.Client(server.address, server.token)
        client.sys.enable_secrets_engine("pki")
        ca = client.write("pki/root/generate/exported", common_name="Home CA", key_type="ec")["data"]
        client.write("sys/config/address", address=f"https://127.0.0.1:{own}")
        client.write_data("secret/data/apps/immich", data={"data": {"password": "hunter2"}})
        client.adapter.close()
        until(lambda: _issuer_at(own) == "CN=Home CA")
        yield server, ca, f"https://127.0.0.1:{other}"


def _issuer_at(port):
    pem = ssl.get_server_certificate(("127.0.0.1", port))
    return x509.load_pem_x509_certificate(pem.encode()).issuer.rfc4514_string()


@pytest.fixture
def add(caveau, site, monkeypatch):
    """A function that adds a machine and returns its join code."""
    monkeypatch.setenv("VAULT_ADDR", site[0].address)
    monkeypatch.setenv("VAULT_TOKEN", "root")
    return lambda name: caveau("machine", "add", name, "-read=secret/apps/", "-field=join_code").out


def read_password(credential):
    client = credential.client()
    token = credential.log_in(client)["client_token"]
    return client.with_settings(token=token).request_data("GET", "secret/data/apps/immich")["data"]["password"]


def test_a_machine_from_its_first_code_to_its_removal(caveau, add):
    added = caveau("machine", "add", "nas", "-read=secret/apps/", "-read", "secret/typo")
    assert "caveau sync add secret/apps/immich" in added.out
    assert "No secret was found at secret/typo" in added.err
    code = re.search(r"caveau2_\S+", added.out)[0]
    assert "incomplete" in caveau("machine", "join", stdin=code[:-3]).err
    assert "without arguments" in caveau("machine", "join", code).err
    assert caveau("machine", "join", stdin=code).code == 0
    first = load_credential("nas")
    assert [file.stat().st_mode & 0o777 for file in Path(first.directory).iterdir()] == [0o600]
    assert "expired or was already used" in caveau("machine", "join", stdin=code).err
    assert read_password(load_credential("nas")) == "hunter2"
    assert re.search(r"nas +approle/ +20\S+Z +n/a +secret/apps/, secret/typo", caveau("machine", "list").out)
    assert "machine-nas" in caveau("machine", "show", "nas").out

    revoked, new = (caveau("machine", "new-code", "nas", "-revoke", "-field=join_code").out for _ in range(2))
    assert "may have been revoked" in caveau("machine", "join", stdin=revoked).err
    assert load_credential("nas") == first
    assert caveau("machine", "join", stdin=new).code == 0
    assert read_password(load_credential("nas")) == "hunter2"
    removed = caveau("machine", "remove", "nas")
    assert removed.code == 0
    assert removed.out.endswith("which it could read:\n  secret/apps/immich\n")
    with pytest.raises(ClientError, match="invalid role or secret ID"):
        read_password(load_credential("nas"))


def test_a_host_keeps_working_after_the_ca_is_renewed_and_its_old_certificate_has_expired(caveau, add, site):
    code = add("renewed")
    assert caveau("write", "pki/root/renew", "not_after=2090-01-01T00:00:00Z").code == 0
    assert caveau("machine", "join", stdin=code).code == 0
    credential, key = load_credential("renewed"), load_pem_private_key(site[1]["private_key"].encode(), None)
    name, years = certificates.common_name("Home CA"), [datetime.datetime(year, 1, 1) for year in (2000, 2010)]
    expired = certificates.certificate(name, name, key.public_key(), key, *years).public_bytes(Encoding.PEM).decode()
    for ca_pem in (site[1]["certificate"], expired):
        assert read_password(credential._replace(ca_pem=ca_pem)) == "hunter2"
    with pytest.raises(ClientError, match="failed to verify"):
        read_password(credential._replace(ca_pem=expired, ca_fingerprint="0" * 64))


@pytest.mark.parametrize("trust", ["public", "private"])
def test_another_certificate_must_be_trusted_by_the_host(caveau, add, site, certificate, monkeypatch, trust):
    code, join = add(trust), ["machine", "join", f"-address={site[2]}"]
    assert "the join code was not sent" in caveau(*join, stdin=code).err
    if trust == "public":
        monkeypatch.setenv("SSL_CERT_FILE", certificate.cert)
    else:
        join.append(f"-ca-cert={certificate.cert}")
    assert caveau(*join, stdin=code).code == 0
    assert read_password(load_credential(trust)) == "hunter2"


def test_another_server_gets_neither_the_code_nor_the_credential(caveau, add, site, https, certificate, monkeypatch):
    code = add("careful")
    https.responses = [StubResponse(200, f"{site[1]['certificate']}\n{Path(certificate.cert).read_text()}".encode())]
    monkeypatch.setenv("VAULT_SKIP_VERIFY", "true")
    assert caveau("machine", "join", f"-address={https.address}", stdin=code).code == 2
    assert caveau("machine", "join", stdin=code).code == 0
    with pytest.raises(ClientError, match="failed to verify"):
        read_password(load_credential("careful")._replace(address=https.address))
    received = {(request.path, request.body, *sorted(request.headers)) for request in https.requests}
    assert received == {("/v1/pki/listener/ca_chain", None, "accept-encoding", "host", "user-agent")}


def test_the_code_names_the_namespace_and_the_auth_method(caveau, add):
    caveau("namespace", "create", "team")
    caveau("secrets", "enable", "-ns=team", "-path=secret", "kv-v2")
    caveau("kv", "put", "-ns=team", "secret/apps/immich", "password=of the team")
    code = caveau("machine", "add", "-ns=team", "-mount=hosts", "-read=secret/", "-field=join_code", "pi").out
    assert caveau("machine", "join", stdin=code).code == 0
    assert read_password(load_credential("pi")) == "of the team"


def test_the_client_ignores_the_environment_and_redirects(monkeypatch):
    with serving() as other, serving() as own:
        own.responses = [StubResponse(307, None, {"Location": f"{other.address}/v1/auth/approle/login"})]
        for name in ("VAULT_ADDR", "VAULT_PROXY_ADDR", "VAULT_TOKEN", "VAULT_NAMESPACE"):
            monkeypatch.setenv(name, other.address)
        with pytest.raises(ClientError, match="not followed"):
            read_password(MachineCredential("nas", own.address, "", "approle/", "role", "secret"))
    assert not other.requests
    assert other.address not in own.requests[0].headers.values()


def test_a_credential_for_another_server_is_not_replaced(caveau, add, site):
    caveau("machine", "join", f"-address={site[0].address}", stdin=add("twice"))
    code = caveau("machine", "new-code", "twice", "-field=join_code").out
    assert "already joined" in caveau("machine", "join", stdin=code).err
    assert caveau("machine", "join", "-name=second", stdin=code).code == 0
    assert load_credential("twice").address == site[0].address != load_credential("second").address


def test_a_code_cannot_choose_a_directory_or_turn_off_tls(caveau, home):
    with serving() as stub:
        not_loopback = stub.address.replace("127.0.0.1", "0.0.0.0")  # which still reaches only the stub
        for name, address, error in (("../x", stub.address, "not a valid name"), ("nas", not_loopback, "-allow-http")):
            assert error in caveau("machine", "join", stdin=encode_join_code(name, address, "", ServerCa(), "t")).err
    assert not stub.requests
    assert not list(home.iterdir())


def test_a_credential_must_exist_and_be_private_and_intact(home):
    with pytest.raises(CommandError, match="has not joined"):
        load_credential("nas")
    (directory := home / ".config/caveau-machines/nas").mkdir(parents=True)
    (directory / "credential.json").write_text("{}")
    for mode, error in ((0o755, "mode 700"), (0o700, "damaged")):
        directory.chmod(mode)
        with pytest.raises(CommandError, match=error):
            load_credential("nas")


@pytest.mark.peer
def test_the_vault_agent_uses_the_same_role(caveau, add, home, monkeypatch):
    caveau("machine", "join", stdin=add("agent"))
    credential = load_credential("agent")
    for name in ("role_id", "secret_id", "ca_pem"):
        (home / name).write_text(getattr(credential, name))
    files = {"role_id_file_path": "role_id", "secret_id_file_path": "secret_id"}
    template = '{{ (secret "secret/data/apps/immich").Data.data.password }}'
    config = {
        "vault": {"address": credential.address, "ca_cert": "ca_pem"},
        "auto_auth": {"method": [{"type": "approle", "config": files}]},
        "template": [{"contents": template, "destination": "password"}],
    }
    (home / "agent.json").write_text(json.dumps(config))
    for name in ("VAULT_ADDR", "VAULT_TOKEN"):
        monkeypatch.delenv(name)
    subprocess.run([find("vault"), "agent", "-config=agent.json", "-exit-after-auth"], cwd=home, check=True, timeout=90)
    assert (home / "password").read_text() == "hunter2"


def test_a_code_for_the_servers_own_port_requires_its_ca(caveau, add, site):
    def requires_own_ca(*flags):
        code = caveau("machine", "new-code", "strict", "-field=join_code", *flags).out
        return decode_join_code(code).requires_own_ca(is_same_address=True)

    add("strict")
    assert requires_own_ca()
    assert not requires_own_ca("-header=X-Forwarded-For=192.0.2.1")
    assert not requires_own_ca("-ca=system")
    code = caveau("machine", "new-code", "strict", "-field=join_code", "-ca=server").out
    assert "must start with https" in caveau("machine", "join", f"-address={site[0].address}", stdin=code).err


@pytest.mark.usefixtures("add")
def test_manifests_have_the_ca_from_the_directory_of_a_tls_secret(caveau, site, certificate, tmp_path, monkeypatch):
    ca = Path(certificate.cert).read_bytes()
    (tmp_path / "ca.crt").write_bytes(ca)
    monkeypatch.setenv("VAULT_CAPATH", str(tmp_path))
    monkeypatch.setenv("CAVEAU_SERVICE_ADDR", site[2])
    caveau("auth", "enable", "kubernetes")
    manifests = caveau("machine", "add", "pod", "-service-account=shop/pod", "-read=secret/apps/immich").out
    assert "name: caveau.pod.apps-immich" in manifests
    for flags in (), ("-unique-names",):
        again = caveau("machine", "manifests", "pod", *flags)
        assert (again.out, "erase" in again.err) == (manifests, False)
    assert "name: apps-immich" in caveau("machine", "manifests", "pod", "-unique-names=false").out
    assert "shop/pod" in caveau("machine", "show", "pod").out
    assert caveau("machine", "remove", "pod", "-mount=approle").code == 2
    assert caveau("machine", "remove", "pod").code == 0
    assert f"caBundle: {base64.b64encode(ca).decode()}" in manifests


def test_a_server_without_machines_gets_no_auth_method(caveau):
    with serving(StubResponse(404, {"errors": ["unsupported path"]})) as stub:
        result = caveau("machine", "add", f"-address={stub.address}", "nas")
    assert "unsupported path" in result.err
    assert "identity/machine" in str(stub.requests)
    assert "sys/auth" not in str(stub.requests)


def test_the_error_page_of_a_proxy_does_not_pass_for_a_used_code(caveau):
    with serving(StubResponse(400, "No client certificate")) as stub:
        result = caveau("machine", "join", stdin=encode_join_code("nas", stub.address, "", ServerCa(), "t"))
    assert "No client certificate" in result.err
    assert "already used" not in result.err


def test_a_policy_may_allow_only_the_default_mount(caveau, add, monkeypatch):
    add("limited")
    policy = """
    path "auth/approle/*" { capabilities = ["read", "update"] }
    path "identity/machine/*" {
      capabilities       = ["update"]
      allowed_parameters = { mount = ["approle"], "*" = [] }
    }"""
    assert caveau("policy", "write", "codes", "-", stdin=policy).code == 0
    monkeypatch.setenv("VAULT_TOKEN", caveau("token", "create", "-policy=codes", "-field=token").out)
    assert caveau("machine", "new-code", "limited").code == 0
    assert "permission denied" in caveau("machine", "new-code", "limited", "-mount=other").err


@pytest.mark.usefixtures("add")
def test_a_policy_may_require_the_mount(caveau, monkeypatch):
    policy = """
    path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }
    path "identity/machine*" {
      capabilities        = ["read", "update"]
      required_parameters = ["mount"]
    }"""
    assert caveau("policy", "write", "mounts", "-", stdin=policy).code == 0
    monkeypatch.setenv("VAULT_TOKEN", caveau("token", "create", "-policy=mounts", "-field=token").out)
    for command in ("add", "show", "new-code", "remove"):
        result = caveau("machine", command, "required")
        assert result.code == 0, result.err
