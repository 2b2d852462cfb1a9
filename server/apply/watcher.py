"""Watches a folder with files that describe the server, such as a Git checkout that another program keeps current."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from ...framework.clock import rfc3339
from ...framework.errors import CaveauError
from ...framework.metrics import Metrics, value
from ..config import ApplyConfig
from . import checkout
from .api import Refused
from .applying import Applier
from .entry import Folder, FolderError
from .files import load, values
from .missing import Missing
from .own_api import OwnApi
from .plan import Change, Plan
from .status import FolderStatus, Kept
from .tree import Tree

if TYPE_CHECKING:
    from ...framework import Response
    from ...framework.clock import Clock
    from ..namespaces.namespaces import Namespaces
    from ..namespaces.tenant import Tenant
    from ..requests.request import Incoming

_log = logging.getLogger("caveau.server.apply")

_PAUSE: Final = 2.0  # seconds between looks at the files. They are read when they have not changed for so long
_TOKEN_SECONDS: Final = 3600
_MOST_SHOWN: Final = 1000  # changes in the status
_MOST_NAMED: Final = 10  # and in the log

Seen = tuple[tuple[str, int, int, int], ...]
"""The files of a folder: path, inode, size and time of the last change."""


class _Server(Protocol):
    namespaces: Namespaces | None  # replaced when the node's role changes; None while sealed

    def unsealed(self) -> Tenant: ...

    async def handle(self, incoming: Incoming) -> Response: ...


class Watcher:
    """Compares the server with the folder when its files change, and regularly. Only the active node does so."""

    def __init__(self, server: _Server, config: ApplyConfig, clock: Clock, metrics: Metrics) -> None:
        self._server, self._clock = server, clock
        self._config = config
        self._path = Path(config.path)
        self._mends = config.mode == "mend"
        self._last: tuple[Seen, tuple[int, ...]] | None = None
        self._applied: Seen | None = None
        self._missing = Missing(clock, config)
        self._due = 0.0
        namespace = config.namespace.strip("/")
        self.status = FolderStatus(path=config.path, mode=config.mode, namespace=f"{namespace}/" if namespace else "")
        labels = {"folder": config.path}
        metrics.gauges(f"apply {config.path}", lambda: (
            value("apply.changes", self.status.differences, **labels),
            value("apply.problems", len(self.status.problems), **labels),
            value("apply.last_checked", self.status.checked, **labels),
        ))  # fmt: skip

    async def run(self) -> None:
        """Look at the files and the server until cancelled."""
        while True:
            try:
                await self.look()
            except Exception:  # the files of tomorrow must still be applied
                _log.exception("unexpected error while applying %s", self._config.path)
                self._due = self._clock.time() + self._config.interval
            await asyncio.sleep(_PAUSE)

    async def look(self) -> None:
        """Compare the server with the files if they have changed, or if it is time to."""
        namespaces = self._server.namespaces
        if namespaces is None or not namespaces.active:
            self._last = self._applied = None
            self.status.state = "waiting"
            return
        seen, head = await asyncio.to_thread(lambda: (_seen(self._path), checkout.head(self._path)))
        settled, self._last = (seen, head) == self._last, (seen, head)  # a checkout may be under way
        if settled and (seen != self._applied or self._clock.time() >= self._due):
            self._due = self._clock.time() + self._config.interval
            await self._compare(seen)

    async def _compare(self, seen: Seen) -> None:
        by_hand = seen == self._applied and not self.status.problems
        self._applied = seen
        made: list[Change] = []
        try:
            token = await self._server.unsealed().own_token("apply", _TOKEN_SECONDS)
            folder = await asyncio.to_thread(read_files, self._config)
            if not folder.entries:
                raise FolderError("no file describes anything. Is the folder mounted?")
            api = OwnApi(self._server.handle, token, self.status.namespace)
            applier = await asyncio.to_thread(Applier, api, folder, made.append)  # it sorts all objects
            found = await applier.plan()
            doubt = await asyncio.to_thread(checkout.unfinished, self._path)
            if await asyncio.to_thread(_seen, self._path) != seen:
                self._applied = None
                return
            if self._mends:
                deletions = [each for each in found.changes if each.action == "delete"]
                found.changes = [each for each in found.changes if each.action != "delete"]
                found.changes += await self._missing.due(self._server.unsealed().store, deletions, doubt)
                found.problems += await applier.apply(found)
                found.changes = made
            self._note(found, tuple(map(str, found.problems)), by_hand=by_hand)
        except (FolderError, Refused, CaveauError) as error:
            with suppress(CaveauError):  # such as a server that is sealed now
                await self._missing.due(self._server.unsealed().store, ())
            self._note(Plan(made, [], self.status.unchanged), (str(error),), by_hand=by_hand)
        self._due = min([self._due, *(each.until for each in self.status.kept if each.until)])

    def _note(self, found: Plan, problems: tuple[str, ...], *, by_hand: bool) -> None:
        """Show what was found. The log and subscribers are told only what they do not know yet."""
        status, kept = self.status, self._missing.kept[:_MOST_SHOWN]
        changes = tuple(each.shown() for each in found.changes[:_MOST_SHOWN])
        different = bool(changes) and not self._mends
        kept_before = {(each.name, each.reason) for each in status.kept}
        kept_newly = [each for each in kept if (each.name, each.reason) not in kept_before]
        is_new = bool(changes) and (self._mends or changes != status.changes)
        fails_newly = bool(problems) and problems != status.problems
        status.state = "failing" if problems else "different" if different or kept else "same"
        status.kept = kept
        status.checked, status.unchanged, status.problems = self._clock.time(), found.unchanged, problems
        if is_new:
            status.changed, status.by_hand = status.checked, by_hand
            self._tell("drift" if by_hand or different else "change", found.changes)
        if changes or not self._mends:
            status.changes = changes
        if kept_newly:
            self._warn(kept_newly)
        if fails_newly:
            for problem in problems:
                _log.error("%s: %s", status.path, problem)
            self._send("failure", {"problems": "\n".join(problems), "modified": "false"})

    def _warn(self, kept: list[Kept]) -> None:
        """Say what is going to be deleted, or waits for somebody to delete it."""
        for each in kept[:_MOST_NAMED]:
            _log.warning("%s: no file describes %s", self.status.path, each)
        details = {"changes": str(len(kept)), "names": _names(kept), "modified": "false"}
        if until := max(each.until for each in kept):
            details["deleted_after"] = rfc3339(int(until))
        self._send("deletion", details)

    def _tell(self, kind: str, changes: list[Change]) -> None:
        names = _names(changes)
        what = "applied" if kind == "change" else "mended" if self._mends else "the server differs"
        _log.info("%s: %s: %s", self.status.path, what, names)
        self._send(kind, {"changes": str(len(changes)), "names": names, "modified": str(self._mends).lower()})

    def _send(self, kind: str, details: Mapping[str, str]) -> None:
        if self._server.namespaces is not None:
            self._server.namespaces.events.applied(self.status.namespace, kind, {"folder": self.status.path, **details})


def _names(objects: Sequence[Change | Kept]) -> str:
    return ", ".join(each.name for each in objects[:_MOST_NAMED]) + ", ..." * (len(objects) > _MOST_NAMED)


def _seen(path: Path) -> Seen:
    """The files in a folder, which may be a link that is replaced."""
    found = []
    with suppress(OSError):  # reading them will say what is wrong
        for file in Tree(path).files():
            with suppress(OSError):
                info = file.stat()
                found.append((str(file), info.st_ino, info.st_size, info.st_mtime_ns))
    return tuple(sorted(found))


def read_files(config: ApplyConfig) -> Folder:
    """What the files describe. Raises FolderError."""
    given: dict[str, Any] = {}
    for file in config.variable_files:
        given |= values(Path(file))
    return load(Path(config.path), {**given, **config.variables})
