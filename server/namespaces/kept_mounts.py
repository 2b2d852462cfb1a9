"""Enables migrated mounts for which no engine was available at the time of the migration.

``server/offline/adoption/new_mount.py`` retains their data, and describes the format.
"""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any, override
from uuid import uuid4

from ...common.errors import CaveauError, StoreUnreachable
from ...common.records import record_class
from ...framework import View
from ...framework.adoption import NotAdopted
from ...framework.toolkit.hosted import HostedEngine
from ...plugins import Kind
from ...storage.transactions.prefix import PrefixView
from ...storage.transactions.store import MAX_ATTEMPTS, Store, Transaction
from ..access.expiry.lease_index import unescape
from ..access.namespaces.routing import Routing
from ..mounts import catalog, plugins
from ..mounts.old_entry import OldEntry
from .mount_table import MountTable

_log = logging.getLogger("caveau.server.node")


@record_class(slots=True)
class KeptMount(OldEntry):
    """A mount of the old server, with its retained storage entries in ``values``."""

    values: Mapping[str, bytes]

    @override
    def get(self, key: str) -> bytes | None:
        return self.values.get(key)

    @override
    def json(self, key: str) -> Any:
        """Return the retained value at ``key``, parsed as JSON, or None if there is none."""
        value = self.get(key)
        return None if value is None else json.loads(value)

    @override
    def names(self, folder: str = "") -> list[str]:
        """List the names directly under a prefix. Folders end in a slash."""
        inside = (key.removeprefix(folder).partition("/") for key in self.keys(folder))
        return list(dict.fromkeys(name + slash for name, slash, _ in inside))

    @override
    def keys(self, folder: str = "") -> Iterator[str]:
        return (key for key in sorted(self.values) if key.startswith(folder))


class NewData:
    """Implements ``NewMount``, in a single transaction: engines that were added later have little data."""

    def __init__(self, view: View, place: str) -> None:
        self._view = view
        self._full_path = place

    async def put(self, key: str, value: bytes) -> None:
        self._view.put(key, value)

    async def run[T](self, work: Callable[[View], Awaitable[T]]) -> T:
        return await work(self._view)

    def warn(self, what: str, why: str) -> None:
        """Log that an item is not migrated, and why."""
        _log.warning("%s%s was not migrated: %s", self._full_path, what, why)

    async def count(self, kind: str, read: int, *folders: str) -> None:
        """Do nothing, because no migration report is produced here."""


async def enable(store: Store, routing: Routing, mounts: MountTable) -> None:
    """Enable the retained mounts of a namespace that now have an engine.

    Failures are logged, and retried after the next unseal and when a plugin is registered.
    """
    folder = f"{routing.namespace.prefix}adopted/"
    for name in await store.list(folder):
        try:
            point = await store.run(_enable, MAX_ATTEMPTS, routing, mounts, folder + name)
        except StoreUnreachable:
            raise
        except (CaveauError, NotAdopted) as error:
            _log.warning("failed to enable a migrated mount; its data is retained but not in use: %s", error)
        except Exception:  # a bug in a plugin must not prevent the unseal
            _log.exception("failed to enable a migrated mount; its data is retained but not in use")
        else:
            if point:
                mount = routing.router.get(point.removeprefix(routing.namespace.path))
                if mount is not None and isinstance(mount.engine, HostedEngine):  # it could not start before
                    await mount.engine.resume(PrefixView(store, mount.prefix))
                _log.info("enabled the migrated mount %s, because this version has an engine for it", point)


async def _enable(txn: Transaction, routing: Routing, mounts: MountTable, folder: str) -> str:
    """Enable the mount retained under ``folder``. Return its path, or an empty string if it has no engine."""
    raw = await txn.get(f"{folder}mount")
    if raw is None:
        return ""
    stored = json.loads(raw)
    old = KeptMount(stored["entry"].get("table") or "mounts", stored["entry"], stored["is_vault"], {})
    kind: Kind = "auth" if old.table == "auth" else "secret"
    # The old UUID may belong to a mount from an earlier migration attempt, whose data is about to be deleted.
    entry = replace(old.to_mount_entry(), uuid=str(uuid4()))
    plugin = await catalog.find(txn, kind, old.type)
    installed = await asyncio.to_thread(plugins.find, kind, old.type)
    if not entry.registered and installed is None and plugin is not None:
        # it was built into the old server
        entry = replace(entry, registered=True, plugin_version=plugin.select_version())
    elif (plugin if entry.registered else installed) is None:
        return ""
    names = await txn.list(f"{folder}data/")
    old.values = {unescape(name): await txn.get(f"{folder}data/{name}") or b"" for name in names}
    mount = await mounts.enable(txn, entry, set_up=not entry.registered)
    full_path = routing.namespace.path + old.point
    await mount.engine.adopt(old, NewData(PrefixView(txn, mount.prefix), full_path))
    for key in ("mount", *(f"data/{name}" for name in names)):
        txn.delete(folder + key)
    return full_path
