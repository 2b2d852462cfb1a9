"""Revokes the leases of a namespace: when they or their tokens expire, and on request.

Work on many leases (all of a token, or all under a prefix) is itself an entry in the expiry index, so that it continues
after a crash.
"""

import asyncio
import logging
import secrets
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from time import perf_counter
from typing import Any

from ....common.clock import Clock
from ....common.errors import CaveauError, Conflict, DamagedEntry, InvalidRequest, Sealed, StoreError, Unavailable
from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.concurrency.tasks import NamedLocks
from ....framework.metrics import Timing
from ....framework.storage import View
from ....framework.toolkit.intact_reads import IntactView, is_stored
from ....storage.transactions.store import MAX_ATTEMPTS as RERUNS
from ....storage.transactions.store import Store, Transaction
from ....storage.transactions.transaction import begin_revocation, on_commit
from ...mounts.layout import Namespace, token_namespace_prefix
from ...mounts.mounts import Router
from ..expiry.expiry import Expiry, Lane
from ..expiry.expiry_index import DueEntry, ExpiryIndex, is_due
from ..expiry.lease_index import PAGE_SIZE, escape, unescape
from ..held import (
    LEASES_MAY_REMAIN,
    LEASES_REMAIN,
    LeaseOwners,
    RevocationHeld,
    note_background_revocation,
    note_revoked_tokens,
)
from ..tokens.entry import CUTOFFS
from ..tokens.tokens import TokenEntry, TokenStore, token_key_of_lease
from .abandoned import abandoned_key, abandoned_record, report_abandoned
from .lease import (
    DAY_SECONDS,
    EXTERNAL_TIMEOUT_SECONDS,
    MAX_ERROR_LENGTH,
    MAX_REVOKE_ATTEMPTS,
    LeaseEntry,
    failure_message,
    retry_delay,
)
from .leases import LEASE_KIND, Leases, token_leases_prefix

_log = logging.getLogger("caveau.server.revocations")
_TOKEN_LEASES_KIND, PREFIX_LEASES_KIND = "leases-of", "leases-under"  # kinds of entries in the expiry index
_REVOKED_TOKENS = "sys/lease/revoked-token/"
_MAX_SYNC_REVOCATIONS = 500  # tokens of a disabled mount that are deleted before the response is sent
_HOLD_POLL_SECONDS = 1.0
_MAX_CONCURRENT_REVOCATIONS = 8  # per request
_MAX_TRACKED_EARLY_REVOCATIONS = 10_000  # bounded, because a million revoked leases may be waiting for a database


class RevocationFailed(InvalidRequest):
    """A lease could not be revoked."""


@record_class(eq=False)
class Revocations:
    """Revokes the leases of a namespace.

    ``_others`` returns the ``Revocations`` of another namespace by its ID, or None if that namespace was deleted.
    """

    _namespace: Namespace
    _leases: Leases
    _store: Store
    _tokens: TokenStore
    _router: Router
    _expiry: Expiry
    _clock: Clock
    _others: Callable[[str], Awaitable[Revocations | None]]
    _timing: Timing
    _is_holder_revoked: Callable[[LeaseEntry], Awaitable[bool]]
    _is_held: Callable[[], Awaitable[bool]]

    def __post_init__(self) -> None:
        self._locks = NamedLocks()  # by id
        self._revoked_early = OrderedDict[str, None]()  # leases revoked before their expiry, until revocation completes
        self.jitter: Callable[[], float] = secrets.SystemRandom().random
        self._expiry.register(
            LEASE_KIND,
            end=self._expire_in_txn,
            job=self._expire,
            record_key=lambda name: self._leases.index.key(unescape(name)),
            lane=self._lane,
        )
        self._expiry.register(_TOKEN_LEASES_KIND, job=self._expire_token_leases)
        self._expiry.register(PREFIX_LEASES_KIND, job=self._expire_under_prefix)

    # During the hold on a copy

    async def check_hold(self) -> None:
        """Raise RevocationHeld if this server must not revoke anything in other systems."""
        if await self._is_held():
            raise RevocationHeld

    async def check_hold_for_all_leases(self) -> None:
        """Like ``check_hold``, if the namespace has a lease in another system."""
        if await self._is_held():
            async for id_ in self._leases.index.walk():
                entry = await self._leases.get(IntactView(self._store), id_)
                if isinstance(entry, LeaseEntry) and self._leases.is_external(entry):
                    raise RevocationHeld

    async def revoke_held_leases_of(self, owners: LeaseOwners) -> None:
        """Revoke the leases of revoked tokens if no background job will. Raises RevocationHeld if some must remain."""
        if not ((owners.keys or owners.is_incomplete) and await self._is_held()):
            return
        has_remaining = any([await self._keeps_held_leases(key) for key in owners.keys])
        if has_remaining or owners.is_incomplete:
            raise RevocationHeld(LEASES_REMAIN if has_remaining else LEASES_MAY_REMAIN)

    async def keeps_earlier_leases(self, namespaces: Sequence[Namespace]) -> bool:
        """Return whether the hold keeps a lease of a revoked token of these namespaces valid."""
        for namespace in namespaces if await self._is_held() else ():
            for key in await self._store.list(namespace.prefix + _REVOKED_TOKENS):
                if await self._keeps_held_leases(key):
                    return True
        return False

    async def _keeps_held_leases(self, token_key: str) -> bool:
        """Revoke those leases of a revoked token that the hold allows, and return whether any remain."""
        has_remaining = False
        async for name in self._token_lease_pointers(token_key):
            try:
                await self._revoke_by_pointer(name, token_key, is_expiry=False)
            except RevocationHeld:
                has_remaining = True
        return has_remaining

    # On request

    async def revoke(self, id_: str, *, force: bool = False, is_expiry: bool = False) -> None:
        """Revoke a lease and delete it. Does nothing if it does not exist.

        Raises RevocationFailed if its engine fails. With ``force``, the lease is deleted anyway. ``is_expiry`` means
        that nobody has asked for the revocation, because the lease or its token has expired. Raises
        RevocationHeld, even with ``force``.
        """
        async with self._locks(id_):
            began = perf_counter()
            entry = await self._leases.for_revocation(self._store, id_)
            external = isinstance(entry, LeaseEntry) and self._leases.is_external(entry)
            if external:
                await self.check_hold()
            try:
                await (self._revoke_external if external else self._revoke_with_precedence)(id_, force, is_expiry)
                if isinstance(entry, TokenEntry):
                    await self._tokens.trees.wait_until_revoked(entry.key)
            except Unavailable as error:
                if not external or isinstance(error, Sealed):
                    raise
                # its transaction had a conflict; retry later, as after an external failure
                raise RevocationFailed(f"failed to revoke entry: {error}") from error
            finally:
                self._timing.observe(perf_counter() - began)

    async def revoke_or_expire(self, id_: str) -> None:
        """Like ``revoke``, but if that fails, the lease can no longer be renewed, and is retried in the background."""
        try:
            await self.revoke(id_)
        except RevocationFailed as error:
            entry = await self._leases.get(self._store, id_)
            # An operator's further attempts must not use up the retries, which would make the lease irrevocable.
            if isinstance(entry, LeaseEntry) and not entry.failures:
                await self._store.run(partial(self._record_failure, id_=id_, error=str(error)))
            await self._store.run(self._mark_revoked, RERUNS, id_)
            raise

    async def _mark_revoked(self, txn: Transaction, id_: str) -> None:
        """Record for later attempts that the lease was revoked on request."""
        entry = await self._leases.get(txn, id_)
        if isinstance(entry, LeaseEntry) and not entry.is_revoked:
            txn.put(self._leases.index.key(id_), replace(entry, is_revoked=True).dump())

    async def _revoke_external(self, id_: str, force: bool, is_expiry: bool) -> None:
        """Revoke a secret in another system. Only a second attempt has precedence, since that system may be slow."""
        try:
            await self._store.run(self._revoke_entry, 1, id_, force, is_expiry)
        except Unavailable:  # it has conflicted, usually with a renewal
            await self._revoke_with_precedence(id_, force, is_expiry, 1)

    async def _revoke_with_precedence(self, id_: str, force: bool, is_expiry: bool, attempts: int = RERUNS) -> None:
        async def revoke_entry(txn: Transaction) -> None:
            begin_revocation(txn)
            await self._revoke_entry(txn, id_, force, is_expiry)

        await self._store.run(revoke_entry, attempts)

    async def _revoke_entry(self, txn: Transaction, id_: str, force: bool, is_expiry: bool) -> None:
        """Revoke a lease or token within ``txn``. Raises RevocationFailed if the engine fails, unless ``force`` is
        set.
        """
        entry = await self._leases.for_revocation(txn, id_)
        if not isinstance(entry, LeaseEntry):
            if entry is not None:
                await self._tokens.trees.revoke(txn, entry.key)
            if await txn.get(self._leases.index.key(id_)) is not None:  # the lease of a deleted or damaged token
                self._leases.index.remove(txn, id_)
        else:
            try:
                mount, request = self._leases.build_request(txn, entry, "revoke")
                lease, is_external = entry.to_lease(), self._leases.is_external(entry)
                lease.is_holder_revoked = is_external and await self._is_holder_revoked(entry)
                lease.is_revoked = entry.is_revoked or lease.is_holder_revoked or not is_expiry
                async with asyncio.timeout(EXTERNAL_TIMEOUT_SECONDS if is_external else None):
                    await mount.engine.revoke(request, lease)
            except Conflict, Sealed, StoreError:
                raise
            except Exception as error:
                if not force:
                    raise RevocationFailed(f"failed to revoke entry: {failure_message(error)}") from error
                _log.warning("lease %s was deleted, but its secret may remain valid: %s", id_, failure_message(error))
            self._delete_lease(txn, entry)

    async def revoke_later(self, id_: str, *, is_expiry: bool = False) -> None:
        """Like ``revoke``, but in the background. An irrevocable lease is tried again."""
        if not is_expiry and await self._is_held():  # nothing runs in the background
            await self.revoke_or_expire(id_)
            return
        await self._store.run(partial(self._make_due, id_=id_, is_expiry=is_expiry))
        self._expiry.wake()

    async def _make_due(self, txn: Transaction, id_: str, is_expiry: bool) -> None:
        """Revoke the token ``id_``, or mark the lease ``id_`` as expired now and reset its failure count."""
        entry = await self._leases.for_revocation(txn, id_)
        if isinstance(entry, TokenEntry):
            await self._tokens.trees.revoke(txn, entry.key)
        elif entry is not None:
            is_revoked = entry.is_revoked or not is_expiry
            self._mark_expired(txn, entry, due=self._clock.time(), failures=0, error="", is_revoked=is_revoked)

    def _mark_expired(self, txn: Transaction, entry: LeaseEntry, **changes: Any) -> None:
        now = self._clock.time()
        if not is_due(entry.expire_time, now):
            txn.on_commit(partial(self._track_early_revocation, entry.id))
        self._leases.update(txn, entry, expire_time=min(entry.expire_time, now), **changes)

    def _track_early_revocation(self, id_: str) -> None:
        """Record that a lease was revoked before its expiry. Evicted leases are reported as expired in events."""
        self._revoked_early[id_] = None
        if len(self._revoked_early) > _MAX_TRACKED_EARLY_REVOCATIONS:
            self._revoked_early.popitem(last=False)

    def _delete_lease(self, txn: Transaction, entry: LeaseEntry) -> None:
        """Delete a lease, and publish its event after the commit."""
        self._leases.delete(txn, entry)
        txn.on_commit(partial(self._notify_deleted, entry.id, was_due=is_due(entry.expire_time, self._clock.time())))

    def _notify_deleted(self, id_: str, *, was_due: bool) -> None:
        expired = was_due and id_ not in self._revoked_early
        self._revoked_early.pop(id_, None)
        self._leases.changed("expire" if expired else "revoke", id_)

    async def revoke_prefix(
        self, prefix: str, *, force: bool = False, tokens: bool = True, persist: bool = True, expire: bool = False
    ) -> None:
        """Revoke all leases under a path, or the lease with this ID.

        Token leases are included only if ``tokens`` is set. With ``persist``, revocation continues after errors. For
        ``expire``, see ``revoke_or_expire``. Raises RevocationFailed with the first error and the number of failures.
        """
        failures: list[tuple[str, CaveauError]] = []
        attempted, began = 0, self._clock.time()

        async def revoke_one(id_: str) -> None:
            nonlocal attempted
            if failures and not persist:
                return
            if not tokens and token_key_of_lease(id_, await self._store.get(self._leases.index.key(id_)) or b""):
                return
            # Tokens sort by their creation time, so the walk would never end while they are created fast enough.
            entry = await self._leases.get(IntactView(self._store), id_)
            if isinstance(entry, TokenEntry) and began < entry.creation_time <= self._clock.time():
                return
            attempted += 1
            try:
                await (self.revoke_or_expire(id_) if expire else self.revoke(id_, force=force))
            except RevocationFailed as error:
                failures.append((id_, error))

        if prefix and await self._store.get(self._leases.index.key(prefix)) is not None:
            await revoke_one(prefix)
        else:
            if tokens and _can_have_logins(prefix):
                delete_tokens = await self._store.run(self._begin_prefix_revocation, RERUNS, prefix)
                await delete_tokens()
            await _run_concurrently(self._leases.index.walk(_with_trailing_slash(prefix)), revoke_one)
        if failures:
            id_, error = failures[0]
            raise RevocationFailed(f'failed to revoke "{id_}" ({len(failures)} / {attempted}): {error}')

    async def revoke_or_abandon(self, prefix: str, reason: str) -> None:
        """Revoke the leases of secrets under a path. Delete those that cannot be revoked, and list them as a problem.

        ``reason`` says why they cannot be kept.
        """

        async def abandon(txn: Transaction, id_: str) -> None:
            if isinstance(entry := await self._leases.get(txn, id_), LeaseEntry):
                _log.warning("lease %s was deleted, but its secret may remain valid: %s", id_, reason)
                txn.put(abandoned_key(self._namespace, id_), abandoned_record(self._namespace, entry, reason))
                self._delete_lease(txn, entry)

        try:
            await self.revoke_prefix(prefix, tokens=False)
        except RevocationHeld:  # the copy was taken while the original was doing this
            while await self._is_held():  # noqa: ASYNC110
                await asyncio.sleep(_HOLD_POLL_SECONDS)
            await self.revoke_or_abandon(prefix, reason)
        except RevocationFailed:
            remaining = self._leases.index.walk(_with_trailing_slash(prefix))
            try:
                await _run_concurrently(remaining, lambda id_: self._store.run(abandon, RERUNS, id_))
            finally:
                await report_abandoned(self._store)

    async def revoke_prefix_later(self, prefix: str) -> None:
        """Revoke all current leases under a path in the background."""
        if await self._is_held():  # nothing runs in the background
            await self.revoke_prefix(prefix, expire=True)
        elif prefix and await self._store.get(self._leases.index.key(prefix)) is not None:
            await self.revoke_later(prefix)
        else:
            await self._store.run(self._begin_prefix_revocation, RERUNS, prefix)
            self._expiry.wake()

    async def _begin_prefix_revocation(self, txn: Transaction, prefix: str) -> Callable[[], Awaitable[None]]:
        """Like ``schedule_prefix_revocation``, but the tokens under the path are rejected from the commit on.

        Otherwise one of them could create an orphan as its successor while the others are being deleted.
        """
        if not _can_have_logins(prefix):
            return self.schedule_prefix_revocation(txn, prefix)
        begin_revocation(txn)
        until = self._tokens.disabled.add(txn, self._namespace, _with_trailing_slash(prefix), self._clock.time())
        return self.schedule_prefix_revocation(txn, prefix, until)

    def revoke_mount_tokens(self, view: View, point: str, until: float = 0.0) -> Callable[[], Awaitable[bool]]:
        """Revoke all tokens that the auth mount at ``point`` has issued. ``until`` is the cutoff (0 for now).

        The tokens are rejected from the commit on. Then call the returned function: it deletes them if there are few,
        and returns whether it did. Otherwise they are deleted in the background.
        """
        tokens = self._tokens
        until = tokens.disabled.add(view, self._namespace, point, until or self._clock.time())
        delete = self.schedule_prefix_revocation(view, point.rstrip("/"), until)

        async def finish() -> bool:
            count = 0
            async for _ in self._leases.index.walk(point):
                count += 1
                if count > _MAX_SYNC_REVOCATIONS:
                    note_background_revocation()
                    self._expiry.wake()
                    return False
            await delete()
            return True

        return finish

    def schedule_prefix_revocation(self, view: View, prefix: str, until: float = 0.0) -> Callable[[], Awaitable[None]]:
        """Schedule the background revocation of all leases under a path that were issued up to ``until`` (0 for now).

        Returns a function that runs the revocation immediately.
        """
        now, name = until or self._clock.time(), escape(prefix)
        self._expiry.add(view, now, PREFIX_LEASES_KIND, name)
        when = int(now * 1000) / 1000  # as the index stores it
        due = DueEntry(self._expiry.key(now, PREFIX_LEASES_KIND, name), PREFIX_LEASES_KIND, name, when)
        return partial(self._expire_under_prefix, due)

    # Expiry handlers

    def _lane(self, due: DueEntry) -> Lane:
        """Return the expiry lane of a lease's mount. The lane is shared if the mount uses no external system."""
        match = self._router.match_lease(unescape(due.id))
        if match is None:
            return Lane(LEASE_KIND, shared=False)
        kinds = match[0].engine.lease_kinds
        return Lane(match[0].point, not any(kind.external for kind in kinds.values()))

    async def _expire_in_txn(self, txn: Transaction, name: str) -> None:
        """Revoke a due lease that exists only in storage, within ``txn``."""
        entry = await self._leases.get(txn, unescape(name))
        if isinstance(entry, LeaseEntry) and entry.due and self._clock.is_due(entry.due):
            mount, request = self._leases.build_request(txn, entry, "revoke")
            await mount.engine.revoke(request, entry.to_lease())
            self._delete_lease(txn, entry)

    async def _expire(self, due: DueEntry) -> None:
        """Revoke the lease of a due index entry, or delete the entry if it is stale."""
        id_ = unescape(due.id)
        entry = await self._leases.get(self._store, id_)
        if isinstance(entry, LeaseEntry) and self._expiry.key(entry.due, LEASE_KIND, due.id) == due.key:
            await self._revoke_or_reschedule(id_, is_expiry=True)
        else:  # the lease was deleted or renewed
            await self._store.remove(due.key)

    async def _expire_token_leases(self, due: DueEntry) -> None:
        """Revoke all leases of a revoked token, and then delete the index entry."""
        marker = _revoked_token_key(due.id)

        async def finish(txn: Transaction) -> None:
            txn.delete(due.key)
            txn.delete(marker)

        revoke = partial(self._revoke_by_pointer, token=due.id, is_expiry=not await is_stored(self._store, marker))
        await self._run_steps(due, self._token_lease_pointers(due.id), revoke)
        await self._store.run(finish)

    async def _token_lease_pointers(self, key: str) -> AsyncIterator[str]:
        after = ""
        while names := await self._store.list(token_leases_prefix(key), after, PAGE_SIZE):
            for name in names:
                yield name
            after = names[-1]

    async def _revoke_by_pointer(self, name: str, token: str, is_expiry: bool) -> None:
        """Revoke a lease, given the name of its pointer from a token. The lease can belong to a child namespace."""
        namespace, _, id_ = name.partition(".")
        revocations = self if namespace == self._namespace.id else await self._others(namespace)
        if revocations is None:  # the namespace was deleted with everything in it
            await self._store.remove(token_leases_prefix(token) + name)
        else:
            await revocations._revoke_or_reschedule(unescape(id_), is_expiry=is_expiry)  # noqa: SLF001

    async def _expire_under_prefix(self, due: DueEntry) -> None:
        """Revoke the leases under a prefix that were issued up to the entry's time, and then delete the entry."""

        async def revoke_one(id_: str) -> None:
            entry = await self._leases.for_revocation(self._store, id_)
            if entry is None or self._precedes_cutoff(entry, folder, cutoff_ms):
                await self._revoke_or_reschedule(id_)

        async def finish(txn: Transaction) -> None:
            txn.delete(due.key)
            await self._tokens.disabled.remove(txn, self._namespace, folder, cutoff_ms)

        folder, cutoff_ms = _with_trailing_slash(unescape(due.id)), round(due.when * 1000)
        await self._run_steps(due, self._leases.index.walk(folder), revoke_one)
        await self._store.run(finish)

    def _precedes_cutoff(self, entry: LeaseEntry | TokenEntry, folder: str, cutoff_ms: int) -> bool:
        issue_time = entry.issue_time if isinstance(entry, LeaseEntry) else entry.creation_time
        # The placeholder of a damaged token has no time, and no path.
        if isinstance(entry, TokenEntry) and issue_time:
            if self._tokens.disabled.is_pending(self._namespace, folder):
                return self._tokens.disabled.covers(entry)
            if any(cutoff >= cutoff_ms for cutoff in entry.extensions.get(CUTOFFS, ())):
                return False  # The job of a later cutoff has overtaken this one.
        # A time in the future is from before the clock was set back.
        return int(issue_time * 1000) <= cutoff_ms or issue_time > self._clock.time()

    async def _run_steps(self, due: DueEntry, ids: AsyncIterator[str], work: Callable[[str], Awaitable[None]]) -> None:
        """Call ``work`` for all IDs. However many there are, the job of ``due`` is overdue only if no call finishes."""

        async def step(id_: str) -> None:
            await work(id_)
            self._expiry.note_progress(due)

        await _run_concurrently(ids, step)

    async def _revoke_or_reschedule(self, id_: str, *, is_expiry: bool = False) -> None:
        """Revoke a lease. If that fails, schedule a retry, and eventually mark the lease as irrevocable."""
        try:
            await self.revoke(id_, is_expiry=is_expiry)
        except RevocationFailed as error:
            if not is_expiry:
                await self._store.run(self._mark_revoked, RERUNS, id_)
            await self._store.run(partial(self._record_failure, id_=id_, error=str(error)))

    async def _record_failure(self, txn: Transaction, id_: str, error: str) -> None:
        """Record a failed revocation and schedule a retry. After too many failures, mark the lease as irrevocable."""
        entry, now = await self._leases.get(txn, id_), self._clock.time()
        if not isinstance(entry, LeaseEntry):
            return
        failures = entry.failures + 1
        if failures < MAX_REVOKE_ATTEMPTS and not entry.irrevocable:
            delay = retry_delay(failures, self.jitter())
            self._leases.revocation_job(id_).fail(
                f"revoking lease {id_} failed, attempt {failures} of {MAX_REVOKE_ATTEMPTS}; "
                f"next attempt in {delay:.0f} s: {error[:MAX_ERROR_LENGTH]}"
            )
            self._mark_expired(txn, entry, due=now + delay, failures=failures)
            return
        self._leases.revocation_job(id_).fail(
            f"lease {id_} is irrevocable, and will be retried once a day: {error[:MAX_ERROR_LENGTH]}", severe=True
        )
        error = f"out of retries: {error}"[:MAX_ERROR_LENGTH]
        self._mark_expired(txn, entry, due=now + DAY_SECONDS, failures=failures, error=error)

    # Repairs

    async def tidy(self) -> int:
        """Repair inconsistent leases, each in its own transaction, and return their number.

        Leases whose token no longer exists become due, and the lease IDs of deleted tokens are deleted.
        """
        await self._leases.delete_stale_pointers()
        repaired = 0
        async for id_ in self._leases.index.walk():
            raw = await self._store.get(self._leases.index.key(id_))
            if raw is None:
                continue
            own_token_key = token_key_of_lease(id_, raw)
            token = own_token_key or LeaseEntry.load(raw).token
            if token and await self._tokens.by_key(self._store, token) is None:
                repaired += 1
                await (self.revoke(id_) if own_token_key else self.revoke_later(id_, is_expiry=True))
        return repaired


async def schedule_token_lease_revocation(
    view: View, tokens: Sequence[TokenEntry], is_expiry: bool, expiry_index: ExpiryIndex, now: float
) -> None:
    """Make the leases of tokens due, in the transaction that revokes the tokens."""
    owners, yielder = list[str](), CooperativeYield()
    for token in tokens:
        if await view.list(token_leases_prefix(token.key), limit=1):
            owners.append(token.key)
        await yielder.maybe_yield()
    for key in owners:
        expiry_index.add(view, token_namespace_prefix(key), now, _TOKEN_LEASES_KIND, key)
        if not is_expiry:
            view.put(_revoked_token_key(key), b"")
    if owners:
        on_commit(view, expiry_index.wakeup.set)
    if tokens and not is_expiry:
        note_revoked_tokens(view, owners)


def _revoked_token_key(token_key: str) -> str:
    """Return the key that exists while the leases of a token are being revoked, unless the token has merely expired."""
    return f"{token_namespace_prefix(token_key)}{_REVOKED_TOKENS}{token_key}"


def _can_have_logins(prefix: str) -> bool:
    """Return whether auth methods, including the token method, issue tokens under a path."""
    return _with_trailing_slash(prefix).startswith("auth/")


def _with_trailing_slash(prefix: str) -> str:
    return prefix and prefix.rstrip("/") + "/"


async def _run_concurrently(ids: AsyncIterator[str], work: Callable[[str], Awaitable[None]]) -> None:
    """Call ``work`` for all IDs with bounded concurrency. Stop at the first exception and raise it.

    DamagedEntry is raised only at the end, because one damaged lease must not keep the others valid.
    """
    damage: DamagedEntry | None = None
    lock = asyncio.Lock()  # only one worker at a time can use the iterator

    async def worker() -> None:
        nonlocal damage
        while True:
            async with lock:
                id_ = await anext(ids, None)
            if id_ is None:
                return
            try:
                await work(id_)
            except DamagedEntry as error:
                damage = error

    try:
        async with asyncio.TaskGroup() as workers:
            for _ in range(_MAX_CONCURRENT_REVOCATIONS):
                workers.create_task(worker())
    except ExceptionGroup as group:
        raise group.exceptions[0] from None
    if damage is not None:
        raise damage
