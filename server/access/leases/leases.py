"""Issues, renews and finds the leases of a namespace. ``revocations`` revokes them.

All data of a lease is on disk, and changes in one transaction: its record (``lease_index``), a pointer from the token
with which it is revoked (``sys/lease/token/<token>/<id>``), and its entry in the expiry index. The token's entities
have a pointer too (``sys/lease/entity/<entity>/<token>/<id>``), because a lease that cannot be revoked outlives its
token. Irrevocable leases also have an entry at ``sys/lease/irrevocable/<id>``.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from ....common.clock import Clock
from ....common.errors import CaveauError, DamagedEntry, InvalidRequest
from ....common.records import record_class
from ....framework import Lease, Request, Response
from ....framework.listing import list_recursive
from ....framework.problems import Job
from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.prefix import PrefixView
from ....storage.transactions.store import MAX_ATTEMPTS as RERUNS
from ....storage.transactions.store import Store, Transaction
from ...mounts.layout import Namespace, token_namespace_prefix
from ...mounts.mounts import Mount, Router
from ..expiry.expiry import Expiry
from ..expiry.lease_index import LeaseIndex, escape, unescape
from ..expiry.ttl import Lifetime
from ..tokens.entry import TokenEntry, random_id
from ..tokens.tokens import TokenStore, token_key_of_lease
from .lease import LeaseEntry, format_lease, lease_lifetime

_log = logging.getLogger("caveau.server.leases")
LEASE_KIND = "lease"
"""The kind of lease entries in the expiry index."""
_LAST_USE_MESSAGE = "Secret cannot be returned; token had one use left, so leased credentials were immediately revoked."


class Renewal(NamedTuple):
    """The result of renewing a lease: its new TTL in seconds, and the warnings and data for the client."""

    ttl: int
    warnings: list[str]
    data: Mapping[str, Any] | None


@record_class(eq=False)
class Leases:
    """``_ttls`` returns the default and maximum lease TTL of a mount point. ``changed`` is called after each committed
    change, with the operation (``issue``, ``renew``, ``revoke`` or ``expire``) and the lease ID.
    """

    _namespace: Namespace
    index: LeaseIndex
    _store: Store
    _tokens: TokenStore
    _router: Router
    _expiry: Expiry
    _clock: Clock
    _ttls: Callable[[str], tuple[int, int]]
    changed: Callable[[str, str], None]

    def __post_init__(self) -> None:
        self.index.mount_of = self._mount_point_of
        self.index.role_of = self._login_role_of

    # Lookups

    async def get(self, view: ReadView, id_: str) -> LeaseEntry | TokenEntry | None:
        """Find a lease, or the token to which this lease id belongs."""
        raw = await view.get(self.index.key(id_))
        if raw is None:
            return None
        key = token_key_of_lease(id_, raw)
        return await self._tokens.by_key(view, key) if key else LeaseEntry.load(raw)

    async def for_revocation(self, view: ReadView, id_: str) -> LeaseEntry | TokenEntry | None:
        """Like ``get``, but a token is found even if its entry or that of its lease is damaged."""
        try:
            return await self.get(view, id_)
        except DamagedEntry:
            key = token_key_of_lease(id_, await get_intact(view, self.index.key(id_)) or b"")
            if key and (token := await self._tokens.for_revocation(view, key)):
                return token
            raise

    async def describe(self, view: ReadView, id_: str) -> dict[str, Any] | None:
        """Return a lease in the format of ``sys/leases/lookup``, or None if it does not exist."""
        entry = await self.get(view, id_)
        if entry is None:
            return None
        if isinstance(entry, TokenEntry):
            issued, extra = entry.creation_time, {"browser": entry.browser}
        else:
            issued, extra = entry.issue_time, {"revoke_error": entry.error}
        now = self._clock.time()
        data = format_lease(id_, entry.path, issued, entry.expire_time, entry.last_renewal, entry.renewable, now)
        return data | {name: text for name, text in extra.items() if text}

    async def owned_by(self, view: ReadView, token_key: str, limit: int) -> list[tuple[str, str]]:
        """Return the namespace ID and the lease ID of up to ``limit`` leases of a token."""
        pointers = (name.partition(".") for name in await view.list(token_leases_prefix(token_key), limit=limit))
        return [(namespace_id, unescape(name)) for namespace_id, _, name in pointers]

    async def tokens_of(self, view: ReadView, entity_id: str, limit: int) -> list[str]:
        """Return the keys of up to ``limit`` tokens, even deleted ones, that hold leases for an entity."""
        folder = _entity_leases_prefix(f"{entity_id}.{self._namespace.token_id}")
        return [name.removesuffix("/") for name in await view.list(folder, limit=limit)]

    async def list_irrevocable(self, limit: int = 0) -> list[LeaseEntry]:
        """Return up to ``limit`` irrevocable leases (0 for all)."""
        entries = [await self.get(self._store, id_) for id_ in await self.index.list_irrevocable(limit)]
        return [entry for entry in entries if isinstance(entry, LeaseEntry)]

    def mount_accessor(self, id_: str) -> str:
        match = self._router.match(id_)
        return match[0].entry.accessor if match else "mount-accessor-not-found"

    def _mount_point_of(self, id_: str) -> str:
        match = self._router.match(id_)
        if match:
            return match[0].point
        # The tokens of a disabled auth method are revoked after it was removed from the router.
        counted = [point for point in self.index.counts if id_.startswith(point)]
        return max(counted, key=len, default=id_.partition("/")[0] + "/")

    async def _login_role_of(self, id_: str) -> str:
        entry = await self.get(self._store, id_)
        return entry.login_role if isinstance(entry, TokenEntry) else ""

    # Issuing and renewing

    def lifetime(self, point: str, lease: Lease, increment: int = 0, bound: float = 0.0) -> Lifetime:
        """Calculate the TTL of a lease of the mount at ``point``, if it is issued or renewed now."""
        return lease_lifetime(lease, self._ttls(point), increment, self._clock.time(), bound)

    def assign_id(self, mount: Mount, path: str, lease: Lease) -> None:
        """Assign a random ID to a new lease. ``path`` is the request path, relative to the mount."""
        suffix = f".{self._namespace.token_id}" if self._namespace.token_id else ""  # see ``namespace_id_of``
        lease.id = f"{mount.point}{path}".rstrip("/") + "/" + random_id() + suffix

    async def issue(self, view: View, mount: Mount, lease: Lease, token: TokenEntry | None) -> Lifetime:
        """Store a new lease, which is revoked together with ``token`` at the latest. Raises InvalidRequest.

        Batch tokens are not stored, so their leases are revoked when the token expires, or with its parent or
        lease parent.
        """
        if token is not None and token.num_uses < 0:
            raise InvalidRequest(_LAST_USE_MESSAGE)
        batch = token is not None and token.type == "batch"
        bound = token.expire_time if token is not None and batch else 0.0
        granted = self.lifetime(mount.point, lease, bound=bound)
        now = self._clock.time()
        end = now + granted.ttl
        entities = () if token is None else ((token.entity_id, token.namespace), *token.creators)
        entry = LeaseEntry(
            id=lease.id,
            kind=lease.kind,
            issue_time=now,
            expire_time=end,
            due=end,
            ttl=lease.ttl,
            max_ttl=lease.max_ttl,
            renewable=lease.renewable,
            internal=lease.internal,
            token="" if token is None else await self._tokens.lease_owner(view, token),
            bound=bound,
            entities=tuple(f"{id_}.{namespace}" for id_, namespace in entities if id_),
        )
        self.add(view, entry)
        return granted

    def add(self, view: View, entry: LeaseEntry) -> None:
        """Store a lease record with its token pointer and index entries."""
        self.index.add(view, entry.id, entry.dump())
        for key in pointer_keys(self._namespace.id, entry):
            view.put(key, b"", new=True)
        if entry.due:
            self._expiry.add(view, entry.due, LEASE_KIND, escape(entry.id))
        if entry.irrevocable:
            self.index.mark_irrevocable(view, entry.id)

    async def roll_back(self, mount: Mount, lease: Lease) -> None:
        """Schedule the revocation of a lease whose request failed after the engine created something in an external
        system.
        """
        now = self._clock.time()
        entry = LeaseEntry(lease.id, lease.kind, now, now, now, renewable=False, internal=lease.internal)

        async def store(txn: Transaction) -> None:
            if await txn.get(self.index.key(entry.id)) is None:
                self.add(txn, entry)

        try:
            await self._store.run(store)
        except CaveauError as error:
            _log.error("failed to store lease %s; its secret may remain valid at %s: %s",
                       lease.id, mount.point, error)  # fmt: skip
        self._expiry.wake()

    async def renew(self, id_: str, increment: int) -> tuple[LeaseEntry, Renewal]:
        """Renew a lease for ``increment`` seconds from now (0: its original lifetime). Raises InvalidRequest."""
        entry = await self.get(self._store, id_)
        if isinstance(entry, TokenEntry):
            raise InvalidRequest(
                "tokens cannot be renewed through this endpoint" if entry.renewable else "lease is not renewable"
            )
        external = isinstance(entry, LeaseEntry) and self.is_external(entry)
        return await self._store.run(partial(self._renew, id_=id_, increment=increment), 1 if external else RERUNS)

    async def _renew(self, txn: Transaction, id_: str, increment: int) -> tuple[LeaseEntry, Renewal]:
        """Renew a lease through its engine and store the new expiry, within ``txn``."""
        entry, now = await self.get(txn, id_), self._clock.time()
        if not isinstance(entry, LeaseEntry):
            raise InvalidRequest("lease not found")
        if entry.irrevocable:
            raise InvalidRequest("lease is expired and has failed previous revocation attempts")
        if entry.expire_time <= now:
            raise InvalidRequest("lease expired")
        if not entry.renewable:
            raise InvalidRequest("lease is not renewable")
        mount, request = self.build_request(txn, entry, "renew")
        lease = await mount.engine.renew(request, entry.to_lease(), increment)
        granted = self.lifetime(mount.point, lease, increment, entry.bound)
        if granted.ttl <= 0:
            raise InvalidRequest("past the max TTL, cannot renew")
        response = lease.renewal_response or Response()
        renewal = Renewal(granted.ttl, [*response.warnings, *granted.warnings], response.data)
        end = now + granted.ttl
        txn.on_commit(partial(self.changed, "renew", id_))
        return self.update(txn, entry, expire_time=end, due=end, ttl=lease.ttl, max_ttl=lease.max_ttl,
                           last_renewal=now, renewable=lease.renewable, internal=lease.internal), renewal  # fmt: skip

    # Shared by issuing, renewal and revocation

    def is_external(self, entry: LeaseEntry) -> bool:
        """Return whether the lease is for a secret in an external system."""
        match = self._router.match_lease(entry.id)
        kind = match[0].engine.lease_kinds.get(entry.kind) if match else None
        return kind is not None and kind.external

    def build_request(self, txn: Transaction, entry: LeaseEntry, op: str) -> tuple[Mount, Request]:
        """Build the engine request to renew or revoke a lease. Raises InvalidRequest if its mount no longer exists."""
        match = self._router.match_lease(entry.id)
        if match is None:
            raise InvalidRequest(f"no engine is mounted at {entry.path}")
        mount, rest = match
        return mount, Request(
            op, rest.rpartition("/")[0], PrefixView(txn, mount.prefix), id=entry.id, mount_point=mount.point
        )

    def update(self, txn: Transaction, entry: LeaseEntry, **changes: Any) -> LeaseEntry:
        """Store a lease with some fields changed, and update its entries for expiry and irrevocable leases."""
        self._unschedule(txn, entry)
        changed = replace(entry, **changes)
        txn.put(self.index.key(changed.id), changed.dump())
        self._expiry.add(txn, changed.due, LEASE_KIND, escape(changed.id))
        if changed.irrevocable:
            self.index.mark_irrevocable(txn, changed.id)
        return changed

    def delete(self, txn: Transaction, entry: LeaseEntry) -> None:
        """Delete a lease with its index entries and token pointer, without calling its engine."""
        self.index.remove(txn, entry.id)
        if (job := self.revocation_job(entry.id)).problem:
            txn.on_commit(job.clear)
        self._unschedule(txn, entry)
        for key in pointer_keys(self._namespace.id, entry):
            txn.delete(key)

    async def delete_stale_pointers(self) -> None:
        """Delete the entities' pointers to the leases that release 0.4.0 has revoked."""
        for key in await list_recursive(self._store, f"{self._namespace.prefix}sys/lease/entity/"):
            *_, token, lease = key.split("/")
            if await self._store.get(token_leases_prefix(token) + lease) is None:
                await self._store.remove(key)
            await asyncio.sleep(0)  # give other requests a turn

    def revocation_job(self, id_: str) -> Job:
        return self._store.problems.job("revocation", self._namespace.path + id_)

    def _unschedule(self, txn: Transaction, entry: LeaseEntry) -> None:
        """Remove a lease from the expiry index and from the index of irrevocable leases."""
        if entry.due:
            self._expiry.remove(txn, entry.due, LEASE_KIND, escape(entry.id))
        if entry.irrevocable:
            self.index.unmark_irrevocable(txn, entry.id)


def pointer_keys(namespace_id: str, entry: LeaseEntry) -> list[str]:
    """Return the keys through which the revocation of a token or of its entities finds a lease."""
    folders = [token_leases_prefix(entry.token)]
    folders += [f"{_entity_leases_prefix(entity)}{entry.token}/" for entity in entry.entities]
    return [f"{folder}{namespace_id}.{escape(entry.id)}" for folder in folders if entry.token]


def _entity_leases_prefix(entity: str) -> str:
    return f"{token_namespace_prefix(entity)}sys/lease/entity/{entity.partition('.')[0]}/"


def token_leases_prefix(token_key: str) -> str:
    """Return the storage prefix of a token's lease pointers, each named ``<namespace id>.<lease id>``."""
    return f"{token_namespace_prefix(token_key)}sys/lease/token/{token_key}/"
