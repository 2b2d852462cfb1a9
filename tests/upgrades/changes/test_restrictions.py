"""Restrictions that release 0.8.0 has ignored, each with the harmless request that is closest to it."""

import hashlib
import json
import os
import struct
import subprocess
import time
from base64 import b64encode
from dataclasses import replace
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import jwt
import pytest
from caveau.framework.formats.base64text import encode_urlsafe
from caveau.tests.agent.sync import conftest
from caveau.tests.auth.directory import GROUPS, PEOPLE, active_directory
from caveau.tests.auth.test_cert import CA, WEB, Identity
from caveau.tests.restrictions.certificates import ocsp_response
from caveau.tests.restrictions.web_tokens import CALLBACK, Provider
from caveau.tests.storage.seals.fake_kms import serve_json
from caveau.tests.support.peers import caveau_server, free_port
from caveau.tests.support.released import V0_8
from caveau.tests.support.rsa_keys import RSA
from caveau.tests.support.tools import require_namespaces
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from .comparison import Api, compared_with
from .test_parameter_constraints import csr

pytestmark = [pytest.mark.heavy, pytest.mark.slow, compared_with(V0_8)]
host = conftest.host
OTHER_USER = 4242


def token_with(api, path, **constraints):
    policy = {"path": {path: {"capabilities": ["create", "read", "update"], **constraints}}}
    api.write("sys/policies/acl/test", {"policy": json.dumps(policy)})
    return api.token("test")


def only_before(release, *successes):
    """Each of these exploits has worked on the previous release, and fails now."""
    assert [bool(each) for each in successes] == [not release.is_current] * len(successes)


@pytest.fixture
def upn_directory(ldap):
    with active_directory(ldap.port) as url:
        yield url


def test_userfilter_without_a_bind_account(api, release, ldap, upn_directory):
    def logs_in(userfilter, **settings):
        api.write("auth/ldap/config", {"userdn": PEOPLE, "userattr": "uid", "userfilter": userfilter, **settings})
        return api.call("POST", "auth/ldap/login/ann", {"password": "correct-horse"}, "").ok

    api.write("sys/auth/ldap", {"type": "ldap"})
    of_group = "(&(uid={{.Username}})(memberOf=cn=%s," + GROUPS + "))"
    for mode in ({"url": ldap.url}, {"url": upn_directory, "upndomain": "house.example"}):
        only_before(release, logs_in(of_group % "everyone", **mode))
        for harmless in (of_group % "Dev", "({{.UserAttr}}={{.Username}})", "(mail={{ .Username }})"):
            assert logs_in(harmless, **mode)
    only_before(release, logs_in("(&({{.UserAttr}}={{.Username}})(!({{.UserAttr}}=ann@house.example)))"))
    assert logs_in("({{.UserAttr}}={{.Username}})", userdn="")
    only_before(release, logs_in(of_group % "everyone", userdn=""))


def test_narrow_routes(api, release):
    api.log_in("ann", token_ttl="1h")
    path = "auth/userpass/users/ann/policies"
    desk = token_with(api, path)
    api.write(path, {"token_policies": "web", "token_ttl": 3600, "token_bound_cidrs": []}, desk)
    only_before(release, api.call("POST", path, {"token_ttl": 0}, desk).ok)
    api.write(path, {"policies": "web", "token_ttl": 60}, token_with(api, "auth/userpass/users/*"))
    assert api.read("auth/userpass/users/ann")["token_ttl"] == 60

    desk = token_with(api, "identity/persona")
    api.write("identity/persona", {"name": "bob", "metadata": {"a": "b"}, "policies": [], "disabled": False}, desk)
    only_before(release, api.call("POST", "identity/persona", {"name": "bob", "policies": "admin"}, desk).ok)
    api.write("identity/persona", {"name": "bob", "policies": "web"}, token_with(api, "identity/*"))


def test_denied_values(api, release):
    def creates(body, **denied):
        return api.call(
            "POST", "auth/token/create", body, token_with(api, "auth/token/create", denied_parameters=denied)
        ).ok

    for text in ("role=admin", ["role=admin"], '{"role": "Admin"}'):
        only_before(release, creates({"meta": text}, meta=[{"role": "admin"}]))
    assert creates({"meta": "role=web"}, meta=[{"role": "admin"}])
    only_before(release, creates({"renewable": None}, renewable=["false"]))
    assert creates({"renewable": None}, renewable=["true"])
    assert creates({"meta": {"a": "," * 200_000}, "display_name": "a," * 20_000}, display_name=["admin"])
    assert creates({"ttl": "1h"}, ttl=["3*"])
    assert creates({"ttl": "0s"}, lease=[]) == release.is_current
    assert not creates({"ttl": "1h"}, lease=[])


def test_certificate_names(api, release):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"})
    role = {"key_type": "ec", "ttl": "1h", "allowed_domains": "example.com", "allow_subdomains": True}
    api.write("pki/roles/strict", role)
    api.write("pki/roles/lax", role | {"enforce_hostnames": False})
    api.write("pki/roles/any", role | {"enforce_hostnames": False, "allow_any_name": True, "key_type": "any"})

    def issues(role, name):
        return api.call("POST", f"pki/issue/{role}", {"common_name": name, "key_type": "ec"}).ok

    malformed = "a@b.net@a.example.com", "a.*.example.com", "**.example.com", "a@*.example.com"
    only_before(release, issues("strict", "-*.example.com"), *(issues("lax", name) for name in malformed))
    assert issues("strict", "web-*.example.com")
    assert all(issues("lax", name) for name in ("a_b.example.com", "*.example.com", "Ann Lee@a.example.com"))
    assert issues("any", ".NET client")
    api.write(
        "pki/roles/teams", role | {"enforce_hostnames": False, "allow_glob_domains": True, "allowed_domains": "Team *"}
    )
    assert issues("teams", "Team A..Z")
    assert issues("lax", ".example.com")

    body = csr("CN=web") | {"common_name": "web", "alt_names": "localhost,127.0.0.1"}
    token = token_with(api, "pki/sign/any", allowed_parameters=dict.fromkeys(body, ()))
    assert api.call("POST", "pki/sign/any", body, token).ok == release.is_current


def test_a_wrapped_batch(api, release):
    api.write("sys/mounts/transit", {"type": "transit"})
    valid, invalid = api.write("transit/encrypt/k", {"plaintext": "c2VjcmV0"}).data, {"ciphertext": "invalid"}

    def decrypt(*items, **headers):
        reply = api.call("POST", "transit/decrypt/k", {"batch_input": items}, **headers)
        assert reply.status == 400
        return reply

    only_before(release, "c2VjcmV0" in str(decrypt(valid, invalid, X_Vault_Wrap_TTL="60").body))
    assert decrypt(valid, invalid).data["batch_results"][0]["plaintext"] == "c2VjcmV0"
    assert decrypt(invalid, X_Vault_Wrap_TTL="60").data["batch_results"][0]["error"]
    api.write("secret/data/a", {"data": {"a": "b"}})
    api.require("DELETE", "secret/data/a")
    deleted = api.call("GET", "secret/data/a", X_Vault_Wrap_TTL="60")
    assert (deleted.status, deleted.data["metadata"]["version"]) == (404, 1)


def test_ssh_roles(api, release):
    api.write("sys/mounts/ssh", {"type": "ssh"})
    request = {"public_key": api.write("ssh/config/ca", {"key_type": "ed25519"}).data["public_key"]}
    role = {"key_type": "ca", "allow_user_certificates": True, "allow_empty_principals": True}
    api.write("ssh/roles/anyone", role | {"default_user_template": True})
    api.write("ssh/roles/own", role | {"default_user_template": True, "default_user": "{{identity.entity.name}}"})
    api.write("ssh/sign/anyone", request)
    only_before(release, api.call("POST", "ssh/sign/own", request).ok)

    def otp_lifetime(**settings):
        api.write("ssh/roles/otp", {"key_type": "otp", "default_user": "ann", "cidr_list": "192.0.2.0/24", **settings})
        return api.write("ssh/creds/otp", {"ip": "192.0.2.1"}).body["lease_duration"]

    assert otp_lifetime(ttl="", max_ttl="") == 32 * 86400
    only_before(release, otp_lifetime(max_ttl="1m") > 60)
    api.write("sys/mounts/ssh/tune", {"default_lease_ttl": "5m"})
    assert otp_lifetime(ttl="24h") == 300


def test_claims(api, release):
    provider = Provider()

    def logs_in_by_jwt(**claims):
        token = jwt.encode({"sub": "ann", "iss": provider.url, "iat": int(time.time()), **claims}, RSA, "RS256")
        return api.call("POST", "auth/jwt/login", {"role": "jwt", "jwt": token}, "").ok

    def logs_in_by_oidc(**claims):
        url = api.write("auth/jwt/oidc/auth_url", {"role": "oidc", "redirect_uri": CALLBACK}, "").data["auth_url"]
        query = dict(parse_qsl(urlsplit(url).query))
        provider.tokens = {"access_token": "a", "id_token": provider.sign(nonce=query["nonce"], **claims)}
        return api.call("POST", "auth/jwt/oidc/callback", {"state": query["state"], "code": "c"}, "").ok

    with serve_json(provider.handle) as address:
        provider.url = f"http://{address}"
        api.write("sys/auth/jwt", {"type": "jwt"})
        api.write("auth/jwt/config", {"oidc_discovery_url": provider.url, "oidc_client_id": "app"})
        api.write("auth/jwt/role/jwt", {"role_type": "jwt", "user_claim": "sub", "bound_subject": "ann"})
        api.write("auth/jwt/role/oidc", {"user_claim": "sub", "allowed_redirect_uris": CALLBACK})
        assert all(logs_in_by_jwt(exp=value, nbf=value) for value in ("", False, []))
        assert not logs_in_by_jwt(exp="", iat=1)  # An empty claim grants no more than a missing one.
        assert logs_in_by_oidc(at_hash="x")
        assert api.server.log.read_text().count("at_hash does not match") == release.is_current
        assert logs_in_by_jwt(exp=None, nbf=0)
        at_hash = encode_urlsafe(hashlib.sha256(b"a").digest()[:16])
        assert all(
            logs_in_by_oidc(**claims) for claims in ({"at_hash": at_hash}, {"at_hash": f"{at_hash}=="}, {"exp": None})
        )


def test_client_certificates(release, tmp_path):
    port = free_port()
    (tmp_path / "proxied.hcl").write_text(f"""listener "tcp" {{
        address = "127.0.0.1:{port}"
        tls_disable = true
        x_forwarded_for_authorized_addrs = "127.0.0.1"
        x_forwarded_for_reject_not_present = false
        x_forwarded_for_client_cert_header = "Client-Cert"
    }}""")

    def logs_in(ca, client, **settings):
        api.write("auth/cert/certs/web", {"certificate": ca.pem, **settings})
        return api.call("POST", "auth/cert/login", {}, "", Client_Cert=b64encode(client.der).decode()).ok

    with (
        caveau_server(f"-config={tmp_path}/proxied.hcl", program=release.command) as server,
        serve_json(ocsp_response) as responder,
    ):
        api = Api(replace(server, address=f"http://127.0.0.1:{port}"))
        api.write("sys/auth/cert", {"type": "cert"})
        for kind, malformed, harmless in (
            (x509.DNSName, ["admin.example."], ["*.web.example", "a_b.example"]),
            (x509.RFC822Name, ["admin.example", "a@admin.example."], ["a+b@web.example"]),
            (
                x509.UniformResourceIdentifier,
                ["https:admin.example", "https://admin.example./"],
                ["spiffe://web/a", "urn:a:b"],
            ),
        ):
            ca = Identity("house", ca=True, critical=[x509.NameConstraints(None, [kind("admin.example")])])
            only_before(release, *(logs_in(ca, Identity("web", ca, names=[kind(name)])) for name in malformed))
            assert logs_in(ca, Identity("web", ca, names=[kind(name) for name in harmless]))

        unknown = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), b"\x05\x00")
        ca = Identity("house", ca=True, key=Ed25519PrivateKey.generate(), critical=[unknown])
        only_before(release, logs_in(ca, Identity("web", ca)))
        ca = Identity("house", ca=True, key=ca.key, extensions=[unknown], critical=[x509.InhibitAnyPolicy(0)])
        assert logs_in(ca, Identity("web", ca))

        stale = {"ocsp_enabled": True, "ocsp_fail_open": True, "ocsp_this_update_max_age": 60}
        assert logs_in(CA, WEB, **stale, ocsp_servers_override=f"http://{responder}/good")
        only_before(release, logs_in(CA, WEB, **stale, ocsp_servers_override=f"http://{responder}/revoked"))


def test_a_lockdown_with_a_declared_audit_device(release, tmp_path):
    (tmp_path / "audit.hcl").write_text(f'audit "file" "own" {{ options {{ file_path = "{tmp_path}/log" }} }}')
    with caveau_server(f"-config={tmp_path}/audit.hcl", program=release.command) as server:
        api = Api(server)
        api.write("sys/mounts/sys/tune", {"audit_non_hmac_response_keys": ["policies"]})
        assert api.read("sys/lockdown")["exposing_audit_devices"] == []
        api.write("sys/mounts/sys/tune", {"audit_non_hmac_response_keys": ["root_token"]})
        only_before(release, "in plaintext" not in str(api.call("POST", "sys/lockdown", {}).body))


def test_a_denylist_pattern(api, release, tmp_path):
    def renders(text):
        (tmp_path / "template").write_text(text)
        return not subprocess.run(
            [*release.command, "agent", "-config=agent.hcl", "-exit-after-auth"], cwd=tmp_path
        ).returncode

    (tmp_path / "token").write_text(api.server.token)
    (tmp_path / "agent.hcl").write_text(f"""
        vault {{ address = "{api.server.address}" }}
        auto_auth {{ method "token_file" {{ config = {{ token_file_path = "token" }} }} }}
        template {{ source = "template", destination = "out", function_denylist = ["write*", "p*"] }}""")
    assert renders('{{ printf "%s" "a" | toUpper }}')
    only_before(release, renders('{{ "x" | writeToFile "extra" "" "" "0600" }}done'))


@pytest.fixture
def sync(release, host):
    require_namespaces()  # implies root
    return lambda *words: subprocess.run([*release.command, "sync", *words], check=True)


def test_a_default_acl(release, sync):
    def inherits(directory, owner, file):
        Path(directory).mkdir()
        os.chown(directory, owner, owner)
        entries = (1, 7, -1), (2, 5, OTHER_USER), (4, 0, -1), (16, 5, -1), (32, 0, -1)
        acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
        os.setxattr(directory, "system.posix_acl_default", acl)
        sync("add", f"-file={directory}/{file}", "-mode=0640", "-field=PW", "secret/nas/app")
        return "system.posix_acl_access" in os.listxattr(f"{directory}/{file}")

    assert inherits("own", 0, "new/pw")
    only_before(release, inherits("foreign", OTHER_USER, "pw"), inherits("above", OTHER_USER, "new/pw"))


def test_the_mode_of_a_replaced_file(release, host, sync):
    def replace_file(mode):
        file.unlink()
        file.write_text("other")
        file.chmod(mode)
        sync("-force", ".")
        assert file.read_text() == "hunter2"
        return file.stat().st_mode & 0o777

    file = Path("data/pw")
    file.parent.mkdir()
    os.chown(file.parent, OTHER_USER, OTHER_USER)
    sync("add", f"-file={file}", "-field=PW", "secret/nas/app")
    file.chmod(0o640)
    host.rotate("hunter2")
    sync()
    assert replace_file(0o640) == 0o640  # as an editor does
    only_before(release, replace_file(0o644) & 0o004)
