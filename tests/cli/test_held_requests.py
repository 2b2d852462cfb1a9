"""A request that waits for an approval never looks done, whichever command has sent it."""

import json
import re
import shlex
import subprocess
import uuid

import pytest
from caveau.cli.command import Command, Lazy
from caveau.cli.tree import ROOT
from caveau.tests.cli.conftest import CommandResult
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, caveau_server

_CAPABILITIES = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"]
HELD = {"everything": [], "changes": ["create", "update", "patch", "delete"]}
"""The controlled capabilities. A command gets to its change only if the reads before it are allowed."""
_VALUES = {"PATH": "secret/app", "KEY": "secret/app", "NAME": "mia", "TYPE": "userpass", "DIR": "configuration"}
ARGUMENTS = {
    "write": "secret/data/app a=b",
    "patch": "secret/data/app a=b",
    "app add": "-redirect-uri=https://wiki.example.com/callback -everyone wiki",
    "audit enable": "file file_path=discard",
    "agent generate-config": "-type=env-template -path=secret/app",
    "auth help": "other/",
    "exec": "-secret=secret/app -- true",
    "run": "-secret=secret/app -- true",
    "export": "exported",
    "grant add": "-user=mia secret/app",
    "grant remove": "-user=mia secret/app",
    "group add": "friends",
    "group add-member": "family mia",
    "group remove": "family",
    "group remove-member": "family mia",
    "group show": "family",
    "kv destroy": "-versions=1 secret/app",
    "kv undelete": "-versions=1 secret/app",
    "kv rollback": "-version=1 secret/app",
    "kv import": "secret/app app.env",
    "kv patch": "secret/app a=c",
    "kv put": "secret/app a=c",
    "machine tune": "-notify=false nas",
    "mfa require": "userpass",
    "namespace patch": "-custom-metadata=a=b team",
    "operator copy": "-from=$ADDRESS",
    "namespace unseal": "team key",
    "operator raft snapshot save": "saved.snap",
    "plugin register": f"-sha256={'0' * 64} secret plugin",
    "plugin deregister": "secret plugin",
    "plugin info": "secret plugin",
    "plugin reload": "-plugin=kv",
    "plugin runtime deregister": "-type=container runtime",
    "plugin runtime info": "-type=container runtime",
    "plugin runtime register": "-type=container runtime",
    "pki issue": "pki/issuer/a child common_name=a",
    "pki reissue": "pki/issuer/a pki/issuer/b child common_name=a",
    "pki verify-sign": "pki/issuer/a pki/issuer/b",
    "pki list-intermediates": "pki/issuer/a",
    "pki health-check": "pki",
    "policy read": "default",
    "policy write": "mia policy.hcl",
    "search": "app",
    "ssh": "-mode=otp -role=a -no-exec mia@127.0.0.1",
    "token revoke": "other",
    "transit import": "transit/keys/a AAAAAAAAAAAAAAAAAAAAAA==",
    "transit import-version": "transit/keys/a AAAAAAAAAAAAAAAAAAAAAA==",
    "user import": "-yes users.yml",
    "user revoke-sessions": "-all mia",
}
"""The arguments of the commands for which those from their usage do not lead to a request."""
UNCONTROLLED = {
    "Runs until it is stopped, with a configuration file.": ("agent", "proxy"),
    "Sends no request that a control group can hold.": (
        "lab", "path-help", "policy fmt", "status", "unwrap", "user accept", "operator init", "operator raft join",
        "operator unseal", "operator generate-root", "operator rekey",
    ),
    "Only checks that a token is valid, which a held lookup proves.": ("login",),
    "Takes five seconds, and lists each failed request in its bundle.": ("debug",),
    "Is denied, because an upload cannot be held.": ("operator raft snapshot restore",),
    "Needs a snapshot of the server, and then writes as `kv put` does.": ("operator raft snapshot recover",),
}  # fmt: skip
"""The commands that are not run, by reason."""


def commands(node=ROOT, words=()):
    """Yield the name and the arguments of each command that talks to a server."""
    node = node.load() if isinstance(node, Lazy) else node
    name = " ".join(words)
    if isinstance(node, Command) and node.http and not any(name in names for names in UNCONTROLLED.values()):
        required = re.sub(r"\[[^]]*\]|\|.*(?<!>)$", "", node.usage).split()
        yield name, ARGUMENTS.get(name, " ".join(_VALUES.get(word, "secret/other") for word in required))
    for child in node.children:
        yield from commands(child, (*words, child.name))


def prepare(api):
    """Add what the commands refer to, and return a token with an entity for each kind of control group."""
    api.write("secret/data/app", {"data": {"A": "b"}})
    for path, type_ in (("auth/userpass", "userpass"), ("auth/approle", "approle"), ("mounts/pki", "pki")):
        api.write(f"sys/{path}", {"type": type_})
    for type_ in ("ssh", "transit"):
        api.write(f"sys/mounts/{type_}", {"type": type_})
    family = api.write("identity/group", {"name": "family"}).data["id"]
    api.write("identity/user", {"name": "mia", "group_ids": [family]})
    api.write("auth/token/roles/job", {"allowed_entity_aliases": "job"})
    tokens = {}
    for name, controlled in HELD.items():
        factor = f'controlled_capabilities = {json.dumps(controlled)}\nidentity {{ group_names = ["keepers"] }}'
        rule = f'capabilities = {json.dumps(_CAPABILITIES)}\ncontrol_group {{ factor "keepers" {{ {factor} }} }}'
        api.write(f"sys/policies/acl/{name}", {"policy": f'path "*" {{ {rule} }}'})
        tokens[name] = api.log_in(name, token_policies=name, token_no_default_policy=True)["client_token"]
    return tokens


def write_files(folder):
    (folder / "app.env").write_text("A=c\n")
    (folder / "users.yml").write_text("users:\n  tom:\n    password: unknown\n")
    (folder / "policy.hcl").write_text('path "a" { capabilities = ["read"] }')
    (folder / "configuration").mkdir()
    (folder / "configuration/policies.yaml").write_text("sys/policies/acl/new:\n  policy: '# empty'\n")


def command_line(name, arguments, api):
    return shlex.split(f"{name} {arguments}".replace("$ADDRESS", api.server.address.replace("127.0.0.1", "localhost")))


def run_in_new_process(*words, stdin):
    """``run`` blocks signals for good, so the servers of later tests in this process would ignore SIGTERM."""
    result = subprocess.run([*CAVEAU, *words], input=stdin, capture_output=True, text=True, check=False)
    return CommandResult(result.returncode, result.stdout, result.stderr)


@pytest.fixture(scope="module")
def held():
    with caveau_server() as server:
        api = Api(server)
        yield api, prepare(api)


def accessors(api):
    return set(api.require("LIST", "auth/token/accessors").data["keys"])


def display_name_of(api, accessor):
    reply = api.call("POST", "sys/control-group/request", {"accessor": accessor})
    return reply.data["request_display_name"] if reply.ok else ""


@pytest.mark.parametrize(("name", "arguments"), list(commands()), ids=[name for name, _ in commands()])
def test_a_command_shows_the_wrapping_token_or_fails(caveau, held, monkeypatch, tmp_path, name, arguments):
    api, tokens = held
    write_files(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VISUAL", "sed -i s/b/c/")
    monkeypatch.setattr("caveau.common.host.files._TMPFS_DIRECTORY", str(tmp_path))
    monkeypatch.setenv("VAULT_ADDR", api.server.address)
    if name == "run":
        caveau = run_in_new_process
    results = []
    for policy in tokens:
        # A thread of an earlier command can still send requests, so each command gets a token with its own name.
        label = uuid.uuid4().hex
        settings = {"policies": policy, "no_default_policy": True, "entity_alias": "job", "display_name": label}
        token = api.write("auth/token/create/job", settings).auth["client_token"]
        monkeypatch.setenv("VAULT_TOKEN", token)
        monkeypatch.setenv("VAULT_FROM_TOKEN", token)
        before = accessors(api)
        result = caveau(*command_line(name, arguments, api), stdin="secret\nsecret\n")
        if new := [each for each in accessors(api) - before if label in display_name_of(api, each)]:
            results.append(result)
            shows_token = "wrap" in result.out and any(accessor in result.out for accessor in new)
            assert shows_token or (result.code and "approval" in result.out + result.err), result
            assert "Success!" not in result.out
        if name in ("monitor", "events subscribe", "exec", "run"):  # They do not return if their read is allowed.
            break
    assert results, f"nothing was held, so give the command other ARGUMENTS: {result}"


@pytest.mark.parametrize("line", ["read secret/data/app", "kv get secret/app", "machine remove nas", "token create"])
def test_a_command_that_prints_its_response_succeeds_with_the_token_as_in_vault(caveau, held, monkeypatch, line):
    api, tokens = held
    monkeypatch.setenv("VAULT_ADDR", api.server.address)
    monkeypatch.setenv("VAULT_TOKEN", tokens["changes" if line.startswith(("machine", "token")) else "everything"])
    result = caveau(*line.split())
    assert (result.code, "wrapping_token:" in result.out) == (0, True)


def test_a_failed_command_shows_the_token_that_completes_its_request(caveau, held, monkeypatch):
    api, tokens = held
    keeper = api.log_in("keeper", token_policies="approve")
    api.policy("approve", {"sys/control-group/authorize": ["update"]})
    api.write("identity/group/name/keepers", {"member_entity_ids": [keeper["entity_id"]]})
    api.write("sys/policies/acl/doomed", {"policy": "# empty"})
    monkeypatch.setenv("VAULT_ADDR", api.server.address)
    monkeypatch.setenv("VAULT_TOKEN", tokens["changes"])
    result = caveau("policy", "delete", "-wrap-ttl=1m", "doomed")  # Requested wrapping does not hide the hold.
    assert (result.code, result.out, api.call("GET", "sys/policies/acl/doomed").ok) == (2, "", True)
    shown = dict(re.findall(r"^wrapping_(token|accessor): +(\S+)", result.err, re.M))
    api.write("sys/control-group/authorize", {"accessor": shown["accessor"]}, keeper["client_token"])
    api.write("sys/wrapping/unwrap", token=shown["token"])
    assert api.call("GET", "sys/policies/acl/doomed").status == 404
