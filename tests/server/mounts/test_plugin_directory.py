"""Which files of a node may be started as plugins."""

import os

import pytest
from caveau.common.errors import (
    InvalidRequest,
)
from caveau.server.mounts.catalog import CatalogEntry, PluginRegistration
from caveau.server.mounts.plugin_directory import PluginDirectory


@pytest.fixture
def plugin_dir(tmp_path):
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


def test_binaries_in_the_directory_are_found(plugin_dir):
    for location in (plugin_dir, plugin_dir.parent / "linked"):
        directory = PluginDirectory(str(location))
        for command in ("program", "./program", "/program", "link"):
            assert directory.find(command) == plugin_dir / "program"
    listed = CatalogEntry("auth", "x", {"v1.0.0": PluginRegistration("program", "ab", ("-a",), ("B=c",))})
    plugin = PluginDirectory(str(plugin_dir)).plugin_spec(listed, "v1.0.0")
    assert (plugin.path, plugin.args, plugin.environment) == (str(plugin_dir / "program"), ("-a",), ("B=c",))


@pytest.mark.advisory("CVE-2026-105816", "GHSA-j6wc-jpvg-xfxq")
@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("../program", "parent references"), ("sub/../program", "parent references"), ("outwards", "outside"),
        ("sub/program", "outside"), ("downwards", "outside"), (".", "outside"), ("sub", "not a file"),
        ("absent", "No such file"), ("/etc/passwd", "No such file"), ("circle", "validating"), ("a\0b", "validating"),
    ],
)  # fmt: skip
def test_other_files_are_refused(plugin_dir, command, reason):
    with pytest.raises(InvalidRequest, match=reason):
        PluginDirectory(str(plugin_dir)).find(command)


def test_no_binary_is_found_without_a_plugin_directory():
    with pytest.raises(InvalidRequest, match="not configured"):
        PluginDirectory().find("program")


def test_files_with_insecure_permissions_can_be_rejected(plugin_dir):
    plugin_dir.chmod(0o755)
    (plugin_dir / "program").chmod(0o775)
    assert PluginDirectory(str(plugin_dir)).find("program")
    with pytest.raises(InvalidRequest, match="insecure permissions 775"):
        PluginDirectory(str(plugin_dir), checks=True).find("program")
    (plugin_dir / "program").chmod(0o755)
    assert PluginDirectory(str(plugin_dir), checks=True).find("program")
    assert PluginDirectory(str(plugin_dir), checks=True, permissions=0o755).find("program")
    with pytest.raises(InvalidRequest, match="does not have permissions 700"):
        PluginDirectory(str(plugin_dir), checks=True, permissions=0o700).find("program")
    with pytest.raises(InvalidRequest, match="not owned by uid"):
        PluginDirectory(str(plugin_dir), checks=True, owner=os.getuid() + 1).find("program")


def test_a_missing_directory_is_named_in_the_error(tmp_path):
    with pytest.raises(InvalidRequest, match="missing: No such file"):
        PluginDirectory(str(tmp_path / "missing")).resolve()
