"""A private, verified copy of a plugin's binary.

The checksum is computed while copying, and the copy is what runs. Replacing the original between the check and the
start therefore has no effect.
"""

import ctypes
import fcntl
import hashlib
import os
import sys

from ..common.errors import InvalidRequest
from .spec import PluginSpec

_CHUNK_BYTES = 1 << 20
_IS_LINUX = sys.platform == "linux"

# From Linux's headers. Builds of Python for an old C library, such as conda-forge's, lack these and os.memfd_create.
_MFD_CLOEXEC, _MFD_ALLOW_SEALING, _MFD_EXEC = 0x1, 0x2, 0x10
_F_ADD_SEALS = 1033
_F_SEAL_SEAL, _F_SEAL_SHRINK, _F_SEAL_GROW, _F_SEAL_WRITE = 0x1, 0x2, 0x4, 0x8


class VerifiedExecutable:
    """``reference`` is the first argument of ``launcher.py``, whose process must inherit ``descriptor``."""

    def __init__(self, spec: PluginSpec, directory: str) -> None:
        """Copy the binary into a sealed memory file, or into ``directory`` if the system has none. This blocks. Raises
        InvalidRequest if the binary cannot be read or has the wrong checksum."""
        path = os.path.join(directory, "plugin")
        memfd = _create_memfd()
        self.descriptor = _copy_to_file(spec, path) if memfd is None else _copy_to_memfd(spec, memfd)
        self.reference = str(self.descriptor) if _IS_LINUX else path

    def close(self) -> None:
        os.close(self.descriptor)


def _create_memfd() -> int | None:
    """Create an anonymous file in memory. Return None if the C library, the kernel or a sandbox does not allow it."""
    memfd_create = getattr(ctypes.CDLL(None), "memfd_create", None) if _IS_LINUX else None
    if memfd_create is not None:
        for exec_flag in (_MFD_EXEC, 0):  # kernels before 6.3 reject the flag
            descriptor: int = memfd_create(b"plugin", _MFD_CLOEXEC | _MFD_ALLOW_SEALING | exec_flag)
            if descriptor >= 0:
                return descriptor
    return None


def _copy_to_memfd(spec: PluginSpec, memfd: int) -> int:
    """Fill a memory file and make it immutable. Return its descriptor, which is closed if this fails."""
    try:
        _copy_and_verify(spec, memfd)
        fcntl.fcntl(memfd, _F_ADD_SEALS, _F_SEAL_WRITE | _F_SEAL_GROW | _F_SEAL_SHRINK | _F_SEAL_SEAL)
    except BaseException:
        os.close(memfd)
        raise
    return memfd


def _copy_to_file(spec: PluginSpec, path: str) -> int:
    """Copy the binary to ``path``, and return a read-only descriptor: a file that is open for writing cannot run."""
    writable = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o700)
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            if _IS_LINUX:  # Linux executes the descriptor, so the copy needs no name that others could open
                os.unlink(path)
            _copy_and_verify(spec, writable)
        except BaseException:
            os.close(descriptor)
            raise
    finally:
        os.close(writable)
    return descriptor


def _copy_and_verify(spec: PluginSpec, destination: int) -> None:
    """Copy the plugin binary to the file descriptor ``destination``.

    Raises InvalidRequest if it cannot be read or its SHA-256 differs from the registered one.
    """
    digest = hashlib.sha256()
    try:
        with open(spec.path, "rb", buffering=0) as source:
            while chunk := source.read(_CHUNK_BYTES):
                digest.update(chunk)
                while chunk:
                    chunk = chunk[os.write(destination, chunk) :]
    except OSError as error:
        raise InvalidRequest(f"the binary of the plugin {spec.name} cannot be read: {error.strerror}") from None
    if digest.hexdigest() != spec.sha256.lower():
        raise InvalidRequest(
            f"the binary of the plugin {spec.name} does not match the registered checksum, and was not "
            f"started: its SHA-256 is {digest.hexdigest()}"
        )
