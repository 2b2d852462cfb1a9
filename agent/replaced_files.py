"""Keeps a rendered file whose values the server may have lost, as after a restore, before the agent replaces it."""

import glob
import json
import logging
import os
import stat
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from ..common.host.files import write_private
from .kv_versions import History, Offer, Version, surplus_copies

_log = logging.getLogger("caveau.agent.template")
# The agent has no state directory, and another file next to the destination could disturb its reader.
_ATTRIBUTE = "user.caveau.versions"


class RenderedVersions:
    """The versions of the KV secrets in a file, by path. They survive a restart if it can have extended attributes."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._versions: Mapping[str, Version] = {}
        with suppress(OSError, ValueError, TypeError, AttributeError):
            if sys.platform == "linux":
                stored = json.loads(os.getxattr(file, _ATTRIBUTE))
                self._versions = {path: Version(int(number), float(at)) for path, (number, at) in stored.items()}

    def record(self, offers: Mapping[str, Offer], *, is_new_file: bool) -> None:
        versions = {path: offer.version for path, offer in offers.items()}
        if versions and (is_new_file or versions != self._versions) and sys.platform == "linux":
            with suppress(OSError), _writable(self._file) as descriptor:
                os.setxattr(descriptor, _ATTRIBUTE, json.dumps(versions).encode())
        self._versions = versions

    def keep_if_lost(self, content: bytes, offers: Mapping[str, Offer], *, is_partial: bool) -> None:
        """Keep the file's ``content`` unless the server's history has its versions. Raises OSError or ClientError.

        A secret that is no longer offered may be missing from a folder that the template lists. If ``is_partial``, the
        template is still running, and may just not have read it yet.
        """
        histories = {
            path: offers[path].history_of(held) if path in offers else History.UNKNOWN
            for path, held in self._versions.items()
            if path in offers or not is_partial
        }
        if set(histories.values()) <= {History.SEEN}:
            return
        copy = self._file.with_name(f".{self._file.name}.{time.time_ns()}.old")
        write_private(copy, content)
        self._versions = {}  # If the write fails, its retries need no further copy.
        # An unknown history is no reason for a warning, because every rotation can have one.
        if lost := [path for path, history in histories.items() if history in (History.LOST, History.RECREATED)]:
            _log.warning(
                "the server no longer has the rendered version of %s, because it was restored from a backup or the "
                "secret was created anew. The previous file is kept as %s", ", ".join(lost), copy,
            )  # fmt: skip
        pattern = f".{glob.escape(self._file.name)}.{'[0-9]' * 19}.old"
        for surplus in surplus_copies(sorted(self._file.parent.glob(pattern))):
            surplus.unlink()


@contextmanager
def _writable(file: Path) -> Iterator[int]:
    """Yield a descriptor. Even the owner can set an attribute only while the file's mode allows writing."""
    with ExitStack() as cleanup:
        descriptor = os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        cleanup.callback(os.close, descriptor)
        if not (mode := stat.S_IMODE(os.fstat(descriptor).st_mode)) & stat.S_IWUSR:
            os.fchmod(descriptor, mode | stat.S_IWUSR)
            cleanup.callback(os.fchmod, descriptor, mode)
        yield descriptor
