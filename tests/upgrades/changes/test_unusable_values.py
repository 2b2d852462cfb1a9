"""A value that the server cannot use as it is never lifts a restriction.

Each test checks the harmless neighbour first, and then the exploit.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
from pathlib import Path

import pytest
import requests
from caveau.tests.cli.setup.test_recovery import Home
from caveau.tests.storage.seals.fake_kms import serve_json
from caveau.tests.support.peers import caveau_server, clean_environment, free_port
from caveau.tests.support.released import V0_5

from .comparison import Api, compared_with

pytestmark = [pytest.mark.heavy, compared_with(V0_5)]


@pytest.fixture
def run(api, release, tmp_path):
    def run(*arguments, token="root"):
        variables = clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address, "VAULT_TOKEN": token}
        command = [*release.command, *arguments]
        return subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=120)

    return run


def test_a_fraction_of_a_second_is_not_unlimited(api, release, run):
    def lifetimes(ttl):
        for name in ("ttl", "explicit_max_ttl", "period"):
            yield api.write("auth/token/create", {name: ttl}).auth["lease_duration"]
        yield api.log_in("ann", token_ttl=ttl)["lease_duration"]
        api.write("sys/mounts/secret/tune", {"default_lease_ttl": ttl})
        yield api.read("sys/mounts/secret/tune")["default_lease_ttl"]
        renewal = run("token", "renew", "-format=json", f"-increment={ttl}", api.token("default"))
        yield json.loads(renewal.stdout)["auth"]["lease_duration"]

    assert set(lifetimes("90500ms")) == {90}
    for seconds in lifetimes("500ms"):
        with release.fixed():
            assert seconds == 1


def test_a_denied_number_is_denied_in_any_spelling(api, release):
    rule = 'path "*" { capabilities = ["read", "create"], denied_parameters = { version = ["1"] } }'
    api.write("sys/policies/acl/new", {"policy": rule})
    api.write("sys/mounts/kv", {"type": "kv"})
    token = api.token("new")
    for value in "ab":
        api.write("secret/data/a", {"data": {"a": value}})
    assert api.read("secret/data/a?version=02", token)["data"] == {"a": "b"}
    api.write("kv/text", {"version": "1.0"}, token)
    for spelling in ("01", "1.0", "0x1", "%2B1"):
        reply = api.call("GET", f"secret/data/a?version={spelling}", token=token)
        with release.fixed():
            assert reply.status == 403


def test_a_denied_duration_is_denied_in_any_spelling(api, release):
    rule = 'path "*" { capabilities = ["update"], denied_parameters = { ttl = ["1h"], max_lease_ttl = ["1h"] } }'
    api.write("sys/policies/acl/new", {"policy": rule})
    token = api.token("new")
    for path, name in (("auth/token/create", "ttl"), ("sys/mounts/secret/tune", "max_lease_ttl")):
        for harmless in ("61m", ""):
            api.write(path, {name: harmless}, token)
        reply = api.call("POST", path, {name: "1h0m0s"}, token)
        with release.fixed():
            assert reply.status == 403


def test_an_unsupported_proxy_is_not_bypassed(release):
    seen = []
    with serve_json(lambda request, body: seen.append(request.path)) as address:
        program = ["/usr/bin/env", f"http_proxy=https://{address}", "no_proxy=", *release.command]
        with caveau_server(program=program) as server:
            Api(server).write("sys/auth/jwt", {"type": "jwt"})
            for host in ("127.0.0.1", "0.0.0.0"):  # both are this machine, but only the first is exempt
                url = f"http://{host}:{address.rpartition(':')[2]}/{host}"
                Api(server).call("POST", "auth/jwt/config", {"jwks_url": url})
    assert "/127.0.0.1" in seen
    with release.fixed():
        assert "/0.0.0.0" not in seen


REQUEST_OF_A_SEAL = """
import asyncio, sys
from caveau.framework.clients.stdlib_http_client import StdlibHttpClient
asyncio.run(StdlibHttpClient().request("GET", sys.argv[1]))
"""


def test_a_plain_proxy_may_have_an_https_url(release):
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.settimeout(60)
        port = proxy.getsockname()[1]
        command = [*release.python, "-c", REQUEST_OF_A_SEAL, f"https://0.0.0.0:{port}/"]
        with subprocess.Popen(command, env={"https_proxy": f"https://127.0.0.1:{port}"}), proxy.accept()[0] as client:
            assert client.recv(7) == b"CONNECT"


def test_another_spelling_does_not_select_an_alias_until_an_operator_chooses(api, release):
    api.write("sys/auth/approle", {"type": "approle"})
    accessor = api.read("sys/auth/approle")["accessor"]

    def select(name):
        yield api.call("POST", "identity/lookup/entity", {"alias_name": name, "alias_mount_accessor": accessor})
        yield api.call("POST", "identity/entity-alias", {"name": name, "mount_accessor": accessor})

    alias = api.write("identity/entity-alias", {"name": "KATE", "mount_accessor": accessor}).data["id"]
    entity = api.write(f"identity/entity-alias/id/{alias}", {"name": "KAte"}).data["canonical_id"]
    api.write("identity/entity-alias", {"name": "kate", "mount_accessor": accessor, "canonical_id": entity})
    assert all(reply.ok for reply in select("kate"))
    for reply in select("Kate"):
        with release.fixed():
            assert "tune case_sensitive_alias" in str(reply.body.get("errors"))
    api.write("sys/auth/approle/tune", {"case_sensitive_alias": False})
    assert [reply.status for reply in select("KATE")] == [200, 200]


def test_revoking_sessions_succeeds_only_if_the_user_is_logged_out(api, release, run):
    api.policy("desk", {"identity/entity/*": ["read", "update"]})
    api.policy("revoker", {"auth/token/revoke-accessor": ["update"]})

    def revoke(*policies):
        ann = api.log_in("ann", token_type="batch")
        api.write(f"identity/entity/id/{ann['entity_id']}", {"name": "ann"})
        result = run("user", "revoke-sessions", "-all", "ann", token=api.token(*policies))
        return result.returncode, api.accepts(ann["client_token"])

    api.write("identity/entity", {"name": "bob"})
    assert run("user", "revoke-sessions", "-all", "bob", token=api.token("desk")).returncode == 0
    assert revoke("desk", "revoker") == (0, False)
    result = revoke("desk")
    with release.fixed():
        assert result == (2, True)


AGENT = """
auto_auth {
  method "token_file" { config = { token_file_path = "token" } }
}
template_config { exit_on_retry_failure = true }
template {
  destination = "out"
  contents = <<TEXT
{{ "CA" | writeToFile "regular" "" "" "0644" "append" }}{{ "CA" | writeToFile "link" "" "" "0644" "append" }}
TEXT
}
"""


def test_the_agent_does_not_copy_the_target_of_a_link(release, run, tmp_path):
    for name, text in {"agent.hcl": AGENT, "token": "root", "regular": "leaf "}.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "token").chmod(0o600)
    (tmp_path / "link").symlink_to("token")
    result = run("agent", "-config=agent.hcl", "-exit-after-auth")
    assert (tmp_path / "regular").read_text() == "leaf CA"
    with release.fixed():
        assert (tmp_path / "link").stat().st_mode & 0o777 == 0o600
        assert "not a symbolic link" in result.stdout + result.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_the_agent_does_not_append_through_the_link_of_another_user(release, run, tmp_path):
    config = AGENT.replace('"regular"', '"own/regular"').replace('"link"', '"own/foreign/token"')
    for name, text in {"agent.hcl": config, "token": "root", "regular": "leaf "}.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "token").chmod(0o600)
    for name in ("own", "foreign"):
        (tmp_path / name).symlink_to(tmp_path)
    os.lchown(tmp_path / "foreign", 4242, 4242)
    run("agent", "-config=agent.hcl", "-exit-after-auth")
    assert (tmp_path / "regular").read_text() == "leaf CA"
    with release.fixed():
        assert (tmp_path / "token").stat().st_mode & 0o777 == 0o600


def test_a_redacted_address_needs_a_token(release, tmp_path):
    address, config = f"127.0.0.1:{free_port()}", tmp_path / "server.hcl"
    config.write_text(f'listener "tcp" {{ address = "{address}", tls_disable = true, redact_addresses = true }}')
    with caveau_server(f"-config={config}", program=release.command) as server:
        url = f"http://{address}/v1/sys/internal/ui/address"
        shown, *hidden = (
            requests.get(url, headers={"X-Vault-Token": token}, timeout=120).json()["data"]["api_addr"]
            for token in (server.token, "", "invalid")
        )
    assert shown == server.address
    with release.fixed():
        assert hidden == ["", ""]


PLUGINS = """
import asyncio
from caveau.auth.sdk import Context, StoredRole, StoredRoles
from caveau.storage.inmem import InmemStore

class WithHelper(StoredRoles):
    stored = StoredRole

    async def load(self, storage, name):
        return await self.get_role(storage, name)

    async def role(self, storage, name):
        return await self.load(storage, name)

class WithBoth(StoredRoles):
    async def get_role(self, storage, name):
        return "allowed"

    async def role(self, storage, name):
        return "denied" if name == "lost" else await StoredRoles.role(self, storage, name)

for plugin, name in (WithHelper, "ann"), (WithBoth, "ann"), (WithBoth, "lost"):
    print(asyncio.run(plugin(Context()).get_role(InmemStore(), name)))
"""


def test_the_restriction_of_a_plugin_applies_next_to_a_new_name(release):
    *harmless, restricted = subprocess.check_output([*release.python, "-c", PLUGINS], text=True).split()
    assert harmless == ["None", "allowed"]
    with release.fixed():
        assert restricted == "denied"


def test_a_revocation_finds_each_spelling_that_has_left_an_entity(api, release):
    api.write("sys/auth/approle", {"type": "approle", "config": {"case_sensitive_alias": True}})
    accessor = api.read("sys/auth/approle")["accessor"]

    def survives(names, revoked):
        former, tokens, entities = api.write("identity/entity").data["id"], {}, {}
        for name in names:
            role = {"role_id": name, "bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.0/8"}
            api.write(f"auth/approle/role/{name.encode().hex()}", role)
            alias = {"name": name, "mount_accessor": accessor}
            api.write("identity/entity-alias", alias | {"canonical_id": former})
            tokens[name] = api.write("auth/approle/login", {"role_id": name}, "").auth["client_token"]
            entities[name] = api.write("identity/entity").data["id"]
            api.write("identity/entity-alias", alias | {"canonical_id": entities[name]})
        api.write(f"identity/entity/id/{entities[revoked]}/lost-phone")
        return [name for name in names if api.accepts(tokens[name])]

    assert survives(["bob", "eve"], "bob") == ["eve"]
    remaining = survives(["Ann", "ann"], "Ann")
    with release.fixed():
        assert "Ann" not in remaining


RECORD_BUDGETS = """
import runpy, sys
from caveau.server.http.body_budget import BodyBudget

def record(budget, *arguments, path=sys.argv.pop(1), hold=BodyBudget.hold, **options):
    with open(path, "a") as file:
        print(id(budget), file=file)
    return hold(budget, *arguments, **options)

BodyBudget.hold = record
runpy.run_module("caveau", run_name="__main__")
"""


def test_an_invalid_token_does_not_use_the_memory_of_users(release, tmp_path):
    with caveau_server(program=[*release.python, "-c", RECORD_BUDGETS, str(tmp_path / "budgets")]) as server:
        body = b"otp=a&encoded_token=AA&" + b"\1" * 60_000 + b"=1"  # a warning repeats the name, with long escapes
        for path, token in (("tools/random", server.token), ("decode-token", ""), ("decode-token", "invalid")):
            headers = {"X-Vault-Token": token, "Content-Type": "application/x-www-form-urlencoded"}
            assert requests.post(f"{server.address}/v1/sys/{path}", body, headers=headers, timeout=120).ok
    user, anonymous, invalid = (tmp_path / "budgets").read_text().split()
    assert user != anonymous
    with release.fixed():
        assert invalid == anonymous


@pytest.mark.slow
@pytest.mark.skipif(Path("/run/systemd/system").exists(), reason="would change this machine's own services")
def test_a_new_password_revokes_the_sessions_of_a_deleted_alias(release, tmp_path):
    home = Home(tmp_path, release.command)
    with home.serving():
        home.log_in()
        alias = home.caveau("list", "identity/entity-alias/id").stdout.split()[-1]
        assert home.caveau("delete", f"identity/entity-alias/id/{alias}").returncode == 0
        assert home.caveau("secrets", "list").returncode == 0
    assert home.setup("-new-password").returncode == 0
    with home.serving():
        result = home.caveau("secrets", "list")
        assert home.log_in().returncode == 0
    with release.fixed():
        assert "403" in result.stderr
