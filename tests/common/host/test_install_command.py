"""The error about a missing package gives the command for the kind of installation that is running."""

import os
import sys
from pathlib import Path

import pytest
from caveau.common.host import install_command
from caveau.common.host.optional_packages import MissingExtra, extra

REQUIREMENT = "'pymongo>=4.13'"


def suggested_command() -> str:
    with pytest.raises(MissingExtra, match=r"^MongoDB requires packages") as caught, extra("mongodb", "MongoDB"):
        raise ImportError
    return str(caught.value).partition("Install them with: ")[2]


@pytest.fixture
def prefix(tmp_path, monkeypatch):
    """A user's virtual environment with pip, in which the process appears to run."""
    prefix = tmp_path / "venvs" / "caveau"
    prefix.mkdir(parents=True)
    monkeypatch.setattr(sys, "prefix", str(prefix))
    monkeypatch.setattr(sys, "executable", "/my env/bin/python")
    monkeypatch.setattr(install_command, "find_spec", lambda _: True)
    monkeypatch.setattr(install_command, "_is_owned_by_root", lambda: False)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    return prefix


def test_venv(prefix):
    assert suggested_command() == f"'/my env/bin/python' -m pip install {REQUIREMENT}"


@pytest.mark.parametrize(("user_id", "start"), [(1000, "sudo '/my env"), (0, "'/my env")])
def test_an_installation_of_root_needs_sudo(prefix, monkeypatch, user_id, start):
    monkeypatch.setattr(install_command, "_is_owned_by_root", lambda: True)
    monkeypatch.setattr(os, "geteuid", lambda: user_id)
    assert suggested_command().startswith(start)


def test_pipx(prefix, tmp_path):
    (prefix / "pipx_metadata.json").write_text("{}")
    assert suggested_command() == f"env PIPX_HOME={tmp_path} pipx inject --force caveau {REQUIREMENT}"


@pytest.mark.parametrize(("settings", "command"), [
    ("home = /usr/bin\nuv = 0.9.0\n", "uv pip install --compile-bytecode --python '/my env/bin/python'"),
    ("home = /usr/bin\n", "pip --python '/my env/bin/python' install"),
])  # fmt: skip
def test_an_environment_without_pip(prefix, monkeypatch, settings, command):
    monkeypatch.setattr(install_command, "find_spec", lambda _: None)
    (prefix / "pyvenv.cfg").write_text(settings)
    assert suggested_command() == f"{command} {REQUIREMENT}"


def test_a_copy_made_by_the_setup_refers_to_the_original(prefix, tmp_path, monkeypatch):
    install_command.record_origin(tmp_path, Path("/my env/bin/caveau"))
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "bin" / "python"))
    monkeypatch.setattr(install_command, "_is_owned_by_root", lambda: True)
    install = f"'/my env/bin/python' -m pip install {REQUIREMENT}"
    assert suggested_command() == f"{install} && sudo '/my env/bin/caveau' setup"


@pytest.mark.parametrize("earlier", ["", "notes==1 "])
def test_the_image_is_rebuilt_with_its_earlier_packages(monkeypatch, earlier):
    monkeypatch.setenv("CAVEAU_IMAGE_PACKAGES", earlier)
    assert suggested_command() == f"docker build --build-arg 'PACKAGES={earlier}pymongo>=4.13' -t caveau ."
