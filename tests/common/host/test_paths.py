"""A path that cannot be examined does not count as missing."""

import pytest
from caveau.common.host.paths import exists, is_directory, is_file, list_directory

TESTS = exists, is_directory, is_file


@pytest.mark.parametrize(
    ("name", "passed"),
    [
        (".", [exists, is_directory]),
        ("file", [exists, is_file]),
        ("/dev/null", [exists]),
        *((name, []) for name in ("none", "file/below", "loop", "a\0b")),
    ],
)
def test_kinds_of_paths(tmp_path, name, passed):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    assert [test for test in TESTS if test(tmp_path / name)] == passed


@pytest.mark.parametrize("test", TESTS)
def test_other_errors_are_raised(tmp_path, test):
    with pytest.raises(OSError, match="too long"):  # an error that even root gets
        test(tmp_path / ("a" * 300))


def test_a_listing_matches_names(tmp_path):
    for name in ("1.wal", "1.wal.old"):
        (tmp_path / name).touch()
    assert list_directory(tmp_path, "*.wal") == [tmp_path / "1.wal"]
    assert list_directory(tmp_path / "missing", "*") == list_directory(tmp_path / "1.wal", "*") == []


def test_a_listing_does_not_mistake_an_error_for_an_empty_directory(tmp_path):
    with pytest.raises(OSError, match="too long"):
        list_directory(tmp_path / ("x" * 300), "*")


def test_a_denied_listing_is_an_error(tmp_path, monkeypatch):
    def deny(path):  # file modes do not stop root
        raise PermissionError

    monkeypatch.setattr("os.listdir", deny)
    with pytest.raises(PermissionError):
        list_directory(tmp_path, "*")
