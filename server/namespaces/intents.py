"""Intents: write-ahead records of work in an external system, kept until the request that does it commits.

An intent is stored at ``sys/intent/<id>``, with an entry in the expiry index. Both are durable before the handler acts,
and are deleted in the request's transaction. If that does not commit, because the request failed or the server crashed,
the engine has to undo or complete the work. This is tried immediately after a failure or an unseal, and then with
exponential backoff.

The work of a request is cancelled after ``EXTERNAL_TIMEOUT_SECONDS``. After a failover, the previous active node may
still be running, unaware of the change. The new one waits longer than that timeout by its own clock, so it does not
need to know which requests are in flight there.
"""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from functools import partial
from itertools import chain
from time import perf_counter
from typing import Any

from ...common.clock import rfc3339
from ...common.errors import CaveauError, InvalidRequest, Sealed, StoreError
from ...common.records import record_class
from ...framework import Intent, Request, View
from ...framework.concurrency import tasks
from ...framework.concurrency.tasks import NamedLocks
from ...framework.problems import Job
from ...framework.stored_record import StoredRecord
from ...framework.toolkit.folder import Folder
from ...framework.toolkit.intact_reads import IntactView
from ...storage.transactions.prefix import PrefixView
from ...storage.transactions.store import Transaction
from ...storage.transactions.transaction import on_commit
from ..access.expiry.expiry import Expiry
from ..access.expiry.expiry_index import DueEntry
from ..access.leases.abandoned import abandon_unfinished_work
from ..access.leases.lease import EXTERNAL_TIMEOUT_SECONDS, MAX_ERROR_LENGTH, failure_message, retry_delay
from ..access.leases.revocations import Revocations
from ..access.namespaces.routing import Routing
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.tokens.entry import random_id
from ..mounts.mounts import Mount, MountEntry
from .shared import SharedServices

_log = logging.getLogger("caveau.server.intents")
_INTENT_KIND = "intent"  # the kind of these entries in the expiry index
_CHECK_INTERVAL_SECONDS = 60.0  # interval of the check for requests that finished without releasing their intents
# after this time, requests of another node are no longer in flight
_FAILOVER_GRACE_SECONDS = 1.5 * EXTERNAL_TIMEOUT_SECONDS
_MAX_BACKOFF_FAILURES = 9  # after this number of failures, the interval stays at about 43 minutes


class RecoveryFailed(InvalidRequest):
    """A request's work in an external system could not be undone or completed."""


@record_class(frozen=True, slots=True)
class IntentEntry(StoredRecord):
    """An intent as stored. ``mount`` is the uuid of its mount, and ``path`` the path of its request. Times are in
    seconds since the epoch. ``holder`` is the node that handled the request. ``error`` is from the last of ``failures``
    attempts to recover."""

    id: str
    mount: str
    path: str
    kind: str
    time: float
    due: float
    details: Mapping[str, Any] = field(default_factory=dict)
    failures: int = 0
    error: str = ""
    holder: str = ""

    @property
    def intent(self) -> Intent:
        return Intent(self.kind, self.details, self.id, self.time)

    def describe(self) -> dict[str, Any]:
        """The intent for operators, without the details, which may be secret."""
        return {
            "path": self.path,
            "kind": self.kind,
            "time": rfc3339(self.time),
            "next_attempt": rfc3339(self.due),
            "failures": self.failures,
            "error": self.error,
        }


class Intents(Folder[IntentEntry]):
    def __init__(
        self,
        shared: SharedServices,
        routing: Routing,
        expiry: Expiry,
        revocations: Revocations,
        background: tasks.Group,
    ) -> None:
        super().__init__(f"{routing.namespace.prefix}sys/intent/", IntentEntry)
        self._shared, self._holder, self._store, self._clock = shared, shared.intent_holder, shared.store, shared.clock
        self._namespace, self._router = routing.namespace, routing.router
        self._expiry, self._revocations, self._background = expiry, revocations, background
        self._recovery_locks = NamedLocks()  # by id of the intent
        self._active_since = self._clock.monotonic()  # when this node became active
        expiry.register(_INTENT_KIND, job=self._expire)

    # Requests in progress

    async def record(self, mount: Mount, path: str, kind: str, details: Mapping[str, Any], ids: list[str]) -> Intent:
        """Store an intent for work at ``path`` of a mount.

        Its ID is appended to ``ids`` before it is stored. The caller must always pass these IDs to ``release``.
        """
        lease_kind = mount.engine.lease_kinds.get(kind)
        if lease_kind is None or not (lease_kind.recover or lease_kind.revoke):
            raise TypeError(f"the engine at {mount.point} can neither recover nor revoke {kind!r}")
        now = self._clock.time()
        id_, holder = random_id(), self._holder.id
        entry = IntentEntry(
            id_, mount.entry.uuid, path, kind, now, now + _CHECK_INTERVAL_SECONDS, details, holder=holder
        )
        self._holder.in_progress.add(entry.id)
        ids.append(entry.id)
        await self._store.run(partial(self._save, entry=entry))
        return entry.intent

    def settle(self, view: View, intent: Intent) -> None:
        """Delete an intent, in the transaction that stores the result of the work. This reads nothing, so a concurrent
        change of its due time is not a conflict."""
        self.delete(view, intent.id)
        self._expiry.remove(view, intent.time + _CHECK_INTERVAL_SECONDS, _INTENT_KIND, intent.id)

    def release(self, mount: Mount, ids: Sequence[str], *, failed: bool) -> None:
        """Mark the request of these intents as finished. If it ``failed``, recover them in the background."""
        self._holder.in_progress.difference_update(ids)
        # otherwise they are due after the next unseal
        if failed and self._shared.in_service:
            for id_ in ids:
                self._background.spawn(self._recover_in_background(id_), f"recover {mount.entry.uuid} {id_}")

    async def _recover_in_background(self, id_: str) -> None:
        try:
            await self._try_recover(id_)
        except Exception as error:
            _log.error(
                "failed to recover an unfinished operation in an external system, will retry: %s",
                failure_message(error),
            )

    def _is_in_flight(self, entry: IntentEntry) -> bool:
        if entry.holder == self._holder.id:
            # The intent belongs to this process, which is the only one for this node or store.
            return entry.id in self._holder.in_progress
        return self._clock.monotonic() < self._active_since + _FAILOVER_GRACE_SECONDS

    # For operators

    async def all(self) -> list[IntentEntry]:
        """Return all intents that need recovery, oldest first, omitting those of in-flight requests."""
        pending = [entry async for _, entry in self.items(self._store) if not self._is_in_flight(entry)]
        return sorted(pending, key=lambda entry: entry.time)

    async def describe_all(self) -> dict[str, dict[str, Any]]:
        """Like ``all``, but by ID and without the details."""
        return {entry.id: entry.describe() for entry in await self.all()}

    async def recover(self, id_: str) -> None:
        """Recover an intent now. Raises RecoveryFailed, and InvalidRequest if there is none that can be recovered."""
        entry = await self.get(self._store, id_)
        if entry is None or self._is_in_flight(entry):
            raise InvalidRequest(
                f"cannot recover {id_[:64]!r}: sys/intents has no entry with this ID, "
                "or its request may still be running"
            )
        await self._try_recover(id_, fail=True)

    async def discard(self, req: CoreRequest, id_: str) -> None:
        """Delete an intent without recovery. Does nothing if it does not exist."""
        await self._discard(root_view(req), id_)

    async def _discard(self, view: View, id_: str) -> None:
        entry = await self.get(view, id_)
        if entry is not None and not self._is_in_flight(entry):
            _log.warning("deleted the intent for %s; its changes in the external system may remain", entry.path)
            self._delete_entry(view, entry)

    # For mounts

    async def recover_mount(self, point: str) -> None:
        """Recover all intents of a mount before it is removed, while its engine still exists. Raises RecoveryFailed."""
        mount = self._router.get(point)
        async for _, entry in self.items(self._store):
            if mount is None or entry.mount != mount.entry.uuid:
                continue
            await self._revocations.check_hold()  # the original may have completed the operation since
            if not self._is_in_flight(entry):
                await self._try_recover(entry.id, fail=True)
            elif entry.holder != self._holder.id:
                raise RecoveryFailed(
                    f"the operation at {entry.path} may still be running on the previous active node: "
                    "try again in a minute"
                )

    async def discard_for_mount(self, mount: MountEntry | None = None) -> None:
        """Delete all intents of a removed mount (None: of all mounts), and list them as abandoned."""
        reason = "its mount was removed before it was undone"
        async for _, entry in self.items(self._store):
            if mount is None or entry.mount == mount.uuid:
                await abandon_unfinished_work(self._store, self._namespace, entry.id, entry.path, reason)
                await self._store.run(partial(self._discard, id_=entry.id))

    # Recovery

    async def resume(self) -> None:
        """After an unseal, make remaining intents due as soon as they cannot be in progress on another node."""
        now, self._active_since = self._clock.time(), self._clock.monotonic()
        async for _, entry in self.items(IntactView(self._store)):
            until = min(entry.due, now) if entry.holder == self._holder.id else now + _FAILOVER_GRACE_SECONDS
            if entry.due != until:
                await self._store.run(partial(self._postpone, id_=entry.id, until=until))

    async def _expire(self, due: DueEntry) -> None:
        """Handle a due index entry: recover its intent, postpone it while it is in use, or delete a stale entry."""
        entry = await self.get(self._store, due.id)
        if entry is None or self._expiry.key(entry.due, _INTENT_KIND, due.id) != due.key:
            await self._store.remove(due.key)
        elif self._is_in_flight(entry) or self._recovery_locks(due.id).locked():
            await self._store.run(
                partial(self._postpone, id_=due.id, until=self._clock.time() + _CHECK_INTERVAL_SECONDS)
            )
        else:
            await self._try_recover(due.id)

    async def _try_recover(self, id_: str, *, fail: bool = False) -> None:
        """Recover an intent, and schedule a retry if that fails. Raises RecoveryFailed only if ``fail`` is set."""
        lock = self._recovery_locks(id_)
        if lock.locked() and not fail:
            return
        async with lock:
            try:
                await self._store.run(partial(self._recover_in_txn, id_=id_), 1)
            except Sealed, StoreError:
                raise
            except CaveauError as error:
                text = str(error)[:MAX_ERROR_LENGTH]
                await self._store.run(partial(self._record_failure, id_=id_, error=text))
                if fail:
                    hint = f"to abandon this unfinished operation, delete sys/intents/{id_}"
                    raise RecoveryFailed(f"failed to recover: {text}; {hint}") from error

    async def _recover_in_txn(self, txn: Transaction, id_: str) -> None:
        """Call the engine to recover an intent, and delete the intent within ``txn``."""
        entry = await self.get(txn, id_)
        if entry is None:  # its request was committed after all
            return
        try:
            mount = self._mount(entry)
            path = entry.path.removeprefix(mount.point)
            request = Request("recover", path, PrefixView(txn, mount.prefix), id=id_, mount_point=mount.point)
            began = perf_counter()
            async with asyncio.timeout(EXTERNAL_TIMEOUT_SECONDS):
                await mount.engine.recover(request, entry.intent)
            name = f"rollback.attempt.{mount.point.replace('/', '-')}"
            self._shared.metrics.observe(name, perf_counter() - began)
        except CaveauError:
            raise
        except Exception as error:
            raise RecoveryFailed(failure_message(error)) from error
        self._delete_entry(txn, entry)
        txn.on_commit(lambda: _log.info("recovered the unfinished external operation at %s", entry.path))

    def _mount(self, entry: IntentEntry) -> Mount:
        """Return the current or former mount of an intent. Raises InvalidRequest if no engine can recover it."""
        for mount in chain(self._router, self._router.former()):
            if mount.entry.uuid == entry.mount:
                if entry.kind not in mount.engine.lease_kinds:
                    raise InvalidRequest(f"the engine at {mount.point} does not support {entry.kind!r}")
                return mount
        raise InvalidRequest(f"no engine is mounted at {entry.path}")

    async def _record_failure(self, txn: Transaction, id_: str, error: str) -> None:
        """Record a failed recovery, and schedule the next attempt with backoff."""
        entry = await self.get(txn, id_)
        if entry is None:
            return
        failures = entry.failures + 1
        delay = retry_delay(min(failures, _MAX_BACKOFF_FAILURES), self._revocations.jitter())
        self._job(id_).fail(
            f"attempt {failures} to recover the external operation at {entry.path} failed; "
            f"next attempt in {delay:.0f} s: {error}"
        )
        self._expiry.remove(txn, entry.due, _INTENT_KIND, id_)
        due = self._clock.time() + delay
        await self._save(txn, replace(entry, failures=failures, error=error, due=due))

    async def _postpone(self, txn: Transaction, id_: str, until: float) -> None:
        """Reschedule an intent for the time ``until``. Does nothing if it no longer exists."""
        entry = await self.get(txn, id_)
        if entry is not None:
            self._delete_entry(txn, entry)
            await self._save(txn, replace(entry, due=until))

    # Helpers

    async def _save(self, txn: Transaction, entry: IntentEntry) -> None:
        self.put(txn, entry.id, entry)
        self._expiry.add(txn, entry.due, _INTENT_KIND, entry.id)

    def _job(self, id_: str) -> Job:
        return self._store.problems.job("recovery", f"{self._namespace.path}sys/intents/{id_}")

    def _delete_entry(self, view: View, entry: IntentEntry) -> None:
        self.delete(view, entry.id)
        if entry.failures:
            on_commit(view, self._job(entry.id).clear)
        self._expiry.remove(view, entry.due, _INTENT_KIND, entry.id)
