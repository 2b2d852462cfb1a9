"""Tests run only declared tools, and a run ends with a summary of the missing ones and how to install them."""

from __future__ import annotations

import ast
import os
import subprocess
import sys
from pathlib import Path

import pytest
from caveau.tests.hiding import run_without
from caveau.tests.tool_combinations import plan
from caveau.tests.tools import TOOLS, find, require, require_namespaces, require_success, summary

ON_EVERY_DEBIAN = {"bash", "cp", "mount", "nsenter", "setpriv", "sh", "stat", "umount", "unshare", "useradd"}


def programs_named_in(source):
    """Yield each literal program name that ``source`` requires, or puts first in the command of a subprocess."""
    for call in (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)):
        function, names = ast.unparse(call.func), []
        if function in ("require", "find"):
            names = call.args
        elif function.endswith("create_subprocess_exec"):
            names = call.args[:1]
        elif function.startswith("subprocess.") or (call.args and ast.unparse(call.args[0]).startswith("subprocess.")):
            names = [name for words in call.args if isinstance(words, ast.List) for name in words.elts[:1]]
        yield from (Path(name.value).name for name in names if isinstance(getattr(name, "value", None), str))


def test_every_tool_that_a_test_runs_is_declared():
    sources = {file: file.read_text() for file in Path(__file__).parent.rglob("*.py") if file != Path(__file__)}
    used = {
        program: file.name
        for file, source in sources.items()
        if "subprocess" in source or "tools import" in source
        for program in programs_named_in(source)
    }
    assert "sops" in used
    assert {program: used[program] for program in used.keys() - TOOLS.keys() - ON_EVERY_DEBIAN} == {}


def test_a_tool_that_is_missing_too_old_or_unusable_skips_the_test(tmp_path):
    scripts = {"go": "echo go version go1.9.7 linux/amd64", "jq": "echo jq-1.10", "helm": "echo no daemon >&2; exit 1"}
    for name, script in scripts.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "test_some.py").write_text(
        "import pytest, subprocess\n"
        "@pytest.mark.parametrize('name', ['age-keygen', 'go', 'jq', 'helm', 'unheard-of'])\n"
        "def test_start(name): subprocess.run([name])\n"
    )
    (tmp_path / "conftest.py").write_text(
        "from caveau.tests.tools import MissingTools\n"
        "def pytest_configure(config): config.pluginmanager.register(MissingTools())\n"
    )
    environment = os.environ | {"PATH": str(tmp_path), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-q"]
    output = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True).stdout
    assert "1  age-keygen is missing: apt-get install age" in output
    assert "1  go is older than 1.25 (go version go1.9.7 linux/amd64)" in output
    assert "1  helm is not usable (no daemon)" in output
    assert "1 failed, 1 passed, 3 skipped" in output  # A program that is not declared fails the test.


def test_a_command_that_fails_here_skips_the_test():
    require_success("sh", "-c", "true")
    with pytest.raises(pytest.skip.Exception, match=r"^sh is not usable \(not permitted\)$"):
        require_success("sh", "-c", "echo not permitted >&2; false")


def test_only_what_is_missing_is_a_reason_to_skip():
    with pytest.raises(pytest.skip.Exception, match=r"^absent is not installed, libabsent.so.1 is not installed$"):
        require("sh", "absent", "libc.so.6", "libabsent.so.1")


def test_the_summary_groups_by_what_is_missing():
    reasons = ["needs root", "jq is not installed, sops is not installed", *["libltdl.so.7 is not installed"] * 3]
    assert list(summary([*reasons, "jq is not installed"])) == [
        "    3  libltdl.so.7 is missing: apt-get install libltdl7",
        "    2  jq is missing: apt-get install jq",
        "    1  sops is missing: micromamba install -c conda-forge go-sops",
        "    1  needs root",
        "To install all of these:",
        "    apt-get install jq libltdl7",
        "    micromamba install -c conda-forge go-sops",
    ]


def test_a_hidden_tool_cannot_be_started_even_by_its_path(capfd):
    require_namespaces()
    script = f"for command in jq {find('jq')} {find('curl')}; do $command --version >/dev/null; echo $?; done"
    assert run_without(["jq"], ["sh", "-c", script]) == 0
    assert capfd.readouterr().out.split() == ["127", "127", "0"]
    assert subprocess.run(["jq", "--version"]).returncode == 0


def test_the_release_check_hides_each_of_several_tools_and_all_other_tools():
    runs = plan({"one": ["sops"], "two": ["age-keygen", "sops"]})
    assert {title: (tests, {"age-keygen", "jq", "sops"} - {*hidden}) for (title, hidden), tests in runs.items()} == {
        "with only sops": (["one"], {"sops"}),
        "with only age-keygen, sops": (["two"], {"age-keygen", "sops"}),
        "without age-keygen": (["two"], {"jq", "sops"}),
        "without sops": (["two"], {"age-keygen", "jq"}),
    }
