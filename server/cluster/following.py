"""Keeps a standby's in-memory state up to date with the writes of other nodes.

Data that is read through the store stays current, because the changed keys are invalidated in the store's cache.
Settings and objects built from stored data, such as the mount table, are reloaded when one of their keys changes.
Requests wait for that reload.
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
_PATIENCE = 5.0  # how long a request waits for a reload
_AGAIN_SECONDS = 1.0
_ALL = "*"
_Load = Callable[["Namespaces"], Awaitable[None]]


class _Server(Protocol):
    settings: tuple[Setting[Any], ...]  # their values are attributes of this object
    namespaces: Namespaces | None  # replaced by ``serve``; None while sealed

    async def serve(self, *, active: bool) -> None: ...


class Following:
    """Invalidates changed keys in a standby's store caches, and reloads the objects that are built from them."""

    def __init__(self, server: _Server, seal: SealCore, audit: Broker) -> None:
        self._server, self._seal = server, seal
        # Reload functions, keyed by the storage locations that their objects are built from. The order matters, because
        # later ones can depend on earlier ones. Settings reload themselves (see ``Setting``), and mounts are reloaded
        # per namespace.
        self._loaders: Mapping[tuple[str, ...], _Load] = {
            (KEYRING, ROOT): lambda namespaces: namespaces.barrier.reload(),
            (place_of(NAMESPACES),): lambda namespaces: namespaces.follow(),
            (place_of(HEADERS),): lambda namespaces: audit.follow(namespaces.store, active=namespaces.active),
            (ENDING, DISABLED): lambda namespaces: namespaces.tokens.trees.follow(namespaces.store),
        }
        self._stores: WeakSet[Store] = WeakSet()
        self._places = {place for places in self._loaders for place in places}
        self._places |= {place for setting in server.settings for place in setting.places}
        self._due: set[str] = set()  # storage locations, IDs of namespaces whose mounts have changed, or _ALL
        self._task: asyncio.Task[None] | None = None
        self.outdated = False  # whether a newer version stored data that this node cannot load

    def tell(self, store: Store) -> None:
        """Keep the cache of ``store`` up to date from now on. Call this just before everything is loaded from it."""
        self._due.clear()
        self.outdated = False
        self._stores.add(store)

    def lost(self) -> None:
        """Make all tracked stores reject further commits, even those still being loaded, because this node is no longer
        the leader.
        """
        for store in self._stores:
            store.close(NotActive)

    def changed(self, keys: Collection[str] | None) -> None:
        """Invalidate ``keys``, which other nodes have changed, and schedule the necessary reloads. None means that any
        key may have changed.
        """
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
        """Wait until all changes received before the call are loaded. Raises Unavailable on timeout."""
        if (task := self._task) is not None:
            await asyncio.wait({task}, timeout=_PATIENCE)
            if not task.done():
                raise Unavailable("this node is catching up with the cluster; try again")

    async def _take_up(self) -> None:
        """Reload pending changes under the seal's lock until none is left, retrying after errors."""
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
                        self._due |= parts  # retried with the next change
                        return
                    except Exception as error:
                        # a StoreError is expected, e.g. in a worker whose server is stopping
                        trace = not isinstance(error, StoreError)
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
        """Reload the objects, settings and mount tables named by ``parts`` (see ``_reload_target``)."""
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
        """Return what must be reloaded when ``key`` changes: a storage location, a namespace ID, or "" for nearly all
        keys.
        """
        if key.startswith("core/"):
            place = place_of(key)
            return place if place in self._places else ""
        if key.startswith((ENDING, DISABLED)):
            return ENDING
        namespace, _, below = key.partition("/")[2].partition("/")
        return namespace if below.startswith("core/") else ""
