"""HashiCorp's own plugin for Kerberos, with its client, a real key distribution center and a real directory."""

import asyncio
import base64
import contextlib
import hashlib
import os
import socket
import subprocess

import pytest
from caveau.plugins import PluginSpec
from caveau.plugins.engine import engine_factory
from caveau.plugins.process import ProcessPool
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.auth.directory import GROUPS, PEOPLE, READER, READER_PASSWORD, directory
from caveau.tests.plugins.building import install
from caveau.tests.server.harness import Server, enable
from caveau.tests.server.overhttp import serving
from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import require

pytestmark = pytest.mark.long  # building the plugin takes a minute

MODULE = "github.com/hashicorp/vault-plugin-auth-kerberos/cmd"
REALM = "HOUSE.EXAMPLE"
CONFIG = """
[libdefaults]
  default_realm = {realm}
  dns_lookup_realm = false
  dns_lookup_kdc = false
  udp_preference_limit = 1
[realms]
  {realm} = {{
    kdc = 127.0.0.1:{port}
    database_name = {home}/principals
    key_stash_file = {home}/stash
    disable_pac = true
  }}
[domain_realm]
  localhost = {realm}
[kdcdefaults]
  kdc_listen = 127.0.0.1:{port}
  kdc_tcp_listen = 127.0.0.1:{port}
"""


@pytest.fixture(scope="module")
def binaries(tmp_path_factory):
    """Build the plugin and its client, and return their directory."""
    bin_directory = tmp_path_factory.mktemp("binaries")
    install(bin_directory, *(f"{MODULE}/{name}@v0.17.1" for name in ("vault-plugin-auth-kerberos", "login-kerb")))
    return bin_directory


@pytest.fixture
def kerberos(tmp_path):
    """Run a realm with the user ``ann`` and the service ``HTTP/localhost``. Yield the directory with its configuration
    and their keytabs."""
    require("krb5kdc", "kdb5_util", "kadmin.local")
    config, port = tmp_path / "krb5.conf", free_port()
    config.write_text(CONFIG.format(realm=REALM, port=port, home=tmp_path))
    env = os.environ | {"KRB5_CONFIG": str(config), "KRB5_KDC_PROFILE": str(config)}
    subprocess.run(["kdb5_util", "create", "-s", "-r", REALM, "-P", "master"], env=env, check=True, capture_output=True)
    for name, keys in (("HTTP/localhost", "service"), ("ann", "user")):
        for query in (f"addprinc -randkey {name}", f"ktadd -k {tmp_path}/{keys} {name}"):
            subprocess.run(["kadmin.local", "-r", REALM, "-q", query], env=env, check=True, capture_output=True)
    with subprocess.Popen(["krb5kdc", "-n", "-r", REALM], env=env, stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
                break
        yield tmp_path
        process.terminate()


@pytest.fixture
def ldap(tmp_path_factory):
    with directory(tmp_path_factory.mktemp("directory")) as ldap_server:
        yield ldap_server


@pytest.fixture
def spec(binaries):
    path = binaries / "vault-plugin-auth-kerberos"
    return PluginSpec("kerberos", "auth", str(path), hashlib.sha256(path.read_bytes()).hexdigest())


@pytest.fixture
def keytab(kerberos):
    return base64.b64encode((kerberos / "service").read_bytes()).decode()


async def test_a_user_logs_in_with_a_ticket(spec, binaries, kerberos, keytab, ldap):
    server = await Server().start()
    server.core.core_engines["kerberos"] = engine_factory(spec, ProcessPool())
    entry = MountEntry.new("kerberos/", "kerberos", "auth")
    entry = entry.tuned(passthrough_request_headers=("Authorization",), allowed_response_headers=("www-authenticate",))
    await enable(server.tenant, entry)
    service = {"keytab": keytab, "service_account": "HTTP/localhost"}
    await server.call("update", "auth/kerberos/config", service)
    groups = {
        "url": ldap.url, "binddn": READER, "bindpass": READER_PASSWORD, "userdn": PEOPLE, "userattr": "uid",
        "groupdn": GROUPS,
    }  # fmt: skip
    await server.call("update", "auth/kerberos/config/ldap", groups)
    await server.call("update", "auth/kerberos/groups/Dev", {"policies": "developer"})
    async with serving(server) as client:
        challenge = await client.request("GET", "/v1/auth/kerberos/login", token="")
        assert (challenge.status, challenge.headers["www-authenticate"]) == (401, "Negotiate")
        process = await asyncio.create_subprocess_exec(
            binaries / "login-kerb",
            "-username=ann",
            "-service=HTTP/localhost",
            f"-realm={REALM}",
            f"-keytab_path={kerberos}/user",
            f"-krb5conf_path={kerberos}/krb5.conf",
            f"-vault_addr=http://{client.listener.address}",
            stdout=asyncio.subprocess.PIPE,
        )
        output, _ = await process.communicate()
    token = await server.lookup(output.decode().split()[-1])
    assert token["policies"] == ("default", "developer")
    assert token["meta"] == {"domain": REALM, "user": "ann"}
    await server.seal()
