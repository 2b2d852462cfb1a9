"""The ``plugin_directory`` of a node, which contains the binaries that may be started as plugins."""

import os
import stat
from pathlib import Path

from ...common.errors import InvalidRequest
from ...common.host.paths import is_file
from ...common.records import record_class
from ...plugins import PluginSpec
from .catalog import CatalogEntry

_WRITABLE_BY_OTHERS = stat.S_IWGRP | stat.S_IWOTH


@record_class(frozen=True, slots=True)
class PluginDirectory:
    """The plugin directory. ``path`` is empty if none is configured.

    With ``checks``, the directory and its binaries must belong to ``owner`` and have the mode ``permissions``. If that
    is 0, they must be writable only by their owner.
    """

    path: str = ""
    checks: bool = False
    owner: int = 0
    permissions: int = 0

    def plugin_spec(self, plugin: CatalogEntry, version: str) -> PluginSpec:
        """Return the launch specification of a registered plugin. Raises InvalidRequest if it is missing or not
        allowed.
        """
        registration = plugin.registration(version)
        path = str(self.find(registration.command))
        return PluginSpec(
            plugin.name, plugin.kind, path, registration.sha256, registration.args, registration.environment, version
        )

    def find(self, command: str) -> Path:
        """Resolve a command to its file, which must be directly in the directory after following symlinks.

        Raises InvalidRequest otherwise.
        """
        if ".." in command:
            raise InvalidRequest("path cannot contain parent references")
        directory = self.resolve()
        try:
            file = (directory / command.lstrip("/")).resolve(strict=True)
            if file.parent != directory:
                raise InvalidRequest(
                    f"cannot execute files outside of configured plugin directory {directory}: {command[:128]!r} is "
                    f"{file}"
                )
            if not is_file(file):
                raise InvalidRequest(f"{file} is not a file")
            self._check_permissions(file)
        except (OSError, RuntimeError, ValueError) as error:  # RuntimeError: symlink loop
            reason = getattr(error, "strerror", None) or error
            raise InvalidRequest(f"error while validating the command path: {command[:128]!r}: {reason}") from None
        return file

    def resolve(self) -> Path:
        """Resolve the directory. Raises InvalidRequest if it is not configured, missing or insecure."""
        if not self.path:
            raise InvalidRequest("plugin directory is not configured: set plugin_directory in the configuration")
        try:
            directory = Path(self.path).resolve(strict=True)
            self._check_permissions(directory)
        except (OSError, RuntimeError, ValueError) as error:
            reason = getattr(error, "strerror", None) or error
            raise InvalidRequest(f"plugin_directory: {self.path}: {reason}") from None
        return directory

    def _check_permissions(self, path: Path) -> None:
        """Raise InvalidRequest if anyone but the owner could replace a binary. May also raise OSError."""
        if not self.checks:
            return
        info = path.stat()
        if info.st_uid != (self.owner or os.getuid()):
            raise InvalidRequest(f'path "{path}" is not owned by uid {self.owner or os.getuid()}: set plugin_file_uid')
        mode = stat.S_IMODE(info.st_mode)
        if self.permissions and mode != self.permissions:
            raise InvalidRequest(f'path "{path}" does not have permissions {self.permissions:o}, but {mode:o}')
        if not self.permissions and mode & _WRITABLE_BY_OTHERS:
            raise InvalidRequest(f'path "{path}" has insecure permissions {mode:o}: run "chmod go-w {path}"')
