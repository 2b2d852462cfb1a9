"""A cleanup deletes Caveau's own files, but not those that only resemble them."""

import os

import pytest
from caveau.server.process.certificates.pair import CertificatePair
from caveau.tests.support.installation import RAFT, Installation
from caveau.tests.support.peers import free_port


@pytest.mark.slow
def test_a_raft_node_deletes_only_its_own_leftovers(tmp_path):
    own = [tmp_path / "data" / name for name in ("scratch/0123456789abcdef/snapshot", "receiving.part")]
    others = [tmp_path / "data" / name for name in ("scratch/notes/today", "film.part1.rar")]
    for file in own + others:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    with Installation(tmp_path, RAFT).running() as api:
        api.require("GET", "sys/storage/raft/snapshot")
    assert not any(map(os.path.exists, own))
    for file in others:
        assert file.exists()


@pytest.mark.slow
def test_only_an_unusable_file_in_the_acme_cache_is_set_aside(tmp_path):
    def start():
        with installation.uninitialized():
            assert CertificatePair.read_intact(str(file))

    listener = f"""
        listener "tcp" {{
          address               = "127.0.0.1:{free_port()}"
          tls_acme_domains      = ["localhost"]
          tls_acme_ca_directory = "pki"
          tls_acme_cache_path   = "$HOME/acme"
        }}"""
    installation = Installation(tmp_path, RAFT + listener)
    (file := tmp_path / "acme/localhost.pem").parent.mkdir()
    file.write_text("the only copy of a key")
    start()
    files = {each: each.read_text() for each in file.parent.iterdir()}
    assert "the only copy of a key" in files.values()

    # An operator's certificate and key have no checksum.
    files[file] = files[file].rpartition("sha256: ")[0]
    file.write_text(files[file])
    start()
    assert {each: each.read_text() for each in file.parent.iterdir()} == files
