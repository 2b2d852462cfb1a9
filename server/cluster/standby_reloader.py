"""Keeps a standby's in-memory state up to date with the writes of other nodes.

Data that is read through the store stays current, because the changed keys are invalidated in the store's cache.
Settings and objects built from stored data, such as the mount table, are reloaded when one of their keys changes.
Requests wait for that reload.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any
from weakref import WeakSet

from ...common.errors import NotActive, StoredByNewer, Unavailable
from ...storage.encryption.barrier import KEYRING, ROOT, WrongRootKey
from ..access.tokens.token_trees import DISABLED_MOUNTS_PREFIX, FRONTIER_PREFIX
from ..audit.devices import HEADERS_KEY
from ..config.settings import Setting, setting_prefix_of
from ..mounts.layout import NAMESPACES
from ..namespaces.lost_mounts import MOUNT_ENTRY_KEY

if TYPE_CHECKING:
    from ...storage.transactions.store import Store
    from ..audit import Broker
    from ..namespaces.namespaces import Namespaces
    from ..seal.unseal import SealCore
    from .role import LocalServer

_RELOAD_TIMEOUT_SECONDS = 5.0  # how long a request waits for a reload
_RETRY_INTERVAL_SECONDS = 1.0
_ALL = "*"
_Load = Callable[["Namespaces"], Awaitable[None]]


class StandbyReloader:
    """Invalidates changed keys in a standby's store caches, and reloads the objects that are built from them."""

    def __init__(self, server: LocalServer, settings: Collection[Setting[Any]], seal: SealCore, audit: Broker) -> None:
        self._server, self._settings, self._seal = server, settings, seal
        self._job = seal.problems.job("standby")
        # Reload functions, keyed by the storage locations that their objects are built from. The order matters, because
        # later ones can depend on earlier ones. Settings reload themselves (see ``Setting``), and namespaces and mounts
        # are reloaded by key.
        self._loaders: Mapping[tuple[str, ...], _Load] = {
            (setting_prefix_of(HEADERS_KEY),): lambda namespaces: audit.sync(
                namespaces.store, active=namespaces.active
            ),
            (FRONTIER_PREFIX, DISABLED_MOUNTS_PREFIX): lambda namespaces: namespaces.tokens.trees.sync_from_store(
                namespaces.store
            ),
        }
        self._stores: WeakSet[Store] = WeakSet()
        self._locations = {KEYRING, ROOT, *(place for places in self._loaders for place in places)}
        self._locations |= {place for setting in self._settings for place in setting.prefixes}
        self._pending: set[str] = set()  # storage locations, the keys of namespaces and mounts, or _ALL
        self._task: asyncio.Task[None] | None = None
        self.outdated = False  # whether a newer version stored data that this node cannot load

    def track_store(self, store: Store) -> None:
        """Keep the cache of ``store`` up to date from now on. Call this just before everything is loaded from it."""
        self._pending.clear()
        self.outdated = False
        self._stores.add(store)

    def on_leadership_lost(self) -> None:
        """Make all tracked stores reject further commits, even those still being loaded, because this node is no longer
        the leader.
        """
        for store in self._stores:
            store.close(NotActive)

    def on_keys_changed(self, keys: Collection[str] | None) -> None:
        """Invalidate ``keys``, which other nodes have changed, and schedule the necessary reloads. None means that any
        key may have changed.
        """
        for store in self._stores:
            store.invalidate(keys)
        parts = {_ALL} if keys is None else set(filter(None, map(self._reload_target, keys)))
        self._pending |= parts
        if parts and self._task is None:
            self._task = asyncio.create_task(self._reload_loop(), name="follow the active node")

    @property
    def is_behind(self) -> bool:
        """Whether objects still have to be reloaded."""
        return self._task is not None or self.outdated

    async def wait_for_reload(self) -> None:
        """Wait until all changes received before the call are loaded. Raises Unavailable on timeout."""
        if (task := self._task) is not None:
            await asyncio.wait({task}, timeout=_RELOAD_TIMEOUT_SECONDS)
            if not task.done():
                raise Unavailable("this node is catching up with the cluster; try again")

    async def _reload_loop(self) -> None:
        """Reload pending changes under the seal's lock until none is left, retrying after errors."""
        try:
            while self._pending:
                async with self._seal.lock:
                    parts, self._pending = self._pending, set()
                    if (namespaces := self._server.namespaces) is None or namespaces.active:
                        return  # ``serve`` will load everything
                    try:
                        await self._reload(parts)
                        self.outdated = False
                        self._job.clear()
                        continue
                    except WrongRootKey:
                        await self._seal.seal_for_stale_root_key()
                        return
                    except StoredByNewer as error:
                        self._job.fail("forwarding all requests to the active node", error, severe=True)
                        self.outdated = True
                        self._pending |= parts  # retried with the next change
                        return
                    except Exception as error:
                        self._job.fail("failed to apply changes from other nodes, will retry", error, severe=True)
                        self._pending |= parts
                await asyncio.sleep(_RETRY_INTERVAL_SECONDS)
        finally:
            self._task = None

    async def _reload(self, parts: set[str]) -> None:
        """Reload the objects, settings and mount tables named by ``parts`` (see ``_reload_target``)."""
        server, namespaces = self._server, self._server.namespaces
        assert namespaces is not None
        if _ALL in parts:
            await server.serve(active=False)
            return
        if not parts.isdisjoint((KEYRING, ROOT)):  # first, because everything else may need a new key
            await namespaces.barrier.reload()
        if records := [key for key in parts if key.startswith(NAMESPACES)]:
            await namespaces.sync_from_store(records)
        for places, load in self._loaders.items():
            if not parts.isdisjoint(places):
                await load(namespaces)
        for setting in self._settings:
            if not setting.prefixes.isdisjoint(parts):
                await setting.load(namespaces.store)
        mount_keys: dict[str, list[str]] = {}
        for match in filter(None, map(MOUNT_ENTRY_KEY.fullmatch, parts)):
            mount_keys.setdefault(match[1], []).append(match[0])
        for id_, keys in mount_keys.items():
            await namespaces.sync_mounts(id_, keys)

    def _reload_target(self, key: str) -> str:
        """Return what must be reloaded when ``key`` changes: a storage location, the key, or "" for nearly all keys."""
        if key.startswith(NAMESPACES) or MOUNT_ENTRY_KEY.fullmatch(key):
            return key
        if key.startswith("core/"):
            place = setting_prefix_of(key)
            return place if place in self._locations else ""
        return FRONTIER_PREFIX if key.startswith((FRONTIER_PREFIX, DISABLED_MOUNTS_PREFIX)) else ""
