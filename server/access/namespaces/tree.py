"""The tree of namespaces, which is always in memory."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from ....common.errors import InvalidRequest, NotFound, PermissionDenied, Unavailable
from ....framework import View
from ....storage.transactions.transaction import on_commit, unsettled_names
from ...mounts.layout import NAMESPACES, ROOT, Namespace, path_conflict_key, stored_namespaces
from ..tokens.entry import TokenEntry

_NAMESPACES_API_PREFIX = "sys/namespaces/"
_UNLOCK_API_PREFIX = "sys/namespaces/api-lock/unlock/"


class NamespaceTree:
    """``live`` has the namespaces that are not being deleted, by id, without the root."""

    def __init__(self) -> None:
        self._live: dict[str, Namespace] = {}
        self.live: Final[Mapping[str, Namespace]] = self._live
        self._by_path: dict[str, Namespace] = {}
        self._lower_ids: set[str] = set()
        self.unused = True
        """Whether no namespace has ever been created. Unlike ``_by_path``, this includes those that were deleted."""
        self.incomplete = False
        """Whether namespaces are missing from ``live`` because their records are damaged."""

    def __bool__(self) -> bool:
        """Return whether there are namespaces other than the root."""
        return bool(self._by_path)

    def __iter__(self) -> Iterator[Namespace]:
        """Iterate over a copy of all namespaces except the root, including those that are being deleted."""
        return iter(list(self._by_path.values()))

    def by_path(self, path: str) -> Namespace | None:
        """Return the namespace with this path (ending in ``/``, empty for the root), even if it is being deleted."""
        return self._by_path.get(path) if path else ROOT

    def ancestors(self, namespace: Namespace) -> list[Namespace]:
        """Return the namespace and its ancestors, ending with the root, even if a repair has renamed one in between."""
        chain, path = [namespace], namespace.path
        while path:
            path = path[: path.rfind("/", 0, -1) + 1]
            if (ancestor := self.by_path(path)) is not None:
                chain.append(ancestor)
        return chain

    def children(self, namespace: Namespace, *, deep: bool = False) -> list[Namespace]:
        """Return the direct children of a namespace, or with ``deep`` all descendants, sorted by path."""
        others = [self._by_path[path] for path in sorted(self._by_path) if path != namespace.path]
        return [other for other in others if (namespace.contains(other) if deep else other.parent == namespace.path)]

    async def find_conflict(self, view: View, namespace: Namespace, point: str) -> Namespace | None:
        """Return the child namespace that would shadow a mount at ``point`` in ``namespace``, if any.

        The caller's transaction then conflicts with any other that takes this path.
        """
        await view.get(path_conflict_key(namespace, point))
        path = f"{namespace.path}{point.partition('/')[0]}/"
        return (await self.pending(view)).get(path) or self._by_path.get(path)

    async def pending(self, view: View) -> dict[str, Namespace]:
        """Return the namespaces, by path, from commits that are visible to the transaction but not yet durable.

        Read the tree only afterwards, since they can move there meanwhile. Raises DamagedEntry if it is incomplete,
        because the paths of the missing namespaces are unknown.
        """
        ids = await (view.list(NAMESPACES) if self.incomplete else unsettled_names(view, NAMESPACES))
        namespaces = await stored_namespaces(view, [id_ for id_ in ids if not self.has_id(id_)])
        return {namespace.path: namespace for namespace in namespaces}

    def has_id(self, id_: str) -> bool:
        """Return whether a namespace has this ID in any letter case, even if it is being deleted."""
        return id_.lower() in self._lower_ids

    def of_token(self, token: TokenEntry) -> Namespace:
        """Return the namespace of a token. Raises PermissionDenied if it no longer exists."""
        namespace = self.live.get(token.namespace) if token.namespace else ROOT
        if namespace is None:
            raise PermissionDenied
        return namespace

    def of_request(self, header: str, path: str) -> tuple[Namespace, str]:
        """Return the namespace of a request, and the path within it. Raises NotFound.

        Until a namespace has been created, the header is ignored, as in Vault Community Edition: a leftover
        VAULT_NAMESPACE would otherwise break every client. Only requests to ``sys/namespaces`` are still rejected.
        """
        ignored = self.unused and not f"{path}/".startswith(_NAMESPACES_API_PREFIX)
        return self.find("" if ignored else header, path)

    def find(self, header: str, path: str) -> tuple[Namespace, str]:
        """Resolve a namespace header and a path to the innermost namespace and the path within it. Raises NotFound."""
        namespace = self.by_path(header)
        if namespace is None or namespace.tainted:
            raise NotFound("namespace not found")
        while True:
            head, slash, rest = path.partition("/")
            child = self._by_path.get(f"{namespace.path}{head}/") if slash else None
            if child is None or child.tainted:
                return namespace, path
            namespace, path = child, rest

    def check_lock(self, namespace: Namespace, path: str = "") -> None:
        """Raise Unavailable if an API lock on the namespace or an ancestor applies to ``path``."""
        locked = self.locked_ancestor(namespace)
        if locked is not None and not f"{path}/".startswith(_UNLOCK_API_PREFIX):
            raise Unavailable(
                f'API access to this namespace has been locked by an administrator - "{locked.path}" must be '
                "unlocked to gain access."
            )

    def locked_ancestor(self, namespace: Namespace) -> Namespace | None:
        """Return the outermost locked namespace among ``namespace`` and its ancestors, if any."""
        return next((ancestor for ancestor in reversed(self.ancestors(namespace)) if ancestor.unlock_key), None)


class MutableNamespaceTree(NamespaceTree):
    """The tree as the kernel has it."""

    def register(self, namespace: Namespace) -> None:
        """Add or update a namespace in the in-memory indexes."""
        if (previous := self._by_path.get(namespace.path, namespace)).id != namespace.id:
            self.unregister(previous)  # a standby can learn of its deletion and of its successor together
        self._by_path[namespace.path] = namespace
        self._lower_ids.add(namespace.id.lower())
        if namespace.tainted:
            self._live.pop(namespace.id, None)
        else:
            self._live[namespace.id] = namespace

    def unregister(self, namespace: Namespace) -> None:
        self._live.pop(namespace.id, None)
        self._lower_ids.discard(namespace.id.lower())
        del self._by_path[namespace.path]

    async def stored(self, view: View, namespace: Namespace) -> Namespace:
        """Read a namespace in the caller's transaction, to change it. Raises InvalidRequest if it is being deleted."""
        raw = await view.get(namespace.key)
        now = None if raw is None else Namespace.load(raw)
        if now is None or now.tainted:
            raise InvalidRequest(f'namespace "{namespace.path}" is being deleted')
        return now

    async def update(self, view: View, namespace: Namespace, **changes: Any) -> Namespace:
        """Store a namespace with some fields changed. Raises InvalidRequest if it is being deleted."""
        changed = replace(await self.stored(view, namespace), **changes)
        view.put(changed.key, changed.dump())
        on_commit(view, lambda: self.register(changed))
        return changed
