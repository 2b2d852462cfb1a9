"""Guided setup in the web UI. Each test runs the copied configuration unchanged against the real counterpart."""

import getpass
import json
import os
import re
import shlex
import shutil
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, quote, urlsplit

import hvac
import jwt
import pytest
import yaml
from caveau.tests.clients.browser import Browser
from caveau.tests.clients.conftest import CAVEAU_BINARY, log_in, log_out, run
from caveau.tests.support.peers import Server, caveau_server, clean_environment, free_port
from caveau.tests.support.tools import find, require
from caveau.tests.support.waiting import until
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from hvac.exceptions import Forbidden, InvalidRequest
from jwt.algorithms import ECAlgorithm

pytestmark = pytest.mark.slow

# Has a meaning in policies, HCL, templates, YAML, shell commands, URLs and GitHub's expressions.
AWKWARD_NAME = """a'b" ${{ x }} $(touch y) %{z} \\ #: *"""


@pytest.fixture(scope="module")
def page_server() -> Iterator[Server]:
    """A separate server, because the guides enable engines at their default paths."""
    with caveau_server() as server:
        yield server


@pytest.fixture
def shell(tmp_path: Path) -> dict[str, str]:
    """The environment for the copied commands. It has neither the server's address nor a token."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "caveau").symlink_to(CAVEAU_BINARY)
    environment = clean_environment(tmp_path)
    return environment | {"PATH": f"{tmp_path}/bin:{environment['PATH']}"}


def open_guide(page: Browser, title: str) -> None:
    page.click("Guided setup")
    page.click(title)


def copy(page: Browser, label: str) -> str:
    """Select a copy button, and return the content of the clipboard."""
    page.allow_copying()
    page.click(f"Copy {label}")
    page.wait_for_text(f"Copied {label}.")
    return page.run("return await navigator.clipboard.readText()")


def fits_the_screen(page: Browser) -> bool:
    return page.run("return document.documentElement.scrollWidth <= innerWidth")


def fail_requests(page: Browser, pattern: str) -> None:
    """Simulate a network error for the page's requests whose ``METHOD URL`` matches a regular expression."""
    page.run(
        """window.realFetch ??= fetch;
        window.fetch = (url, options) => new RegExp(arguments[0]).test(`${options?.method} ${url}`)
            ? Promise.reject(new TypeError("offline")) : realFetch(url, options);""",
        pattern,
    )


def store_secret(client: hvac.Client, path: str, **fields: str) -> None:
    client.adapter.post(f"v1/secret/data/{quote(path)}", json={"data": fields})


def choose_folder(page: Browser, folder: str) -> None:
    open_guide(page, "Give a machine or CI job access")
    page.fill("Folder or secret", folder)
    page.click("Continue")
    page.wait_for_text("It will have this access")


def join(page: Browser, directory: Path, shell: dict[str, str]) -> None:
    (directory / "code").write_text(code := copy(page, "Join code"))
    assert code not in page.text
    run(f"{copy(page, 'Join command')} <code", directory, shell)


def log_in_as_machine(home: Path, name: str) -> hvac.Client:
    credential = json.loads((home / f".config/caveau-machines/{name}/credential.json").read_text())
    machine = hvac.Client(url=credential["address"])
    machine.session.headers["Connection"] = "close"
    machine.auth.approle.login(credential["role_id"], credential["secret_id"])
    return machine


def test_a_machine_is_added_joined_and_removed(page, accessible, client, shell, tmp_path):
    store_secret(client, f"{AWKWARD_NAME}/db", password="hunter2")
    store_secret(client, f"{AWKWARD_NAME}-other/db", password="matches only if * is a wildcard")
    page.click("Machines")
    with page.as_phone():
        page.click("Add machine")
        page.fill("Folder or secret", AWKWARD_NAME)
        page.click("Add another folder")
        page.fill("Folder or secret", "reports", position=2)
        page.click("Continue")
        page.fill("Name", "nas")
        page.click("Add machine")
        page.wait_for_text("Project command")
        accessible()
        assert fits_the_screen(page)
    join(page, tmp_path, shell)
    assert shlex.split(copy(page, "Project command")) == ["caveau", "sync", "add", f"secret/{AWKWARD_NAME}/db"]
    machine = log_in_as_machine(tmp_path, "nas")
    assert "read" in machine.sys.get_capabilities("secret/data/reports/x")["capabilities"]
    with pytest.raises(Forbidden):
        machine.adapter.get(f"v1/secret/data/{quote(AWKWARD_NAME)}-other/db")
    with pytest.raises(Forbidden):
        store_secret(machine, f"{AWKWARD_NAME}/db", password="changed")

    page.click("Done")
    page.wait_for_text(" ago")
    accessible()
    page.click("New join code")
    page.toggle("Revoke its earlier credentials and join codes")
    page.click("Create code")
    join(page, tmp_path, shell)
    assert not machine.is_authenticated()
    machine = log_in_as_machine(tmp_path, "nas")
    page.click("Done")
    page.click("Sessions and policies")
    page.wait_for_text("Log out all sessions")
    assert "Lost phone" not in page.text
    page.click("nas")
    page.wait_for_text("Project command")
    page.click("Remove")
    page.wait_for_text("This deletes its AppRole")
    page.run("document.querySelector('dialog form').requestSubmit()")
    page.wait_for_text("Rotate these secrets, which it could read")
    assert f"secret/{AWKWARD_NAME}/db" in page.text
    page.click("Done")
    assert client.read("auth/approle/role/nas") is None
    assert not machine.is_authenticated()


def test_a_rotation_in_a_large_secret_is_followed_to_its_host(page, accessible, client, page_server, shell, tmp_path):
    fields = {f"FIELD_{number}": "x" for number in range(99)}
    store_secret(client, "immich", DB_PASSWORD="old", **fields)
    owner = shell | {"VAULT_ADDR": page_server.address, "VAULT_TOKEN": page_server.token}
    run("caveau machine add pi -read=secret/immich -field=join_code | caveau machine join", tmp_path, owner)
    machine = log_in_as_machine(tmp_path, "pi")
    machine.write("identity/machine-report", host="root@pi", projects={"/srv/app": {"secrets": {"secret/immich": 1}}})
    page.run("location.hash = '#/secrets/secret/immich'")
    page.wait_for_text("current")
    page.fill("Filter keys", "pass")
    page.wait_for_text("Showing 1 of 100.")
    assert "FIELD_" not in page.text
    accessible()
    page.click("Edit")
    page.wait_for_text("Review changes")
    page.fill("Filter keys", "pass")
    page.wait_for_text("Showing 1 of 100.")
    page.fill("Value", "new")
    page.wait_for_text("may restart them: /srv/app (pi)")
    page.click("Save")
    page.wait_for_text("Change DB_PASSWORD in the database too")
    assert client.read("secret/data/immich")["data"]["data"]["DB_PASSWORD"] == "old"
    page.click("Save as version 2")
    page.wait_for_text("version 1 (the latest is 2)")
    assert client.read("secret/data/immich")["data"]["data"] == fields | {"DB_PASSWORD": "new"}
    assert page.text.index("/srv/app") < page.text.index("FIELD_")
    page.click("Delete")
    page.wait_for_text("get no updates: /srv/app (pi)")
    page.click("Cancel")
    page.click("Tools")
    page.click("Move, rename or copy")
    page.wait_for_text("caveau.toml: /srv/app (pi)")
    page.click("Cancel")
    reports = {"a": {"failure": "restart"}, "b": {"files_only": True, "edited": True, "secrets": {"secret/immich": 2}}}
    machine.write("identity/machine-report", host="ann@pi", projects=reports)
    page.click("pi")
    for text in ("need a restart", "has no command", "keeps edits"):
        page.wait_for_text(text)
    client.sys.enable_secrets_engine("pki")
    client.write("pki/root/generate/internal", common_name="CA", key_type="ec")
    page.click("Add DNS name")
    page.fill("DNS name", " Wiki.home.arpa. ")
    page.click("Add name")
    page.wait_for_text("-certificate=wiki.home.arpa")
    assert client.read("identity/machine/pi")["data"]["certificates"] == {"wiki.home.arpa": "pki/"}
    accessible()
    page.click("Remove name")
    page.wait_for_text("revokes the machine's certificates")
    page.run("document.querySelector('dialog form').requestSubmit()")
    page.wait_for_text("has no names for certificates")
    page.wait_for_text("Client version: unknown outdated")
    page.click("Turn notifications off")
    page.wait_for_text("Turn notifications on")
    accessible()
    shown = run("caveau machine show pi", tmp_path, owner)
    assert re.search(r"Notifications +off.*/srv/app +behind +secret/immich v1 \(the latest is v2\)", shown, re.DOTALL)
    assert "On the host, run:\n\n    caveau sync status" in shown
    run("caveau machine tune pi -notify=true", tmp_path, owner)
    assert client.read("identity/machine/pi")["data"]["notify"]
    page.click("Machines")
    page.wait_for_text("root@pi last seen")
    assert "restart" in page.text
    client.sys.disable_secrets_engine("pki")  # The tests of this file share the server.


def test_the_guide_and_the_cli_give_a_service_account_the_same_manifests(page, client, page_server, shell, tmp_path):
    client.sys.enable_auth_method("kubernetes")
    store_secret(client, "shop/db", password="hunter2")
    choose_folder(page, "shop")
    page.fill("Name", "web")
    page.choose("A Kubernetes service account")
    page.fill("Service account", "shop/web")
    page.click("Add machine")
    page.fill("Server address", "https://caveau.example")
    page.click("Show manifests")
    owner = shell | {"VAULT_ADDR": page_server.address, "VAULT_TOKEN": page_server.token}
    printed = run("caveau machine manifests web -server-address=https://caveau.example 2>notes", tmp_path, owner)
    assert "name: caveau.web.shop-db" in printed
    assert copy(page, "Manifests").strip() == printed.strip()
    assert "Removed web" in run("caveau machine remove web", tmp_path, owner)


def test_an_existing_approle_is_listed_and_not_overwritten(page, accessible, client):
    if "approle/" not in client.sys.list_auth_methods():
        client.sys.enable_auth_method("approle")
    client.sys.create_or_update_policy("own", 'path "secret/data/own/{{identity.entity.name}}" { policy = "read" }')
    client.write("auth/approle/role/taken", token_ttl=77, token_policies="own")
    store_secret(client, "own/printer", password="hunter2")
    page.click("Machines")
    page.wait_for_text("policy own")
    accessible()
    page.run("location.hash = '#/secrets/secret/own/printer'")
    page.click("Check policies")
    page.wait_for_text("The list may be incomplete")
    page.click("Guided setup")
    page.wait_for_text("Log in with SSH certificates")
    accessible()
    choose_folder(page, "printer")
    page.fill("Name", "taken")
    page.click("Add machine")
    page.wait_for_text("machine named taken already exists")
    assert client.read("auth/approle/role/taken")["data"]["token_ttl"] == 77


class CiIssuer(ThreadingHTTPServer):
    """Publishes signing keys like GitHub and GitLab, and issues JWTs with ``claims`` like a GitHub Actions runner."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _CiIssuerHandler)
        self.address = f"http://127.0.0.1:{self.server_port}"
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.claims: dict[str, str] = {}

    def sign(self, audience: str, **changes: str) -> str:
        now = int(time.time())
        claims = {"iss": self.address, "sub": "job", "aud": audience, "iat": now, "exp": now + 3600}
        return jwt.encode(claims | self.claims | changes, self.key, "ES256")


class _CiIssuerHandler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        issuer, url = self.server, urlsplit(self.path)
        if url.path == "/.well-known/openid-configuration":
            body = {"issuer": issuer.address, "jwks_uri": f"{issuer.address}/keys"}
        elif url.path == "/keys":
            body = {"keys": [ECAlgorithm.to_jwk(issuer.key.public_key(), as_dict=True)]}
        elif url.path == "/token" and self.headers["Authorization"] == "Bearer runner":
            body = {"value": issuer.sign(parse_qs(url.query)["audience"][0])}
        else:
            self.send_error(404)
            return
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *arguments) -> None:
        pass


@pytest.fixture
def issuer() -> Iterator[CiIssuer]:
    with CiIssuer() as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02})
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def fill_ci_role(page: Browser, platform: str, name: str, issuer_address: str) -> None:
    page.fill("Name", name)
    page.choose(platform)
    page.fill("Repository", "house/shop")
    page.run("document.querySelector('.card details').open = true")
    page.fill("Issuer", issuer_address)


def test_a_github_workflow_of_one_repository_reads_a_secret(page, client, page_server, issuer, shell, tmp_path):
    store_secret(client, f"github/{AWKWARD_NAME}?", token="deploy-me")
    choose_folder(page, "github")
    fill_ci_role(page, "GitHub Actions", "deploy", f"{issuer.address}/wrong")
    page.click("Create role")
    until(lambda: page.run("return Boolean(document.querySelector('[role=alert]'))"))
    assert "ci-deploy/" not in client.sys.list_auth_methods()
    page.fill("Issuer", issuer.address)
    page.click("Create role")
    text = copy(page, "secrets.yml")
    assert "${{" not in text
    workflow = yaml.safe_load(text)
    assert workflow["permissions"]["id-token"] == "write"
    issuer.claims = {"repository": "house/shop", "ref": "refs/heads/main"}
    runner = {"ACTIONS_ID_TOKEN_REQUEST_URL": f"{issuer.address}/token?v=2", "ACTIONS_ID_TOKEN_REQUEST_TOKEN": "runner"}
    output = run(workflow["jobs"]["secrets"]["steps"][0]["run"], tmp_path, shell | runner)
    assert json.loads(output) == ["token"]
    assert json.loads((tmp_path / "secret.json").read_text()) == {"token": "deploy-me"}
    for claim, token in {
        '"repository"': issuer.sign(page_server.address, repository="house/shop-fork"),
        '"ref"': issuer.sign(page_server.address, ref="refs/heads/feature"),
        "aud": issuer.sign("https://another.example"),
    }.items():
        with pytest.raises(InvalidRequest, match=claim):
            client.write("auth/ci-deploy/login", role="deploy", jwt=token)


def test_two_gitlab_jobs_of_one_repository_have_separate_access(page, client, page_server, issuer, shell, tmp_path):
    issuer.claims = {"project_path": "house/shop", "ref": "next", "ref_type": "branch"}
    for name in ("production", "staging"):
        store_secret(client, f"{name}/db", password=name)
        choose_folder(page, name)
        fill_ci_role(page, "GitLab CI", name, issuer.address)
        if name == "staging":
            page.click("Create role")
            page.wait_for_text("The job production already has this repository and branch")
            assert "ci-staging/" not in client.sys.list_auth_methods()
            page.fill("Branch", "next")
        page.click("Create role")
        page.wait_for_text(f"The role {name} is ready.")
    job = yaml.safe_load(copy(page, ".gitlab-ci.yml"))["read-secrets"]
    tokens = {variable: issuer.sign(settings["aud"]) for variable, settings in job["id_tokens"].items()}
    run("\n".join(job["script"]), tmp_path, shell | tokens)
    assert json.loads((tmp_path / "secret.json").read_text()) == {"password": "staging"}
    login = client.write("auth/ci-staging/login", role="staging", jwt=issuer.sign(page_server.address))
    capabilities = client.sys.get_capabilities("secret/data/production/db", token=login["auth"]["client_token"])
    assert capabilities["capabilities"] == ["deny"]
    with pytest.raises(InvalidRequest, match="ref_type"):
        client.write("auth/ci-staging/login", role="staging", jwt=issuer.sign(page_server.address, ref_type="tag"))


def test_an_issuer_can_have_a_certificate_from_a_pki_mount(page, client, page_server, issuer, tmp_path):
    client.sys.enable_secrets_engine("pki", "empty")
    client.sys.enable_secrets_engine("pki")
    client.write("pki/root/generate/internal", common_name="Home CA", key_type="ec")
    client.write("pki/roles/git", allow_any_name=True, key_type="ec", ttl="1h")
    issued = client.write("pki/issue/git", common_name="git", ip_sans="127.0.0.1")["data"]
    (tmp_path / "git.pem").write_text(f"{issued['certificate']}\n{issued['private_key']}")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "git.pem")
    issuer.socket = context.wrap_socket(issuer.socket, server_side=True)
    issuer.address = issuer.address.replace("http:", "https:")
    choose_folder(page, "builds")
    fill_ci_role(page, "GitLab CI", "build", issuer.address)
    page.click("Create role")
    page.wait_for_text("its certificate authority under More settings")
    page.choose("The CA at pki/")
    page.click("Create role")
    page.wait_for_text("The role build is ready.")
    assert not page.warnings
    token = issuer.sign(page_server.address, project_path="house/shop", ref="main", ref_type="branch")
    assert client.write("auth/ci-build/login", role="build", jwt=token)["auth"]["client_token"]


OWN_CA_CONFIG = """
listener "tcp" {{
  address               = "127.0.0.1:{port}"
  tls_acme_domains      = ["localhost", "127.0.0.1"]
  tls_acme_ca_directory = "pki"
  tls_acme_cache_path   = "{directory}"
}}
"""


@pytest.mark.long  # The server retries for its certificate only after five seconds.
def test_the_configuration_works_in_a_namespace_of_a_server_with_its_own_ca(chromium, issuer, shell, tmp_path):
    port = free_port()
    (tmp_path / "server.hcl").write_text(OWN_CA_CONFIG.format(port=port, directory=tmp_path / "certificates"))
    with caveau_server(f"-config={tmp_path}/server.hcl") as server, chromium.accepting_any_certificate():
        client = hvac.Client(url=server.address, token=server.token)
        client.sys.enable_secrets_engine("pki")
        client.write("pki/root/generate/internal", common_name="Home CA", key_type="ec")
        client.write("sys/namespaces/team")
        client.write("team/sys/mounts/kv", type="kv")
        client.write("team/kv/shop/db", password="hunter2")
        client.adapter.close()

        def served_issuer() -> str:
            certificate = ssl.get_server_certificate(("127.0.0.1", port))
            return x509.load_pem_x509_certificate(certificate.encode()).issuer.rfc4514_string()

        until(lambda: served_issuer() == "CN=Home CA")
        script = (
            "sessionStorage.setItem('caveau-token', arguments[0]); sessionStorage.setItem('caveau-namespace', 'team')"
        )
        log_out(chromium, replace(server, address=f"https://127.0.0.1:{port}"), script, server.token)

        choose_folder(chromium, "shop")
        fill_ci_role(chromium, "GitLab CI", "deploy", issuer.address)
        chromium.click("Create role")
        chromium.wait_for_text("--cacert")
        job = yaml.safe_load(copy(chromium, ".gitlab-ci.yml"))["read-secrets"]
        issuer.claims = {"project_path": "house/shop", "ref": "main", "ref_type": "branch"}
        tokens = {variable: issuer.sign(settings["aud"]) for variable, settings in job["id_tokens"].items()}
        assert json.loads(run("\n".join(job["script"]), tmp_path, shell | tokens)) == ["password"]

        choose_folder(chromium, "shop")
        chromium.fill("Name", "nas")
        chromium.click("Add machine")
        join(chromium, tmp_path, shell)
        chromium.click("Done")


def test_sshd_accepts_a_login_with_the_copied_configuration(page, accessible, client, shell, tmp_path):
    require("ssh", "ssh-keygen")
    sshd = find("sshd")
    client.sys.enable_auth_method("userpass")
    logins = {}
    for name in ("ann", "ben"):
        client.write(f"auth/userpass/users/{name}", password="correct horse battery")
        logins[name] = client.write(f"auth/userpass/login/{name}", password="correct horse battery")["auth"]
    client.sys.create_or_update_policy("kept", 'path "kept" { capabilities = ["read"] }')
    client.write("identity/group/name/operators", member_entity_ids=[logins["ann"]["entity_id"]], policies=["kept"])
    open_guide(page, "Log in with SSH certificates")
    page.click("Create CA")
    page.fill("Usernames", "*")
    page.click("Create role")
    page.wait_for_text("“*” is not a valid username.")
    page.fill("Usernames", f"{getpass.getuser()}, deploy")
    page.click("Create role")
    page.fill("File for the CA's public key", "/etc/ssh/a b")
    page.wait_for_text("Enter an absolute path without spaces")
    page.fill("File for the CA's public key", f"{tmp_path}/ca.pub")
    page.fill("Host", "127.0.0.1")  # Vault's CLI resolves it.
    page.toggle("operators")
    accessible()
    client.sys.create_or_update_policy("ssh-admins", 'path "*" { capabilities = ["read"] }')
    page.click("Give access")
    page.wait_for_text("The policy ssh-admins already exists.")
    client.sys.delete_policy("ssh-admins")
    fail_requests(page, "POST .*/identity/group/")
    page.click("Give access")
    page.wait_for_text("could not be undone")
    page.run("window.fetch = realFetch")
    page.click("Give access")
    page.wait_for_text("Access given to operators.")
    assert not page.warnings
    assert client.read("identity/group/name/operators")["data"]["policies"] == ["kept", "ssh-admins"]
    run(copy(page, "Command that adds the key"), tmp_path, shell)
    run('mkdir .ssh; for key in host .ssh/id_ed25519; do ssh-keygen -q -t ed25519 -N "" -f $key; done', tmp_path, shell)
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)  # Normally, the system service creates it.
    (tmp_path / "sshd_config").write_text(
        copy(page, "sshd_config") + f"HostKey {tmp_path}/host\nAuthorizedKeysFile none\nUsePAM no\n"
        "PasswordAuthentication no\nKbdInteractiveAuthentication no\nForceCommand echo welcome\n"
    )
    # ssh ignores $HOME, so this wrapper connects it to a private sshd, which listens on no port.
    (tmp_path / "bin" / "ssh").write_text(
        f'#!/bin/sh\nPATH=${{PATH#*:}} exec ssh -F none -o "ProxyCommand={sshd} -i -f {tmp_path}/sshd_config" '
        '-o UserKnownHostsFile=/dev/null -o StrictHostKeyChecking=no -o IdentityAgent=none -o BatchMode=yes "$@" '
        "</dev/null\n"
    )
    (tmp_path / "bin" / "ssh").chmod(0o755)
    commands = copy(page, "Login commands")
    with pytest.raises(AssertionError, match="permission denied"):
        run(commands, tmp_path, shell | {"VAULT_TOKEN": logins["ben"]["client_token"]})
    assert "welcome" in run(commands, tmp_path, shell | {"VAULT_TOKEN": logins["ann"]["client_token"]})
    keys = "-public-key-path=.ssh/id_ed25519.pub -private-key-path=.ssh/id_ed25519"  # Its default is id_rsa.
    with_vault = commands.replace("caveau ssh", f"{find('vault')} ssh {keys}")
    assert with_vault != commands
    assert "welcome" in run(with_vault, tmp_path, shell | {"VAULT_TOKEN": logins["ann"]["client_token"]})
    with pytest.raises(InvalidRequest, match="stranger"):
        client.write("ssh/sign/admins", public_key=(tmp_path / "host.pub").read_text(), valid_principals="stranger")

    open_guide(page, "Log in with SSH certificates")
    page.click("Use the existing CA")
    page.fill("Usernames", "stranger")
    page.click("Create role")
    page.wait_for_text("The role admins already exists.")
    assert client.read("ssh/config/ca")["data"]["public_key"].strip() == (tmp_path / "ca.pub").read_text().strip()
    assert "stranger" not in client.read("ssh/roles/admins")["data"]["allowed_users"]
    page.fill("Name", "terminal")
    page.toggle("Allow port, agent and X11 forwarding (for jump hosts and “vault ssh”)")
    page.click("Create role")
    page.wait_for_text("Configure each host")
    role = client.read("ssh/roles/terminal")["data"]
    assert (role["allowed_extensions"], role["default_extensions"]) == ("", {"permit-pty": ""})


def test_postgresql_users_get_the_chosen_access(page, accessible, client, page_server, postgresql, shell, tmp_path):
    require("psql")
    database, schema = "shop's #1/?", """sales"; DROP TABLE x; -- $$ '"""
    quoted_schema = '"' + schema.replace('"', '""') + '"'
    postgresql.psql("CREATE ROLE guide_owner LOGIN CREATEROLE PASSWORD 'p@ss/w:rd#'")
    postgresql.psql(f'CREATE DATABASE "{database}" OWNER guide_owner')
    postgresql.psql(
        f'SET ROLE guide_owner; REVOKE CONNECT ON DATABASE "{database}" FROM PUBLIC; CREATE SCHEMA {quoted_schema}; '
        f"CREATE TABLE {quoted_schema}.orders (id serial); "
        # PostgreSQL prefers this function to its own format(), unless the call names the schema.
        "CREATE FUNCTION public.format(text, name, text) RETURNS text LANGUAGE sql AS $$ SELECT 'hijacked' $$",
        database,
    )

    def insert_order() -> subprocess.CompletedProcess[str]:
        url = postgresql.url(quote(database, safe=""), copy(page, "username"), quote(copy(page, "password")))
        command = ["psql", url, "-c", f"INSERT INTO {quoted_schema}.orders DEFAULT VALUES"]
        return subprocess.run(command, capture_output=True, text=True, env=shell, check=False)

    open_guide(page, "Generate database credentials")
    fields = {"Name": "shop", "Host": "127.0.0.1", "Port": str(postgresql.port), "Database": database}
    for label, value in (fields | {"Username": "guide_owner", "Password": "wrong"}).items():
        page.fill(label, value)
    accessible()
    page.choose("Off (only for a trusted network)")
    page.click("Test and save")
    page.wait_for_text("password authentication failed")
    page.fill("Password", "p@ss/w:rd#")
    page.click("Test and save")
    page.fill("Schema", "missing")
    page.click("Create role")
    page.wait_for_text('schema "missing" does not exist')
    assert client.read("database/roles/shop-read") is None
    assert not client.read("database/config/shop")["data"]["allowed_roles"]
    page.fill("Schema", schema)
    page.click("Create role")
    page.wait_for_text("The role shop-read is ready.")
    accessible()
    privileges = run(copy(page, "Test command"), tmp_path, shell | {"PGPASSWORD": copy(page, "password")})
    assert "orders" in privileges
    assert "permission denied for table orders" in insert_order().stderr
    output = run(copy(page, "Commands for a new credential"), tmp_path, shell | {"VAULT_TOKEN": page_server.token})
    assert "database/creds/shop-read/" in output
    page.fill("New machine", "shop")
    page.click("Give access")
    for name in ("role-id", "secret-id", "agent.hcl"):
        (tmp_path / name).write_text(copy(page, name))
    credential = json.loads(run(copy(page, "Test commands"), tmp_path, shell))
    assert postgresql.psql(f"SELECT rolname FROM pg_roles WHERE rolname = '{credential['username']}'")
    page.run("window.confirm = () => true")

    open_guide(page, "Generate database credentials")
    page.choose("shop in database/")
    page.click("Continue")
    page.choose("read-write")
    page.fill("Schema", schema)
    page.click("Create role")
    page.wait_for_text("The role shop-write is ready.")
    assert insert_order().stdout == "INSERT 0 1\n"
    machine_token = (tmp_path / "token").read_text()
    assert client.sys.get_capabilities("database/creds/shop-write", token=machine_token)["capabilities"] == ["deny"]
    page.toggle("machine-shop (machine)")
    page.click("Give access")
    page.wait_for_text("Access given to machine-shop (machine).")
    assert not page.warnings
    assert client.sys.get_capabilities("database/creds/shop-write", token=machine_token)["capabilities"] == ["read"]
    assert client.read("database/config/shop")["data"]["allowed_roles"] == ["shop-read", "shop-write"]
    client.sys.disable_secrets_engine("database")  # revokes the leases
    assert not postgresql.psql("SELECT rolname FROM pg_roles WHERE rolname ~ '^v-.*-shop-(rea|wri)'")


def test_a_scheduled_snapshot_is_restored_without_a_shell(chromium, accessible, tmp_path):
    with caveau_server(f"-dev-persist={tmp_path / 'data'}") as server:
        client = hvac.Client(url=server.address, token=server.token)
        store_secret(client, "wifi", password="before")
        schedules = "sys/storage/raft/snapshot-auto"
        client.write(f"{schedules}/config/daily", interval="24h", storage_type="local", path_prefix=f"{tmp_path}/out")
        until(lambda: client.read(f"{schedules}/status/daily")["data"]["last_good_snapshot"])
        store_secret(client, "wifi", password="after")
        (snapshot,) = (tmp_path / "out").glob("*.snap")
        incomplete = shutil.copy(snapshot, tmp_path / "out" / "vault-snapshot-20200101T000000Z.incomplete.snap")
        log_in(chromium, server)
        chromium.click("Snapshots")
        chromium.click("Restore a scheduled snapshot")
        chromium.click(f"Select {incomplete.name}")
        chromium.wait_for_text("Restore this incomplete snapshot anyway")
        assert "Replace all data" not in chromium.text
        chromium.click("Back")
        chromium.click(f"Select {snapshot.name}")
        chromium.wait_for_text("will be lost")
        accessible()
        chromium.click("Replace all data")
        chromium.wait_for_text("The server has been restored")
        assert client.read("secret/data/wifi")["data"]["data"] == {"password": "before"}
        client.adapter.close()
