"""Finds the leases that a restore discards, because nothing will revoke their credentials in other systems."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Container
from contextlib import suppress

from ...common.errors import CaveauError
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.listing import list_recursive
from ...framework.storage import Physical, ReadView
from ...storage.snapshots import Archive, State
from ..access.expiry.lease_index import leases_prefix
from ..access.leases.abandoned import FOLDER, abandoned_key, abandoned_record
from ..access.leases.lease import LeaseEntry
from ..mounts import plugins
from ..mounts.layout import ROOT, Namespace, stored_namespaces
from ..mounts.mounts import MountEntry, stored_mounts
from .accounts import current_check_outs

_log = logging.getLogger("caveau.server.snapshots.lost_leases")
_REASON = "a restore has discarded its lease"


class LostLeases:
    """Compares the leases of the running server with those of a snapshot. Only the former need to be decrypted.

    The entries that could not be put into the new data are added to ``unstored``, for ``store_abandoned``.
    """

    def __init__(self, running: ReadView, unstored: dict[str, bytes]) -> None:
        self._running, self._unstored = running, unstored
        self._restored: set[str] = set()  # the keys that the snapshot's leases would have if they were abandoned
        self._entries: dict[str, bytes] = {}
        self._new_count, self._is_incomplete = 0, False

    async def compare(self, archive: Archive) -> dict[str, bytes]:
        """Return the entries for the new data: the credentials that are already abandoned, and those that will be."""
        state = await asyncio.to_thread(State, archive.state, is_verified=True)
        try:
            for namespace in [Namespace(name.removesuffix("/")) for name in await state.list("namespaces/")]:
                self._restored.update([abandoned_key(namespace, id_) async for id_ in _secret_leases(state, namespace)])
        finally:
            await state.close()
        await self._scan()
        return dict(self._entries)

    async def around(self, switch: Callable[[], Awaitable[int]], stored: Container[str]) -> int:
        """Call ``switch`` on a suspended server, which may have issued more leases since ``compare``."""
        await self._scan()
        index = await switch()
        for key, record in self._entries.items():
            if key not in stored:
                self._unstored[key] = record
                _log.warning("a credential is abandoned: %s", record.decode())  # in case the node restarts first
        return index

    async def _scan(self) -> None:
        try:
            for key in await list_recursive(self._running, FOLDER):
                if key not in self._restored and (record := await self._running.get(key)):
                    self._entries[key] = record
            for namespace in (ROOT, *await stored_namespaces(self._running)):
                await self._add_leases_of(namespace)
        except CaveauError as error:  # Damage must not prevent a restore.
            _log.error("the leases that the restore discards could not be listed completely: %s", error)
            self._is_incomplete = True

    async def _add_leases_of(self, namespace: Namespace) -> None:
        mounts, yielder = await stored_mounts(self._running, namespace.prefix), CooperativeYield()
        check_outs = {mount.uuid: await current_check_outs(self._running, namespace, mount) for mount in mounts}
        async for id_ in _secret_leases(self._running, namespace):
            await yielder.maybe_yield()
            key = abandoned_key(namespace, id_)
            if key in self._restored or key in self._entries:
                continue
            if raw := await self._running.get(leases_prefix(namespace.prefix) + id_):
                lease = LeaseEntry.load(raw)
                mount = next((mount for mount in mounts if id_.startswith(mount.point)), None)
                current = check_outs[mount.uuid] if mount and lease.kind == "check-out" else None
                if current is not None and lease.internal["check_out"] not in current:
                    continue  # The lease of an LDAP account outlives its check-in.
                if await asyncio.to_thread(_may_be_external, mount, lease):
                    self._entries[key] = abandoned_record(namespace, lease, _REASON)
                    self._new_count += 1

    def warnings(self) -> list[str]:
        warnings = []
        if self._new_count:
            warnings.append(
                f"Credentials whose leases are newer than the snapshot will not be revoked ({self._new_count}). "
                "List them with `caveau read sys/problems/abandoned-credentials`."
            )
        if self._is_incomplete:
            warnings.append("Not all leases could be read, so look for credentials that are newer than the snapshot.")
        return warnings


async def _secret_leases(view: ReadView | Physical, namespace: Namespace) -> AsyncIterator[str]:
    """Yield the IDs of all leases except those of tokens, which are far more, and are all under ``auth/``."""
    root = leases_prefix(namespace.prefix)
    for folder in await view.list(root):
        if folder != "auth/":
            for key in await list_recursive(view, root + folder):
                yield key.removeprefix(root)


def _may_be_external(mount: MountEntry | None, lease: LeaseEntry) -> bool:
    """Like ``Leases.is_external``, but without a running engine, and true in case of doubt."""
    if mount is not None and not mount.registered:
        with suppress(CaveauError, AttributeError, KeyError):
            has_created_something = any(lease.internal.values())  # not so for an existing Kubernetes service account
            return has_created_something and bool(plugins.load("secret", mount.type).lease_kinds[lease.kind].external)
    return True
