"""Any kind of output path is either written without changing its type, or left untouched."""

import errno
import os
import re
import stat
import threading
from pathlib import Path

import pytest
from caveau.cli.outputs import open_output


def write(path: Path | str, content: bytes = b"new") -> None:
    with open_output(str(path)) as file:
        file.write(content)


def names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir() if path.name != "home")


def test_a_new_file_is_for_its_owner_only(tmp_path: Path) -> None:
    write(tmp_path / "a")
    assert stat.S_IMODE((tmp_path / "a").stat().st_mode) == 0o600
    assert ((tmp_path / "a").read_bytes(), names(tmp_path)) == (b"new", ["a"])


def test_a_file_keeps_its_mode_and_stays_whole_after_a_failure(tmp_path: Path) -> None:
    file = tmp_path / "a"
    file.write_bytes(b"old")
    file.chmod(0o640)
    with pytest.raises(TypeError), open_output(str(file)) as part:
        part.writelines([b"ne", None])  # type: ignore[list-item]
    assert (file.read_bytes(), names(tmp_path)) == (b"old", ["a"])
    write(file)
    assert (file.read_bytes(), stat.S_IMODE(file.stat().st_mode)) == (b"new", 0o640)


def test_a_file_that_is_write_protected_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "a").write_bytes(b"old")
    monkeypatch.setattr(os, "access", lambda *_: False)  # root can write to every file
    with pytest.raises(PermissionError):
        write(tmp_path / "a")
    assert (tmp_path / "a").read_bytes() == b"old"


@pytest.mark.parametrize("before", [True, False])
def test_links_are_followed(tmp_path: Path, before: bool) -> None:
    (tmp_path / "volume").mkdir()
    file, link, other = tmp_path / "volume" / "a", tmp_path / "link", tmp_path / "other"
    if before:
        file.write_bytes(b"old")
    link.symlink_to("volume/a")
    other.symlink_to(link)
    write(other)
    assert (file.read_bytes(), link.is_symlink(), other.is_symlink()) == (b"new", True, True)


def test_an_open_descriptor_is_written_to(tmp_path: Path) -> None:
    """``/dev/stdout`` is such a descriptor. Earlier output is preserved, even if it points to a file."""
    file, link = tmp_path / "log", tmp_path / "out"
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT)
    try:
        os.write(descriptor, b"old ")
        link.symlink_to(f"/proc/self/fd/{descriptor}")
        write(link)
    finally:
        os.close(descriptor)
    assert (file.read_bytes(), link.is_symlink()) == (b"old new", True)


def test_a_named_pipe_is_written_to(tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    writer = threading.Thread(target=write, args=(pipe,))
    writer.start()
    assert pipe.read_bytes() == b"new"
    writer.join()
    assert pipe.is_fifo()


def test_a_file_that_cannot_be_replaced_is_written_to(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """This applies to files with other hard links, and to bind-mounted files in containers."""
    file, other = tmp_path / "a", tmp_path / "b"
    file.write_bytes(b"longer than the new one")
    other.hardlink_to(file)
    write(file)
    assert other.read_bytes() == b"new"
    other.unlink()

    def busy(*_: object) -> None:
        raise OSError(errno.EBUSY, "busy")

    monkeypatch.setattr(os, "replace", busy)
    write(file, b"newer")
    assert (file.read_bytes(), names(tmp_path)) == (b"newer", ["a"])


@pytest.mark.parametrize(
    ("name", "reason"),
    [("none/a", errno.ENOENT), ("folder", errno.EISDIR), ("file/a", errno.ENOTDIR), ("loop", errno.ELOOP)],
)
def test_the_error_names_an_output_that_cannot_be_written(tmp_path: Path, name: str, reason: int) -> None:
    (tmp_path / "folder").mkdir()
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    with pytest.raises(OSError, match=re.escape(f"[Errno {reason}]")) as caught:
        write(tmp_path / name)
    assert caught.value.filename == str(tmp_path / name)
