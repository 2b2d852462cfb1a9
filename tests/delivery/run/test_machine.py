"""``caveau run -machine`` on a host that has only the single-file client."""

import json
import os
import socket
import subprocess
import sys
from types import SimpleNamespace

import pytest
from caveau.agent.variables import rejection_reason
from caveau.cli import dotenv
from caveau.cli.main import main
from caveau.tests.agent.conftest import run_process
from caveau.tests.cli.stub import StubResponse, serving
from caveau.tests.support.peers import REFUSING_ADDRESS, caveau_server, clean_environment
from caveau.tests.support.tools import find
from caveau.tests.support.waiting import until

PASSWORD = 'it\'s "q" $HOME ${X} #c `id` \\n\\\nsecond é '
PRINT = "-secret=secret/app", "--", "printenv", "PW"


@pytest.fixture(scope="module")
def client_file(tmp_path_factory):
    file = tmp_path_factory.mktemp("client") / "caveau"
    assert main(["write-client", str(file)]) == 0
    return file


class Host:
    def __init__(self, directory, client_file, server):
        self.directory, self.server, self.client = directory, server, [sys.executable, str(client_file)]
        self.options = {"cwd": directory, "env": clean_environment(directory)}
        self.credential = directory / ".config/caveau-machines/nas/credential.json"

    def caveau(self, *arguments, **options):
        return subprocess.run([*self.client, *arguments], capture_output=True, text=True, **self.options | options)

    def as_owner(self, *arguments):
        result = self.caveau(*arguments, env=self.options["env"] | self.server.environment)
        assert result.returncode == 0, result.stderr
        return result.stdout

    def run(self, *arguments):
        return self.caveau("run", "-machine=nas", *arguments)

    def watch(self, *flags):
        flags = "-machine=nas", "-secret=secret/app", "-watch", "-interval=100ms", *flags
        return run_process([*self.client, "run", *flags, "sh", "-c", 'printf %s "$PW" >seen'], **self.options)

    def wait_for(self, value):
        until(lambda: (self.directory / "seen").read_text() == value, ignoring=OSError)

    def copies(self):
        return [file for file in self.credential.parent.glob("offline/*") if file.suffix != ".version"]

    def point_to(self, address):
        self.credential.write_text(json.dumps(json.loads(self.credential.read_text()) | {"address": address}))


@pytest.fixture
def host(caveau, client_file, tmp_path):
    caveau.seed({"secret/app": {"PW": PASSWORD}, "secret/db": {"PW": "of db", "COMPOSE_FILE": "/evil.yaml"}})
    return join(Host(tmp_path, client_file, caveau))


@pytest.fixture
def host_of_stored_server(client_file, tmp_path):
    with caveau_server(f"-dev-persist={tmp_path / 'data'}") as server:
        host = Host(
            tmp_path,
            client_file,
            SimpleNamespace(environment={"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}),
        )
        for name in ("app", "db"):
            host.as_owner("kv", "put", f"secret/{name}", f"PW={PASSWORD}")
        yield join(host)


def join(host):
    code = host.as_owner(
        "machine", "add", "-field=join_code", "-read=secret/app", "-read=secret/db", "-policy=more", "nas"
    )
    assert host.caveau("machine", "join", input=code).returncode == 0
    assert host.run(*PRINT).stdout == f"{PASSWORD}\n"
    return host


def assert_starts_offline(host):
    result = host.run(*PRINT)
    assert (result.returncode, result.stdout) == (0, f"{PASSWORD}\n"), result.stderr
    assert "using the offline copy of secret/app, which is " in result.stderr


def test_the_child_gets_only_its_secrets_and_the_copy_is_encrypted(host):
    result = host.run("-secret=secret/app", "-secret=secret/db", "env")
    assert "PW=of db\n" in result.stdout
    assert "'COMPOSE_FILE' (affects the container engine)" in result.stderr
    for text in ("hvs.", "hvb.", "evil", json.loads(host.credential.read_text())["secret_id"]):
        assert text not in result.stdout
    assert [(b'PW"' in file.read_bytes(), file.stat().st_mode & 0o777) for file in host.copies()] == 2 * [
        (False, 0o600)
    ]


@pytest.mark.parametrize(
    "name",
    ["COMPOSE_FILE", "COMPOSE_PROJECT_NAME", "DOCKER_HOST", "CONTAINER_HOST", "https_proxy", "BORG_PASSCOMMAND",
     "RSYNC_CONNECT_PROG", "PIP_INDEX_URL", "LOCALDOMAIN", "VAULT_CONFIG_PATH"],
)  # fmt: skip
def test_a_secret_cannot_redirect_the_host(name):
    assert rejection_reason(name, protects_host=True)
    assert not rejection_reason("DOCKER_INFLUXDB_INIT_PASSWORD", protects_host=True)


def test_a_service_starts_while_the_server_is_sealed_down_or_silent(host):
    host.server.seal()
    assert_starts_offline(host)
    assert "no offline copy of secret/db" in host.run("-secret=secret/db", *PRINT).stderr
    assert host.run("-no-offline-copy", *PRINT).returncode == 2
    host.point_to(f"http://{REFUSING_ADDRESS}")
    assert_starts_offline(host)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        host.point_to(f"http://127.0.0.1:{silent.getsockname()[1]}")
        assert_starts_offline(host)


def test_an_error_page_of_a_proxy_is_not_a_denial(host):
    for status, body in [
        (403, b"<h1>No</h1>"),
        (404, b""),
        (403, b'{"errors": [{"code": 1}]}'),
        (403, b'{"data": {"reason": "banned"}}'),
        (200, b'{"up": 0}'),
    ]:
        with serving(StubResponse(status, body)) as proxy:
            host.point_to(proxy.address)
            assert_starts_offline(host)


@pytest.mark.parametrize(
    ("command", "is_kept"),
    [
        ("machine remove nas", True),
        ("grant remove -user=machine-nas secret/app", True),
        ("kv delete secret/app", False),
        ("kv destroy -versions=1 secret/app", False),
    ],
)
def test_no_program_starts_after_a_denial_and_only_a_deletion_deletes_the_copy(host, command, is_kept):
    host.as_owner(*command.split())
    for _ in ("online", "offline"):
        result = host.run(*PRINT)
        assert (bool(result.returncode), result.stdout, host.copies()) == (True, "", [])
        host.point_to(f"http://{REFUSING_ADDRESS}")
    kept = host.caveau("machine", "set-aside", "secret/app").stdout
    assert (kept and json.loads(kept)) == ({"PW": PASSWORD} if is_kept else "")


@pytest.mark.parametrize("snapshot_has", ["no secret", "an earlier deletion"])
def test_a_value_that_a_restore_has_lost_can_be_stored_again(host_of_stored_server, snapshot_has):
    host = host_of_stored_server
    host.as_owner("kv", *["metadata"] * (snapshot_has == "no secret"), "delete", "secret/db")
    host.as_owner("operator", "raft", "snapshot", "save", "old.snap")
    host.as_owner("kv", "put", "secret/db", "PW=only here")
    assert host.run("-secret=secret/db", "true").returncode == 0
    host.as_owner("operator", "raft", "snapshot", "restore", "old.snap")
    assert "caveau machine set-aside -machine=nas secret/db" in host.run("-secret=secret/db", "true").stderr
    (host.directory / "kept.json").write_text(host.caveau("machine", "set-aside", "secret/db").stdout)
    host.as_owner("kv", "put", "secret/db", "@kept.json")
    result = host.run("-secret=secret/db", "printenv", "PW")
    assert (result.stdout, "set aside" in result.stderr) == ("only here\n", False)
    assert host.caveau("machine", "set-aside", "secret/db").returncode == 2


def test_a_new_credential_and_a_new_secret_at_the_path_do_not_destroy_the_copy(host):
    code = host.as_owner("machine", "new-code", "-revoke", "-field=join_code", "nas")
    assert host.caveau("machine", "join", input=code).returncode == 0
    host.server.client.delete("secret/metadata/app")
    host.server.seed({"secret/app": {"PW": "anew"}})
    result = host.run(*PRINT)
    assert (result.stdout, "set aside" in result.stderr) == ("anew\n", True)
    host.server.seed({"secret/app": {"PW": "rotated"}})
    assert host.run(*PRINT).stderr == ""
    assert json.loads(host.caveau("machine", "set-aside", "secret/app").stdout) == {"PW": PASSWORD}


def test_one_start_retires_the_copies_of_all_denied_secrets(host):
    secrets = {f"secret/more/{number}": {"PW": "more"} for number in range(10)}
    flags = [f"-secret={path}" for path in secrets]
    host.server.seed(secrets)
    host.server.write("sys/policies/acl/more", {"policy": 'path "secret/data/more/*" { capabilities = ["read"] }'})
    assert (host.run(*flags, *PRINT).returncode, len(host.copies())) == (0, 11)
    host.as_owner("policy", "delete", "more")
    assert (host.run(*flags, *PRINT).returncode, len(host.copies())) == (1, 1)


def test_a_damaged_copy_is_not_used_and_is_replaced(host):
    (copy,) = host.copies()
    copy.write_bytes(copy.read_bytes()[:-1])
    with host.server.failing():
        assert "is damaged" in host.run(*PRINT).stderr
    host.run(*PRINT)
    with host.server.failing():
        assert_starts_offline(host)


def test_no_copy_is_kept_of_a_leased_secret_or_on_request(host):
    host.server.seed({"leased/db": {"ttl": "1h", "data": {"PW": "leased"}}})
    host.server.write("sys/policies/acl/more", {"policy": 'path "leased/db" { capabilities = ["read"] }'})
    assert host.run("-no-offline-copy", *PRINT).returncode == 0
    assert (host.run("-secret=leased/db", "printenv", "PW").stdout, host.copies()) == ("leased\n", [])


def test_a_command_that_exits_gets_changes_after_an_outage_a_new_token_and_a_new_credential(host):
    host.server.seed({"secret/app": {"PW": "second"}})
    host.server.seal()
    with host.watch():
        host.wait_for(PASSWORD)
        host.server.unseal()
        host.wait_for("second")
        host.server.advance(40 * 86400)
        host.server.seed({"secret/app": {"PW": "third"}})
        host.wait_for("third")
        code = host.as_owner("machine", "new-code", "-revoke", "-field=join_code", "nas")
        until(lambda: not host.copies())
        assert host.caveau("machine", "join", input=code).returncode == 0
        host.server.seed({"secret/app": {"PW": "fourth"}})
        host.wait_for("fourth")


def test_the_fields_of_a_secret_cannot_postpone_its_rotation(host):
    host.server.write("sys/mounts/plain", {"type": "kv"})
    host.server.write("sys/policies/acl/more", {"policy": 'path "plain/db" { capabilities = ["read"] }'})
    host.server.write("plain/db", {"PW": "first", "rotation_period": 1, "ttl": 10**8})
    with host.watch("-secret=plain/db"):
        host.wait_for("first")
        host.server.write("plain/db", {"PW": "second"})
        host.wait_for("second")


def test_an_env_file_exists_while_a_command_needs_it_and_replaces_only_its_own(host):
    file = host.directory / ".env"
    with host.watch("-env-file=.env") as watching:
        host.wait_for(PASSWORD)
        assert host.run("-env-file=.env", *PRINT).returncode == 0
        watching.kill()
    left_behind = file.read_text()
    assert (dotenv.parse(left_behind), file.stat().st_mode & 0o777) == ({"PW": PASSWORD}, 0o600)
    assert dotenv.parse(host.run("-env-file=.env=secret/db", "cat", ".env").stdout) == {"PW": "of db"}
    assert not file.exists()
    for text in ("", "MINE=1\n", f"{left_behind}MINE=1\n"):
        file.write_text(text)
        result = host.run("-env-file=.env", *PRINT)
        assert (result.returncode, result.stdout, file.read_text()) == (1, "", text)


@pytest.mark.peer
def test_compose_gets_the_value_in_both_forms(host):
    service = {"image": "app", "env_file": ".env", "environment": {"INTERPOLATED": "${PW}"}}
    (host.directory / "compose.yaml").write_text(json.dumps({"name": "app", "services": {"app": service}}))
    result = host.run(
        "-secret=secret/app", "-env-file=.env", "--", find("docker-compose"), "config", "--format", "json"
    )
    variables = json.loads(result.stdout.replace("$$", "$"))["services"]["app"]["environment"]
    assert variables == {"PW": PASSWORD, "INTERPOLATED": PASSWORD}


def test_the_unit_has_the_same_command_line(host):
    unit = host.run("-print-unit", "-secret=secret/app", "-interval=90s", "sh", "-c", 'echo "$PW" 5%\n', ";").stdout
    arguments = r'-machine=nas -secret=secret/app -interval=1m30s -watch -- sh -c "echo \"$$PW\" 5%%\x0a" ";"'
    assert f"\nExecStart={' '.join(host.client)} run {arguments}\n" in unit
    assert f"\nWorkingDirectory={host.directory}\n" in unit
    (host.directory / "app.service").write_text(unit)
    subprocess.run([find("systemd-analyze"), "verify", host.directory / "app.service"], check=True)


def test_the_client_is_small_and_needs_no_library(host, client_file):
    assert client_file.stat().st_size < 2_000_000
    host.client = [sys.executable, "-I", "-S", str(client_file)]
    (host.directory / ".env").write_text("PW=imported\n")
    for command in (
        "kv import secret/app .env",
        "kv get -format=json secret/app",
        "machine add other",
        "status",
        "version",
    ):
        assert host.as_owner(*command.split())
    result = host.run("-log-level=info", "-env-file=app.env", *PRINT)
    assert result.stdout == "imported\n"
    assert "install python3-cryptography" in result.stderr
    for command in ("server -dev", "agent", "setup"):
        assert "needs a full installation" in host.caveau(*command.split()).stderr


def test_the_client_replaces_only_an_earlier_client(client_file, tmp_path):
    (tmp_path / "caveau").write_text("mine")
    assert (main(["write-client", str(tmp_path / "caveau")]), main(["write-client", str(client_file)])) == (1, 0)


def test_in_a_terminal_a_skipped_field_stops_the_start_until_it_is_allowed(host):
    controller, terminal = os.openpty()
    with open(controller, "rb", buffering=0) as screen, open(terminal, "wb") as stderr:
        command = [*host.client, "run", "-machine=nas", "-secret=secret/db"]
        options = host.options | {"stdout": subprocess.PIPE, "stderr": stderr}
        assert subprocess.run([*command, "echo", "ran"], **options).stdout == b""
        assert b"add -allow=COMPOSE_FILE" in screen.readline()
        allowed = subprocess.run([*command, "-allow=COMPOSE_FILE", "printenv", "COMPOSE_FILE"], **options)
        assert allowed.stdout == b"/evil.yaml\n"


def test_a_denied_secret_names_the_command_that_grants_it(host):
    assert "caveau grant add -user=machine-nas secret/new" in host.run("-secret=secret/new", "true").stderr


def test_no_grant_is_recommended_for_a_database(host):
    host.server.write("sys/mounts/database", {"type": "database"})
    for readable in ("secret/other", "database/creds/other"):  # Only the second one reveals the engine's type.
        host.server.write("sys/policies/acl/more", {"policy": f'path "{readable}" {{ capabilities = ["read"] }}'})
        message = host.run("-secret=database/creds/app", "true").stderr
        assert ("needs a policy" in message, "grant add -user" in message) == (True, False)


def test_a_job_waits_for_a_slow_server_and_shares_the_offline_copies(host):
    host.server.seed({"secret/app": {"PW": "second"}})
    with socket.create_server(("127.0.0.1", 0)) as silent:
        host.point_to(f"http://127.0.0.1:{silent.getsockname()[1]}")
        assert host.caveau("exec", "-wait=100ms", *PRINT).stdout == f"{PASSWORD}\n"
    host.point_to(host.server.address)
    with host.server.slow(4, "secret/app"):
        assert host.caveau("exec", *PRINT).stdout == "second\n"
    with host.server.failing():
        assert host.caveau("exec", *PRINT).stdout == "second\n"
    host.as_owner("machine", "remove", "nas")
    assert (host.caveau("exec", *PRINT).returncode, host.copies()) == (2, [])
    assert host.as_owner("exec", "-machine=", *PRINT) == "second\n"


@pytest.mark.parametrize("writes", [0, 1, 2], ids=["older", "same number", "higher number"])
@pytest.mark.parametrize("remedy", ["store", "discard"])
def test_a_restored_server_does_not_replace_a_newer_copy(host_of_stored_server, writes, remedy):
    host = host_of_stored_server
    host.as_owner("operator", "raft", "snapshot", "save", "old.snap")
    host.as_owner("kv", "patch", "secret/app", "PW=newer")
    assert host.caveau("exec", *PRINT).stdout == "newer\n"
    host.as_owner("operator", "raft", "snapshot", "restore", "old.snap")
    for number in range(writes):
        host.as_owner("kv", "patch", "secret/app", f"OTHER={number}")
    for result in host.caveau("exec", *PRINT), host.run(*PRINT):
        assert (result.stdout, "restored from a backup" in result.stderr) == ("newer\n", True)
    if remedy == "store":
        host.as_owner("kv", "put", "secret/app", "PW=newer")
        assert host.caveau("exec", *PRINT).stderr == ""
    else:
        assert host.caveau("exec", "-no-offline-copy", *PRINT).stdout == f"{PASSWORD}\n"
    host.as_owner("kv", "patch", "secret/app", "PW=rotated")
    assert host.caveau("exec", *PRINT).stdout == "rotated\n"


def test_a_rollback_or_a_recreation_by_the_owner_reaches_the_job(host):
    for command, expected in (
        ("kv patch secret/app PW=mistyped", "mistyped"),
        ("kv rollback -version=1 secret/app", PASSWORD),
    ):
        host.as_owner(*command.split())
        assert host.caveau("exec", *PRINT).stdout == f"{expected}\n"
    host.as_owner("kv", "metadata", "delete", "secret/app")
    host.as_owner("kv", "put", "secret/app", "PW=anew")
    assert host.caveau("exec", *PRINT).stdout == "anew\n"


def test_other_users_cannot_read_the_file_of_an_export(host):
    (file := host.directory / "app.env").touch()
    file.chmod(0o664)
    with file.open("w") as output:
        command = [*host.client, "kv", "export", "secret/db"]
        subprocess.run(command, stdout=output, env=host.options["env"] | host.server.environment, check=True)
    assert (file.stat().st_mode & 0o777, file.read_text()) == (0o660, host.as_owner("kv", "export", "secret/db"))


def test_the_copy_of_a_version_is_retired_with_its_secret(host):
    assert host.run("-secret=secret/app?version=1", "-secret=secret/db", "true").returncode == 0
    host.as_owner("kv", "metadata", "delete", "secret/app")
    assert host.run(*PRINT).returncode
    host.server.seal()
    assert "no offline copy" in host.run("-secret=secret/app?version=1", "true").stderr
    assert host.run("-secret=secret/db", "true").returncode == 0


def test_a_locked_namespace_is_a_denial(caveau, client_file, tmp_path):
    host = Host(tmp_path, client_file, caveau)
    caveau.write("sys/namespaces/team", {})
    caveau.write("team/sys/mounts/secret", {"type": "kv"})
    caveau.write("team/secret/app", {"PW": "a"})
    code = host.as_owner("machine", "add", "-namespace=team", "-field=join_code", "-read=secret/app", "nas")
    assert host.caveau("machine", "join", input=code).returncode == 0
    assert host.caveau("exec", *PRINT).stdout == "a\n"
    caveau.write("sys/namespaces/api-lock/lock/team", {})
    result = host.caveau("exec", *PRINT)
    assert (result.stdout, host.copies()) == ("", [])
    assert "has been locked" in result.stderr


@pytest.mark.parametrize("removal", ["delete", "destroy"])
def test_a_removed_version_with_the_copys_number_does_not_hide_a_restore(host_of_stored_server, removal):
    host = host_of_stored_server
    host.as_owner("operator", "raft", "snapshot", "save", "old.snap")
    host.as_owner("kv", "patch", "secret/app", "PW=newer")
    assert host.caveau("exec", *PRINT).stdout == "newer\n"
    host.as_owner("operator", "raft", "snapshot", "restore", "old.snap")
    for number in range(2):
        host.as_owner("kv", "patch", "secret/app", f"OTHER={number}")
    host.as_owner("kv", removal, "-versions=2", "secret/app")
    assert host.caveau("exec", *PRINT).stdout == "newer\n"


@pytest.mark.parametrize("max_versions", [1, 10])
def test_a_copy_is_set_aside_only_if_the_server_cannot_show_its_version(host, max_versions):
    host.as_owner("kv", "metadata", "put", f"-max-versions={max_versions}", "secret/app")
    host.as_owner("kv", "patch", "secret/app", "PW=rotated")
    result = host.caveau("exec", *PRINT)
    assert (result.stdout, result.stderr) == ("rotated\n", "")
    assert json.loads(host.caveau("machine", "set-aside", "secret/app").stdout or "{}") == (
        {"PW": PASSWORD} if max_versions == 1 else {}
    )


def test_a_secret_that_was_created_anew_and_edited_is_not_taken_for_a_restore(host):
    host.as_owner("kv", "metadata", "delete", "secret/app")
    for value in ("anew", "edited"):
        host.as_owner("kv", "put", "secret/app", f"PW={value}")
    result = host.caveau("exec", *PRINT)
    assert (result.stdout, "set aside" in result.stderr) == ("edited\n", True)
    assert json.loads(host.caveau("machine", "set-aside", "secret/app").stdout) == {"PW": PASSWORD}


def test_sync_keeps_a_file_from_kv_version_1_when_the_mount_gets_versions(host):
    """The upgrade can follow a restore, which no version would show."""
    host.as_owner("secrets", "enable", "-path=one", "kv")
    host.as_owner("kv", "put", "one/app", "PW=only here")
    host.as_owner("grant", "add", "-user=machine-nas", "one/app")
    (host.directory / "caveau.toml").write_text('[[file]]\npath = ".env"\nsecret = "one/app"\n')
    assert host.caveau("sync", "add").returncode == 0
    host.as_owner("kv", "put", "one/app", "PW=older")
    host.as_owner("kv", "enable-versioning", "one")
    host.as_owner("grant", "add", "-user=machine-nas", "one/app")
    assert "Saved the previous .env" in host.caveau("sync").stdout
