"""A host gets a certificate as it gets a secret."""

import contextlib
import itertools
import json
import ssl
import subprocess
import sys
import time
from pathlib import Path

import pytest
from caveau.delivery.sync.passes import Syncer
from caveau.delivery.sync.state import Record
from caveau.tests.delivery.sync.conftest import Host, runs
from caveau.tests.delivery.sync.test_interruptions import KILLED_SYNC
from caveau.tests.support.installation import RAFT, Nodes
from cryptography import x509

WIKI = "wiki.home.arpa"
ADD = "add", f"-certificate={WIKI}", "-command=sh -c 'echo >>runs'"


def give_names(host):
    host.caveau("secrets", "enable", "-max-lease-ttl=8760h", "pki")
    host.caveau("write", "pki/root/generate/internal", "common_name=CA", "key_type=ec", "ttl=8760h")
    return host.caveau("machine", "tune", "nas", f"-certificates={WIKI},ldap.home.arpa")


@pytest.fixture
def host(host):
    assert f"caveau sync add -certificate={WIKI},ldap.home.arpa " in give_names(host)
    return host


def serial(path="tls.crt"):
    """Also checks that the key fits."""
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path, Path(path).with_suffix(".key"))
    number = x509.load_pem_x509_certificate(Path(path).read_bytes()).serial_number
    return number.to_bytes((number.bit_length() + 7) // 8).hex(":")


def revoke(host, path="tls.crt"):
    host.caveau("write", "pki/revoke", f"serial_number={serial(path)}")


def issued(host):
    return len(json.loads(host.caveau("list", "-format=json", "pki/certs"))) - 1


def test_a_certificate_is_issued_once_and_stays_through_rotations_and_outages(host):
    host.sync(*ADD)
    first = serial()
    assert (Path("tls.crt").read_text().count("BEGIN"), Path("tls.key").stat().st_mode & 0o777, runs()) == (2, 0o600, 1)
    host.sync(*ADD)
    host.sync("add", "secret/nas/app")
    host.rotate("hunter2")
    host.sync()
    with host.server.failing():
        host.sync(code=2)
    assert host.statuses() == ["offline"]
    host.sync()
    assert (serial(), issued(host), host.statuses()) == (first, 1, ["current"])
    assert f"certificate for {WIKI}" in host.sync("status")
    assert f"current    secret/nas/app v2, certificate for {WIKI} (expires" in host.caveau("machine", "show", "nas")
    assert not [path for path in Path("../machines").rglob("*") if path.is_file() and b"PRIVATE" in path.read_bytes()]


def test_the_service_replaces_each_revoked_certificate_and_only_that(host, monkeypatch):
    host.sync(*ADD)
    Path("../other").mkdir()
    with monkeypatch.context() as patch:
        patch.chdir("../other")
        host.sync("add", f"-certificate={WIKI}", "-no-command", "-file=certs/wiki.crt")
    service, other, serials = Syncer(3600), serial("../other/certs/wiki.crt"), {serial()}
    for _ in range(3):
        revoke(host)
        assert service.run_pass(Record.all())
        serials.add(serial())
    service.close()
    host.sync()
    assert (len(serials), runs(), serial("../other/certs/wiki.crt"), issued(host)) == (4, 4, other, 5)


def test_a_deleted_file_is_issued_again_and_an_edited_or_foreign_one_needs_force(host):
    Path("tls.key").write_text("mine")
    assert "already exists" in host.sync(*ADD, code=2)
    host.sync(*ADD, "-force")
    first = serial()
    Path("tls.key").unlink()
    host.sync()
    assert (serial() != first, runs()) == (True, 2)
    Path("tls.crt").write_text("mine")
    assert "caveau sync -force" in host.sync(code=2)
    assert (host.statuses(), Path("tls.crt").read_text(), issued(host)) == (["edited"], "mine", 2)
    host.sync("-force", ".")
    assert (host.statuses(), bool(serial()), runs()) == (["current"], True, 3)


@pytest.mark.parametrize("obstacle", ["conflict", "unwritable", "command", "clock"])
def test_the_retries_of_a_failing_renewal_issue_no_certificates(host, monkeypatch, obstacle):
    host.sync(*ADD)
    host.sync("add", "secret/nas/app")
    revoke(host)
    with monkeypatch.context() as patch:
        if obstacle == "conflict":
            Path(".env").write_text("PW=mine\n")
            host.rotate("hunter2")
        elif obstacle == "unwritable":
            patch.setattr("os.fchmod", lambda *_: Path("/dev/full").write_text("x"))
        elif obstacle == "command":
            Path("runs").unlink()
            Path("runs").mkdir()
        else:
            patch.setattr(time, "time", lambda now=time.time: now() - 25 * 86400)
        output = host.sync(code=2) + host.sync(code=2)
    assert issued(host) == 1 + (obstacle == "command")
    assert {"command": "sh", "clock": "clocks"}.get(obstacle, f"certificate for {WIKI} is not renewed") in output
    assert "failing" in host.caveau("machine", "show", "nas")


def test_a_host_keeps_its_files_when_the_name_is_removed(host):
    host.sync(*ADD)
    first = serial()
    host.caveau("machine", "tune", "nas", "-certificates=")
    assert f"caveau machine tune nas -certificates={WIKI}" in host.sync(code=2)
    assert (host.statuses(), serial()) == (["denied"], first)
    host.caveau("machine", "tune", "nas", f"-certificates={WIKI}")
    host.sync()
    assert serial() != first


def test_a_mistake_in_the_command_line_changes_nothing(host):
    for *arguments, message in (
        (f"-certificate={WIKI}", "-no-command"),
        (f"-certificate={WIKI}", "-command=", "either"),
        (f"-certificate={WIKI}", "-command=a && b", "without a shell"),
        (f"-certificate={WIKI}", "-command=a 'b'; c", "without a shell"),
        (f"-certificate={WIKI}", "-command=a\nb", "without a shell"),
        (f"-certificate={WIKI}", "-command=a >/dev/null", "without a shell"),
        (f"-certificate={WIKI}", "-command=kill -HUP $(cat pid)", "without a shell"),
        (f"-certificate={WIKI}", "-command=a 'b", "unclosed"),
        (f"-certificate={WIKI}", "secret/nas/app", "separate commands"),
        (f"-certificate={WIKI}", "-file=tls.key", "-no-command", "-file is for the certificate"),
        ("-key-file=a", "secret/nas/app", "needs -certificate"),
    ):
        assert message in host.sync("add", *arguments, code=2 if message == "-no-command" else 1)
    for flag, message in (
        ("-certificate=bank.home.arpa", "may not get"),
        ("-certificate=*.home.arpa", "without wildcards"),
        ("-certificate=my_nas.home.arpa", "'my_nas.home.arpa' must be"),
    ):
        assert message in host.sync(*ADD, flag, code=2)
    assert (list(Path().iterdir()), issued(host)) == ([], 0)


def test_one_file_can_have_the_certificate_and_its_key(host):
    file = Path("site.pem")
    host.sync(*ADD, "-file=site.pem", "-key-file=./site.pem")
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(file)
    first = file.read_bytes()
    host.sync()
    assert (file.read_bytes(), issued(host), file.stat().st_mode & 0o777) == (first, 1, 0o600)
    file.unlink()
    host.sync()
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(file)
    assert issued(host) == 2


def test_a_command_can_have_quoted_shell_characters(host):
    host.sync("add", f"-certificate={WIKI}", r"""-command=touch ';' "a\"|b" c\&""")
    assert {";", 'a"|b', "c&"} <= {path.name for path in Path().iterdir()}


def test_a_service_that_reloads_automatically_needs_no_restart(host):
    output = host.sync(*ADD[:2], "-no-command")
    first = serial()
    revoke(host)
    output += host.sync()
    assert serial() != first
    assert "restart the service" not in output
    assert "set command" not in output


def test_other_users_cannot_read_a_key_that_replaces_a_readable_file(host):
    files = Path("tls.crt"), Path("tls.key")
    for path in files:
        path.write_text("self-signed")
        path.chmod(0o644)
    assert "can no longer read tls.key" in host.sync(*ADD, "-force")
    assert [path.stat().st_mode & 0o777 for path in files] == [0o644, 0o640]


def test_only_the_key_is_treated_as_a_secret_in_git(host):
    subprocess.run(["git", "init", "--quiet"], check=True)
    (warning,) = [line for line in host.sync(*ADD).splitlines() if "Git would commit" in line]
    assert "tls.key" in warning


def test_a_project_file_needs_a_command_for_its_certificate(host):
    host.sync("add", "secret/nas/app")
    host.sync(*ADD)
    assert "another command" in host.sync(*ADD[:2], "-command=true", code=2)
    Path("caveau.toml").write_text(Path("caveau.toml").read_text().partition("\n")[2])
    assert "set command = []" in host.sync(code=2)


def test_a_machine_stores_a_secret_without_a_token_or_address(host, monkeypatch):
    host.caveau("grant", "add", "-user=machine-nas", "-level=editor", "secret/certs/")
    with monkeypatch.context() as patch:
        patch.setenv("VAULT_ADDR", "http://127.0.0.1:1")
        patch.delenv("VAULT_TOKEN")
        host.caveau("kv", "put", "-machine=nas", "secret/certs/a", "crt=1")
        host.caveau("kv", "patch", "-machine=nas", "secret/certs/a", "key=2")
        assert "permission denied" in host.caveau("kv", "put", "-machine=nas", "secret/nas/app", "a=b", code=2)
        for flag in ("-output-curl-string", "-address=http://127.0.0.1:1"):
            assert "cannot be used" in host.caveau("kv", "put", "-machine=nas", flag, "secret/certs/a", "a=b", code=1)
    assert json.loads(host.caveau("kv", "get", "-format=json", "secret/certs/a"))["data"]["data"] == {
        "crt": "1",
        "key": "2",
    }
    assert len(json.loads(host.caveau("list", "-format=json", "auth/token/accessors"))) == 1


@pytest.mark.long
def test_a_kill_at_any_step_of_a_renewal_is_repaired(host):
    host.sync(*ADD[:2], "-command=sh -c 'cat tls.crt tls.key >loaded'")
    replaced = set()
    for step in itertools.count():
        old, files = serial(), {name: Path(name).read_text() for name in ("tls.crt", "tls.key")}
        revoke(host)
        if not subprocess.run([sys.executable, "-c", KILLED_SYNC, str(step)]).returncode:
            break
        replaced.add(sum(Path(name).read_text() != text for name, text in files.items()))
        for is_down in (True, False):
            with host.server.failing() if is_down else contextlib.nullcontext():
                host.sync(code=2 * is_down)
            assert serial()
            assert Path("loaded").read_text() == Path("tls.crt").read_text() + Path("tls.key").read_text()
        assert (serial() != old, host.statuses(), list(Path().glob(".caveau*"))) == (True, ["current"], [])
    assert replaced == {0, 1, 2}


@pytest.mark.long
def test_a_host_in_a_namespace_renews_through_a_standby(tmp_path, monkeypatch, capfd):
    host = Host(None, capfd)
    (tmp_path / "app").mkdir()
    monkeypatch.chdir(tmp_path / "app")
    monkeypatch.setenv("CAVEAU_MACHINES_DIR", str(tmp_path / "machines"))
    with Nodes(tmp_path, RAFT) as nodes:
        nodes.start("active").write("sys/namespaces/team", {})
        standby = nodes.start("standby").server
        for name, value in {"ADDR": standby.address, "TOKEN": standby.token, "NAMESPACE": "team"}.items():
            monkeypatch.setenv(f"VAULT_{name}", value)
        host.caveau("secrets", "enable", "-path=secret", "kv-v2")
        host.join("nas", "secret/nas/")
        give_names(host)
        host.sync(*ADD)
        first = serial()
        revoke(host)
        host.sync()
        assert (serial() != first, runs(), host.statuses()) == (True, 2, ["current"])
        host.caveau("machine", "remove", "nas")
        assert serial() in host.caveau("list", "pki/certs/revoked")
