"""The file device."""

import os
import subprocess
import threading

import pytest
from caveau.common.logs.logs import rotated_files
from caveau.server.audit import page_cache
from caveau.server.audit.file import FileDevice


@pytest.fixture
def path(tmp_path):
    return tmp_path / "audit.log"


def test_appends_with_its_mode(path):
    path.write_bytes(b"old\n")
    device = FileDevice(path, mode=0o640)
    device.write([b"a\n", b"b\n"])
    device.write([b"c\n"])
    assert path.read_bytes() == b"old\na\nb\nc\n"
    assert path.stat().st_mode & 0o777 == 0o640
    device.close()


def test_mode_zero_keeps_the_mode(path):
    path.touch(0o604)
    path.chmod(0o604)
    device = FileDevice(path, mode=0)
    device.write([b"a\n"])
    assert path.stat().st_mode & 0o777 == 0o604


def test_a_deleted_or_moved_file_is_created_again(path):
    device = FileDevice(path)
    device.write([b"a\n"])
    path.unlink()
    device.write([b"b\n"])
    assert path.read_bytes() == b"b\n"
    path.rename(path.with_suffix(".1"))
    device.write([b"c\n"])
    assert path.read_bytes() == b"c\n"
    assert path.with_suffix(".1").read_bytes() == b"b\n"


def test_rotation_by_size_keeps_a_limited_number_of_files(path):
    device = FileDevice(path, rotate_bytes=10, keep=2)
    for number in range(5):
        device.write([b"line %d..\n" % number])
    assert path.read_bytes() == b"line 4..\n"
    assert [archive.read_bytes() for archive in rotated_files(path)] == [b"line 2..\n", b"line 3..\n"]


@pytest.mark.parametrize("number", ["2", "20260101"])
def test_rotation_keeps_the_log_of_another_node_and_a_dated_copy(path, number):
    device = FileDevice(path, rotate_bytes=10, keep=1)
    (other := path.with_stem(f"{path.stem}-{number}")).write_text("theirs")
    for _ in range(3):
        device.write([b"a full file\n"])
    assert other.read_text() == "theirs"


def test_rotation_keeps_a_symbolic_link(path, tmp_path):
    (tmp_path / "volume").mkdir()
    path.symlink_to("volume/real.log")
    device = FileDevice(path, rotate_bytes=4)
    device.write([b"one\n"])
    device.write([b"two\n"])
    assert (path.is_symlink(), path.read_bytes()) == (True, b"two\n")
    assert [archive.read_bytes() for archive in rotated_files(path.resolve())] == [b"one\n"]


def test_a_special_file_is_neither_rotated_nor_chmodded(path):
    """``/dev/null`` must stay world-writable, and ``/dev/stdout`` must not be replaced by a regular file."""
    os.mkfifo(path)
    path.chmod(0o622)
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    device = FileDevice(path, rotate_bytes=4)
    device.write([b"one\n"])
    device.write([b"two\n"])
    device.close()
    assert os.read(reader, 100) == b"one\ntwo\n"
    os.close(reader)
    assert (path.is_fifo(), path.stat().st_mode & 0o777, rotated_files(path)) == (True, 0o622, [])


def test_rotation_by_age(path, monkeypatch):
    now = 1000.0
    monkeypatch.setattr("caveau.server.audit.file.time.monotonic", lambda: now)
    device = FileDevice(path, rotate_seconds=60)
    device.write([b"a\n"])
    now += 59
    device.start_networking()  # Reopening does not reset the file's age.
    device.write([b"b\n"])
    assert rotated_files(path) == []
    now += 1
    device.write([b"c\n"])
    assert path.read_bytes() == b"c\n"
    assert [archive.read_bytes() for archive in rotated_files(path)] == [b"a\nb\n"]


def test_a_batch_that_does_not_fit_is_rolled_back(path, monkeypatch):
    device = FileDevice(path)
    device.write([b"whole\n"])
    write, room = os.write, 3

    def full(fd, text):
        nonlocal room
        if not room:
            raise OSError(28, "No space left on device")
        part, room = room, 0
        return write(fd, text[:part])

    monkeypatch.setattr("caveau.server.audit.file.os.write", full)
    with pytest.raises(OSError, match="No space"):
        device.write([b"lost entry\n"])
    assert path.read_bytes() == b"whole\n"
    room = 3
    monkeypatch.setattr("caveau.server.audit.file.os.ftruncate", lambda *_: (_ for _ in ()).throw(OSError(1, "no")))
    with pytest.raises(OSError, match="No space"):
        device.write([b"lost entry\n"])
    monkeypatch.setattr("caveau.server.audit.file.os.write", write)
    device.write([b"next\n"])
    assert path.read_bytes() == b"whole\nlos\nnext\n"


@pytest.mark.parametrize("rest", [b'{"time":"2026-', b"\0\0\0"])
def test_an_entry_after_a_power_failure_has_its_own_line(path, rest):
    path.write_bytes(b"whole\n" + rest)
    device = FileDevice(path)
    device.write([b"next\n"])
    device.write([b"last\n"])
    assert path.read_bytes() == b"whole\n" + rest + b"\nnext\nlast\n"


def test_a_file_that_cannot_be_rotated_keeps_growing(path, monkeypatch):
    device = FileDevice(path, rotate_bytes=4)
    monkeypatch.setattr("pathlib.Path.rename", lambda *_: (_ for _ in ()).throw(OSError(13, "no")))
    for number in range(3):
        device.write([b"%d\n" % number])
    assert path.read_bytes() == b"0\n1\n2\n"


def test_only_the_end_of_a_long_log_stays_in_the_system_s_cache(path, monkeypatch):
    if subprocess.check_output(["stat", "-f", "-c", "%T", path.parent], text=True).strip() in ("tmpfs", "zfs"):
        pytest.skip("this file system does not take advice about its cache")
    monkeypatch.setattr(page_cache, "CACHED_TAIL_BYTES", 4 << 20)
    line = b"x" * ((1 << 20) - 1) + b"\n"
    device = FileDevice(path)
    with path.open("ab") as same:
        for _ in range(40):
            device.write([line])
            os.fsync(same.fileno())  # Simulate a disk that is faster than the requests.
            for thread in threading.enumerate():
                if thread.name == "audit cache":
                    thread.join()
    device.close()
    cached = int(subprocess.check_output(["fincore", "--bytes", "--noheadings", "--output=RES", path]))
    assert cached <= 20 << 20
    assert path.read_bytes() == line * 40
