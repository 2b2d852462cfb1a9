"""What a pass delivers, and what it leaves alone."""

import contextlib
import errno
import json
import os
import shlex
import struct
from pathlib import Path
from unittest.mock import Mock

import pytest
from caveau.delivery.sync.passes import Syncer
from caveau.delivery.sync.state import Record
from caveau.tests.delivery.sync.conftest import PROJECT, files_with, runs


@pytest.fixture(autouse=True)
def _project(host):
    host.add_project()


@pytest.fixture
def service_pass(host):
    with contextlib.closing(Syncer(3600)) as syncer:
        yield lambda: syncer.run_pass(Record.all())


def follow_advice(host, output, start):
    host.caveau(*shlex.split(output[output.index(start) :].splitlines()[0])[1:])


def test_a_rotation_replaces_all_files_and_runs_the_command_once(host):
    host.rotate("hunter2")
    host.sync()
    host.rotate("hunter2")
    host.sync()
    assert (Path("seen").read_text().count("hunter2"), runs(), host.statuses()) == (3, 2, ["current"])
    assert Path("app.conf").read_text() == '{{ theirs }} "hunter2"\n'
    assert Path("keys/pw").stat().st_mode & 0o777 == 0o644


def test_a_template_is_rendered_again_only_when_it_or_its_fields_change(host):
    Path("app.tpl").write_text("[[ sprig_uuidv4 ]]")
    host.sync()
    host.rotate("hunter1")
    host.sync()
    assert runs() == 2


@pytest.mark.parametrize(("command", "status"), [
    ("kv delete secret/nas/app", "missing"),
    ("kv put secret/nas/app PW=hunter2", "missing"),
    ("kv put secret/nas/app USER_NAME=bob", "missing"),
    ("kv patch secret/nas/app PW=hunter2 COMPOSE_FILE=other.yaml", "render"),
    ("grant remove -user=machine-nas secret/nas/", "denied"),
    ("machine remove nas", "offline"),
    ("operator seal", "offline"),
])  # fmt: skip
def test_a_failure_leaves_the_last_good_files(host, command, status):
    host.caveau(*command.split())
    host.sync(code=2)
    assert (files_with("hunter1"), runs(), host.statuses()) == (3, 1, [status])


@pytest.mark.parametrize("template", ["[[ .GONE ]]", '[[ index . "gone" | toJSON ]]', "[[ if ]]"])
def test_a_broken_template_stops_its_whole_project_and_no_other(host, template):
    Path("../other").mkdir()
    with contextlib.chdir("../other"):
        host.sync("add", "secret/nas/app")
    Path("app.tpl").write_text(template)
    host.rotate("hunter2")
    assert "app.conf" in host.sync(code=2)
    assert files_with("hunter1") == 3
    assert "hunter2" in Path("../other/.env").read_text()


@pytest.mark.parametrize("successes", [0, 4, 6])
def test_a_full_disk_leaves_no_part_of_a_delivery(host, monkeypatch, successes):
    host.rotate("hunter2")
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", Mock(side_effect=[None] * successes + [OSError(errno.ENOSPC, "No space")] * 9))
        assert "No space" in host.sync(code=2)
    assert (files_with("hunter1"), runs(), list(Path().rglob(".caveau*"))) == (3, 1, [])
    assert host.statuses() == ["write"]
    host.sync()
    assert (files_with("hunter2"), host.statuses()) == (3, ["current"])


def test_a_full_disk_does_not_make_the_service_repeat_a_successful_command(host, service_pass, monkeypatch):
    Path("broken").touch()
    host.rotate("hunter2")
    host.sync(code=2)
    Path("broken").unlink()
    monkeypatch.setattr(os, "fsync", Mock(side_effect=OSError(errno.ENOSPC, "No space")))
    assert (service_pass(), service_pass(), runs()) == (False, False, 2)


@pytest.mark.parametrize(("advice", "result"), [("caveau kv", "hunter9"), ("caveau sync -force", "hunter2")])
@pytest.mark.parametrize("name", [".env", "keys/pw"])
def test_an_edit_can_be_kept_or_discarded(host, name, advice, result):
    Path(name).write_text(Path(name).read_text().replace("hunter1", "hunter9"))
    host.rotate("hunter2")
    output = host.sync(code=2)
    assert (files_with("hunter9"), host.statuses()) == (1, ["edited"])
    follow_advice(host, output, advice)
    host.sync()
    assert (files_with(result), runs()) == (3, 2)


def test_the_advice_for_an_edit_mentions_a_rotation_that_it_would_undo(host):
    Path("keys/pw").write_text("mine")
    assert "also waiting" not in host.sync(code=2)
    host.rotate("hunter2")
    assert "also waiting" in host.sync(code=2)


def test_a_rotation_keeps_an_acl_and_adds_none(host):
    # This is the result of "setfacl -m u:UID:r" for a file with mode 0600.
    acl = struct.pack("<I" + "HHi" * 5, 2, 1, 6, -1, 2, 4, os.getuid(), 4, 0, -1, 16, 4, -1, 32, 0, -1)
    try:
        os.setxattr(".env", "system.posix_acl_access", acl)
    except AttributeError, OSError:
        pytest.skip("this file system has no POSIX ACLs")
    os.setxattr("keys", "system.posix_acl_default", acl)
    host.rotate("hunter2")
    host.sync()
    assert (files_with("hunter2"), os.getxattr(".env", "system.posix_acl_access")) == (3, acl)
    assert "system.posix_acl_access" not in os.listxattr("keys/pw")


def test_one_chmod_lets_the_service_run_the_command_in_its_next_pass(host):
    Path("caveau.toml").write_text('compose = ["true"]\n' + PROJECT)
    for name in (".env", "compose.yaml"):
        Path(name).touch()
        Path(name).chmod(0o646)
    host.rotate("hunter2")
    with contextlib.closing(Syncer(3600)) as syncer:
        assert not syncer.run_pass(Record.all())
        for name in shlex.split(host.sync("status", code=2).rpartition("chmod go-w")[2].splitlines()[0]):
            Path(name).chmod(0o644)
        assert syncer.run_pass(Record.all())
    assert runs() == 2


def test_a_new_comment_survives_a_rotation(host):
    Path(".env").write_text(Path(".env").read_text() + "# mine\n")
    host.rotate("hunter2")
    host.sync()
    assert Path(".env").read_text().endswith("PW=hunter2\nUSER_NAME=ann\n# mine\n")


@pytest.mark.parametrize(("advice", "result"), [("caveau kv", "hunter2"), ("caveau sync -force", "hunter1")])
def test_a_recreated_secret_is_delivered_and_an_older_one_with_the_same_number_is_not(host, advice, result):
    host.caveau("kv", "move", "secret/nas/app", "secret/backup")
    host.rotate("hunter2")
    host.sync()
    host.caveau("kv", "metadata", "delete", "secret/nas/app")
    host.caveau("kv", "move", "secret/backup", "secret/nas/app")
    output = host.sync(code=2)
    assert (files_with("hunter2"), host.statuses()) == (3, ["older"])
    follow_advice(host, output, advice)
    host.sync()
    assert files_with(result) == 3


def test_edits_after_a_restore_do_not_bring_back_the_other_fields(host):
    host.caveau("kv", "move", "secret/nas/app", "secret/backup")
    for _ in range(3):
        host.rotate("hunter2")
        host.sync()
    host.caveau("kv", "metadata", "delete", "secret/nas/app")
    host.caveau("kv", "move", "secret/backup", "secret/nas/app")
    for number in ("lower", "equal", "higher"):
        host.caveau("kv", "patch", "secret/nas/app", f"USER_NAME={number}")
        output = host.sync(code=2)
        assert (files_with("hunter2"), host.statuses()) == (3, ["older"])
    # The edit may have been an import from a host with a newer file.
    assert ("Compare PW, USER_NAME" in output, "import" in output) == (True, False)
    host.caveau("kv", "import", "secret/nas/app", ".env")
    host.sync()


@pytest.mark.parametrize("removal", ["delete -versions=1", "destroy -versions=1", "metadata put -max-versions=1"])
def test_a_rotation_arrives_although_the_delivered_version_was_removed(host, removal):
    host.caveau("kv", *removal.split(), "secret/nas/app")
    host.rotate("hunter2")
    assert ("Saved the previous .env" in host.sync()) is ("max-versions" in removal)  # It could hide a restore.
    assert files_with("hunter2") == 3


def test_the_command_is_due_until_it_succeeds_but_never_runs_without_its_files(host):
    Path("broken").touch()
    host.rotate("hunter2")
    assert "exited with status 1" in host.sync(code=2)
    assert host.statuses() == ["command"]
    host.server.seal()
    Path("broken").unlink()
    Path(".env").rename("away")
    host.sync(code=2)
    assert "hunter2" not in Path("seen").read_text()
    Path("away").rename(".env")
    host.sync(code=2)
    assert (runs(), host.statuses()) == (2, ["offline"])


def test_a_command_that_hangs_is_stopped(host):
    Path("caveau.toml").write_text('timeout = "10ms"\n' + PROJECT.replace("test !", "sleep 999; test !"))
    host.rotate("hunter2")
    assert "exceeded the timeout" in host.sync(code=2)


def test_the_service_waits_before_it_repeats_a_command_unless_the_files_change(host, service_pass):
    Path("broken").touch()
    host.rotate("hunter2")
    assert not service_pass()
    Path("broken").unlink()
    assert not service_pass()
    Path("app.tpl").write_text("new")
    assert service_pass()


def test_the_service_restores_a_file_each_time_that_it_is_deleted(host, service_pass):
    for _ in range(3):
        Path(".env").unlink()
        assert service_pass()
        assert (files_with("hunter1"), runs()) == (3, 1)


@pytest.mark.parametrize("status", [403, 404, 500])
def test_secrets_arrive_although_the_report_fails(host, status):
    host.rotate("hunter2")
    with host.server.failing(status, "identity/machine-report"):
        host.sync()
    assert files_with("hunter2") == 3


def test_a_secret_without_versions_is_delivered_and_its_previous_file_kept(host, tmp_path):
    host.caveau("secrets", "enable", "-path=old", "-version=1", "kv")
    host.caveau("kv", "put", "old/app", "PW=hunter1")
    host.caveau("grant", "add", "-user=machine-nas", "old/app")
    host.sync("add", "-file=old", "-field=PW", "old/app")
    for password in ("hunter2", "hunter3"):
        host.caveau("kv", "put", "old/app", f"PW={password}")
        host.sync()
    assert Path("old").read_text() == "hunter3"
    assert sorted(path.read_text() for path in tmp_path.rglob("*.old")) == ["hunter1", "hunter2"]


def test_a_file_is_kept_if_its_secret_was_created_anew_even_after_the_project_is_removed(host, tmp_path):
    host.rotate("hunter2")
    host.sync()
    host.caveau("kv", "metadata", "delete", "secret/nas/app")
    host.rotate("hunter3")
    host.sync()
    output = host.sync("remove")
    (copy,) = tmp_path.rglob("*.pw.old")
    assert (Path("keys/pw").read_text(), copy.read_text(), str(copy) in output) == ("hunter3", "hunter2", True)


def test_an_unchanged_secret_is_not_read_again(host, service_pass):
    def requests_of(work):
        count = len(host.server.requests)
        work()
        return [request.split()[1] for request in host.server.requests[count:]]

    assert requests_of(host.sync) == ["auth/approle/login", "identity/machine-report", "auth/token/revoke-self"]
    Path("keys/pw").write_text("edited")
    service_pass()
    assert requests_of(service_pass) == ["identity/machine-report"]


def test_the_service_logs_in_again_after_its_token_has_expired(host, service_pass):
    service_pass()
    host.server.advance("25h")
    host.rotate("hunter2")
    assert service_pass()
    assert files_with("hunter2") == 3


def test_the_owner_sees_the_result_of_each_pass(host):
    def reported():
        hosts = json.loads(host.caveau("read", "-format=json", "identity/machine/nas"))["data"]["hosts"]
        return [(project["status"], *project["secrets"]) for each in hosts for project in each["projects"]]

    host.rotate("hunter2")
    assert reported() == [("behind", "secret/nas/app")]
    host.sync()
    Path("caveau.toml").write_text(PROJECT.replace("nas/app", "nas/typo"))
    host.sync(code=2)
    assert reported() == [("failing", "secret/nas/app", "secret/nas/typo")]
    Path("caveau.toml").write_text(PROJECT)
    host.sync()
    assert reported() == [("current", "secret/nas/app")]
    host.sync("remove")
    assert reported() == []


def test_a_slow_command_is_not_shown_as_failing(host):
    host.caveau("kv", "delete", "secret/nas/app")
    host.sync(code=2)
    Path("caveau.toml").write_text(PROJECT.replace("test !", "sleep 999; test !"))
    host.rotate("hunter2")
    with contextlib.closing(Syncer(0.01)) as syncer:
        syncer.run_pass(Record.all())
        assert host.statuses() == ["pending"]
        assert json.loads(host.caveau("machine", "show", "-format=json", "nas"))["status"] == "pending"


def test_the_service_repeats_no_report_in_the_audit_log(host, service_pass, tmp_path):
    service_pass()
    host.caveau("audit", "enable", "file", f"file_path={tmp_path}/audit")
    service_pass()
    log = (tmp_path / "audit").read_text()
    assert ("machine-report" in log, "nas/app" in log) == (True, False)
    host.caveau("machine", "tune", "-clear-reports", "nas")
    service_pass()
    assert "current" in host.caveau("machine", "show", "nas")
