"""The mounts of a namespace: loads them from the store, and enables, changes and disables them."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import replace

from ...common.errors import DamagedEntry, InvalidRequest, StoreUnreachable
from ...framework import View
from ...framework.concurrency import tasks
from ...framework.problems import Job, Problems
from ...framework.storage import ReadView
from ...framework.toolkit.hosted import HostedEngine
from ...framework.toolkit.intact_reads import IntactView
from ...framework.toolkit.unfinished_work import LeavesUnfinishedWork
from ...storage.transactions.prefix import PrefixView
from ...storage.transactions.store import Transaction
from ...storage.transactions.transaction import on_commit, unsettled_names
from ..access.expiry.expiry import Expiry
from ..access.leases.abandoned import abandon_leftovers, abandon_unfinished_work
from ..access.leases.lease import EXTERNAL_TIMEOUT_SECONDS
from ..access.leases.revocations import Revocations
from ..access.namespaces.routing import Routing
from ..access.policy.policies import PolicyStore
from ..access.quotas.quotas import dump_mount_quotas
from ..access.tokens import mount_generations
from ..access.tokens.entry import TokenEntry
from ..identity.own_login_policy import follow_mount
from ..identity.store.store import IdentityStore
from ..mounts.layout import ROOT, path_conflict_key
from ..mounts.mounts import SINGLETONS, InFlightCounter, Mount, MountConfig, MountEntry, stored_mounts
from . import certificate_revocations, scheduled_work
from .deletions import KIND, Deletion
from .intents import Intents
from .mount_points import MountPoints
from .shared import SharedServices

_log = logging.getLogger("caveau.server.node")
_KEEP_RECOVERED_SECONDS = 86400.0  # at least, so that an operator can disable a mount to correct its type


class MountTable:
    """The stored entries of a namespace's mounts. Its router has the mounts that are in use."""

    def __init__(
        self,
        shared: SharedServices,
        routing: Routing,
        *,
        policies: PolicyStore,
        expiry: Expiry,
        revocations: Revocations,
        intents: Intents,
        in_progress: InFlightCounter,
        background: tasks.Group,
        build: Callable[[MountEntry, ReadView], Awaitable[Mount]],
        identity: IdentityStore,
        revoke_credentials: Callable[[str, View | None], Awaitable[None]],
    ) -> None:
        """``build`` creates a mount whose engine is not set up yet. ``revoke_credentials`` takes a mount's accessor."""
        self._shared, self._store, self._active = shared, shared.store, shared.active
        self._namespace, self._prefix, self._router = routing.namespace, routing.namespace.prefix, routing.router
        self._policies, self._expiry, self._revocations, self._intents = policies, expiry, revocations, intents
        self._in_progress, self._background = in_progress, background
        self._identity, self._revoke_credentials = identity, revoke_credentials
        self.build = build
        self._points: MountPoints | None = None  # the durable entries, on the active node
        self._loaded_keys: set[str] = set()  # of the entries that a standby has read

    async def open(self) -> None:
        """Add all stored mounts to the router. The active node resumes interrupted deletions."""
        view = IntactView(self._store)
        entries = await self._intact_entries(view)
        # A mount with a damaged entry is out of service. Its path is unknown, so a new mount could take it. Without
        # the cached points, every change of the table reads the damaged entry, and fails until that is repaired.
        if self._active and not view.skipped:
            self._points = MountPoints(entries)
        self._loaded_keys = {self._prefix + entry.key for entry in entries} if not self._active else set()
        for entry in entries:
            if entry.tainted:  # an interrupted disable
                if self._active:
                    self._background.spawn(self._resume_purge(entry), f"purge {entry.point}")
            elif (mount := await self._load(entry)) is not None:
                self._router.add(mount)

    async def _intact_entries(self, view: IntactView) -> list[MountEntry]:
        """Load the entries that are not damaged. Raises DamagedEntry if a built-in mount is among the damaged ones.

        The namespace cannot work without its built-in mounts, and a new entry would lack the restrictions that the
        damaged one may have had.
        """
        entries = await stored_mounts(view, self._prefix)
        if view.skipped and not {*SINGLETONS, "auth/token/"} <= {entry.point for entry in entries}:
            raise DamagedEntry(min(view.skipped))
        return entries

    async def close(self) -> None:
        for mount in self._router:
            await _cleanup(mount)

    async def ensure_defaults(self, txn: View) -> None:
        """Create the mounts that every namespace has, if they are missing."""
        kind = "" if self._namespace.id == ROOT.id else "ns_"
        present = {entry.point for entry in await self._intact_entries(IntactView(txn))}
        for entry in (
            MountEntry.new(
                "cubbyhole/", f"{kind}cubbyhole", local=True, description="per-token private secret storage"
            ),
            MountEntry.new(
                "identity/",
                f"{kind}identity",
                description="identity store",
                config=MountConfig(
                    passthrough_request_headers=("Authorization",), allowed_response_headers=("Location",)
                ),
            ),
            MountEntry.new(
                "sys/",
                f"{kind}system",
                seal_wrap=True,
                description="system endpoints used for control, policy and debugging",
                config=MountConfig(passthrough_request_headers=("Accept",)),
            ),
            MountEntry.new(
                "token/",
                f"{kind}token",
                table="auth",
                description="token based credentials",
                config=MountConfig(token_type="default" if kind else "default-service"),
            ),
        ):
            if entry.point not in present:
                txn.put(self._prefix + entry.key, entry.dump())

    def _job(self, kind: str, entry: MountEntry) -> Job:
        return self._store.problems.job(kind, self._namespace.path + entry.point)

    async def _load(self, entry: MountEntry) -> Mount | None:
        """Build and set up the mount for a stored entry. Report the error and return None if that fails.

        Raises StoreUnreachable, because no mount can work in that case.
        """
        try:
            mount = await self.build(entry, self._store)
            engine = mount.engine
            initialize = engine.resume if isinstance(engine, HostedEngine) else engine.setup
            if self._active:
                await self._store.run(lambda txn: initialize(PrefixView(txn, mount.prefix)))
            else:
                await initialize(PrefixView(self._store, mount.prefix))
        except StoreUnreachable:
            raise
        except Exception as error:  # a bug in a plugin must not prevent the unseal
            job = self._job("mount", entry) if self._active else Problems().job("mount")  # a standby only logs it
            job.fail(f"mount {entry.point} of type {entry.type} is out of service", error, severe=True)
            return None
        return mount

    async def sync_from_store(self, keys: Collection[str]) -> None:
        """Update the mounts after the entries at ``keys`` have changed, on a standby."""
        view = IntactView(self._store)
        changed = [MountEntry.load(raw) for key in keys if (raw := await view.get(key)) is not None]
        new = [entry for entry in changed if not entry.tainted and self._router.get(entry.point) is None]
        if len(new) == len(keys) and self._loaded_keys.isdisjoint(keys):  # the other mounts are not affected
            self._loaded_keys.update(keys)
            for mount in filter(None, [await self._load(entry) for entry in new]):
                self._router.add(mount)
            return
        entries = await self._intact_entries(view)
        self._loaded_keys = {self._prefix + entry.key for entry in entries}
        stored = {entry.uuid: entry for entry in entries if not entry.tainted}
        removed, added = [], []
        for mount in self._router:
            if (entry := stored.pop(mount.entry.uuid, None)) == mount.entry:
                continue
            removed.append(mount)
            if entry is not None and (entry.options, entry.point) == (mount.entry.options, mount.point):
                added.append(mount.with_entry(entry))
            elif entry is not None:
                stored[entry.uuid] = entry
        added += filter(None, [await self._load(entry) for entry in stored.values()])
        for mount in removed:
            self._router.remove(mount.point)
        for mount in added:
            self._router.add(mount)
        kept = {id(mount.engine) for mount in added}
        for mount in removed:
            if id(mount.engine) not in kept:
                self._background.spawn(_cleanup(mount), f"cleanup {mount.point}")

    async def find_conflict(self, view: View, point: str) -> MountEntry | None:
        """Return the mount entry at, above or below ``point``, even if it is being removed.

        The caller's transaction then conflicts with any other that changes a mount there.
        """
        await view.get(path_conflict_key(self._namespace, point))
        if self._points is None:
            return MountPoints(await stored_mounts(view, self._prefix)).find_overlap(point)
        keys = {
            folder + name
            for folder in ("core/mounts/", "core/auth/")
            for name in await unsettled_names(view, self._prefix + folder)
        }
        unsettled = [MountEntry.load(raw) for key in keys if (raw := await view.get(self._prefix + key)) is not None]
        return MountPoints(unsettled).find_overlap(point) or self._points.find_overlap(point, keys)

    def _save(self, view: View, entry: MountEntry, *, old_point: str = "") -> None:
        """Store a mount entry, and update the cached table on commit. ``old_point`` is its previous path if the mount
        was moved.
        """
        view.put(self._prefix + entry.key, entry.dump())
        self._record_change(view, old_point or entry.point, entry)

    def _record_change(self, view: View, old_point: str, entry: MountEntry | None) -> None:
        """Record that the entry at ``old_point`` has been replaced (None: removed)."""
        for point in (old_point, entry.point if entry else old_point):
            view.delete(path_conflict_key(self._namespace, point))

        def update_cache() -> None:
            if self._points is not None:
                self._points.replace(old_point, entry)
            if entry is None or entry.point != old_point:
                self._store.problems.clear_under(self._namespace.path + old_point)

        on_commit(view, update_cache)

    async def enable(self, view: View, entry: MountEntry, *, set_up: bool = True) -> Mount:
        """Add a mount, which becomes available after the commit. Raises InvalidRequest.

        Pass ``set_up=False`` if its data is written later, so that a plugin does not start yet.
        """
        if (conflict := await self.find_conflict(view, entry.point)) is not None:
            raise InvalidRequest(f"path is already in use at {conflict.path}")
        if (child_namespace := await self._shared.tree.find_conflict(view, self._namespace, entry.point)) is not None:
            raise InvalidRequest(f"path is already in use by the namespace {child_namespace.path}")
        mount = await self.build(entry, view)
        self._save(view, entry)
        if entry.table == "auth":
            await follow_mount(self._policies, self._router, self._store, view, entry)
        if set_up:
            await mount.engine.setup(PrefixView(view, mount.prefix))
        on_commit(view, lambda: self._router.add(mount))
        return mount

    async def disabled(self, view: ReadView) -> list[MountEntry]:
        """Return the entries of the disabled mounts that can still be restored, in all namespaces."""
        return [deletion.mount for deletion in await self._shared.deletions.all(view) if deletion.entry]

    async def stored_entry(self, view: View, mount: Mount) -> MountEntry:
        """Read the entry of a mount in the caller's transaction, to change it."""
        raw = await view.get(self._prefix + mount.entry.key)
        entry = None if raw is None else MountEntry.load(raw)
        if entry is None or entry.tainted:
            raise InvalidRequest(f"the mount at {mount.point} has just been disabled")
        return entry

    async def replace(self, view: View, old: Mount, entry: MountEntry) -> None:
        """Store the changed entry of a mount, and apply it when the transaction commits. ``entry`` must be derived from
        the result of ``stored_entry`` in the same transaction. Raises InvalidRequest."""
        if (await self.stored_entry(view, old)).point != old.point:  # the router learns of a move once it is durable
            raise InvalidRequest(f"the mount at {old.point} has just been moved")
        self._save(view, entry, old_point=old.point)
        if entry.table == "auth" and entry.point != old.point:
            await follow_mount(self._policies, self._router, self._store, view, entry)
        if entry.options != old.entry.options or entry.point != old.point:
            await old.engine.hand_over(PrefixView(view, old.prefix), entry.options or {})
            mount = await self.build(entry, view)
            await mount.engine.setup(PrefixView(view, mount.prefix))
        else:
            mount = old.with_entry(entry)
        on_commit(view, lambda: self._swap(old, mount))

    async def rebuild(self, view: View, mount: Mount) -> None:
        """Replace a mount's engine with a new instance when the transaction commits, reloading an external plugin."""
        if isinstance(mount.engine, HostedEngine):
            mount.engine.reload()
        fresh = await self.build(await self.stored_entry(view, mount), view)
        await fresh.engine.setup(PrefixView(view, fresh.prefix))
        on_commit(view, lambda: self._swap(mount, fresh))

    async def not_loaded(self, view: View) -> list[MountEntry]:
        """Return the entries whose engine could not be loaded or set up, so that they are missing from the router."""
        entries = await stored_mounts(IntactView(view), self._prefix)
        missing = [entry for entry in entries if not entry.tainted and self._router.get(entry.point) is None]
        return [entry for entry in missing if self._job("mount", entry).problem]

    async def load_again(self, view: View, entry: MountEntry) -> None:
        """Put an entry from ``not_loaded`` into service when the transaction commits. Raises what its engine raises."""
        mount = await self.build(entry, view)
        await mount.engine.setup(PrefixView(view, mount.prefix))
        on_commit(view, lambda: self._router.add(mount))
        on_commit(view, self._job("mount", entry).clear)

    def _swap(self, old: Mount, new: Mount) -> None:
        """Replace ``old`` with ``new`` in the router, and shut down the old engine if it is no longer used."""
        if new.point != old.point:
            self._router.retire(old.point, new)
        self._router.add(new)
        if new.engine is not old.engine:
            self._background.spawn(_cleanup(old), f"cleanup {old.point}")

    async def disable(
        self, view: View, point: str, caller: TokenEntry | None = None
    ) -> Callable[[], asyncio.Task[bool]] | None:
        """Disable a mount. Return a function to call after the commit, or None if the mount is missing.

        The function returns the task that revokes the mount's tokens, frees the path and returns whether the data was
        deleted. If the task fails, it is retried when the mount is disabled again, and after the next unseal.
        """
        if point in SINGLETONS or point == "auth/token/":
            raise InvalidRequest(f'cannot unmount "{point}"')
        entry = await self.find_conflict(view, point)  # not from the router, which only has working mounts
        purge = f"purge {point}"
        if entry is None or entry.point != point:
            return None
        if running := self._background.named(purge):  # the mount's tokens may still be valid, so the caller must wait
            return lambda: running[0]
        mount = self._router.get(point)
        entry = replace(entry, quotas=await dump_mount_quotas(view, self._namespace.path, point) or entry.quotas)
        self._save(view, replace(entry, tainted=True))
        if entry.table == "auth":
            mount_generations.begin_revocation(view, self._prefix, entry.accessor, caller)
        elif certificate_revocations.is_authority(entry):
            certificate_revocations.begin_disabling(view, self._namespace, entry)
        on_commit(view, lambda: self._router.remove(point) if mount is None else self._router.retire(point, mount))
        return lambda: self._background.spawn(self._purge(entry, mount), purge)

    async def _purge(self, entry: MountEntry, mount: Mount | None = None) -> bool:
        """Revoke the leases of a disabled mount, and remove its entry. Returns whether its data is deleted too."""
        if entry.table == "auth":
            # The next steps wait for the engine, which may hang. Logins that it completes meanwhile are revoked below.
            await self._revoke_logins(entry)
        if mount is None and (mount := await self._load(entry)) is not None:  # only its engine can revoke its leases
            self._router.retire(entry.point, mount)
        try:
            if mount is not None:
                await self._drain_requests(mount)
            if has_leases(mount):
                await self._revocations.revoke_or_abandon(entry.point.rstrip("/"), "its mount was disabled")
            await self.retire_plugin(mount, "its mount was disabled")
            await abandon_leftovers(self._store, self._namespace, entry.point, "their mount was disabled")
        finally:
            if mount is not None:
                self._router.drop_former(entry.point)
                await _cleanup(mount)
        await self._intents.discard_for_mount(entry)
        if entry.table == "auth":
            await self._revoke_credentials(entry.accessor, None)
            await self._identity.groups.suspend_mount_memberships(self._identity.area, entry.accessor)
        if certificate_revocations.is_authority(entry):
            await certificate_revocations.keep_revocations(self._store, self._namespace, entry, self._shared.clock)
        deletions, path = self._shared.deletions, self._namespace.path + entry.point
        seconds = max(
            self._shared.current.config.retention_seconds, _KEEP_RECOVERED_SECONDS if entry.recovered else 0.0
        )
        until = self._shared.clock.time() + seconds if seconds else 0.0
        retained_entry = replace(entry, tainted=False).dump().decode() if seconds else ""

        async def remove_entry(txn: Transaction) -> Callable[[], Awaitable[bool]] | None:
            txn.delete(self._prefix + entry.key)
            self._record_change(txn, entry.point, None)
            folder = self._prefix + entry.storage_prefix
            deletions.add(txn, entry.uuid, folder, path, entry.type, until=until, entry=retained_entry)
            if seconds:
                self._expiry.add(txn, until, KIND, entry.uuid)
            # A login that finished during ``_revoke_logins`` has recorded that cutoff, so this one must differ.
            cutoff = self._shared.clock.time() + 0.002
            return self._revocations.revoke_mount_tokens(txn, entry.point, cutoff) if entry.table == "auth" else None

        delete_tokens = await self._store.run(remove_entry)
        done = delete_tokens is None or await delete_tokens()
        return await deletions.begin(entry.uuid) and done

    async def _revoke_logins(self, entry: MountEntry) -> None:
        async def reject_tokens(txn: Transaction) -> Callable[[], Awaitable[bool]]:
            return self._revocations.revoke_mount_tokens(txn, entry.point)

        delete_tokens = await self._store.run(reject_tokens)
        await self._revoke_credentials(entry.accessor, None)
        await delete_tokens()

    async def retire_plugin(self, mount: Mount | None, reason: str) -> None:
        """Let the engine of a mount that is being removed roll back its unfinished work. If some remains, list
        it as a problem. ``reason`` is a clause such as "its mount was disabled"."""
        if mount is not None and isinstance(mount.engine, LeavesUnfinishedWork):
            await mount.engine.retire()
            if await mount.engine.has_unfinished_work(PrefixView(self._store, mount.prefix)):
                reason = f"{reason} before {mount.engine.finished_when.format(type=mount.entry.type)}"
                await abandon_unfinished_work(self._store, self._namespace, mount.entry.uuid, mount.entry.point, reason)

    async def restore(self, view: View, deletion: Deletion, entry: MountEntry) -> None:
        """Restore a disabled mount. ``entry`` is its old entry, possibly with another path. Raises InvalidRequest."""
        if entry.table == "auth":  # Restoring never revives a credential.
            await self._revoke_credentials(entry.accessor, view)
        self._shared.deletions.delete(view, deletion.id)
        self._expiry.remove(view, deletion.until, KIND, deletion.id)
        await self._shared.current.quotas.restore_mount(view, entry.quotas, entry.point, entry.accessor)
        entry = replace(entry, quotas="")
        if entry.type == (token_mount := self._router["auth/token/"]).entry.type:
            await self._replace_token_mount(view, token_mount, entry)
            return
        await self.enable(view, entry)
        await scheduled_work.resume(self._shared, self._namespace.prefix, view, entry.uuid)

    async def _replace_token_mount(self, view: View, substitute: Mount, entry: MountEntry) -> None:
        """Restore a lost ``auth/token`` in place of the one that the server has created. Raises InvalidRequest."""
        if entry.point != substitute.point:
            raise InvalidRequest("token roles can be restored only at the path token")
        if await view.list(substitute.prefix, limit=1):
            raise InvalidRequest("this would replace the current token roles: delete them first")
        view.delete(self._prefix + (await self.stored_entry(view, substitute)).key)
        self._save(view, entry)
        mount = await self.build(entry, view)
        await mount.engine.setup(PrefixView(view, mount.prefix))
        on_commit(view, lambda: self._swap(substitute, mount))

    async def _drain_requests(self, mount: Mount) -> None:
        """Wait for in-flight requests to a disabled mount, because only its engine can revoke or undo their work."""
        with suppress(TimeoutError):
            async with asyncio.timeout(EXTERNAL_TIMEOUT_SECONDS):
                await self._in_progress.wait_until_idle(mount.entry.uuid)
                if recoveries := self._background.named(f"recover {mount.entry.uuid}"):
                    await asyncio.wait(recoveries)

    async def _resume_purge(self, entry: MountEntry) -> None:
        failure = f"removing the mount {entry.point} failed; it will be retried after the next unseal"
        with self._job("cleanup", entry).attempt(failure):
            await self._purge(entry)


def has_leases(mount: Mount | None) -> bool:
    """Return whether there may be leases that only the mount's engine can revoke. None means a broken engine."""
    return mount is None or bool(mount.engine.lease_kinds)


async def _cleanup(mount: Mount) -> None:
    """Shut down a mount's engine, and log any failure."""
    try:
        await mount.engine.cleanup()
    except Exception:
        _log.exception("the engine at %s failed to shut down", mount.point)
