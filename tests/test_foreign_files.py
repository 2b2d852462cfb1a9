"""Cleanups leave alone a file that only resembles one of Caveau's."""

import tempfile
from types import SimpleNamespace

import pytest
from caveau.cli.errors import CommandError
from caveau.installer.snapshot import build_data
from caveau.plugins.process import _create_socket_directory
from caveau.server.process.certificates.pair import load_or_create_pair


def test_a_plugin_start_removes_only_the_directories_of_dead_servers(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    names = ["99999999-abcd_123", "20270102-source", f"{10**30}-abcd_123"]
    for name in names:
        (tmp_path / f"caveau-plugin-{name}").mkdir()
    _create_socket_directory()
    assert [(tmp_path / f"caveau-plugin-{name}").exists() for name in names] == [False, True, True]


def test_a_key_in_the_place_of_a_cached_certificate_is_kept(tmp_path):
    (file := tmp_path / "example.com.pem").write_text("a key")
    load_or_create_pair(SimpleNamespace(tls_cert_file=str(file), tls_acme_domains=["example.com"]))
    assert "BEGIN CERTIFICATE" in file.read_text()
    assert [kept.read_text() for kept in tmp_path.glob("*.replaced-*")] == ["a key"]


def test_a_restore_does_not_delete_its_own_snapshot(tmp_path):
    (snapshot := tmp_path / "data.restoring" / "last.snap").parent.mkdir()
    snapshot.touch()
    site, storage = (
        SimpleNamespace(state=tmp_path, system=False),
        SimpleNamespace(options={"path": str(tmp_path / "data")}),
    )
    with pytest.raises(CommandError, match="move the snapshot"), build_data(site, storage, snapshot, ""):
        pass
    assert snapshot.exists()
