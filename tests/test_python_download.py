"""The first commands on a system whose Python is too old. uv gets the Python of these tests from a local mirror."""

import hashlib
import json
import os
import platform
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from caveau.tests.clients.home_network import HomeServer

ROOT = Path(__file__).parents[1]
VERSION = f"{sys.version_info.major}.{sys.version_info.minor}"
RELEASES = "https://github.com/astral-sh/python-build-standalone/releases/download"
UNNEEDED = {"__pycache__", "site-packages", "test", "idlelib"}


@pytest.fixture(scope="module")
def mirror(tmp_path_factory):
    """The variables that point uv to the archive. It needs its own list of downloads, which has the checksum."""
    directory = tmp_path_factory.mktemp("mirror")
    archive, prefix = directory / "python.tar.gz", Path(sys.base_prefix)
    with tarfile.open(archive, "w:gz", compresslevel=0) as tar:
        for path in (prefix / f"bin/python{VERSION}", prefix / f"lib/python{VERSION}", *prefix.glob("lib/*.so*")):
            name = f"python/{path.relative_to(prefix)}"
            tar.add(path, name, filter=lambda member: None if Path(member.name).name in UNNEEDED else member)
    major, minor, patch = sys.version_info[:3]
    download = {
        "name": "cpython", "arch": {"family": platform.machine(), "variant": None}, "os": "linux", "libc": "gnu",
        "major": major, "minor": minor, "patch": patch, "prerelease": "", "variant": None,
        "url": f"{RELEASES}/{archive.name}", "sha256": hashlib.sha256(archive.read_bytes()).hexdigest(),
    }  # fmt: skip
    (downloads := directory / "downloads.json").write_text(json.dumps({"cpython": download}))
    return {"UV_PYTHON_INSTALL_MIRROR": directory.as_uri(), "UV_PYTHON_DOWNLOADS_JSON_URL": str(downloads)}


@pytest.fixture
def run(tmp_path):
    """Runs a command in a copy of the repository, with only the system's own Python."""
    clone = tmp_path / "caveau"
    shutil.copytree(ROOT, clone, ignore=shutil.ignore_patterns(".*", "__pycache__", "tests", "node_modules"))
    (clone / ".python-version").write_text(VERSION)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")} | {
        "PATH": f"{tmp_path}/bin:/usr/bin:/bin",
        "UV_PYTHON_INSTALL_DIR": str(tmp_path / "pythons"),
        "UV_PYTHON_BIN_DIR": str(tmp_path / "bin"),
    }

    def run(*command, code=0, **variables):
        result = subprocess.run(command, cwd=clone, env=environment | variables, capture_output=True, text=True)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    return run


@pytest.mark.long
@pytest.mark.peer
def test_the_start_script_downloads_python_once_and_says_so(run, mirror, tmp_path):
    if Path(f"/usr/bin/python{VERSION}").exists():
        pytest.skip("the system's Python is new enough")
    output = run("scripts/start", "check", **mirror)
    assert ("uv downloads it" in output, "hunter2" in output) == (True, True)
    assert not (tmp_path / "bin").exists()
    assert "uv downloads it" not in run("scripts/start", "check", **mirror)


@pytest.mark.long
@pytest.mark.peer
def test_the_manuals_recipe_leads_to_the_setup(run, mirror, tmp_path):
    nowhere = mirror | {"UV_PYTHON_INSTALL_MIRROR": (tmp_path / "nowhere").as_uri()}
    assert "could not be downloaded" in run("scripts/install-python", code=1, **nowhere)
    assert not any((tmp_path / "bin").iterdir())
    for _ in range(2):  # which is how it is updated
        run("scripts/install-python", **mirror)
    run(f"python{VERSION}", "-m", "venv", tmp_path / "venv")
    assert f"home = {tmp_path}/pythons/cpython-{VERSION}-" in (tmp_path / "venv/pyvenv.cfg").read_text()
    run(tmp_path / "venv/bin/pip", "install", "--no-compile", ".")
    assert "Unseal key" in HomeServer(tmp_path / "server", [tmp_path / "venv/bin/caveau"]).set_up()


def test_another_python_of_the_same_name_is_kept(tmp_path):
    (command := tmp_path / f"python{(ROOT / '.python-version').read_text().strip()}").write_text("mine")
    environment = os.environ | {"UV_PYTHON_INSTALL_DIR": str(tmp_path), "UV_PYTHON_BIN_DIR": str(tmp_path)}
    result = subprocess.run([ROOT / "scripts/install-python"], env=environment, capture_output=True, text=True)
    assert (result.returncode, "already exists" in result.stderr, command.read_text()) == (1, True, "mine")
