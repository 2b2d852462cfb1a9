"""Simulates macOS and Windows on Linux, by removing the parts of the standard library that they lack.

Type stubs determine what to remove. Libraries are imported first, because they have different builds on those systems.
"""

import ast
import json
import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from urllib.request import Request, urlopen

import mypy
import pytest
from caveau.testing import Server
from caveau.tests.support.peers import caveau_server

STUBS = Path(mypy.__file__).parent / "typeshed" / "stdlib"
MODULES = "errno", "fcntl", "mmap", "os", "resource", "select", "signal", "socket", "time"

MACOS = """
import asyncio, ctypes, fcntl, importlib, multiprocessing, os, sqlite3, subprocess, ssl, sys, tempfile, uuid, webbrowser
import aiohttp, aiosqlite, cryptography, psutil, uvloop

def keep_out(event, arguments):
    path = str(arguments[0]) if event in ("open", "os.listdir", "os.scandir") else ""
    if path.startswith(("/proc", "/sys/")) and "psutil" not in sys._getframe(1).f_code.co_filename:
        raise FileNotFoundError(2, "macOS has no such file", path)

def control(file, command, *argument, plain=fcntl.fcntl):
    if command != fcntl.F_FULLFSYNC:
        return plain(file, command, *argument)
    open(__file__ + ".synced", "a").close()
    return os.fsync(file)

fcntl.F_FULLFSYNC, fcntl.fcntl = 51, control
tempfile._O_TMPFILE_WORKS = False
sys.addaudithook(keep_out)
"""
WINDOWS = """
import asyncio, ctypes, getpass, http.server, importlib, logging.handlers, os, secrets, shutil, ssl, subprocess, sys
import tarfile, tempfile, webbrowser, zipfile
import cryptography, psutil, yaml
"""
WITHOUT_MODULES = """
for name in ("fcntl", "grp", "pwd", "resource", "syslog", "termios", "tty"):
    sys.modules[name] = None
"""
EVERY_COMMAND = """
def load(node, *words):
    try:
        node = getattr(node, "load", lambda: node)()
    except ModuleNotFoundError:
        print(*words)
    for child in getattr(node, "children", ()):
        load(child, *words, child.name)

from caveau.cli.tree import ROOT
load(ROOT)
"""


def stub_names(module: str, platform: str) -> set[str]:
    """Return the names that a standard library module has on ``platform``, according to its type stub."""
    defined = set()
    namespace = {"sys": SimpleNamespace(platform=platform, version_info=sys.version_info, maxsize=sys.maxsize)}

    def walk(body: list[ast.stmt]) -> None:
        for statement in body:
            match statement:
                case ast.If():
                    walk(statement.body if eval(ast.unparse(statement.test), namespace) else statement.orelse)
                case ast.FunctionDef() | ast.ClassDef():
                    defined.add(statement.name)
                case ast.AnnAssign(target=ast.Name(name)) | ast.Assign(targets=[ast.Name(name)]):
                    defined.add(name)
                case ast.ImportFrom():
                    defined.update(name.asname or name.name for name in statement.names)

    file = STUBS / f"{module}.pyi"
    walk(ast.parse((file if file.exists() else STUBS / module / "__init__.pyi").read_text()).body)
    return defined


def simulation_code(platform: str) -> str:
    """Return code that removes the Linux-only names and sets ``sys.platform`` to ``platform``."""
    lacks = {module: sorted(stub_names(module, "linux") - stub_names(module, platform)) for module in MODULES}
    return f"""
for module, lacking in {lacks}.items():
    for name in lacking:
        vars(importlib.import_module(module)).pop(name, None)
os.process_cpu_count = os.cpu_count  # as Python 3.13 defines it without sched_getaffinity
sys.platform = "{platform}"
"""


@pytest.fixture
def macos(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Make new processes simulate macOS, and return a marker file that is created on the first F_FULLFSYNC."""
    script = tmp_path / "macos" / "sitecustomize.py"  # which Python imports when it starts
    script.parent.mkdir()
    script.write_text(MACOS + simulation_code("darwin"))
    monkeypatch.setenv("PYTHONPATH", str(script.parent))
    return script.with_suffix(".py.synced")


@pytest.mark.slow
def test_a_server_keeps_its_data_on_macos(macos: Path, tmp_path: Path) -> None:
    config, log = tmp_path / "more.hcl", tmp_path / "audit.log"
    config.write_text(f'worker_processes = 2\naudit "file" "log" {{ options = {{ file_path = "{log}" }} }}')
    binary = str(Path(sys.executable).with_name("caveau"))
    with caveau_server(f"-dev-persist={tmp_path / 'data'}", f"-config={config}", program=[binary]) as server:
        assert macos.exists()
        environment = os.environ | {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
        subprocess.run([binary, "kv", "put", "secret/shop", "password=hunter2"], env=environment, check=True)
        command = [binary, "kv", "get", "-field=password", "secret/shop"]
        assert subprocess.check_output(command, env=environment) == b"hunter2"
        assert "secret/data/shop" in log.read_text()
        request = Request(f"{server.address}/v1/sys/host-info", headers={"X-Vault-Token": server.token})
        with urlopen(request) as response:
            assert json.load(response)["data"]["memory"]["total"]
        logged = server.log.read_text()
        assert "macOS does not support the socket type" in logged
        assert "ERROR" not in logged


@pytest.mark.slow
def test_a_server_for_tests_runs_on_macos(macos: Path) -> None:
    with Server() as caveau:
        for _ in range(2):
            caveau.seed({"secret/shop/db": {"password": "hunter2"}})
            assert "GET secret/data/shop/db" not in caveau.requests
            assert caveau.client.read("secret/data/shop/db")["data"]["data"] == {"password": "hunter2"}
            caveau.reset()


def on_windows(home: Path, code: str, **environment: str) -> subprocess.CompletedProcess[str]:
    """Run ``code`` in a Python process that simulates Windows."""
    code = WINDOWS + simulation_code("win32") + WITHOUT_MODULES + code
    environment = os.environ | {"HOME": str(home)} | environment
    return subprocess.run([sys.executable, "-c", code], capture_output=True, env=environment, text=True)


def test_client_commands_run_on_windows(tmp_path: Path) -> None:
    assert on_windows(tmp_path, EVERY_COMMAND).stdout.split("\n") == ["run", "setup", "sync", ""]
    policy = tmp_path / "app.hcl"
    policy.write_text('path "secret/*" {capabilities=["read"]}')
    code = f"""
from caveau.cli.main import main
assert main(["login", "root"]) == main(["kv", "put", "secret/shop", "password=hunter2"]) == 0
assert main(["kv", "get", "secret/shop"]) == main(["policy", "fmt", "{policy}"]) == 0
assert main(["server", "-dev"]) == main(["agent"]) == main(["sync"]) == 1
"""
    with caveau_server() as server:
        result = on_windows(tmp_path, code, VAULT_ADDR=server.address)
        assert not result.returncode, result.stderr
        assert "hunter2" in result.stdout
        assert result.stderr.count("in WSL") == 3
        assert "{\n" in policy.read_text()
