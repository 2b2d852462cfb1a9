"""The files in which ``caveau run`` passes secrets. They exist only while it runs."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import BinaryIO

from ...common.host.files import make_secret_directory, write_private
from .selection import FILE_SUFFIX


class EnvFile:
    """A file for Compose's ``env_file``.

    Its first line has a checksum of the rest. That identifies a file that a power cut has left behind, and protects
    one that somebody has edited. Each command that uses the file holds a shared lock, and the last one deletes it.
    """

    def __init__(self, path: str) -> None:
        self._path = Path(path)
        self._locked: BinaryIO | None = None

    def own_content(self) -> bytes:
        """Return the content, which is empty if there is no file. Raises OSError if it is not ours."""
        try:
            status = self._path.lstat()
        except FileNotFoundError:
            return b""
        if stat.S_ISREG(status.st_mode) and status.st_uid == os.geteuid():
            content = self._path.read_bytes()
            if content == _with_header(content.partition(b"\n")[2]):
                return content
        raise OSError(
            f"{self._path} was not written by this user's caveau run, or has been edited, so it is not replaced. "
            'Import it with "caveau kv import" if necessary, and then move it away.'
        )

    def write(self, text: str) -> None:
        if self.own_content() != (content := _with_header(text.encode())):
            write_private(self._path, content)
        previous, self._locked = self._locked, self._path.open("r+b")  # NFS needs write access for an exclusive lock.
        fcntl.flock(self._locked, fcntl.LOCK_SH)
        if previous:
            previous.close()

    def close(self) -> None:
        if self._locked:
            self._locked.close()
        with contextlib.suppress(OSError):
            if self.own_content():
                with self._path.open("r+b") as file:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    self._path.unlink()


def _with_header(body: bytes) -> bytes:
    checksum = hashlib.sha256(body).hexdigest()[:16]
    return f"# Written by caveau run, which deletes it when it exits. Checksum: {checksum}\n".encode() + body


@contextlib.contextmanager
def secret_files() -> Iterator[Callable[[dict[str, str]], dict[str, str]]]:
    """Yield a function that writes values to files in a private, preferably in-memory directory, which is removed on
    exit.

    The function returns the variables with their paths, such as ``PASSWORD_FILE`` for ``PASSWORD``.
    """
    import shutil

    directory = make_secret_directory()

    def present(variables: dict[str, str]) -> dict[str, str]:
        for name, value in variables.items():
            write_private(directory / name, value.encode(errors="surrogateescape"))
        for old in directory.iterdir():
            if old.name not in variables:
                old.unlink()
        return {f"{name}{FILE_SUFFIX}": str(directory / name) for name in variables}

    try:
        yield present
    finally:
        shutil.rmtree(directory, ignore_errors=True)
