"""The token store: creates, looks up, renews and revokes tokens.

The token itself (``text`` in this package) is never stored. Its entry is at ``sys/token/id/<hash>``, where the hash is
keyed with the server's salt. ``parent/`` and the expiry index refer to the token by this hash, its *key*, and its
accessor is derived from it. A batch token contains its own entry, encrypted by the barrier; nothing is stored for it.

Outside the root namespace, a token, its accessor and its key end in ``.<id>`` of its namespace, and its data is stored
under the namespace's prefix. Tokens of namespaces that do not exist are invalid.

Tokens migrated from Vault or OpenBao keep their values, accessors and lease IDs. ``accessor/`` maps their accessors to
their keys, and ``adopted`` decodes them.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import lru_cache
from time import perf_counter

from ....common.clock import JUMP_SECONDS, Clock, is_from_future
from ....common.errors import CaveauError, DamagedEntry, InvalidRequest, Unavailable
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.formats.base64text import encode_urlsafe
from ....framework.memo import Memo
from ....framework.messages import NOTHING
from ....framework.metrics import Metrics
from ....framework.recent_cache import SHORT_IDLE_SECONDS
from ....framework.storage import ReadView, View
from ....framework.stored_record import check_known
from ....framework.toolkit.intact_reads import is_stored
from ....storage.encryption.barrier import Barrier
from ....storage.transactions.prefix_deletion import delete_prefix
from ....storage.transactions.store import Store, Transaction
from ...mounts.layout import ROOT, Namespace, cubbyholes_prefix, token_namespace_prefix
from ..expiry.expiry_index import ExpiryIndex
from ..expiry.lease_index import LeaseIndexes
from . import adopted, lease_parents, mount_generations
from .accessors import KEY_SIZE, Accessors, is_migrated_accessor
from .adopted import MAX_TOKEN_ID_LENGTH
from .entity_index import EntityIndex
from .entry import (
    GENERATION,
    IN_DOUBT,
    MOUNT,
    ROOT_PATH,
    ROOT_POLICY,
    TokenEntry,
    lease_id,
    random_id,
    token_key_of_lease,
)
from .generations import FIRST, Generation, TokenGenerations
from .last_uses import LastUses
from .lease_parents import is_lease_parent, needs_lease_parent
from .token_trees import DisabledMounts, TokenTrees

__all__ = ["ROOT_PATH", "ROOT_POLICY", "TokenEntry", "token_key_of_lease"]  # others import them from here

SERVICE_PREFIX, BATCH_PREFIX = "hvs.", "hvb."
EXPIRY_KIND = "token"
# maximum number of descendants deleted with an expired token, since a transaction can contain several of these
_MAX_DESCENDANTS_ON_EXPIRY = 8
BACKDATING_DIVISOR = 1000  # maps the current time to January 1970
_BATCH_KEY = "sys/token/batch"  # associated data for encrypting batch tokens
BATCH_GENERATION_KEY = f"{ROOT.prefix}sys/token/batch-generation"
"""A random suffix for ``_BATCH_KEY``. It exists only if all batch tokens have been revoked at some time."""
_MIN_NAMESPACE_DOT_INDEX = len(SERVICE_PREFIX)  # minimum length of the text before the dot and the namespace's id


def new_batch_generation() -> bytes:
    """Return a new value for ``BATCH_GENERATION_KEY``. Storing it invalidates the batch tokens of this server."""
    return random_id().encode()


Cleanup = Callable[[View, Sequence[TokenEntry], bool], Awaitable[None]]
"""Deletes data that belongs to revoked tokens, in the same transaction. It must read before it writes.

The last argument says whether they, or an ancestor, have merely expired."""


class TokenStore:
    """The tokens of all namespaces. ``namespaces`` are all except the root namespace, by id; the mapping is kept up to
    date."""

    def __init__(
        self,
        salt: bytes,
        barrier: Barrier,
        clock: Clock,
        namespaces: Mapping[str, Namespace],
        leases: LeaseIndexes,
        expiry_index: ExpiryIndex,
        metrics: Metrics,
        on_revoke: Iterable[Cleanup] = (),
    ) -> None:
        self.salt = salt
        self._keyed = hashlib.blake2b(key=salt, digest_size=KEY_SIZE)
        self._accessors = Accessors(salt)
        self._barrier = barrier
        self._clock = clock
        self._namespaces = namespaces
        self._leases = leases
        self._expiry_index, self.last_uses = expiry_index, LastUses(clock, expiry_index, EXPIRY_KIND)
        self._creations, self.revocations = metrics.timing("token.create"), metrics.timing("token.revoke-tree")
        self._root_creations = metrics.counter("token.create_root")
        self._decoded = Memo(TokenEntry.load, idle_seconds=SHORT_IDLE_SECONDS)
        self.on_revoke = list(on_revoke)
        self.by_entity = EntityIndex(barrier.health)
        self.generations = TokenGenerations()
        self.trees = TokenTrees(self)
        self.disabled = DisabledMounts()
        self._closed: type[Unavailable] | None = None

    def close(self, reason: type[Unavailable]) -> None:
        self._closed = reason
        self.trees.close()

    @property
    def is_revoking(self) -> bool:
        """Whether there are tokens that are revoked, but not deleted yet."""
        return bool(self.trees.frontier or self.disabled)

    async def revoke_batch_tokens(self, store: Store, prefixes: Iterable[str]) -> None:
        """Invalidate all batch tokens, including those migrated into the namespaces with the storage ``prefixes``.

        Existing tokens no longer decrypt. A cutoff time would not work on a machine that starts with a wrong clock.
        """
        generation, migrated_keys = new_batch_generation(), [*map(adopted.batch_keys, prefixes)]

        async def start_generation(txn: Transaction) -> None:
            txn.put(BATCH_GENERATION_KEY, generation)
            for key in migrated_keys:
                txn.delete(key)

        await store.run(start_generation)

    def hash(self, text: str) -> str:
        """Return a token's key: a 128-bit keyed BLAKE2b hash (RFC 7693) in hex, plus ``.<id>`` of its namespace."""
        if len(text) > MAX_TOKEN_ID_LENGTH:
            text = adopted.extract_token_id(text)
        keyed = self._keyed.copy()
        keyed.update(text.encode("utf-8", "surrogatepass"))  # clients can send any text
        hashed = keyed.hexdigest()
        return f"{hashed}.{id_}" if self._namespaces and (id_ := self.namespace_of(text)) else hashed

    def namespace_of(self, text: str) -> str:
        """Return the namespace ID in a token's suffix, or ``""`` for the root namespace."""
        dot = text.rfind(".")
        return text[dot + 1 :] if dot >= _MIN_NAMESPACE_DOT_INDEX and text[dot + 1 :] in self._namespaces else ""

    def storage_key(self, key: str) -> str:
        return _storage_key("id", key)

    async def lookup(self, view: ReadView, text: str, *, is_counted: bool = False) -> TokenEntry | None:
        """Look up a client token. Return None if it does not exist, or is expired, used up or being revoked.

        Raises StoredByNewer if it has a restriction that only later versions understand. ``is_counted`` accepts a
        used-up token, for a request whose use has been counted.
        """
        if text.startswith(BATCH_PREFIX):
            entry = await self._lookup_batch(view, text)
        elif (raw := await view.get(_storage_key("id", key := self.hash(text)))) is None:
            entry = await self._lookup_batch(view, text) if text.startswith(adopted.BATCH_PREFIX) else None
        else:
            entry = self._decoded(key, raw)
            entry = self._if_valid(entry._replace(num_uses=0) if is_counted else entry)
            if entry is not None and entry.extensions:
                check_known(entry.extensions)
            if entry is not None and (entry.entity_id or entry.extensions or self.is_revoking):  # saves a call
                entry = await self.unless_revoked(view, entry)
        if entry is not None and entry.parent and self._clock.is_in_doubt:
            return None if await self._has_expired_ancestor(view, entry) else entry
        return entry

    async def _has_expired_ancestor(self, view: ReadView, entry: TokenEntry) -> bool:
        """While the time is in doubt, an expired token is kept, and so are its descendants."""
        yielder = CooperativeYield()
        while entry.parent and (parent := await self.by_key(view, entry.parent)) is not None:
            if self._has_expired(parent):
                return True
            entry = parent
            await yielder.maybe_yield()
        return False

    async def unless_revoked(self, view: ReadView, entry: TokenEntry | None, hash_: str = "") -> TokenEntry | None:
        """Return ``entry``, or None if it is revoked but not deleted yet. A batch token needs its ``hash_``."""
        if self.is_revoking:
            entry = await self.trees.unless_revoked(view, entry)
        if entry is None:
            return None
        # These are all the entities of the token's ancestors. The ancestors are read only while one is being revoked.
        revoking: dict[str, Generation] = {}
        for entity_id, namespace in ((entry.entity_id, entry.namespace), *entry.creators):
            generation = await self.generations.get(view, namespace, entity_id) if entity_id else FIRST
            if generation is not FIRST and (generation.is_pending or entry.type == "batch"):
                revoking[entity_id] = generation
        if not revoking:
            return entry
        current: TokenEntry | None = entry
        yielder = CooperativeYield()
        while current is not None:
            if await self.is_revoked_session(view, current, revoking.get(current.entity_id, FIRST), hash_):
                return None
            current = await self.by_key(view, current.parent) if current.parent else None
            await yielder.maybe_yield()
        return entry

    async def is_revoked_session(
        self, view: ReadView, token: TokenEntry, generation: Generation, batch_hash: str = ""
    ) -> bool:
        if not generation.covers(token, token.key or batch_hash):
            return False
        parent = await self.for_revocation(view, token.parent) if token.parent else None
        return parent is None or parent.entity_id != token.entity_id

    async def by_key(self, view: ReadView, key: str) -> TokenEntry | None:
        """Return the token with this hash, even if it has expired, or None."""
        raw = await view.get(_storage_key("id", key))
        return None if raw is None else self._decoded(key, raw)

    async def for_revocation(self, view: ReadView, key: str) -> TokenEntry | None:
        """Return the token like ``by_key``, or a placeholder without policies if its entry is damaged.

        Damage must not prevent a revocation, least of all that of the token's parent. The index entries of a damaged
        token cannot be found, but they are ignored once the token is gone.
        """
        try:
            return await self.by_key(view, key)
        except DamagedEntry:
            return TokenEntry(path=ROOT_PATH, namespace=key.partition(".")[2], num_uses=-1, key=key)  # without a lease

    async def by_accessor(self, view: ReadView, accessor: str, *, to_revoke: bool = False) -> TokenEntry | None:
        """Return the valid token with this accessor, or None.

        ``to_revoke`` includes a token that would be valid again if a time that is in doubt turned out to be wrong,
        a damaged one, and a used-up one, which is still stored if its last request took the snapshot or the server
        crashed.
        """
        _, dot, namespace = accessor.partition(".")
        if dot and namespace not in self._namespaces:
            return None
        if is_migrated_accessor(accessor):
            key = (await view.get(_storage_key("accessor", accessor)) or b"").decode()
        else:
            key = self._accessors.to_key(accessor)
        if not key:
            return None
        if not to_revoke:
            return await self.unless_revoked(view, self._if_valid(await self.by_key(view, key)))
        entry = self._if_valid(await self.for_revocation(view, key), to_revoke)
        return entry if await self.may_be_valid(view, entry) else None

    async def may_be_valid(self, view: ReadView, entry: TokenEntry | None) -> bool:
        """Return False only if a token is known to be revoked. A repair could revive one that damage denies now."""
        try:
            return await self.unless_revoked(view, entry) is not None
        except DamagedEntry:
            return True

    def _if_valid(self, entry: TokenEntry | None, to_revoke: bool = False) -> TokenEntry | None:
        """Return ``entry``, or None if it is expired or used up."""
        if entry is None or (entry.num_uses < 0 and not to_revoke):
            return None
        has_expired = 0 < entry.expire_time <= self._clock.earliest() if to_revoke else self._has_expired(entry)
        return None if has_expired else entry

    def _has_expired(self, entry: TokenEntry) -> bool:
        if not entry.expire_time:
            return False
        if entry.expire_time <= self._clock.time():
            return True
        if self._clock.set_back_from and self._predates_setback(entry) and entry.expire_time <= self._clock.latest():
            return True
        # A batch token cannot be revoked, so one from a clock that was ahead must not last until its wrong date.
        return entry.type == "batch" and is_from_future(entry.creation_time, self._clock.latest())

    def _predates_setback(self, entry: TokenEntry) -> bool:
        """Return whether a token was last issued or renewed before the setback that is in doubt."""
        # Nodes notice a setback at different times. A lease parent serves tokens from both sides of it.
        is_marked = abs(entry.extensions.get(IN_DOUBT, 0) - self._clock.set_back_from) < JUMP_SECONDS
        return not is_marked and not is_lease_parent(entry.key)

    def _marked_if_in_doubt(self, entry: TokenEntry) -> TokenEntry:
        """Mark a token that is issued or renewed after a setback, because its times do not tell it from an old one."""
        setback = int(self._clock.set_back_from)
        return entry._replace(extensions={**entry.extensions, IN_DOUBT: setback}) if setback else entry

    async def accessors(self, view: ReadView, namespace: Namespace) -> list[str]:
        folder, migrated = _storage_prefix(namespace.prefix, "accessor"), dict[str, str]()
        for accessor in await view.list(folder):
            migrated[(await view.get(folder + accessor) or b"").decode()] = accessor
        return [
            migrated.get(key) or self._accessors.from_key(key)
            for key in await view.list(_storage_prefix(namespace.prefix, "id"), lease_parents.LAST_KEY)
        ]

    async def create(self, view: View, entry: TokenEntry, text: str = "") -> tuple[TokenEntry, str]:
        """Store and index a new token, and return its entry and value: ``text``, or a random one if that is empty.

        It expires after its ``creation_ttl``. A batch token is only encoded, without the fields for renewal. Raises
        InvalidRequest if ``text`` is already in use.
        """
        suffix = f".{entry.namespace}" if entry.namespace else ""
        entry = self._marked_if_in_doubt(entry)
        if entry.creation_ttl:
            entry = entry._replace(expire_time=entry.creation_time + entry.creation_ttl)
        if entry.entity_id:
            generation = (await self.generations.get(view, entry.namespace, entry.entity_id)).number
            if generation or entry.type == "batch":
                entry = entry._replace(extensions={**entry.extensions, GENERATION: generation})
        if entry.type == "batch":
            if entry.entity_id and (entry.role or not entry.parent):  # others are revoked with a session of the entity
                await self.generations.record_batch_token(view, entry, can_write=not self._barrier.health.has("writes"))
            if MOUNT in entry.extensions:
                entry = await mount_generations.with_current_generation(view, entry)
            entry = entry._replace(explicit_max_ttl=0, period=0, renewable=False, internal=NOTHING)
            sealed = self._barrier.encrypt(await _batch_associated_data(view), entry.dump())
            # A batch token needs no commit, so a request from before a lockdown could get one of the new generation.
            if self._closed is not None:
                raise self._closed
            return entry, BATCH_PREFIX + encode_urlsafe(sealed) + suffix
        began = perf_counter()
        random = not text
        text = text or SERVICE_PREFIX + random_id() + suffix
        key = self.hash(text)
        prefix = token_namespace_prefix(key)
        storage_key = _storage_prefix(prefix, "id") + key
        if not random and await view.get(storage_key) is not None:
            raise InvalidRequest("cannot create a token with a duplicate ID")
        entry = TokenEntry(self._accessors.from_key(key), *entry[1:-1], key)
        if self.disabled:
            entry = self.disabled.with_cutoffs(entry)
        self._add(view, entry, prefix)
        self._creations.observe(perf_counter() - began)
        if "root" in entry.policies:
            self._root_creations.add()
        return entry, text

    async def lease_owner(self, view: View, token: TokenEntry) -> str:
        """Return the key of the stored token with which the leases of ``token`` are revoked, or "" if there is none.

        For a batch token from a login, this creates its own lease parent if necessary.
        """
        if not needs_lease_parent(token):
            return token.key or token.parent
        generation = await self.generations.get(view, token.namespace, token.entity_id) if token.entity_id else FIRST
        lease_parent = lease_parents.own_lease_parent(token, generation.number)
        if await self.for_revocation(view, lease_parent.key) is None:
            self._add(view, lease_parent, token_namespace_prefix(lease_parent.key))
        return lease_parent.key

    def adopt(self, view: View, entry: TokenEntry) -> None:
        """Store a migrated token under its ``key``, keeping its accessor and lease ID."""
        if is_migrated_accessor(entry.accessor):
            view.put(_storage_key("accessor", entry.accessor), entry.key.encode(), new=True)
        else:
            entry = entry._replace(accessor=self._accessors.from_key(entry.key))
        self._add(view, entry, token_namespace_prefix(entry.key), entry.key.encode() if entry.lease else b"")

    def _add(self, view: View, entry: TokenEntry, prefix: str, lease: bytes = b"") -> None:
        """Store a new token. ``lease`` is the record of its lease."""
        view.put(_storage_prefix(prefix, "id") + entry.key, entry.dump(), new=True)
        self.by_entity.add(view, entry)
        if entry.parent:
            view.put(self.children(entry.parent) + entry.key, b"", new=True)
        if entry.expire_time:
            self._expiry_index.add(view, prefix, entry.expire_time, EXPIRY_KIND, entry.key)
        if id_ := lease_id(entry):
            self._leases[prefix].add(view, id_, lease, entry.login_role)

    def put(self, view: View, entry: TokenEntry) -> None:
        view.put(_storage_key("id", entry.key), entry.dump())

    def extend(self, view: View, entry: TokenEntry, ttl: int, now: float) -> TokenEntry:
        """Set a new expiration time, ``ttl`` seconds from ``now``."""
        prefix = token_namespace_prefix(entry.key)
        self._expiry_index.remove(view, prefix, entry.expire_time, EXPIRY_KIND, entry.key)
        renewed = self._marked_if_in_doubt(entry._replace(expire_time=now + ttl, last_renewal=now))
        self._expiry_index.add(view, prefix, renewed.expire_time, EXPIRY_KIND, entry.key)
        self.put(view, renewed)
        return renewed

    async def use(self, view: View, key: str) -> TokenEntry | None:
        """Count one use of a token with limited uses. Returns None if none is left."""
        entry = self._if_valid(await self.by_key(view, key))
        if entry is None:
            return None
        if entry.num_uses > 0:
            remaining = entry.num_uses - 1
            entry = entry._replace(num_uses=remaining or -1)
            self.put(view, entry)
        return entry

    async def revoke_if_used_up(self, view: View, key: str) -> None:
        entry = await self.by_key(view, key)
        if entry is not None and entry.num_uses < 0:
            await self.trees.revoke(view, key, is_expiry=True)

    def children(self, key: str) -> str:
        """Return the storage prefix under which the children of a token are recorded."""
        return f"{_storage_key('parent', key)}/"

    async def remove(self, view: View, entry: TokenEntry) -> None:
        """Delete one token's entry and index entries, but not its children, cubbyhole or leases."""
        view.delete(_storage_key("id", entry.key))
        self.by_entity.remove(view, entry)
        if is_migrated_accessor(entry.accessor):
            view.delete(_storage_key("accessor", entry.accessor))
        if entry.parent:
            view.delete(self.children(entry.parent) + entry.key)
        if entry.expire_time:
            self._expiry_index.remove(
                view, token_namespace_prefix(entry.key), entry.expire_time, EXPIRY_KIND, entry.key
            )
        await self._remove_lease(view, entry)

    async def _remove_lease(self, view: View, entry: TokenEntry) -> bool:
        """Delete a token's lease from the index. Return False if it has none, or if that is already deleted."""
        if not await self._has_lease(view, entry):
            return False
        self._leases[token_namespace_prefix(entry.key)].remove(view, lease_id(entry), entry.login_role)
        return True

    async def _has_lease(self, view: ReadView, entry: TokenEntry) -> bool:
        id_ = lease_id(entry)
        return bool(id_) and await is_stored(view, self._leases[token_namespace_prefix(entry.key)].key(id_))

    def _is_due(self, entry: TokenEntry) -> bool:
        when, clock = entry.expire_time, self._clock
        return bool(when) and (clock.is_due(when) or (when <= clock.set_back_from and self._predates_setback(entry)))

    async def prepare_to_expire(self, view: View, key: str) -> None:
        """Delete the storage keys of an expired token that sort by time: its lease and its entry in the expiry index.

        A token without a lease would escape revocation by prefix, so it must not survive, even if the server restarts
        with an earlier clock. It therefore gets a new index entry that is always due, and ``expire`` revokes it
        unconditionally. The new entries are dated 1970 and keep their order, so that they are written sequentially.
        """
        entry = await self.by_key(view, key)
        if entry is not None and self._is_due(entry) and await self._remove_lease(view, entry):
            prefix = token_namespace_prefix(key)
            self._expiry_index.remove(view, prefix, entry.expire_time, EXPIRY_KIND, key)
            self._expiry_index.add(view, prefix, entry.expire_time / BACKDATING_DIVISOR, EXPIRY_KIND, key)

    async def expire(self, view: View, key: str) -> None:
        """Revoke an expired token. Does nothing if it was renewed in the meantime."""
        try:
            entry = await self.by_key(view, key)
            if entry is None:
                return
            # A damaged token that was orphaned is stored as a used-up placeholder, which has no expiration time.
            is_used_up = entry.num_uses < 0
            if is_used_up and key in self.last_uses and not self._is_due(entry):
                self.last_uses.schedule(view, key)
                return
            expired = (
                is_used_up or self._is_due(entry) or bool(lease_id(entry) and not await self._has_lease(view, entry))
            )
        except DamagedEntry:
            expired = True  # a renewal would have moved its entry in the expiry index
        if expired:
            await self.trees.revoke(view, key, is_expiry=True, limit=_MAX_DESCENDANTS_ON_EXPIRY)

    async def tidy(self, store: Store, namespace: Namespace) -> tuple[int, int]:
        """Delete a namespace's child pointers and cubbyholes of deleted tokens, and return the number of each.

        Each pointer is deleted in its own transaction.
        """
        await delete_prefix(store, namespace.prefix + lease_parents.SHARED_FOLDER)
        removed = cubbyhole_count = 0
        parents = _storage_prefix(namespace.prefix, "parent")
        for folder in await store.list(parents):
            for child in await store.list(parents + folder):
                removed += await self._delete_stale_pointer(store, parents + folder + child, child)
        for name in await store.list(cubbyholes_prefix(namespace)):
            if await self.by_key(store, name.rstrip("/")) is None:
                await delete_prefix(store, cubbyholes_prefix(namespace) + name)
                cubbyhole_count += 1
            await asyncio.sleep(0)
        return removed, cubbyhole_count

    async def _delete_stale_pointer(self, store: Store, pointer: str, key: str) -> bool:

        async def delete_pointer(txn: Transaction) -> bool:
            if await self.by_key(txn, key) is not None:
                return False
            txn.delete(pointer)
            return True

        await asyncio.sleep(0)  # give other requests a turn
        return await self.by_key(store, key) is None and await store.run(delete_pointer)

    async def _lookup_batch(self, view: ReadView, text: str) -> TokenEntry | None:
        """Decrypt a native or migrated batch token. Return None if it or its parent is not valid."""
        body, _, namespace = text.partition(".")[2].partition(".")
        if namespace and namespace not in self._namespaces:
            return None
        entry: TokenEntry | None
        associated_data = await _batch_associated_data(view)
        try:
            sealed = adopted.decode_base64url(body)
            entry = TokenEntry.load("", self._barrier.decrypt(associated_data, sealed))
        except ValueError:
            return None
        except CaveauError:
            entry = await adopted.decrypt_batch_token(
                view, token_namespace_prefix(text.partition(".")[2]), namespace, sealed, self.hash
            )
        if entry is None or entry.namespace != namespace:
            return None
        check_known(entry.extensions)
        if MOUNT in entry.extensions and await mount_generations.is_revoked(view, entry):
            return None
        has_parent = not entry.parent or self._if_valid(await self.by_key(view, entry.parent)) is not None
        hash_ = self.hash(text) if entry.entity_id else ""
        if is_lease_parent(entry.parent):  # release 0.4.0 has issued the token
            entry = entry._replace(parent="")
            # A revocation deletes the shared lease parent even if it spares the batch token that requested it.
            has_parent = has_parent or (await self.generations.get(view, namespace, entry.entity_id)).spares(hash_)
        return self._if_valid(await self.unless_revoked(view, entry, hash_)) if has_parent else None


async def _batch_associated_data(view: ReadView) -> str:
    return _BATCH_KEY + (await view.get(BATCH_GENERATION_KEY) or b"").decode()


@lru_cache(256)
def _storage_key(kind: str, key: str) -> str:
    """Return the storage key of a token's entry of this kind."""
    return _storage_prefix(token_namespace_prefix(key), kind) + key


def _storage_prefix(prefix: str, kind: str) -> str:
    return f"{prefix}sys/token/{kind}/"
