"""Detection of file copies that are still in progress."""

from pathlib import Path

import pytest
from caveau.server.apply.checkout import git_head_stamp, incomplete_reason


@pytest.mark.parametrize("name", [
    ".home.yaml.Ab12Cd", ".~tmp~", ".rsync-partial", ".syncthing.home.yaml.tmp", "~syncthing~home.yaml.tmp",
    "home.yaml.part", "home.yaml.partial", "home.yaml.filepart",
])  # fmt: skip
def test_a_file_that_is_being_copied(tmp_path: Path, name: str):
    (tmp_path / "people").mkdir()
    (tmp_path / "people" / name).write_text("")
    assert incomplete_reason(tmp_path) == f"a file copy is in progress: found {tmp_path}/people/{name}"


@pytest.mark.parametrize("name", [
    "..2026_01_31_12_00_00.123456", ".gitignore", ".sops.yaml", ".home.yaml.swp", ".home.yaml.backup", "home.yaml",
    ".stfolder", ".git",
])  # fmt: skip
def test_permanent_files_do_not_indicate_a_copy(tmp_path: Path, name: str):
    (tmp_path / name).mkdir()
    (tmp_path / name / "home.yaml").write_text("")
    assert incomplete_reason(tmp_path) == ""


def test_a_commit_after_the_files_were_written_is_noticed(tmp_path: Path):
    (tmp_path / ".git" / "logs").mkdir(parents=True)
    (tmp_path / ".git" / "HEAD").write_text("ref: refs/heads/main")
    before = git_head_stamp(tmp_path)
    (tmp_path / ".git" / "logs" / "HEAD").write_text("pull")
    assert git_head_stamp(tmp_path) != before
