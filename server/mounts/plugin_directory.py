"""The ``plugin_directory`` of a node, with the programs that may be started as plugins."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ...plugins import PluginSpec
from .catalog import Listed

_CHANGEABLE = stat.S_IWGRP | stat.S_IWOTH


@dataclass(frozen=True, slots=True)
class PluginDirectory:
    """``path`` is empty if no directory is configured. With ``checks``, the directory and its programs belong to
    ``owner`` and have the mode ``permissions``; if that is 0, only their owner may change them."""

    path: str = ""
    checks: bool = False
    owner: int = 0
    permissions: int = 0

    def program(self, listed: Listed, version: str) -> PluginSpec:
        """The program of a registered plugin. Raises InvalidRequest if it is missing, or may not be started."""
        found = listed.registration(version)
        path = str(self.find(found.command))
        return PluginSpec(listed.name, listed.kind, path, found.sha256, found.args, found.environment, version)

    def find(self, command: str) -> Path:
        """The file of a command. It must be in the directory itself, wherever links lead. Raises InvalidRequest."""
        if ".." in command:
            raise InvalidRequest("path cannot contain parent references")
        folder = self.folder()
        try:
            file = (folder / command.lstrip("/")).resolve(strict=True)
            if file.parent != folder:
                raise InvalidRequest(
                    f"cannot execute files outside of configured plugin directory {folder}: {command[:128]!r} is {file}"
                )
            if not file.is_file():
                raise InvalidRequest(f"{file} is not a file")
            self._check(file)
        except (OSError, RuntimeError, ValueError) as error:  # RuntimeError: links in a circle
            reason = getattr(error, "strerror", None) or error
            raise InvalidRequest(f"error while validating the command path: {command[:128]!r}: {reason}") from None
        return file

    def folder(self) -> Path:
        """The directory itself. Raises InvalidRequest if there is none, or others may change it."""
        if not self.path:
            raise InvalidRequest("plugin directory is not configured: set plugin_directory in the configuration")
        try:
            folder = Path(self.path).resolve(strict=True)
            self._check(folder)
        except (OSError, RuntimeError, ValueError) as error:
            reason = getattr(error, "strerror", None) or error
            raise InvalidRequest(f"plugin_directory: {self.path}: {reason}") from None
        return folder

    def _check(self, path: Path) -> None:
        """Raises InvalidRequest if others than the owner could replace a program. Raises OSError."""
        if not self.checks:
            return
        info = path.stat()
        if info.st_uid != (self.owner or os.getuid()):
            raise InvalidRequest(f'path "{path}" is not owned by uid {self.owner or os.getuid()}: set plugin_file_uid')
        mode = stat.S_IMODE(info.st_mode)
        if self.permissions and mode != self.permissions:
            raise InvalidRequest(f'path "{path}" does not have permissions {self.permissions:o}, but {mode:o}')
        if not self.permissions and mode & _CHANGEABLE:
            raise InvalidRequest(f'path "{path}" has insecure permissions {mode:o}: run "chmod go-w {path}"')
