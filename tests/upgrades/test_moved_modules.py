"""Modules can still be imported by the names that they had in the last release."""

from __future__ import annotations

import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest
from caveau.framework import moved

pytestmark = pytest.mark.heavy


def test_every_old_name_leads_to_a_module():
    assert [new for new in moved.new_names().values() if not find_spec(new)] == []


def test_every_framework_module_of_the_last_release_can_be_found(releases):
    names = [path.stem for path in (releases["39766766"] / "caveau/framework").iterdir() if path.name[0] != "_"]
    assert len(names) > 60
    assert [name for name in names if not find_spec(f"caveau.framework.{name}")] == []


def test_a_plugin_imports_a_moved_module_without_a_server():
    script = """
from caveau.framework.http_client import HttpClient
from caveau.framework.gotemplate import parser
from caveau.server.policy.acl import ACL
from caveau.framework.clients import http_client
from caveau.framework.formats.gotemplate import parser as current
from caveau.server.access import policy
assert (HttpClient, parser, ACL) == (http_client.HttpClient, current, policy.ACL)
"""
    result = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    assert result.stderr == ""


@pytest.mark.parametrize("name", ["server.policy.acl", "storage.unknown"])
def test_an_old_name_can_be_the_first_import(name):
    subprocess.run([sys.executable, "-c", f"import caveau.{name}"], check=True)


def test_an_old_name_is_the_same_module_even_if_its_directory_is_left_over(tmp_path):
    """Otherwise ``import *`` would import nothing, and ``mock.patch`` would have no effect on the server."""
    (tmp_path / "gotemplate/__pycache__").mkdir(parents=True)
    script = f"""
import caveau.framework
caveau.framework.__path__.append({str(tmp_path)!r})
import caveau.framework.gotemplate.parser as old_module, caveau.framework.gotemplate as old_package
from caveau.framework.formats import gotemplate
assert (old_package, old_module) == (gotemplate, gotemplate.parser)
"""
    subprocess.run([sys.executable, "-c", script], check=True)


def test_no_old_name_hides_a_current_module():
    root = Path(moved.__file__).parents[1]
    paths = [root.joinpath(*old.split(".")[1:]) for old in moved.new_names()]
    assert [path for path in paths if path.with_suffix(".py").exists() or (path / "__init__.py").exists()] == []


def test_a_module_that_never_existed_is_still_missing():
    with pytest.raises(ModuleNotFoundError):
        __import__("caveau.framework.nothing")
