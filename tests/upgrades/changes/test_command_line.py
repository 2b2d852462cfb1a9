"""Changes to the command line and the agent, and to the endpoints that the guide lists with them."""

from __future__ import annotations

import base64
import ctypes
import json
import os
import subprocess

import pytest
import requests
from caveau.tests.support.peers import clean_environment
from caveau.tests.support.released import V0_2, V0_3
from pysequoia import Tsk

from .comparison import compared_with

pytestmark = pytest.mark.heavy

NOBODY = 65534
PR_CAPBSET_DROP, CAP_CHOWN = 24, 0


@pytest.fixture
def run(release, api, tmp_path):
    def run(*arguments, preexec_fn=None, **variables):
        variables |= clean_environment(tmp_path) | {"VAULT_ADDR": api.server.address}
        return subprocess.run(
            [*release.command, *arguments], env=variables, cwd=tmp_path, capture_output=True, text=True, check=False,
            preexec_fn=preexec_fn, timeout=120,
        )  # fmt: skip

    return run


@compared_with(V0_2)
def test_the_token_of_another_server_is_not_sent(release, api, run, tmp_path):
    (tmp_path / ".vault-token").write_text("token-of-another-server")
    (tmp_path / "work").write_text(api.server.token)
    result = run("token", "lookup", BAO_TOKEN_PATH=str(tmp_path / "work"))
    with release.fixed():
        assert result.returncode == 0


@compared_with(V0_2)
def test_a_login_with_a_token_path_is_remembered(release, api, run, tmp_path):
    assert run("login", api.server.token, BAO_TOKEN_PATH=str(tmp_path / "work")).returncode == 0
    assert run("token", "lookup", BAO_TOKEN_PATH=str(tmp_path / "work")).returncode == 0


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
@compared_with(V0_2)
def test_a_sink_gets_its_uid_and_gid(release, api, run, tmp_path, names):
    status = write_sink(api, run, tmp_path, dict.fromkeys(names, NOBODY)).stat()
    with release.fixed():
        assert (status.st_uid, status.st_gid) == (NOBODY, NOBODY)


@compared_with(V0_2)
def test_an_agent_that_may_not_assign_the_uid_writes_its_sink(release, api, run, tmp_path):
    libc = ctypes.CDLL(None)
    drop_permission = (lambda: libc.prctl(PR_CAPBSET_DROP, CAP_CHOWN, 0, 0, 0)) if os.geteuid() == 0 else None
    sink = write_sink(api, run, tmp_path, {"uid": NOBODY, "gid": NOBODY}, preexec_fn=drop_permission)
    assert api.accepts(sink.read_text())


@compared_with(V0_2)
def test_an_exported_file_runs_no_command(release, api, run, tmp_path):
    api.write("secret/data/app", {"data": {"A": "a[$(>marker)]", "OPTIND": "A"}})
    (tmp_path / "app.env").write_text(run("kv", "export", "secret/app", VAULT_TOKEN=api.server.token).stdout)
    subprocess.run(["bash", "--norc", "app.env"], cwd=tmp_path, check=False)
    with release.fixed():
        assert not (tmp_path / "marker").exists()


@compared_with(V0_2)
def test_ordinary_variables_with_the_names_of_a_shell_are_exported(release, api, run):
    api.write("secret/data/app", {"data": {"PERIOD": "daily", "PROMPT": "Offer $5", "UID": "sa", "map[key]": "a"}})
    result = run("kv", "export", "secret/app", VAULT_TOKEN=api.server.token)
    assert result.stdout == "PERIOD=daily\nPROMPT='Offer $5'\nUID=sa\nmap[key]=a\n"


def generate_root(api, key):
    return api.call("POST", "sys/generate-root/attempt", {"pgp_key": base64.b64encode(key).decode()})


@compared_with(V0_2)
def test_a_flooded_pgp_key_is_rejected(release, api):
    user_ids = b"".join(b"\xcd\x05%05d" % number for number in range(100_000))
    try:
        body = generate_root(api, bytes(Tsk.generate("a@x.y").extract_certificate()) + user_ids).body
    except requests.ReadTimeout:  # On a busy machine, the exploit stalls the server for minutes.
        body = {}
    with release.fixed():
        assert "takes too long" in str(body)


@compared_with(V0_2)
def test_a_pgp_key_with_many_user_ids_is_accepted(release, api):
    secret = Tsk.generate("a@x.y")
    key = secret.extract_certificate()
    for number in range(20):
        key = key.add_user_id(value=f"{number}@x.y", certifier=secret.certifier())
    assert generate_root(api, bytes(key)).ok


def write_and_read_mapping(api, mapping):
    api.write("sys/auth/github", {"type": "github"})
    api.write("auth/github/map/teams/dev", mapping)
    return api.read("auth/github/map/teams/dev")


@compared_with(V0_2)
def test_an_empty_github_mapping_is_read_back(release, api):
    mapping = write_and_read_mapping(api, {"value": ""})
    with release.fixed():
        assert mapping == {"key": "dev", "value": ""}


@compared_with(V0_2)
def test_a_github_mapping_without_a_value_has_none(release, api):
    assert write_and_read_mapping(api, {}) == {"key": "dev"}


def applied_value(api, run, tmp_path, text):
    (tmp_path / "home.yaml").write_text(f"secret/router:\n  value: {text}\n")
    (tmp_path / ".vault-token").write_text(api.server.token)
    assert run("apply", "home.yaml").returncode == 0
    return api.read("secret/data/router")["data"]["value"]


@compared_with(V0_3)
def test_apply_keeps_a_password_that_looks_like_a_number(release, api, run, tmp_path):
    value = applied_value(api, run, tmp_path, "48151e62")
    with release.fixed():
        assert value == "48151e62"


@compared_with(V0_3)
def test_apply_keeps_numbers(api, run, tmp_path):
    assert applied_value(api, run, tmp_path, "[8080, 0.5, 2.0, 1e6]") == [8080, 0.5, 2.0, 1e6]
