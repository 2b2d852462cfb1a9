"""The replacement of damaged files, which root may run in a directory that another user controls."""

import json

import pytest
from caveau.storage.damage.replacement import finish_replacement
from caveau.storage.location import Location


@pytest.fixture
def directories(tmp_path):
    data, other = tmp_path / "data", tmp_path / "other"
    for directory in (data, other):
        directory.mkdir()
        (directory / "file").write_text(directory.name)
    return Location(data, is_raft=True), other


def test_files_are_not_taken_through_a_link(directories):
    location, other = directories
    location.side_file("repair-installing").symlink_to(other)
    with pytest.raises(OSError, match="repair-installing"):
        finish_replacement(location)
    assert (other / "file").read_text() == "other"


@pytest.mark.parametrize("saved", ["link", ".."])
def test_files_are_not_moved_out_of_the_data_directory(directories, saved):
    location, other = directories
    (location.directory / "link").symlink_to(other)
    location.side_file("repair-saving").mkdir()
    (location.side_file("repair-saving") / "plan.json").write_text(json.dumps({"saved": saved, "files": ["file"]}))
    with pytest.raises(OSError, match=r"link|plan"):
        finish_replacement(location)
    assert (location.directory / "file").read_text() == "data"
