"""The lifecycle of a server's keys, run by ``caveau`` and by ``bao``, each on a fresh real server."""

import json
import re
import sys
from collections.abc import Iterator
from typing import Any

import pytest
from caveau.cli import terminal
from caveau.tests.support.peers import bao_server_sealed

from ..conftest import CommandResult, Runner
from ..stub import StubResponse, serving
from ..test_peer import normalize


@pytest.fixture(params=["caveau", "bao"])
def runner(request: pytest.FixtureRequest) -> Runner:
    selected: Runner = request.getfixturevalue(request.param)
    return selected


@pytest.fixture
def fresh(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with bao_server_sealed() as server:
        monkeypatch.setenv("VAULT_ADDR", server.address)
        yield


def _key_lifecycle(run: Runner, monkeypatch: pytest.MonkeyPatch) -> Iterator[CommandResult]:
    """Run each step of the key lifecycle and yield its result. Later steps use the keys and nonces of earlier ones."""
    yield run("status")
    yield run("operator", "init", "-status")
    yield run("operator", "init", "-n=1", "-t=2")
    initialized = run("operator", "init", "-key-shares=3", "-key-threshold=2", "-format=json")
    yield initialized
    init = json.loads(initialized.out)
    keys = init["unseal_keys_b64"]
    yield run("operator", "init", "-status", "-format=json")
    yield run("status")
    yield run("operator", "unseal", keys[0])
    yield run("operator", "unseal", "-reset")
    yield run("operator", "unseal", "-format=json", keys[0])
    yield run("operator", "unseal", keys[1])
    monkeypatch.setenv("VAULT_TOKEN", init["root_token"])
    yield run("operator", "rotate", "-format=json")
    yield run("operator", "rekey", "-status")
    yield run("operator", "rekey", keys[0], "x")
    started = run("operator", "rekey", "-init", "-key-shares=1", "-key-threshold=1", "-format=json")
    yield started
    nonce = json.loads(started.out)["nonce"]
    yield run("operator", "rekey", "-status")
    yield run("operator", "rekey", keys[0])
    yield run("operator", "rekey", f"-nonce={nonce}", keys[0])
    rekeyed = run("operator", "rekey", f"-nonce={nonce}", "-format=json", keys[1])
    yield rekeyed
    keys = json.loads(rekeyed.out)["keys_base64"]
    yield run("operator", "rotate-keys", "-init", "-key-shares=1", "-key-threshold=1", "-format=json")
    yield run("operator", "rotate-keys", "-cancel")
    root_started = run("operator", "generate-root", "-init", "-format=json")
    yield root_started
    attempt = json.loads(root_started.out)
    yield run("operator", "generate-root", "-status")
    yield run("operator", "generate-root", keys[0])
    root_completed = run("operator", "generate-root", f"-nonce={attempt['nonce']}", "-format=json", keys[0])
    yield root_completed
    encoded = json.loads(root_completed.out)["encoded_token"]
    root = run("operator", "generate-root", f"-decode={encoded}", f"-otp={attempt['otp']}")
    yield root
    monkeypatch.setenv("VAULT_TOKEN", root.out)
    yield run("token", "lookup", "-field=policies")
    yield run("operator", "seal")
    yield run("status")
    yield run("operator", "unseal", keys[0])
    yield run("status", "-field=sealed")


def _normalize(result: CommandResult) -> CommandResult:
    """Replace the random values in a result with placeholders, and drop its standard error."""
    text = normalize(result.out)
    text = re.sub(r'"[A-Za-z0-9+/=]{40,}"|"[0-9a-f]{64,}"', '"KEY"', text)
    text = re.sub(r'"[A-Za-z0-9+/_-]{24,40}"', '"OTP"', text)
    text = re.sub(r'("encoded_root_token": )"\w*"', r"\1OLD", text)  # only Vault's endpoint returns the old field name
    text = re.sub(r"cluster-\w+", "cluster", text)
    text = re.sub(r"localhost:\d+|127\.0\.0\.1:\d+", "HOST", text)
    text = re.sub(r'"encryptions": \d+', '"encryptions": N', text)
    return CommandResult(result.code, re.sub(r"^[bs]\..*", "TOKEN", text), "")


@pytest.mark.slow
@pytest.mark.peer
def test_the_key_lifecycle_matches_bao(caveau: Runner, bao: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    runs = []
    for runner in (caveau, bao):
        monkeypatch.delenv("VAULT_TOKEN", raising=False)
        with bao_server_sealed() as server:
            monkeypatch.setenv("VAULT_ADDR", server.address)
            runs.append([_normalize(result) for result in _key_lifecycle(runner, monkeypatch)])
    ours, theirs = runs
    for step, (actual, expected) in enumerate(zip(ours, theirs, strict=True)):
        assert actual == expected, f"step {step}"


@pytest.mark.peer
@pytest.mark.usefixtures("fresh")
def test_scripts_find_the_keys_in_the_text(runner: Runner) -> None:
    """Setup scripts extract these lines from the text output."""
    out = runner("operator", "init", "-key-shares=2", "-key-threshold=2").out
    keys = re.findall(r"^Unseal Key \d+: (\S+)$", out, re.MULTILINE)
    assert len(keys) == 2
    assert re.search(r"^Initial Root Token: (\S+)$", out, re.MULTILINE)
    for key in keys:
        last = runner("operator", "unseal", key)
    assert re.search(r"^Sealed +false$", last.out, re.MULTILINE)


# -- without a server that has these features --------------------------------------------------------


def test_key_shares_are_prompted_for_and_never_printed(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    prompts: list[str] = []
    monkeypatch.setattr(terminal, "prompt_hidden", lambda prompt: prompts.append(prompt) or "hidden-share")
    status = {"sealed": True, "t": 3, "n": 5, "progress": 1, "type": "shamir", "initialized": True, "version": "1"}
    with serving(StubResponse(200, status)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("operator", "unseal")
        assert stub.requests[0].body == {"key": "hidden-share", "reset": False, "migrate": False}
        assert prompts == ["Unseal Key (will be hidden): "]
        assert "hidden-share" not in result.out + result.err
        assert caveau("operator", "unseal", "-", stdin="piped\n").code == 0
        assert stub.requests[1].body["key"] == "piped"
    progress = {"nonce": "n-1", "started": True, "t": 1, "n": 1, "progress": 0, "required": 1}
    completed = {
        "nonce": "n-1",
        "complete": True,
        "keys_base64": ["bmV3"],
        "backup": False,
        "verification_required": False,
    }
    with serving(StubResponse(200, progress), StubResponse(200, completed)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("operator", "rekey")
        assert result.out.startswith("Rekey operation nonce: n-1\n\nKey 1: bmV3\n\nOperation nonce: n-1\n")
        assert stub.requests[1].body == {"key": "hidden-share", "nonce": "n-1", "verify_delivery": True}


def test_a_share_on_the_command_line_needs_the_nonce(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    progress = {"nonce": "n-1", "started": True, "t": 1, "n": 1, "progress": 0, "required": 1}
    with serving(StubResponse(200, progress)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        for command in ("rekey", "rotate-keys", "generate-root"):
            result = caveau("operator", command, "share")
            assert (result.code, result.err) == (1, "Missing nonce value: specify it via the -nonce flag\n")
        assert {request.method for request in stub.requests} == {"GET"}


def test_an_auto_unsealing_server_gets_recovery_shares(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    response: dict[str, Any] = {
        "keys": [],
        "keys_base64": [],
        "recovery_keys": ["aa"],
        "recovery_keys_base64": ["qg=="],
        "root_token": "hvs.r",
    }
    with serving(StubResponse(200, {"recovery_seal": True}), StubResponse(200, response)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("operator", "init")
        body = stub.requests[1].body
    assert (body["secret_shares"], body["recovery_shares"], body["recovery_threshold"]) == (0, 5, 3)
    assert "Recovery Key 1: qg==\n\nInitial Root Token: hvs.r\n\nSuccess! Vault is initialized" in result.out


def test_root_generation_falls_back_where_the_open_endpoint_is_off(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    status = {"nonce": "", "started": False, "progress": 0, "required": 3, "complete": False, "otp_length": 28}
    with serving(StubResponse(405, {"errors": ["unsupported operation"]}), StubResponse(200, status)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("operator", "generate-root", "-generate-otp")
        assert re.fullmatch("[0-9A-Za-z]{28}", result.out)
        assert [request.path for request in stub.requests] == [
            "/v1/sys/generate-root/attempt", "/v1/sys/generate-root-token/attempt"
        ]  # fmt: skip


def test_pgp_keys_come_from_files(caveau: Runner, monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> None:
    (tmp_path / "binary").write_bytes(b"\x99\x01key")
    (tmp_path / "base64").write_text("mQFr\r\nZXk=\r\n")
    (tmp_path / "armored").write_text(
        "-----BEGIN PGP PUBLIC KEY BLOCK-----\nVersion: x\n\nmQFr\nZXk=\n=abcd\n-----END PGP PUBLIC KEY BLOCK-----\n"
    )
    (tmp_path / "windows").write_text((tmp_path / "armored").read_text(), encoding="utf-16")
    files = ",".join(str(tmp_path / name) for name in ("binary", "base64", "armored", "windows"))
    progress = {"nonce": "n", "started": True, "pgp_fingerprints": ["ff"], "backup": True}
    with serving(StubResponse(200, progress)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("operator", "rekey", "-init", "-backup", f"-pgp-keys={files}")
        assert stub.requests[0].body["pgp_keys"] == ["mQFrZXk="] * 4
        assert "PGP Fingerprints         [ff]" in result.out
        assert result.err == ""
        assert caveau("operator", "rekey", "-init", "-pgp-keys=keybase:ann").code == 1
        assert "open /none" in caveau("operator", "init", "-pgp-keys=/none").err
        assert "/dev/null is empty" in caveau("operator", "init", "-pgp-keys=/dev/null").err


@pytest.mark.parametrize(
    ("command", "flag"),
    [
        ("init", "pgp-keys"),
        ("init", "root-token-pgp-key"),
        ("rekey -init", "pgp-keys"),
        ("generate-root -init", "pgp-key"),
    ],
)
def test_an_empty_pgp_key_flag_is_rejected(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, command: str, flag: str
) -> None:
    """If an unset shell variable counted as no PGP key, the keys would be printed in plaintext."""
    with serving(StubResponse(200, {"recovery_seal": False})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("operator", *command.split(), f"-{flag}=")
    assert (result.code, result.out, result.err) == (1, "", f'invalid value "" for flag -{flag}: empty path\n')
    assert all(request.method == "GET" for request in stub.requests)


@pytest.mark.parametrize(("storage", "ha_enabled"), [("raft", "true"), ("sqlite", "false")])
def test_status_of_a_sealed_node_reports_ha_enabled(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, storage: str, ha_enabled: str
) -> None:
    seal = {"type": "shamir", "initialized": True, "sealed": True, "version": "1", "storage_type": storage}
    with serving(StubResponse(200, seal)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        lines = caveau("status").out.splitlines()
    assert lines[-1].split() == ["HA", "Enabled", ha_enabled]


@pytest.mark.parametrize("recovery", [False, True])
def test_status_of_a_cluster(caveau: Runner, monkeypatch: pytest.MonkeyPatch, recovery: bool) -> None:
    seal = {"type": "transit" if recovery else "shamir", "initialized": True, "sealed": False, "t": 3, "n": 5,
            "version": "1.0", "build_date": "2026-01-01", "storage_type": "raft", "cluster_name": "c",
            "cluster_id": "i", "recovery_seal": recovery}  # fmt: skip
    leader = {"ha_enabled": True, "is_self": False, "leader_address": "https://a:8200", "leader_cluster_address":
              "https://a:8201", "raft_committed_index": 7, "raft_applied_index": 6}  # fmt: skip
    with serving(StubResponse(200, seal), StubResponse(200, leader)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        rows = dict(re.split(r"\s{4,}", line) for line in caveau("status").out.splitlines())
    assert ("Total Recovery Shares" in rows, "Recovery Seal Type" in rows) == (recovery, recovery)
    assert (rows["HA Mode"], rows["Active Node Address"]) == ("standby", "https://a:8200")
    assert (rows["HA Cluster"], rows["Raft Applied Index"]) == ("https://a:8201", "6")


def test_a_verified_rekey_shows_the_warnings(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    status = {"started": True, "nonce": "n", "n": 1, "t": 1}
    completed = {"complete": True, "nonce": "n", "warnings": ["The replaced keys can still decrypt new data."]}
    with serving(StubResponse(200, status), StubResponse(200, completed)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("operator", "rekey", "-verify", "-nonce=n", "new-key")
    assert result.code == 0
    assert "can still decrypt" in result.err
    assert "operator lockdown" in result.out


def test_new_keys_are_not_lost_when_the_disk_is_full(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    status = {"started": True, "nonce": "n", "n": 1, "t": 1}
    completed = {"complete": True, "keys_base64": ["new-key"], "nonce": "n"}
    with serving(StubResponse(200, status), StubResponse(200, completed)) as stub, open("/dev/full", "w") as full:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        monkeypatch.setattr(sys, "stdout", full)
        result = caveau("operator", "rekey", "-nonce=n", "old-key")
        monkeypatch.undo()
    assert result.code == 1
    assert "Key 1: new-key" in result.err


@pytest.mark.parametrize("line", ["create -key-shares=1 -key-threshold=1 red", "create -format=json red", "lock red"])
def test_keys_of_a_namespace_are_not_lost_either(caveau: Runner, monkeypatch: pytest.MonkeyPatch, line: str) -> None:
    response = {"request_id": "r", "data": {"path": "red/", "key_shares": ["new-key"], "unlock_key": "new-key"}}
    with serving(StubResponse(200, response)) as stub, open("/dev/full", "w") as full:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        monkeypatch.setattr(sys, "stdout", full)
        result = caveau("namespace", *line.split())
        monkeypatch.undo()
    assert result.code == 1
    assert "new-key" in result.err
