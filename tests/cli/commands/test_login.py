import json
import sys
from pathlib import Path
from queue import SimpleQueue
from types import SimpleNamespace
from typing import Any

import pytest
from caveau.cli import mfa_prompt, okta_login, terminal
from caveau.cli.commands import login as module
from caveau.tests.storage.seals import fake_kms

from ..conftest import Runner
from ..stub import StubResponse, serving

AUTH: dict[str, Any] = {"auth": {"client_token": "hvs.t", "accessor": "a", "policies": ["p"], "token_policies": ["p"],
                                 "lease_duration": 60, "renewable": True}}  # fmt: skip


@pytest.fixture
def typed(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The prompts shown at the terminal. Each receives the input ``typed-in``."""
    prompts: list[str] = []

    def ask(prompt: str) -> str:
        prompts.append(prompt)
        return "typed-in"

    monkeypatch.setattr(terminal, "prompt_hidden", ask)
    return prompts


@pytest.mark.parametrize(
    ("argv", "path", "body"),
    [
        (["-method=userpass", "username=ann", "password=p"], "auth/userpass/login/ann", {"password": "p"}),
        (["-method=ldap", "-path=corp/", "username=ann", "password=p"], "auth/corp/login/ann", {"password": "p"}),
        (["-method=approle", "role_id=r", "secret_id=s"], "auth/approle/login", {"role_id": "r", "secret_id": "s"}),
        (["-method=jwt", "-path=ci", "role=r", "jwt=-"], "auth/ci/login", {"role": "r", "jwt": "from stdin"}),
        (["-method=cert", "name=web"], "auth/cert/login", {"name": "web"}),
        (["-method=plugin", "username=ann", "code=1"], "auth/plugin/login/ann", {"code": "1"}),
    ],
)
def test_credentials_are_posted_without_a_token(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, home: Path, argv: list[str], path: str, body: dict[str, str]
) -> None:
    (home / ".vault-token").write_text("hvs.old")
    with serving(StubResponse(200, AUTH)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("login", *argv, stdin="from stdin")
    assert result.code == 0
    assert result.out.startswith("Success! You are now authenticated.")
    assert (stub.requests[0].method, stub.requests[0].path, stub.requests[0].body) == ("PUT", f"/v1/{path}", body)
    assert "x-vault-token" not in stub.requests[0].headers
    assert (home / ".vault-token").read_text() == "hvs.t"


def test_a_missing_password_is_prompted_for(caveau: Runner, monkeypatch: pytest.MonkeyPatch, typed: list[str]) -> None:
    with serving(StubResponse(200, AUTH)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert caveau("login", "-method=userpass", "-token-only", "username=ann") == (0, "hvs.t", "")
        assert stub.requests[0].body == {"password": "typed-in"}
        assert typed == ["Password (will be hidden): "]
        assert caveau("login", "-method=userpass", "-non-interactive", "username=ann").code == 2
        assert len(stub.requests) == 1


def test_a_password_from_a_pipe_has_no_line_end(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(StubResponse(200, AUTH)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert caveau("login", "-method=ldap", "username=ann", "password=-", stdin=" x \r\n").code == 0
    assert stub.requests[0].body == {"password": " x "}


def test_ctrl_d_at_a_prompt_aborts_the_login(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ctrl-D."""

    def ask(_: str) -> str:
        raise EOFError

    monkeypatch.setattr("getpass.getpass", ask)
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(isatty=lambda: True))
    with pytest.raises(OSError, match="nothing was entered"):
        terminal.prompt_hidden("Token: ")


def test_a_token_is_looked_up_with_itself_and_kept(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, home: Path, typed: list[str]
) -> None:
    lookup = {"data": {"accessor": "acc", "policies": ["a"], "identity_policies": ["b"], "ttl": 60, "meta": None}}
    with serving(StubResponse(200, lookup)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("login", "-wrap-ttl=1m", "-", stdin="hvs.mine\n")
        assert 'policies             ["a" "b"]' in result.out
        assert stub.requests[0].headers["x-vault-token"] == "hvs.mine"
        assert "x-vault-wrap-ttl" not in stub.requests[0].headers
        assert (home / ".vault-token").read_text() == "hvs.mine"
        assert caveau("login", "-no-print") == (0, "", "")
        assert (home / ".vault-token").read_text() == "typed-in"
        assert caveau("login", "token=x", "lookup=false", "-no-store").code == 1


def test_no_store_keeps_nothing(caveau: Runner, monkeypatch: pytest.MonkeyPatch, home: Path) -> None:
    with serving(StubResponse(200, AUTH)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("login", "-no-store", "-method=cert")
    assert "not stored" in result.out
    assert not (home / ".vault-token").exists()


def test_a_token_that_cannot_be_stored_is_shown(caveau: Runner, monkeypatch: pytest.MonkeyPatch, home: Path) -> None:
    """For example in a container whose home directory is read-only."""
    monkeypatch.setenv("HOME", str(home / "none"))
    with serving(StubResponse(200, AUTH)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        result = caveau("login", "-method=cert", "-field=token")
        silent = caveau("login", "-method=cert", "-no-print")
    assert (result.code, result.out) == (2, "hvs.t")
    assert "Error storing token: cannot write the token file" in result.err
    assert (silent.code, silent.out) == (2, "")


def test_a_set_variable_is_warned_about_by_its_name(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VAULT_TOKEN", "hvs.env")
    with serving(StubResponse(200, AUTH)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert "WARNING! The VAULT_TOKEN environment" in caveau("login", "-method=cert").err
        assert caveau("login", "-method=cert", "-no-store").err == ""


def test_a_wrapped_login_is_unwrapped_to_be_kept(caveau: Runner, monkeypatch: pytest.MonkeyPatch, home: Path) -> None:
    wrapped = StubResponse(200, {"wrap_info": {"token": "hvs.w", "ttl": 60}})
    with serving(wrapped, StubResponse(200, AUTH)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert caveau("login", "-wrap-ttl=60", "-method=cert", "-field=token").out == "hvs.t"
        assert stub.requests[1].path == "/v1/sys/wrapping/unwrap"
        assert stub.requests[1].headers["x-vault-token"] == "hvs.w"
    with serving(wrapped) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert caveau("login", "-wrap-ttl=60", "-method=cert", "-token-only").out == "hvs.w"


def test_an_mfa_passcode_is_prompted_for(
    caveau: Runner, monkeypatch: pytest.MonkeyPatch, typed: list[str], home: Path
) -> None:
    needs = {"auth": {"client_token": "", "mfa_requirement": {"mfa_request_id": "req", "mfa_constraints": {
        "c": {"any": [{"type": "totp", "id": "m1", "uses_passcode": True}]}}}}}  # fmt: skip
    monkeypatch.setattr(mfa_prompt, "_is_terminal", lambda: True)
    with serving(*[StubResponse(200, needs), StubResponse(200, AUTH)] * 2) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert caveau("login", "-method=cert", "-field=token").out == "hvs.t"
        assert stub.requests[1].path == "/v1/sys/mfa/validate"
        assert stub.requests[1].body == {"mfa_request_id": "req", "mfa_payload": {"m1": ["typed-in"]}}
        result = caveau("write", "-format=json", "auth/cert/login", "name=x")
        assert '"client_token": "hvs.t"' in result.out
        assert stub.requests[3].path == "/v1/sys/mfa/validate"
        assert typed == ["Passcode for the totp method m1: "] * 2
    monkeypatch.setattr(mfa_prompt, "_is_terminal", lambda: False)
    with serving(StubResponse(200, needs)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        (home / ".vault-token").unlink()
        result = caveau("login", "-method=cert")
    assert "mfa_request_id" in result.out
    assert "sys/mfa/validate" in result.err
    assert not (home / ".vault-token").exists()


def test_the_number_to_choose_in_okta_verify_is_shown(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    printed: SimpleQueue[str] = SimpleQueue()
    paths = []

    def handle(request: Any, body: bytes) -> object:
        """Respond to the login only after the number has been printed."""
        if request.command == "GET":  # may arrive before the login request
            paths.append(request.path)
            return {"data": {"correct_answer": 42}}
        assert 'tap the number "42"' in printed.get(timeout=30)
        assert paths == [f"/v1/auth/corp/verify/{json.loads(body)['nonce']}"]
        return AUTH

    monkeypatch.setattr(okta_login, "_POLL_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(okta_login, "print", lambda text, **_: printed.put(text), raising=False)
    with fake_kms.serve_json(handle) as address:
        monkeypatch.setenv("VAULT_ADDR", f"http://{address}")
        result = caveau("login", "-method=okta", "-path=corp", "-token-only", "username=ann", "password=p")
    assert result.out == "hvs.t"


def test_a_kubernetes_pod_sends_its_own_token(caveau: Runner, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("eyJ.pod\n")
    monkeypatch.setattr(module, "SERVICE_ACCOUNT_TOKEN_PATH", str(file))
    with serving(StubResponse(200, AUTH)) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert caveau("login", "-method=kubernetes", "role=web").code == 0
        assert stub.requests[0].body == {"role": "web", "jwt": "eyJ.pod"}


def test_help_knows_every_method(caveau: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    with serving(StubResponse(200, {"data": {"ci/": {"type": "jwt"}, "people/": {"type": "ldap"}}})) as stub:
        monkeypatch.setenv("VAULT_ADDR", stub.address)
        assert "login -method=jwt" in caveau("auth", "help", "ci").out
        assert "login -method=ldap" in caveau("auth", "help", "people/").out
        for method in ("userpass", "approle"):
            assert caveau("auth", "help", method).out.startswith(f"Usage: caveau login -method={method}")
        assert caveau("auth", "help", "nosuch").code == 1


def test_the_terminal_is_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True, raising=False)
    assert mfa_prompt._is_terminal()
