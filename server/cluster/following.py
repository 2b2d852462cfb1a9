"""Updates the memory of a standby after other nodes have written.

Data that is read through the store stays current, because the store's cache is told which keys changed. Settings and
objects built from stored data, such as the mount table, are reloaded when one of their keys changes. Requests wait for
that.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any, Protocol
from weakref import WeakSet

from ...framework.errors import NotActive, StoredByNewer, StoreError, Unavailable
from ...storage.barrier import KEYRING, ROOT, WrongRootKey
from ..audit.devices import HEADERS
from ..mounts.layout import NAMESPACES
from ..settings import Setting, place_of
from ..tokens.token_trees import DISABLED, ENDING

if TYPE_CHECKING:
    from ...storage.store import Store
    from ..audit import Broker
    from ..namespaces.namespaces import Namespaces
    from ..seal.unseal import SealCore

_log = logging.getLogger(__name__)
_PATIENCE = 5.0  # seconds that a request waits
_AGAIN_SECONDS = 1.0
_ALL = "*"
_Load = Callable[["Namespaces"], Awaitable[None]]


class _Server(Protocol):
    settings: tuple[Setting[Any], ...]  # their values are attributes of this object
    namespaces: Namespaces | None  # replaced by ``serve``; None while sealed

    async def serve(self, *, active: bool) -> None: ...


class Following:
    """The updater of a node: it tells the stores which keys changed, and reloads the objects built from them."""

    def __init__(self, server: _Server, seal: SealCore, audit: Broker) -> None:
        self._server, self._seal = server, seal
        # How objects are reloaded, by the places of the entries from which they are built. Later ones can need earlier
        # ones. Settings are not among them: see ``Setting``. Mounts are reloaded for each namespace.
        self._loaders: Mapping[tuple[str, ...], _Load] = {
            (KEYRING, ROOT): lambda namespaces: namespaces.barrier.reload(),
            (place_of(NAMESPACES),): lambda namespaces: namespaces.follow(),
            (place_of(HEADERS),): lambda namespaces: audit.follow(namespaces.store, active=namespaces.active),
            (ENDING, DISABLED): lambda namespaces: namespaces.tokens.trees.follow(namespaces.store),
        }
        self._stores: WeakSet[Store] = WeakSet()
        self._places = {place for places in self._loaders for place in places}
        self._places |= {place for setting in server.settings for place in setting.places}
        self._due: set[str] = set()  # places, ids of namespaces whose mounts have changed, or _ALL
        self._task: asyncio.Task[None] | None = None
        self.outdated = False  # whether something was stored that only newer nodes can load

    def tell(self, store: Store) -> None:
        """Keep the cache of ``store`` up to date from now on. Call this just before everything is loaded from it."""
        self._due.clear()
        self.outdated = False
        self._stores.add(store)

    def lost(self) -> None:
        """Refuse further commits to all current stores, even those still being loaded: this node no longer leads."""
        for store in self._stores:
            store.close(NotActive)

    def changed(self, keys: Collection[str] | None) -> None:
        """Handle a change of ``keys`` by other nodes (None: any key may have changed)."""
        for store in self._stores:
            store.invalidate(keys)
        parts = {_ALL} if keys is None else set(filter(None, map(self._part_of, keys)))
        self._due |= parts
        if parts and self._task is None:
            self._task = asyncio.create_task(self._take_up(), name="follow the active node")

    @property
    def behind(self) -> bool:
        """Whether objects still have to be reloaded."""
        return self._task is not None or self.outdated

    async def settled(self) -> None:
        """Wait until all changes received before the call are loaded. Raises Unavailable if that takes too long."""
        if (task := self._task) is not None:
            await asyncio.wait({task}, timeout=_PATIENCE)
            if not task.done():
                raise Unavailable("this node is catching up with the cluster; try again")

    async def _take_up(self) -> None:
        try:
            while self._due:
                async with self._seal.lock:
                    parts, self._due = self._due, set()
                    if (namespaces := self._server.namespaces) is None or namespaces.active:
                        return  # ``serve`` will load everything
                    try:
                        await self._read(parts)
                        self.outdated = False
                        continue
                    except WrongRootKey:
                        await self._seal.outdated()
                        return
                    except StoredByNewer as error:
                        _log.error("the active node answers the requests to this one: %s", error)
                        self.outdated = True
                        self._due |= parts  # until one of them changes
                        return
                    except Exception as error:
                        trace = not isinstance(error, StoreError)  # StoreError: e.g. in a worker whose server stops
                        _log.error(
                            "changes by other nodes could not be applied; it will be tried again: %s",
                            error,
                            exc_info=trace,
                        )
                        self._due |= parts
                await asyncio.sleep(_AGAIN_SECONDS)
        finally:
            self._task = None

    async def _read(self, parts: set[str]) -> None:
        server, namespaces = self._server, self._server.namespaces
        assert namespaces is not None
        if _ALL in parts:
            await server.serve(active=False)
            return
        for places, load in self._loaders.items():
            if not parts.isdisjoint(places):
                await load(namespaces)
        for setting in server.settings:
            if not setting.places.isdisjoint(parts):
                await setting.load(server, namespaces.store)
        for namespace in parts - self._places:
            await namespaces.follow_mounts(namespace)

    def _part_of(self, key: str) -> str:
        """Return what must be reloaded when ``key`` changes. Empty for nearly all keys."""
        if key.startswith("core/"):
            place = place_of(key)
            return place if place in self._places else ""
        if key.startswith((ENDING, DISABLED)):
            return ENDING
        namespace, _, below = key.partition("/")[2].partition("/")
        return namespace if below.startswith("core/") else ""
