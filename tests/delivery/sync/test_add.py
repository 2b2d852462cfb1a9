"""``sync add`` takes over files, and rejects projects that are invalid or that another user controls."""

import grp
import os
import pwd
import subprocess
import sys
from pathlib import Path

import pytest
from caveau.tests.delivery.sync.conftest import PROJECT, files_with, runs
from caveau.tests.support.tools import require, require_namespaces

ENV = Path(".env")


def test_a_file_is_taken_over_as_it_is_and_stays_after_leaving(host):
    text = "# Our settings\nUSER_NAME=ann\nCOMPOSE_PROJECT_NAME=photos\nPW=hunter1 # of the database\n"
    ENV.write_text(text)
    ENV.chmod(0o640)
    host.caveau("kv", "import", "secret/nas/app", ".env")
    for _ in range(2):
        assert "caveau sync install" in host.sync("add", "secret/nas/app")
    assert ENV.read_text() == text
    host.caveau("kv", "patch", "secret/nas/app", "PW=hunter2!")
    host.sync()
    assert host.sync() == ""
    host.sync("remove")
    assert "no projects" in host.sync(code=1)
    assert (ENV.read_text(), ENV.stat().st_mode & 0o777) == (text.replace("hunter1", "hunter2!"), 0o640)


@pytest.mark.parametrize("text", ["PW=hunter0\nUSER_NAME=ann", "PW=hunter1\nUSER_NAME=ann\nhunter=", "PW=hunter$X"])
def test_a_different_file_is_replaced_only_by_force_and_then_saved(host, tmp_path, text):
    ENV.write_text(text)
    assert "differs from secret/nas/app" in host.sync("add", "secret/nas/app", code=2)
    assert (os.listdir(), ENV.read_text(), host.statuses()) == ([".env"], text, [])
    host.sync("add", "secret/nas/app", "-force")
    assert ENV.read_text() == "PW=hunter1\nUSER_NAME=ann\n"
    assert [copy.read_text() for copy in tmp_path.rglob("*.old")] == [text]


def test_a_rotation_does_not_leave_the_old_password_in_a_url(host):
    ENV.write_text("USER_NAME=ann\nPW=hunter1\nURL=db://${PW}\n", "utf-8-sig")
    assert "also change URL" in host.caveau("kv", "import", "secret/nas/app", ".env")
    host.sync("add", "secret/nas/app")
    for change, code in (("PW=hunter2", 2), ("URL=db://hunter2", 0), ("USER_NAME=bob", 0), ("PW=hunter3", 2)):
        host.caveau("kv", "patch", "secret/nas/app", change)
        assert ("Change URL" if code else "restart the service yourself") in host.sync(code=code)
    assert ENV.read_text() == "USER_NAME=bob\nPW=hunter2\nURL=db://${PW}\n"
    host.sync("-force", ".")
    assert ENV.read_text() == "USER_NAME=bob\nPW=hunter3\nURL=db://hunter2\n"


def test_a_reference_survives_when_its_result_is_changed_first(host):
    ENV.write_text("USER_NAME=ann\nPW=hunter1\nURL=db://${PW}\n")
    host.rotate("hunter1", URL="db://hunter1")
    host.sync("add", "secret/nas/app")
    for change, code in (("URL=db://hunter2", 2), ("PW=hunter2", 0), ("URL=other://hunter2", 2)):
        host.caveau("kv", "patch", "secret/nas/app", change)
        host.sync(code=code)
    ENV.write_text(ENV.read_text().replace("db:", "other:"))
    host.sync()
    assert ENV.read_text() == "USER_NAME=ann\nPW=hunter2\nURL=other://${PW}\n"


def test_a_forgotten_flag_is_named(host):
    host.rotate("hunter$x")
    Path("app.env").write_text("USER_NAME=ann\nPW=hunter$x\n")
    Path("tpl").write_text("{{ theirs }}")
    assert "Add -file=app.env" in host.sync("add", "secret/nas/app", code=2)
    assert "add -raw" in host.sync("add", "-file=app.env", "secret/nas/app", code=2)
    assert "-delimiters" in host.sync("add", "-file=conf", "-template=tpl", "secret/nas/app", code=2)
    assert sorted(os.listdir()) == ["app.env", "tpl"]
    host.sync("add", "-file=.env", "secret/nas/app")


def test_the_wrong_file_is_not_recommended_for_an_import(host):
    ENV.write_text("COMPOSE_PROJECT_NAME=paperless\n")
    output = host.sync("add", "secret/nas/app", code=2)
    assert "with -file" in output
    assert "import" not in output


def test_the_line_that_differs_from_a_template_is_named(host):
    Path("conf").write_text("db:\n  password: hunter1\n")
    Path("tpl").write_text("db:\n  password: {{ .PW | toJSON }}\n")
    assert "line 2" in host.sync("add", "-file=conf", "-template=tpl", "secret/nas/app", code=2)


def test_a_job_of_a_user_who_has_not_joined_names_the_cause(host, monkeypatch, tmp_path):
    monkeypatch.setenv("CAVEAU_MACHINES_DIR", str(tmp_path / "other"))
    monkeypatch.setenv("VAULT_TOKEN", "invalid")
    command = [sys.executable, "-m", "caveau", "exec", "-secret=secret/nas/app", "--", "true"]
    assert b"has not joined" in subprocess.run(command, capture_output=True).stderr


def test_the_status_shows_a_common_problem_once(host, tmp_path, monkeypatch):
    host.sync("add", "secret/nas/app")
    monkeypatch.chdir(tmp_path)
    host.sync("add", "secret/nas/app")
    host.caveau("machine", "remove", "nas")
    host.sync(code=2)
    assert host.sync("status", code=2).count("Cannot check") == 1


def test_each_kind_of_file_can_be_added(host):
    host.rotate("hunter $1")
    Path("tpl").write_text("<< .USER_NAME >>")
    assert "quotes around PW" in host.sync("add", "secret/nas/app")
    for flags in (
        ["-file=raw", "-raw"],
        ["-file=pw", "-field=PW"],
        ["-file=conf", "-template=tpl", "-delimiters=<< >>"],
    ):
        host.sync("add", *flags, "secret/nas/app")
    assert "\nPW=hunter $1\n" in Path("raw").read_text()
    assert (Path("pw").read_text(), Path("conf").read_text(), ENV.stat().st_mode & 0o777) == ("hunter $1", "ann", 0o600)
    assert "already declares" in host.sync("add", "secret/nas/other", code=2)
    assert "caveau grant add" in host.sync("add", "-file=other", "secret/other", code=2)
    assert "not a KV secret" in host.sync("add", "-file=other", "cubbyhole/x", code=2)


def test_a_file_that_git_would_commit_is_named(host):
    require("git")
    subprocess.run(["git", "init", "-q"], check=True)
    Path(".gitignore").write_text(".env\n")
    assert "Git" not in host.sync("add", "secret/nas/app")
    assert "Git would commit" in host.sync("add", "-file=db.env", "secret/nas/app")


def test_a_mistake_in_the_project_file_is_explained(host):
    host.add_project()
    for old, new, problem in (
        ('"0644"', "644", "mode must be"), ("field", "feild", "unexpected key"), ("keys/pw", "./.env", "twice"),
        ("app.conf\"\n", "app.tpl\"\n", "is a template"), ("[[file]]", "[[file]", "line 3"),
        ("delimiters", "command", "above the first"), ("app.tpl", "gone", "No such file"),
    ):  # fmt: skip
        Path("caveau.toml").write_text(PROJECT.replace(old, new))
        assert problem in host.sync(code=2)
        assert host.statuses() == ["config"]


@pytest.mark.parametrize("name", ["caveau.toml", "app.tpl", ".", ".."])
def test_a_project_that_others_can_write_is_not_run(host, name):
    host.add_project()
    host.rotate("hunter2")
    Path(name).chmod(0o757)
    assert "chmod go-w" in host.sync(code=2)
    assert (files_with("hunter1"), runs()) == (3, 1)


@pytest.mark.parametrize("name", [".env", "a.yaml", "../b.yaml"])
def test_compose_is_not_run_with_a_file_that_others_can_write(host, name):
    host.add_project()
    compose = f'compose = ["true", "--file=a.yaml", "-f", "{Path.cwd().parent}/b.yaml"]\n'
    Path("caveau.toml").write_text(compose + PROJECT)
    Path(name).touch()
    Path(name).chmod(0o646)
    host.rotate("hunter2")
    assert "chmod go-w" in host.sync(code=2)
    assert runs() == 1
    Path(name).chmod(0o644)
    host.sync()
    assert runs() == 2


def test_a_personal_group_may_write_unless_it_is_another_users_primary_group(host, monkeypatch):
    host.add_project()
    Path("caveau.toml").chmod(0o664)
    user, group_id = pwd.getpwuid(os.geteuid()), Path("caveau.toml").stat().st_gid
    users = [user, pwd.struct_passwd(("bob", "x", 4242, group_id + 1, "", "/", ""))]
    monkeypatch.setattr(grp, "getgrgid", lambda number: grp.struct_group((user.pw_name, "x", number, [])))
    monkeypatch.setattr(pwd, "getpwall", lambda: users)
    host.sync()
    users.append(pwd.struct_passwd(("eve", "x", 4243, group_id, "", "/", "")))
    assert "chmod go-w" in host.sync(code=2)


def test_root_keeps_a_files_owner_and_trusts_nothing_of_another_user(host):
    require_namespaces()  # implies root
    host.add_project()
    for name in ("keys", "keys/pw"):
        os.chown(name, 4242, 4242)
    Path("caveau.toml").write_text(PROJECT + 'owner = "4243"\n')
    host.rotate("hunter2")
    host.sync()
    assert [Path(name).stat().st_uid for name in ("keys/pw", "app.conf")] == [4242, 4243]
    Path("keys").rename("elsewhere")
    Path("keys").symlink_to("elsewhere")
    host.sync()
    os.lchown("keys", 4242, 4242)
    assert "another user's symbolic link" in host.sync(code=2)
    Path("caveau.toml").chmod(0o664)
    os.chown("caveau.toml", 0, 1)
    assert "Other users can write" in host.sync(code=2)
    os.chown("caveau.toml", 4242, 0)
    assert "belongs to another user" in host.sync(code=2)


def test_the_single_file_client_needs_only_the_standard_library(host):
    host.add_project()
    host.rotate("hunter2")
    host.caveau("write-client", "client")
    subprocess.run([sys.executable, "-I", "-S", "client", "sync"], check=True)
    assert (files_with("hunter2"), runs()) == (3, 2)


def test_lines_with_outside_references_stay_unmanaged(host):
    text = "DATA=${HOME}/data # mine\nPW=hunter1\nURL=db://${PW}@$HOST\nUSER_NAME=ann\nPORT=${PORT:-80}\n"
    ENV.write_text(text)
    host.caveau("kv", "import", "-replace", "secret/nas/app", ".env")
    assert "unmanaged because of a reference: DATA, PORT, URL" in host.sync("add", "secret/nas/app")
    host.rotate("hunter2")
    host.sync()
    text = text.replace("hunter1", "hunter2")
    assert (ENV.read_text(), host.statuses()) == (text, ["current"])
    host.rotate("hunter2", PORT="81")
    assert "have changed PORT" in host.sync(code=2)
    assert ENV.read_text() == text
    host.sync("-force", ".")
    assert ENV.read_text() == text.replace("${PORT:-80}", "81")
