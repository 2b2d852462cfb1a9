"""Writes rendered templates to their destination files."""

import contextlib
import os
import stat
import sys
from collections.abc import Mapping
from pathlib import Path

from ..common.host.directories import open_directory
from ..common.host.files import write_private
from ..common.host.owners import resolve_owner
from ..server.config import ConfigError
from .config import FileTemplateConfig
from .kv_versions import Offer
from .replaced_files import RenderedVersions
from .template import TemplateError

_DEFAULT_MODE = 0o644
_MISSING_VALUE_TEXTS = b"<no value>", b"<nil>"  # The second is from printf, as in %!s(<nil>).


def check_replacement(old: bytes, new: bytes) -> None:
    """Raise TemplateError if a working rendering would be replaced by one that prints a missing value.

    A first rendering may print one, as in Vault Agent, because the injector has no way to allow it.
    """
    if old and any(text in new and text not in old for text in _MISSING_VALUE_TEXTS):
        raise TemplateError(
            "the template now prints a missing value, so its previous result is kept. Add the field to the secret "
            'with "caveau kv patch", or correct the template'
        )


class Destination:
    """A rendered file. Raises ConfigError if its user or group does not exist."""

    def __init__(self, config: FileTemplateConfig) -> None:
        self._config = config
        self._path = Path(config.destination)
        self._versions = RenderedVersions(self._path)
        try:
            self._user, self._group = resolve_owner(config.user, config.group)
        except ValueError as error:
            raise ConfigError(f"{config.origin}: {error}") from None

    def write(self, content: bytes, versions: Mapping[str, Offer], *, is_partial: bool = False) -> bool:
        """Write the file, unless it has this content already. Returns whether its content or owner has changed. Raises
        OSError, ClientError or TemplateError. ``versions`` are those of the KV secrets in the content, or with
        ``is_partial``, those that the template has read so far."""
        path, mode, user, group = self._path, self._config.perms, self._user, self._group
        try:
            old_stat = path.stat()
        except FileNotFoundError:
            old_stat = None
        if old_stat is not None:
            check_replacement(old_content := path.read_bytes(), content)
            content_changed = old_content != content
            owner_changed = user not in (-1, old_stat.st_uid) or group not in (-1, old_stat.st_gid)
            if not (content_changed or owner_changed) and mode in (0, stat.S_IMODE(old_stat.st_mode)):
                self._versions.record(versions, is_new_file=False)
                return False
            if content_changed:
                self._versions.keep_if_lost(old_content, versions, is_partial=is_partial)
            if self._config.backup and content_changed:
                self._back_up()
            mode = mode or stat.S_IMODE(old_stat.st_mode)
            if os.geteuid() == 0:  # only root can assign a file to another user
                user = old_stat.st_uid if user < 0 else user
                group = old_stat.st_gid if group < 0 else group
        else:
            content_changed, owner_changed = True, False
            if self._config.create_dest_dirs:
                path.parent.mkdir(parents=True, exist_ok=True, mode=0o755)
        write_private(path, content, mode or _DEFAULT_MODE, user, group)
        self._versions.record(versions, is_new_file=True)
        return content_changed or owner_changed

    def _back_up(self) -> None:
        """Keep the previous file as ``.bak``."""
        backup = self._path.with_name(f"{self._path.name}.bak")
        with contextlib.suppress(FileNotFoundError):
            backup.unlink()
        _link(self._path, backup)


def read_regular_file(path: Path) -> bytes:
    """Read a destination in order to copy it. Raises OSError, or ValueError if it is not a regular file.

    A user who can write to one of its directories could link it to a file that only the agent may read.
    """
    entry, link_owners = (path.lstat(), set[int]()) if sys.platform == "win32" else _inspect(path)
    if link_owners - {entry.st_uid}:
        raise ValueError(f"{path} must not lead through a symbolic link of a user who does not own the file")
    if stat.S_ISREG(entry.st_mode):
        with path.open("rb") as file:
            if os.path.samestat(entry, os.fstat(file.fileno())):  # it was not replaced meanwhile
                return file.read()
    raise ValueError(f"{path} must be a regular file, and not a symbolic link")


def _inspect(path: Path) -> tuple[os.stat_result, set[int]]:
    """Return ``path.lstat()``, and the other users who own links to directories that lead there."""
    with open_directory(path.parent) as (directory, link_owners):
        return os.lstat(path.name, dir_fd=directory), link_owners


def _link(file: Path, copy: Path) -> None:
    """Give a file a second name, under which it keeps its content and permissions when it is replaced."""
    if os.link in os.supports_follow_symlinks:  # the target of a link must stay in its own directory
        os.link(file, copy, follow_symlinks=False)
    else:
        os.link(file, copy)
