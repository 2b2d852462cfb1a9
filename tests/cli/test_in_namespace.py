"""Runs every command that takes ``-namespace`` in a namespace of a real server."""

import base64
import json
import re
import select
import shlex
import subprocess
import time

import pytest
from caveau.cli import mfa_prompt, terminal
from caveau.cli.help import accepted_flags
from caveau.framework.totp import Totp
from caveau.tests.support.peers import CAVEAU, CAVEAU_CONFIG, caveau_server, caveau_server_sealed, free_port
from caveau.tests.support.waiting import until

from .test_surface import COMMANDS

RAFT_CONFIG = CAVEAU_CONFIG.replace('"sqlite"', '"raft"').replace("caveau.db", "data") + 'keep_deleted_for = "1h"'
# Each line is "[EXIT CODE] COMMAND [< INPUT] => PATTERN". A named group in the pattern defines a {variable}.
ADMINISTRATOR = r"""
status => Sealed +false
version-history => Version
secrets enable -path=old kv => Success
secrets move old shop => Success
secrets tune -description=Shop shop => Success
secrets list => shop/ .* Shop
kv enable-versioning shop => Success
path-help shop/config => max_versions
kv put shop/db USER=ann => version +1
kv patch shop/db USER=bob => version +2
kv rollback -version=1 shop/db => version +3
kv import shop/db - < PORT=5432 => version +4
kv export shop/db => PORT=5432\nUSER=ann
kv delete shop/db => Success
kv undelete -versions=4 shop/db => Success
kv destroy -versions=2 shop/db => Success
kv get -field=USER shop/db => ^ann
kv history shop/db => added PORT
kv diff shop/db => PORT +added
kv copy shop/db shop/copy => Success
kv edit shop/copy => version +5
kv move shop/copy shop/a/b => Success
kv list shop => a/\ndb
kv scan shop => a/b\ndb
kv metadata put -max-versions=7 shop/db => Success
kv metadata patch -custom-metadata=owner=ann shop/db => Success
kv metadata get shop/db => owner:ann
kv metadata delete shop/a/b => Success
kv restore shop/a/b => Success
search db => shop/db
write shop/data/raw - < {{"data":{{"a":"1"}}}} => version +1
patch shop/metadata/raw max_versions=3 => Success
read -wrap-ttl=1m shop/data/raw => wrapping_token: +(?P<wrapped>\S+)
unwrap {wrapped} => a:1
list shop/metadata => raw
scan shop/metadata => a/b
delete shop/metadata/raw => Success
policy write reader reader.hcl => Success
policy fmt reader.hcl => Success
policy read reader => shop/data
policy list => reader
token create -policy=reader -ttl=1h -field=token => (?P<token>\S+)
token lookup {token} => namespace_path +team/
token renew {token} => reader
token capabilities {token} shop/data/db => ^read
token revoke {token} => Success
auth enable -path=old userpass => Success
auth move auth/old auth/userpass => Success
auth tune -description=People userpass => Success
auth disable userpass => Success
auth restore userpass => Success
auth list => userpass/ .* People
auth help userpass => username
user add -policy=reader ann => (?P<link>http\S+/invitation/\S+)
user accept {link} < first => -namespace=team/
user reset-password -ask-password ann < second => Success
user disable ann => Success
user list => ann +disabled
user enable ann => Success
group add family => Success
group add-member family ann => Success
user show ann => Groups +family
group list => family +1
app add wiki -redirect-uri=https://wiki.example.com/callback -group=family => wiki
app update wiki -everyone => wiki
app show wiki => everyone
app list => wiki
app remove wiki => wiki
3 user import -dry-run - < {{"users":{{"tom":{{"password":"unknown"}}}}}} => tom
group remove-member family ann => Success
group show family => Members +none
group remove family => Success
grant add -user=ann shop/a/ => shop/a/
grant list => shop/a/ .*ann
who-can shop/data/db => ann
grant remove -user=ann shop/a/ => No grants
machine add nas -read=shop/db => caveau2_
machine list => nas .*shop/db
machine show nas => machine-nas
machine tune nas -notify=false => Tuned
machine new-code nas -revoke => caveau2_
machine remove nas => Removed nas
auth enable -path=pods kubernetes => Enabled
machine add web -mount=pods -service-account=shop/web -read=shop/db => SecretStore
machine manifests web -mount=pods => ExternalSecret
secrets enable transit => Success
transit import transit/keys/key {aes_key} => Success
transit import-version transit/keys/key {aes_key} => Success
secrets enable pki => Success
secrets enable -path=issuing pki => Success
write pki/root/generate/internal common_name=Root key_type=ec issuer_name=root => certificate
pki issue -issuer_name=first pki/issuer/root issuing common_name=Issuing key_type=ec ttl=2h => first
pki reissue -issuer_name=second pki/issuer/root issuing/issuer/first issuing ttl=1h => second
pki verify-sign pki/issuer/root issuing/issuer/first => signature_match +true
pki list-intermediates pki/issuer/root => issuing/issuer/\S+ +true
4 pki health-check pki => ca_validity_period
secrets enable ssh => Success
write ssh/roles/otp key_type=otp default_user=ann cidr_list=127.0.0.1/32 => Success
ssh -mode=otp -role=otp -no-exec ann@127.0.0.1 => key_type +otp
write ssh/creds/otp ip=127.0.0.1 => lease_id +(?P<lease>\S+)
lease lookup {lease} => expire_time
2 lease renew {lease} => not renewable
lease revoke -sync {lease} => Success
secrets disable ssh => Success
secrets restore ssh => Success
export -secrets exported => Success
plan exported => ^No changes
policy delete reader => Success
apply exported => sys/policies/acl/reader
namespace create child => team/child/
namespace patch -custom-metadata=owner=ann child => owner:ann
namespace lookup child => team/child/
namespace list => child/
namespace scan => child/
namespace lock child => Unlock Key: (?P<unlock_key>\S+)
namespace unlock -unlock-key={unlock_key} child => unlocked
2 namespace seal child => seal
2 namespace seal-status child => seal
2 namespace unseal child key => seal
2 namespace delete-sealed child => seal
namespace delete child => Success
operator usage => Total
operator members => Active Node
plugin list => userpass
plugin info auth userpass => builtin
plugin reload -mounts=shop => Success
2 plugin reload-status 1 => no status to report
"""
USER = r"""
login -method=userpass username=ann password=second => Success
user sessions => userpass
user revoke-sessions -all => Success
mfa enable => (?P<code>\w{4}-\w{4}-\w{4}-\w{4})\n
mfa status => is on
mfa recovery-codes < {code} => (?P<code>\w{4}-\w{4}-\w{4}-\w{4})\n
mfa disable < {code} => Success
user change-password < second third => Success
"""
LAST = """
mfa require userpass => Success
mfa list => ann
user lost-phone ann => ann
user offboard ann => ann
"""
SERVER_WIDE = """
audit enable file file_path=stdout
audit list
audit disable file
debug -output=debug
lab -running
monitor
operator generate-root -status
operator init
operator key-status
operator lockdown
operator raft autopilot get-config
operator raft autopilot set-config -min-quorum=3
operator raft autopilot state
operator raft demote a
operator raft join {address}
operator raft join-token
operator raft list-peers
operator raft promote a
operator raft remove-peer a
operator raft snapshot restore snapshot
operator raft snapshot save other-snapshot
operator rekey -status
operator rotate
operator rotate-keys -status
operator seal
operator step-down
operator unseal {unseal_key}
operator verify
plugin deregister secret a
plugin register -sha256=00 secret a
plugin runtime deregister -type=container a
plugin runtime info -type=container a
plugin runtime list
plugin runtime register -type=container a
"""


class Team:
    """Runs command lines in the namespace ``team``, and records which commands it has run."""

    def __init__(self, caveau, **variables):
        self.caveau, self.variables, self.commands = caveau, variables, set()

    def arguments(self, line):
        line = line.format(**self.variables)
        command = max((name for name in COMMANDS if f"{line} ".startswith(f"{name} ")), key=len)
        self.commands.add(command)
        return [*command.split(), "-namespace=team", *shlex.split(line.removeprefix(command))]

    def run(self, script):
        for step in script.strip().splitlines():
            code, line, text, pattern = re.fullmatch(r"(\d )?(.*?)(?: < (.*))? => (.*)", step).groups("")
            stdin = "\n".join(text.format(**self.variables).split())
            result = self.caveau(*self.arguments(line), stdin=stdin, typed="" if line == "mfa enable" else None)
            match = re.search(pattern, result.out + result.err)
            assert (result.code, bool(match)) == (int(code or 0), True), (line, result)
            self.variables |= match.groupdict()

    def process(self, line):
        """Start a command that installs signal handlers or runs until it is stopped."""
        return subprocess.Popen([*CAVEAU, *self.arguments(line)], stdout=subprocess.PIPE, text=True)


@pytest.fixture
def team(caveau, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    with caveau_server_sealed(RAFT_CONFIG) as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        keys = json.loads(caveau("operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json").out)
        (unseal_key,), token = keys["unseal_keys_b64"], keys["root_token"]
        caveau("operator", "unseal", unseal_key)
        monkeypatch.setenv("VAULT_TOKEN", token)
        until(lambda: caveau("namespace", "create", "team").code == 0)
        (tmp_path / "token").write_text(token)
        (tmp_path / "keys").write_text(unseal_key)
        (tmp_path / "reader.hcl").write_text('path "shop/data/db" { capabilities = ["read"] }')
        yield Team(caveau, address=server.address, unseal_key=unseal_key, aes_key=base64.b64encode(bytes(32)).decode())


@pytest.fixture
def authenticator(monkeypatch):
    """Responds to prompts with a code for the TOTP key that was shown last."""
    apps = []
    monkeypatch.setattr(mfa_prompt, "print_totp_key", lambda key: apps.append(Totp(key["key"])))
    monkeypatch.setattr(terminal, "prompt_hidden", lambda _: apps[-1].code(apps[-1].counter(time.time())))


def run_long_lived_commands(team, directory):
    for command in ("exec -machine=", "run"):
        with team.process(f"{command} -secret=shop/db -- printenv USER PORT") as process:
            assert process.communicate()[0] == "ann\n5432\n"

    login = 'auto_auth {\n method "token_file" { config = { token_file_path = "token" } }\n}\n'
    template = '{{ with secret \\"shop/db\\" }}{{ .Data.data.USER }}{{ end }}'
    (directory / "agent.hcl").write_text(f'{login}template {{ contents = "{template}", destination = "rendered" }}')
    with team.process("agent -config=agent.hcl -exit-after-auth") as process:
        process.communicate()
    assert (directory / "rendered").read_text() == "ann"

    address = f"127.0.0.1:{free_port()}"
    listener = f'listener "tcp" {{ address = "{address}", tls_disable = true }}'
    (directory / "proxy.hcl").write_text("api_proxy { prepend_configured_namespace = true }\n" + listener)
    with team.process("proxy -config=proxy.hcl") as process:
        try:
            read = "kv", "get", f"-address=http://{address}", "-field=USER", "shop/db"
            until(lambda: team.caveau(*read).out == "ann")
        finally:
            process.terminate()

    with team.process("events subscribe kv-v2/data-write") as process:
        try:  # Nothing shows when the subscription has started, so write until an event arrives.
            until(lambda: team.run("kv put shop/event a=1 => version") or select.select([process.stdout], [], [], 0)[0])
            assert json.loads(process.stdout.readline())["data"]["namespace"] == "team/"
        finally:
            process.terminate()


def copy_from_another_server(team, directory):
    with caveau_server() as old, pytest.MonkeyPatch.context() as on_old_server:
        (directory / "old-token").write_text(old.token)
        on_old_server.setenv("VAULT_ADDR", old.address)
        on_old_server.setenv("VAULT_TOKEN", old.token)
        team.caveau("namespace", "create", "team")
        team.run("secrets enable -path=copied kv => Success\nkv put copied/db USER=cy => Success")
        on_old_server.undo()
        team.run(f"operator copy -from={old.address} -from-token-file=old-token copied => copied")
    team.run("kv get -field=USER copied/db => ^cy")


@pytest.mark.slow
def test_every_command_works_in_a_namespace_or_says_that_it_cannot(team, caveau, authenticator, monkeypatch, tmp_path):
    def root_namespace():
        return [caveau(name, "list").out for name in ("secrets", "auth", "policy", "namespace")]

    before = root_namespace()
    monkeypatch.setenv("VISUAL", "sed -i s/PORT/OTHER/")
    team.run(ADMINISTRATOR)
    run_long_lived_commands(team, tmp_path)
    with monkeypatch.context() as as_user:
        as_user.delenv("VAULT_TOKEN")
        team.run(USER)
    team.run(LAST)
    assert caveau("operator", "raft", "snapshot", "save", "snapshot").code == 0
    team.run("operator raft snapshot recover -keys-file=keys -field=USER snapshot shop/db => ^ann")
    copy_from_another_server(team, tmp_path)
    assert caveau("audit", "enable", "file", f"file_path={tmp_path}/audit.log").code == 0
    team.run("kv get shop/db => ann\naudit report -path=shop/db audit.log => root +127.0.0.1 +1")
    for line in SERVER_WIDE.strip().splitlines():
        result = caveau(*team.arguments(line))
        assert (result.code > 0, "operation unavailable in namespaces" in result.err) == (True, True), (line, result)
    assert root_namespace() == before
    assert team.commands == {
        name
        for name, command in COMMANDS.items()
        if any(flag.name == "namespace" and not flag.hidden for flag in accepted_flags(command))
    }
