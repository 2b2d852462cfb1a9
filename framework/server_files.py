"""Files on the server that a mount's settings can refer to, such as ``ca_cert=/etc/ssl/ca.pem``.

A user who configures a mount must not be able to discover the server's files, or authenticate with the keys in them.
``ServerFiles`` decides which files a mount may use. A setting can always contain the file's text instead.
"""

import logging
from collections.abc import Iterable, Mapping
from pathlib import PurePath
from typing import Final

from ..common.errors import InvalidRequest
from ..common.text import NOT_TEXT_MESSAGE, decode_file_text
from ..common.trust import certificates_in, read_certificates

_log = logging.getLogger(__name__)
_MAX_FILE_BYTES = 1 << 20


class ServerFiles:
    """The files that a mount may use: those below ``directory``. ``/`` allows all files, and an empty string none."""

    def __init__(self, directory: str = "") -> None:
        self._directory = directory

    @property
    def allows_all(self) -> bool:
        """Whether the mount may use all files, including those that a library loads implicitly, such as the
        certificates in the server's home directory.
        """
        return self._directory == "/"

    def path(self, setting: str) -> str:
        """Return the path of a file, directory or socket unchanged. Raises PermissionError if the mount may not use
        it.
        """
        path = PurePath(setting)
        if not self.allows_all and not (
            self._directory and ".." not in path.parts and path.is_relative_to(self._directory)
        ):
            raise PermissionError("this mount may not use the file")
        return setting

    def check(self, setting: str) -> None:
        """Raise PermissionError if a setting names a file that the mount may not use, without reading it."""
        if not _is_inline(setting):
            self.path(setting)

    def text(self, setting: str) -> str:
        """Return a setting that is PEM or JSON, or the text of the file that it names. Raises OSError."""
        if _is_inline(setting):
            return setting
        with open(self.path(setting), "rb") as file:
            raw = file.read(_MAX_FILE_BYTES)
        try:
            return decode_file_text(raw)
        except UnicodeDecodeError:
            raise OSError(f"{setting} {NOT_TEXT_MESSAGE}") from None

    def certificates(self, setting: str) -> str:
        """Return the certificates in a setting that is PEM, or in the file or directory that it names. Raises OSError
        and ValueError."""
        if not _is_inline(setting):
            return read_certificates(self.path(setting))
        if not (pems := certificates_in(setting)):
            raise ValueError("no certificate")
        return "\n".join(pems)

    def check_url(self, paths: Iterable[str], certificates: Mapping[str, str]) -> None:
        """Raise InvalidRequest if ``connection_url`` refers to a file that the mount may not use.

        ``paths`` are sockets and other files that the database driver opens. ``certificates`` maps parameters to PEM
        files.
        """
        try:
            for path in paths:
                self.path(path)
            for name, path in certificates.items():
                if "-----BEGIN" not in self.text(self.path(path)):
                    raise ValueError(f"{name} contains no PEM data")
        except (OSError, ValueError) as error:
            raise unusable_file_error(f"connection_url: {', '.join(certificates) or 'host'}", error) from None


NO_FILES: Final = ServerFiles()


def unusable_file_error(settings: str, error: Exception) -> InvalidRequest:
    """Log ``error``, and return the client's error for settings that have neither valid text nor a usable path.

    The message is the same whether a file is missing, forbidden or invalid, so that it reveals nothing.
    """
    _log.warning("%s cannot be used: %s", settings, error)
    return InvalidRequest(
        f"{settings}: must be the content itself, such as PEM data, or the path of a readable file that "
        "contains it. Outside the root namespace, only files under the server's "
        "namespace_files_directory can be used"
    )


def _is_inline(setting: str) -> bool:
    """Return whether a setting has inline PEM or JSON rather than a path."""
    return "-----BEGIN" in setting or setting.lstrip().startswith("{")
