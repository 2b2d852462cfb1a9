"""Shell completion of commands and flags, as bash invokes it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from caveau.cli.completion import completions


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("caveau un", ["unwrap"]),
        ("caveau  kv me", ["metadata"]),
        ("caveau kv metadata ", ["delete", "get", "patch", "put"]),
        ("caveau kv get -m", ["-mfa", "-mount"]),
        ("caveau kv get -mount=secret -f", ["-field", "-format"]),
        ("caveau kv get ", []),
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
