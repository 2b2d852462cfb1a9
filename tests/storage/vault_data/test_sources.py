import json
from base64 import b64encode
from pathlib import Path

import pytest
from caveau.storage.vault_data import Unreadable, read_old_entries


def test_a_file_storage_directory(tmp_path: Path) -> None:
    (tmp_path / "core" / "with space").mkdir(parents=True)
    (tmp_path / "core" / "_keyring").write_text(json.dumps({"Value": b64encode(b"one").decode()}) + "\n")
    (tmp_path / "core" / "with space" / "__x").write_text(json.dumps({"Value": b64encode(b"two").decode()}))
    (tmp_path / "core" / "_empty").touch()
    (tmp_path / "core" / "_half.temp").write_text('{"Val')
    assert dict(read_old_entries(tmp_path)) == {"core/keyring": b"one", "core/with space/_x": b"two"}
    (tmp_path / "core" / "_torn").write_text('{"Val')
    with pytest.raises(Unreadable, match="_torn is damaged"):
        list(read_old_entries(tmp_path))


def test_a_damaged_database_is_reported(tmp_path: Path) -> None:
    (tmp_path / "vault.db").write_bytes(b"x" * 10_000)
    with pytest.raises(Unreadable, match="not a bbolt database, or is damaged"):
        list(read_old_entries(tmp_path))
