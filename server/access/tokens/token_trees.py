"""Revokes tokens with all their descendants, in transactions of bounded size, and those of disabled auth mounts.

The first transaction deletes the revoked token, and as many of its descendants as fit. If there are more, the deleted
tokens that still have children form the *frontier*. It is stored in ``sys/token/ending/`` of the root namespace, with
one key per token, so that the work resumes after a crash. It is also kept in memory: descendants of the frontier are
rejected as if they were already deleted.
"""

import asyncio
import copy
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import field
from time import perf_counter
from typing import Protocol

from ....common.errors import Sealed
from ....common.records import record_class
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.metrics import Timing
from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.store import MAX_ATTEMPTS, Store, Transaction
from ....storage.transactions.transaction import on_commit
from ...mounts.layout import ROOT, Namespace
from ..expiry.lease_index import escape, unescape
from ..held import note_background_revocation
from .entry import CUTOFFS, ROOT_PATH, TokenEntry

FRONTIER_PREFIX = f"{ROOT.prefix}sys/token/ending/"
DISABLED_MOUNTS_PREFIX = f"{ROOT.prefix}sys/token/disabled/"
"""``<namespace id>.<mount point>`` here has the mount's *cutoff*: the time of the revocation in milliseconds since the
epoch."""
_MAX_DESCENDANTS_PER_TXN = 64  # maximum number of descendants that are deleted in one transaction
# stored values for a frontier token whose children become orphans, or whose tree has expired; otherwise it is empty
_ORPHAN_MARKER = b"spare"
_EXPIRY_MARKER = b"expired"
_RETRY_SECONDS = 5.0


@record_class(slots=True, eq=False)
class _Tree:
    """An unfinished revocation. ``remaining`` is its part of the frontier. With ``orphan_children``, children are
    kept. ``is_expiry`` means that the root has expired or is used up, and was not revoked on request.
    """

    root: str
    orphan_children: bool
    is_expiry: bool = False
    remaining: set[str] = field(default_factory=set)
    done: asyncio.Event = field(default_factory=asyncio.Event)

    @classmethod
    def load(cls, root: str, marker: bytes | None) -> _Tree:
        return cls(root, marker == _ORPHAN_MARKER, marker == _EXPIRY_MARKER)

    @property
    def marker(self) -> bytes:
        if self.orphan_children:
            return _ORPHAN_MARKER
        return _EXPIRY_MARKER if self.is_expiry else b""


class StoredTokens(Protocol):
    """The part of ``TokenStore`` that revocation uses."""

    disabled: DisabledMounts
    revocations: Timing
    on_revoke: list[Callable[[View, Sequence[TokenEntry], bool], Awaitable[None]]]

    async def by_key(self, view: ReadView, key: str) -> TokenEntry | None: ...
    async def for_revocation(self, view: ReadView, key: str) -> TokenEntry | None: ...
    def children(self, key: str) -> str: ...
    def put(self, view: View, entry: TokenEntry) -> None: ...
    async def remove(self, view: View, entry: TokenEntry) -> None: ...


class TokenTrees:
    """Revokes token trees in all namespaces. ``frontier`` is keyed by token key, with the newest last."""

    def __init__(self, tokens: StoredTokens) -> None:
        self._tokens = tokens
        self.frontier: dict[str, _Tree] = {}
        self._trees: dict[str, _Tree] = {}
        self._wakeup = asyncio.Event()

    async def open(self, store: Store) -> None:
        """Resume the revocations that were interrupted by a seal or a crash."""
        for key in await store.list(FRONTIER_PREFIX):
            self._advance_frontier(_Tree.load(key, await get_intact(store, FRONTIER_PREFIX + key)), key, [key])
        await self._tokens.disabled.load(store)

    async def sync_from_store(self, store: Store) -> None:
        """Load the frontier that another node is working on."""
        stored = [(key, await store.get(FRONTIER_PREFIX + key)) for key in await store.list(FRONTIER_PREFIX)]
        self.frontier = {key: _Tree.load(key, raw) for key, raw in stored if raw is not None}
        await self._tokens.disabled.load(store)

    def close(self) -> None:
        """Wake up all callers of ``wait_until_revoked``, because no more work will be done."""
        for tree in self._trees.values():
            tree.done.set()

    async def revoke(
        self,
        view: View,
        key: str,
        *,
        orphan_children: bool = False,
        is_expiry: bool = False,
        limit: int = _MAX_DESCENDANTS_PER_TXN,
    ) -> bool:
        """Delete a token and everything that depends on it. Return False if it does not exist.

        Its descendants are revoked too, unless ``orphan_children`` is set. Up to ``limit`` of them are processed in
        this transaction, and the rest in the background after the commit.
        """
        began = perf_counter()
        first = await self._tokens.for_revocation(view, key)
        if first is None:
            return False
        await self._revoke_batch(view, _Tree(key, orphan_children, is_expiry), key, first, limit)
        self._tokens.revocations.observe(perf_counter() - began)
        return True

    async def wait_until_revoked(self, key: str) -> None:
        """Wait until all descendants of a revoked token are processed. Raises Sealed if the server is sealed before."""
        tree = self._trees.get(key)
        if tree is not None:
            await tree.done.wait()
            if tree.remaining:
                raise Sealed

    async def unless_revoked(self, view: ReadView, entry: TokenEntry | None) -> TokenEntry | None:
        """Return ``entry``, or None if it or an ancestor is being revoked, including through a disabled mount.

        This check is only needed while ``TokenStore.is_revoking``.
        """
        return await self._unless_revoked(view, entry, self._tokens.disabled)

    async def is_valid_at_commit(self, txn: View, entry: TokenEntry) -> bool:
        """Like ``unless_revoked``, but also make ``txn`` conflict with a revocation by prefix that commits first."""
        disabled = copy.copy(self._tokens.disabled)
        await disabled.load(txn)
        return not disabled or await self._unless_revoked(txn, entry, disabled) is not None

    async def _unless_revoked(
        self, view: ReadView, entry: TokenEntry | None, disabled: DisabledMounts
    ) -> TokenEntry | None:
        yielder, current = CooperativeYield(), entry
        while current is not None:
            if disabled.covers(current):
                return None
            if not current.parent:
                break
            tree = self.frontier.get(current.parent)
            if tree is not None and not tree.orphan_children:
                return None
            current = await self._tokens.by_key(view, current.parent)
            await yielder.maybe_yield()
        return entry

    async def work(self, store: Store) -> None:
        """Process the frontier in the background, newest token first, so that its size is bounded by the tree depth."""
        job = store.problems.job("cleanup", "revoked tokens")
        while True:
            if not self.frontier:
                job.clear()
                self._wakeup.clear()
                await self._wakeup.wait()
            key, tree = next(reversed(self.frontier.items()))
            try:
                await store.run(self._revoke_batch, MAX_ATTEMPTS, tree, key)
            except Sealed:
                return
            except Exception as error:
                job.fail("revoking the descendants of a token failed; trying again", error, severe=True)
                self.frontier = {key: self.frontier.pop(key), **self.frontier}
                await asyncio.sleep(_RETRY_SECONDS)

    async def _revoke_batch(
        self, view: View, tree: _Tree, key: str, first: TokenEntry | None = None, limit: int = _MAX_DESCENDANTS_PER_TXN
    ) -> None:
        """Delete the ``first`` token, process up to ``limit`` descendants of ``key``, and update the frontier."""
        tokens, yielder, to_delete = self._tokens, CooperativeYield(), [] if first is None else [first]
        to_orphan: list[TokenEntry] = []
        pointers, remaining, parents = list[str](), list[str](), [key]
        # Read everything before writing, since listing in a transaction takes longer the more it has written.
        while parents:
            parent = parents.pop()
            folder = tokens.children(parent)
            capacity = limit - len(pointers)
            names = await view.list(folder, limit=capacity + 1)
            if len(names) > capacity:
                remaining.append(parent)
            for name in names[:capacity]:
                pointers.append(folder + name)
                child = await tokens.for_revocation(view, name)
                if child is not None and tree.orphan_children:
                    to_orphan.append(child)  # the placeholder of a damaged token is used up, and so stays invalid
                elif child is not None:
                    to_delete.append(child)
                    parents.append(name)
                await yielder.maybe_yield()
            await yielder.maybe_yield()
        for cleanup in tokens.on_revoke:
            await cleanup(view, to_delete, tree.is_expiry)
        for pointer in pointers:
            view.delete(pointer)
        for entry in to_orphan:
            tokens.put(view, entry._replace(parent=""))
        for entry in to_delete:
            await tokens.remove(view, entry)
        if key in self.frontier and key not in remaining:
            view.delete(FRONTIER_PREFIX + key)
        for pending_key in remaining:
            if pending_key not in self.frontier:
                view.put(FRONTIER_PREFIX + pending_key, tree.marker)
        if remaining and not tree.orphan_children and not tree.is_expiry:
            on_commit(view, note_background_revocation)
        if remaining or tree.remaining:
            on_commit(view, lambda: self._advance_frontier(tree, key, remaining))

    def _advance_frontier(self, tree: _Tree, done: str, remaining: Sequence[str]) -> None:
        """Replace ``done`` with ``remaining`` in the frontier, and signal completion if the tree has no keys left."""
        self.frontier.pop(done, None)
        tree.remaining.discard(done)
        tree.remaining.update(remaining)
        self.frontier.update((key, tree) for key in remaining)
        if tree.remaining:
            self._trees[tree.root] = tree
            self._wakeup.set()
        else:
            del self._trees[tree.root]
            tree.done.set()


class DisabledMounts:
    """The disabled auth mounts and revoked prefixes, in all namespaces, whose tokens have not been deleted yet.

    Those tokens are rejected immediately, and deleted in the background if there are many. A token that is issued
    meanwhile records the cutoff. Its creation time would not show that it is the later one if the clock has been set.
    """

    def __init__(self) -> None:
        self._cutoffs_ms: dict[str, dict[str, int]] = {}  # milliseconds, by id of the namespace and by mount point

    def __bool__(self) -> bool:
        return bool(self._cutoffs_ms)

    async def load(self, view: ReadView) -> None:
        """Replace the in-memory cutoff times of disabled mounts with those in storage."""
        cutoffs: dict[str, dict[str, int]] = {}
        for name in await view.list(DISABLED_MOUNTS_PREFIX):
            if (raw := await view.get(DISABLED_MOUNTS_PREFIX + name)) is not None:
                namespace, _, point = name.partition(".")
                cutoffs.setdefault(namespace, {})[unescape(point)] = int(raw)
        self._cutoffs_ms = cutoffs

    def add(self, view: View, namespace: Namespace, point: str, now: float) -> float:
        """Invalidate all tokens that the mount at ``point`` has issued, and return the cutoff time in seconds.

        A new mount at the same point can issue tokens immediately.
        """
        until = max(int(now * 1000), self._cutoffs_ms.get(namespace.id, {}).get(point, 0) + 1)
        view.put(self._key(namespace, point), b"%d" % until)
        on_commit(view, lambda: self._cutoffs_ms.setdefault(namespace.id, {}).update({point: until}))
        return (until + 0.5) / 1000

    async def remove(self, txn: Transaction, namespace: Namespace, point: str, cutoff_ms: int) -> None:
        """Drop the record of a disabled mount once its tokens are deleted."""
        key = self._key(namespace, point)
        if await txn.get(key) == b"%d" % cutoff_ms:  # otherwise another mount was disabled there
            txn.delete(key)
            txn.on_commit(lambda: self._drop(namespace.id, point))

    def drop_namespace(self, view: View, namespace: Namespace) -> None:
        """Drop the records of a namespace that is being deleted with all its tokens."""
        for point in self._cutoffs_ms.pop(namespace.id, {}):
            view.delete(self._key(namespace, point))

    def covers(self, token: TokenEntry) -> bool:
        """Return whether a disabled mount issued the token. For batch tokens, see ``mount_generations``."""
        return token.type != "batch" and not self._cutoffs_for(token).issubset(token.extensions.get(CUTOFFS, ()))

    def is_pending(self, namespace: Namespace, point: str) -> bool:
        return point in self._cutoffs_ms.get(namespace.id, {})

    def with_cutoffs(self, token: TokenEntry) -> TokenEntry:
        """Record in a new token that it is later than the pending cutoffs for its path."""
        cutoffs = sorted(self._cutoffs_for(token))
        return token._replace(extensions={**token.extensions, CUTOFFS: cutoffs}) if cutoffs else token

    def _cutoffs_for(self, token: TokenEntry) -> set[int]:
        points = self._cutoffs_ms.get(token.namespace or ROOT.id, {})
        # A revoked prefix is recorded like a mount. It matches the folder of the token's lease, if there is a lease.
        folder = "" if token.path == ROOT_PATH else f"{token.path}/"
        return {until for point, until in points.items() if folder.startswith(point)}

    @staticmethod
    def _key(namespace: Namespace, point: str) -> str:
        return f"{DISABLED_MOUNTS_PREFIX}{namespace.id}.{escape(point)}"

    def _drop(self, namespace: str, point: str) -> None:
        """Remove the disabled mount at ``point`` from the in-memory list. ``namespace`` is a namespace ID."""
        points = self._cutoffs_ms.get(namespace, {})
        points.pop(point, None)
        if not points:
            self._cutoffs_ms.pop(namespace, None)
