"""Which files of a node may be started as plugins."""

from __future__ import annotations

import os

import pytest
from caveau.framework.errors import InvalidRequest
from caveau.server.mounts.catalog import Listed, Registered
from caveau.server.mounts.plugin_directory import PluginDirectory


@pytest.fixture
def folder(tmp_path):
    inside = tmp_path / "plugins"
    (inside / "sub").mkdir(parents=True)
    for location in (inside, inside / "sub", tmp_path):
        (location / "program").write_text("")
        (location / "program").chmod(0o700)
    (inside / "link").symlink_to("program")
    (inside / "outwards").symlink_to("../program")
    (inside / "downwards").symlink_to("sub/program")
    (inside / "circle").symlink_to("circle")
    (tmp_path / "linked").symlink_to("plugins")
    return inside


def test_programs_in_the_directory(folder):
    for location in (folder, folder.parent / "linked"):
        directory = PluginDirectory(str(location))
        for command in ("program", "./program", "/program", "link"):
            assert directory.find(command) == folder / "program"
    listed = Listed("auth", "x", {"v1.0.0": Registered("program", "ab", ("-a",), ("B=c",))})
    plugin = PluginDirectory(str(folder)).program(listed, "v1.0.0")
    assert (plugin.path, plugin.args, plugin.environment) == (str(folder / "program"), ("-a",), ("B=c",))


@pytest.mark.advisory("CVE-2026-105816")
@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("../program", "parent references"), ("sub/../program", "parent references"), ("outwards", "outside"),
        ("sub/program", "outside"), ("downwards", "outside"), (".", "outside"), ("sub", "not a file"),
        ("absent", "No such file"), ("/etc/passwd", "No such file"), ("circle", "validating"), ("a\0b", "validating"),
    ],
)  # fmt: skip
def test_other_files_are_refused(folder, command, reason):
    with pytest.raises(InvalidRequest, match=reason):
        PluginDirectory(str(folder)).find(command)


def test_without_a_directory_there_are_no_programs():
    with pytest.raises(InvalidRequest, match="not configured"):
        PluginDirectory().find("program")


def test_files_that_others_may_change_can_be_refused(folder):
    folder.chmod(0o755)
    (folder / "program").chmod(0o775)
    assert PluginDirectory(str(folder)).find("program")
    with pytest.raises(InvalidRequest, match="insecure permissions 775"):
        PluginDirectory(str(folder), checks=True).find("program")
    (folder / "program").chmod(0o755)
    assert PluginDirectory(str(folder), checks=True).find("program")
    assert PluginDirectory(str(folder), checks=True, permissions=0o755).find("program")
    with pytest.raises(InvalidRequest, match="does not have permissions 700"):
        PluginDirectory(str(folder), checks=True, permissions=0o700).find("program")
    with pytest.raises(InvalidRequest, match="not owned by uid"):
        PluginDirectory(str(folder), checks=True, owner=os.getuid() + 1).find("program")
