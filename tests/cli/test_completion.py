"""Shell completion of commands, flags, paths and names, as bash invokes it."""

import os
import subprocess
import sys
from pathlib import Path
from urllib.parse import quote

import hvac
import pytest
from caveau.cli.completion import completions, print_completions
from caveau.tests.support.peers import caveau_server, free_port


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("caveau un", ["unwrap"]),
        ("caveau  kv me", ["metadata"]),
        ("caveau kv metadata ", ["delete", "get", "patch", "put"]),
        ("caveau kv get -m", ["-mfa", "-mount"]),
        ("caveau kv get -mount=secret -f", ["-field", "-format"]),
        ("caveau policy fmt ", []),
        ("caveau kv get -unknown ", []),
        ("caveau kv get a\\", []),
        ("caveau kv get secret/a ", []),
        ("caveau kv -", []),
        ("caveau logn ", []),
    ],
)
def test_commands_and_flags_are_completed(line: str, expected: list[str]) -> None:
    assert completions(line, len(line)) == expected


def test_only_the_text_before_the_cursor_counts() -> None:
    assert completions("caveau kv g secret/a", len("caveau kv g")) == ["get"]


def test_the_binary_prints_completions_for_the_shell() -> None:
    environment = os.environ | {"COMP_LINE": "caveau stat", "COMP_POINT": "11"}
    result = subprocess.run(
        [sys.executable, "-m", "caveau", "caveau", "stat", "caveau"], capture_output=True, env=environment
    )
    assert (result.returncode, result.stdout) == (0, b"status\n")


def test_completion_is_installed_for_each_shell_and_removed_again(tmp_path: Path) -> None:
    before = {".bashrc": "alias ll='ls -l'", ".zshrc": "# mine\n"}
    for name, text in before.items():
        (tmp_path / name).write_text(text)
    (tmp_path / ".config" / "fish").mkdir(parents=True)
    binary = Path(sys.executable).with_name("caveau")
    environment = os.environ | {"HOME": str(tmp_path), "SHELL": "/bin/bash"}

    def run(*words: str) -> str:
        return subprocess.run(words, check=True, capture_output=True, text=True, env=environment).stdout

    for _ in range(2):  # a second time changes nothing
        run(str(binary), "-autocomplete-install")
    assert run("bash", "--rcfile", str(tmp_path / ".bashrc"), "-ic", "alias ll; complete -p caveau").splitlines() == [
        "alias ll='ls -l'",
        f"complete -o default -C '{binary}' caveau",
    ]
    assert (tmp_path / ".zshrc").read_text().splitlines() == [
        "# mine",
        "autoload -U +X bashcompinit && bashcompinit",
        f"complete -o default -C {binary} caveau",
    ]
    fish = tmp_path / ".config" / "fish" / "completions" / "caveau.fish"
    assert str(binary) in fish.read_text()
    run(str(binary), "-autocomplete-uninstall")
    assert (tmp_path / ".bashrc").read_text() == "alias ll='ls -l'\n"
    assert "caveau" not in (tmp_path / ".zshrc").read_text()
    assert not fish.exists()
    fish.write_text("# mine")
    for flag in ("-autocomplete-install", "-autocomplete-uninstall"):
        run(str(binary), flag)
        assert fish.read_text() == "# mine"


AWKWARD_NAME = """a b'c" $(echo d);`e` é:=*!"""


@pytest.fixture(scope="module")
def filled_server():
    with caveau_server() as server:
        client = hvac.Client(url=server.address, token=server.token)
        for path in ("wifi", "web/db", "web/mail box", f"odd/{AWKWARD_NAME}", "-address=x"):
            client.adapter.post(f"v1/secret/data/{quote(path)}", json={"data": {"a": "b"}})
        for name in ("i\\", "id", "$(id)"):
            client.adapter.post(f"v1/cubbyhole/{quote(name)}", json={"a": "b"})
        client.sys.enable_secrets_engine("kv", path="team/old")
        client.write("team/old/door", a="b")
        client.sys.enable_auth_method("approle")
        client.write("identity/machine", name="nas", grants={"secret/web/": "reader"})
        client.write("identity/entity", name="mia")
        client.write("identity/group", name="family")
        client.adapter.close()
        yield server


@pytest.fixture
def tab(filled_server, monkeypatch):
    monkeypatch.setenv("VAULT_ADDR", filled_server.address)
    monkeypatch.setenv("VAULT_TOKEN", filled_server.token)
    monkeypatch.setattr("caveau.cli.server_names._TIMEOUT_SECONDS", 120)
    return lambda line, *replaced: completions(f"caveau {line}", len(f"caveau {line}"), *replaced)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("kv get ", ["secret/", "team/old/"]),
        ("kv get secret/w", ["secret/web/", "secret/wifi"]),
        ("kv get secret/we", ["secret/web/", "secret/web/db", r"secret/web/mail\ box"]),
        (r"kv get secret/web/mail\ ", [r"secret/web/mail\ box"]),
        ("kv get 'secret/web/m", ["'secret/web/mail box"]),
        ('kv get "secret/odd/', []),
        ("kv get team/", ["team/old/", "team/old/door"]),
        ("kv metadata get -mount secret ", ["odd/", "web/", "wifi"]),
        ("kv get -wrap-ttl=1m -output-curl-string -mount=secret wi", ["wifi"]),
        ("kv get -mount=s", ["-mount=secret"]),
        ("kv move secret/web secret/wi", ["secret/wifi"]),
        ("kv put secret/wifi s", []),
        ("kv get missing/", []),
        ("read secret/", ["secret/data/", "secret/metadata/"]),
        ("read secret/data/wi", ["secret/data/wifi"]),
        ("read sys/policies/acl/ro", ["sys/policies/acl/root"]),
        ("policy read ro", ["root"]),
        ("policy write app ro", []),
        ("token create -policy ro", ["root"]),
        ("kv diff secret/wifi secret/wi", ["secret/wifi"]),
        ("user offboard ", ["mia"]),
        ("user add ", []),
        ("user add -group=", ["-group=family"]),
        ("grant add -user ", ["mia"]),
        ("group add-member ", ["family"]),
        ("group add-member family tom ", ["mia"]),
        ("group add friends -user=m", ["-user=mia"]),
        ("machine show ", ["nas"]),
        ("machine add tv -read secret/wi", ["secret/wifi"]),
        ("exec -secret=secret/wi", ["-secret=secret/wifi"]),
        ("exec -- secret/wi", []),
    ],
)
def test_paths_and_policies_are_completed(tab, line, expected):
    assert tab(line) == expected


def test_bash_gets_only_the_part_that_it_replaces(tab):
    assert tab("token create -policy=ro", "ro") == ["root"]


def test_a_completed_name_stays_text_in_the_shell(tab):
    [word] = tab("kv get secret/odd/")
    assert subprocess.check_output(["bash", "-c", f"printf %s {word}"], text=True) == f"secret/odd/{AWKWARD_NAME}"


def test_no_name_becomes_a_command(tab):
    words = tab("read cubbyhole/i")
    script = """compgen -P '<' -S '>' -C 'printf %s "$WORDS"; :'"""
    result = subprocess.run(["bash", "-c", script], env={"WORDS": "\n".join(words)}, capture_output=True, text=True)
    assert result.stdout == "<cubbyhole/id>\n"
    assert tab('read "cubbyhole/$') == []


def test_zsh_gets_no_spaces(tab, monkeypatch, capsys):
    for name, value in {"LINE": "caveau kv get secret/web/m", "POINT": "26", "CWORD": "3"}.items():
        monkeypatch.setenv(f"COMP_{name}", value)
    monkeypatch.setattr(sys, "argv", ["caveau"])
    print_completions()
    assert capsys.readouterr().out == "secret/web/mail$'\\x20'box\n"


def test_errors_complete_nothing_and_print_nothing(tab, monkeypatch, capsys):
    assert tab(f"kv get -address=http://127.0.0.1:{free_port()} secret/") == []
    assert tab("kv get -address=ftp:// secret/") == []
    monkeypatch.setenv("VAULT_TOKEN", "expired")
    assert tab("kv get secret/") == tab("policy read ") == []
    assert capsys.readouterr() == ("", "")
