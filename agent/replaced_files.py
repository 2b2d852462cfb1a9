"""Keeps a rendered file whose values the server may have lost, as after a restore, before the agent replaces it."""

import glob
import json
import logging
import os
import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from .kv_versions import History, Offer, Version, surplus_copies

_log = logging.getLogger("caveau.agent.template")
# The agent has no state directory, and another file next to the destination could disturb its reader.
_ATTRIBUTE = "user.caveau.versions"


class RenderedVersions:
    """The versions of the KV secrets in a file, by path.

    They survive a restart if the file can have extended attributes. Otherwise they are unknown, which is None.
    """

    def __init__(self, file: Path) -> None:
        self._file = file
        self._versions: Mapping[str, Version] | None = None
        with suppress(OSError, ValueError, TypeError, AttributeError):
            if sys.platform == "linux":
                stored = json.loads(os.getxattr(file, _ATTRIBUTE))
                self._versions = {path: Version(int(number), float(at)) for path, (number, at) in stored.items()}

    def record(self, offers: Mapping[str, Offer], *, is_new_file: bool) -> None:
        versions = {path: offer.version for path, offer in offers.items()}
        if versions and (is_new_file or versions != self._versions) and sys.platform == "linux":
            with suppress(OSError):
                os.setxattr(self._file, _ATTRIBUTE, json.dumps(versions).encode(), follow_symlinks=False)
        self._versions = versions

    def keep_if_lost(self, offers: Mapping[str, Offer]) -> None:
        """Keep the file unless the server's history has its versions. Raises OSError or ClientError."""
        if self._versions is None:
            histories = dict.fromkeys(offers, History.UNKNOWN)
        else:  # A secret that is no longer offered may be missing from a folder that the template lists.
            histories = {
                path: offers[path].history_of(held) if path in offers else History.UNKNOWN
                for path, held in self._versions.items()
            }
        if set(histories.values()) <= {History.SEEN}:
            return
        copy = self._file.with_name(f".{self._file.name}.{time.time_ns()}.old")
        link(self._file, copy)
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


def link(file: Path, copy: Path) -> None:
    """Give a file a second name, under which it keeps its content and permissions when it is replaced."""
    if os.link in os.supports_follow_symlinks:  # the target of a link must stay in its own directory
        os.link(file, copy, follow_symlinks=False)
    else:
        os.link(file, copy)
