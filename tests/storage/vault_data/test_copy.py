from pathlib import Path

import pytest
from caveau.storage.vault_data import EntryCopy, Unreadable


@pytest.fixture
def copy(tmp_path: Path) -> EntryCopy:
    return EntryCopy(tmp_path / "copy")


def test_folders_and_keys_in_order(copy: EntryCopy) -> None:
    copy.fill((key, b"value") for key in ("b", "a/b/c", "a/b/", "a/b0", "a-", "a/é", "a/x\udce9"))
    assert copy.names() == ["a-", "a/", "b"]
    assert copy.names("a/") == ["b/", "b0", "x\udce9", "é"]
    assert list(copy.keys("a/b/")) == ["a/b/", "a/b/c"]
    assert copy.get("a/b/c") == b"value"
    copy.delete("a/b/c")
    assert copy.get("a/b/c") is None


def test_a_full_disk_is_reported(copy: EntryCopy) -> None:
    copy._database.execute("PRAGMA max_page_count = 10")
    with pytest.raises(Unreadable, match=r"disk is full.*TMPDIR"):
        copy.fill((str(number), b"x" * 1000) for number in range(100))
