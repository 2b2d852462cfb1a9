"""Files that are not Caveau snapshots."""

import tarfile

import pytest
from caveau.common.errors import InvalidRequest
from caveau.storage.snapshots.archive import unpack


def test_a_snapshot_of_vault_is_recognized(tmp_path):
    with tarfile.open(tmp_path / "vault.snap", "w:gz") as tar:
        for name in ("meta.json", "state.bin", "SHA256SUMS"):
            (tmp_path / name).write_bytes(b"{}")
            tar.add(tmp_path / name, name)
    with pytest.raises(InvalidRequest, match="snapshot of Vault or OpenBao"):
        unpack(tmp_path / "vault.snap", tmp_path)
