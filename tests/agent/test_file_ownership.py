"""The owners of the agent's files, and the links that it does not follow."""

import ctypes
import json
import os
import subprocess

import pytest
from caveau.tests.support.peers import CAVEAU, clean_environment

NOBODY = 65534
PR_CAPBSET_DROP, CAP_CHOWN = 24, 0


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


@pytest.fixture
def run(api, tmp_path):
    def run(*arguments, preexec_fn=None, **variables):
        variables |= clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address}
        return subprocess.run(
            [*CAVEAU, *arguments], env=variables, cwd=tmp_path, capture_output=True, text=True, check=False,
            preexec_fn=preexec_fn, timeout=120,
        )  # fmt: skip

    return run


def write_sink(api, run, tmp_path, owner, **options):
    (tmp_path / "token").write_text(api.token("default"))
    method = {"type": "token_file", "config": {"token_file_path": str(tmp_path / "token")}}
    sink = {"type": "file", "config": {"path": str(tmp_path / "sink"), **owner}}
    config = {"exit_after_auth": True, "auto_auth": {"method": method, "sink": [sink]}}
    (tmp_path / "agent.json").write_text(json.dumps(config))
    result = run("agent", "-config=agent.json", **options)
    assert result.returncode == 0, result.stderr
    return tmp_path / "sink"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
@pytest.mark.parametrize("names", [("uid", "gid"), ("owner", "gid")])
def test_a_sink_gets_its_uid_and_gid(api, run, tmp_path, names):
    status = write_sink(api, run, tmp_path, dict.fromkeys(names, NOBODY)).stat()
    assert (status.st_uid, status.st_gid) == (NOBODY, NOBODY)


def test_an_agent_that_may_not_assign_the_uid_writes_its_sink(api, run, tmp_path):
    libc = ctypes.CDLL(None)
    drop_permission = (lambda: libc.prctl(PR_CAPBSET_DROP, CAP_CHOWN, 0, 0, 0)) if os.geteuid() == 0 else None
    sink = write_sink(api, run, tmp_path, {"uid": NOBODY, "gid": NOBODY}, preexec_fn=drop_permission)
    assert api.accepts(sink.read_text())


def test_the_agent_does_not_copy_the_target_of_a_link(cli, tmp_path):
    for name, text in {"agent.hcl": AGENT, "token": "root", "regular": "leaf "}.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "token").chmod(0o600)
    (tmp_path / "link").symlink_to("token")
    result = cli("agent", "-config=agent.hcl", "-exit-after-auth")
    assert (tmp_path / "regular").read_text() == "leaf CA"
    assert (tmp_path / "link").stat().st_mode & 0o777 == 0o600
    assert "not a symbolic link" in result.stdout + result.stderr


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_the_agent_does_not_append_through_the_link_of_another_user(cli, tmp_path):
    config = AGENT.replace('"regular"', '"own/regular"').replace('"link"', '"own/foreign/token"')
    for name, text in {"agent.hcl": config, "token": "root", "regular": "leaf "}.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "token").chmod(0o600)
    for name in ("own", "foreign"):
        (tmp_path / name).symlink_to(tmp_path)
    os.lchown(tmp_path / "foreign", 4242, 4242)
    cli("agent", "-config=agent.hcl", "-exit-after-auth")
    assert (tmp_path / "regular").read_text() == "leaf CA"
    assert (tmp_path / "token").stat().st_mode & 0o777 == 0o600
