"""Determines which logins require MFA. Most servers have no enforcements, and never import the rest of login MFA."""

import asyncio

from ....common.errors import DamagedEntry, InvalidRequest
from ....framework.storage import ReadView
from ....framework.toolkit.intact_reads import IntactView
from ....storage.transactions.prefix_deletion import delete_prefix
from ....storage.transactions.store import Store
from ...access.namespaces.tree import NamespaceTree
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount, MountEntry
from ..store.mfa_records import Enforcement, Method, MfaStore
from ..store.records import Profile

_DAMAGED_ID = "damaged"  # the ID of the placeholder for an enforcement that cannot be read


class MfaEnforcer:
    """The login enforcements of all loaded namespaces, cached in ``enforcements``, which is empty on most servers."""

    def __init__(self, tree: NamespaceTree, store: Store) -> None:
        self._tree, self._store = tree, store
        self.enforcements: dict[tuple[str, str], tuple[Namespace, Enforcement]] = {}  # keyed by namespace ID and name
        self._loaded: set[str] = set()
        self._load_lock = asyncio.Lock()

    async def load(self, namespace: Namespace) -> None:
        """Load the enforcements of a namespace and its ancestors, unless they are already cached."""
        async with self._load_lock:
            for ancestor, store in self._ancestor_stores(namespace):
                if ancestor.id not in self._loaded:
                    view = IntactView(self._store)
                    async for _, enforcement in store.enforcements.items(view):
                        self.enforce(ancestor, enforcement)
                    for key in view.skipped:
                        self.enforce(ancestor, Enforcement(_DAMAGED_ID, key.removeprefix(store.enforcements.path)))
                    self._loaded.add(ancestor.id)

    def enforce(self, namespace: Namespace, enforcement: Enforcement) -> None:
        """Add an enforcement to the cache, or replace the one with the same name."""
        self.enforcements[namespace.id, enforcement.name] = namespace, enforcement

    def evict(self, namespace: Namespace) -> None:
        """Remove the enforcements of a deleted namespace from the cache."""
        self._loaded.discard(namespace.id)
        for key in [key for key in self.enforcements if key[0] == namespace.id]:
            del self.enforcements[key]

    def _ancestor_stores(self, namespace: Namespace) -> list[tuple[Namespace, MfaStore]]:
        """Return the namespace and its ancestors, innermost first, each with its MFA store."""
        return [(ancestor, MfaStore(ancestor.prefix)) for ancestor in self._tree.ancestors(namespace)]

    async def find_method(self, req: CoreRequest, id_: str) -> tuple[Namespace, Method] | None:
        """Find an MFA method in the request's namespace or its ancestors, and return it with its namespace."""
        for owner, store in self._ancestor_stores(req.namespace):
            if (method := await store.methods.get(root_view(req), id_)) is not None:
                return owner, method
        return None

    async def methods(self, req: CoreRequest) -> list[tuple[Namespace, Method]]:
        """Return the MFA methods of the request's namespace and its ancestors, each with its namespace."""
        stores = self._ancestor_stores(req.namespace)
        return [(owner, method) for owner, store in stores async for _, method in store.methods.items(root_view(req))]

    async def method_ids(self, req: CoreRequest) -> list[str]:
        """Return the IDs of the MFA methods of the request's namespace and its ancestors, including damaged ones."""
        stores = self._ancestor_stores(req.namespace)
        return [id_ for _, store in stores for id_ in await store.methods.names(root_view(req))]

    async def delete_method(self, req: CoreRequest, method: Method) -> None:
        """Delete a method, and its keys in all namespaces. Raises InvalidRequest if an enforcement uses it."""
        subtree = [req.namespace, *self._tree.children(req.namespace, deep=True)]
        stores = [MfaStore(namespace.prefix) for namespace in subtree if not namespace.tainted]
        for subtree_store in stores:
            async for _, enforcement in subtree_store.enforcements.items(root_view(req)):
                if method.id in enforcement.mfa_method_ids:
                    raise InvalidRequest(
                        f"methodID is still used by an enforcement configuration with ID: {enforcement.id}"
                    )
        MfaStore(req.namespace.prefix).methods.delete(root_view(req), method.id)

        async def delete_secrets() -> None:
            for subtree_store in stores:
                await delete_prefix(self._store, subtree_store.secrets(method.id).path)

        req.after_commit.append(delete_secrets)

    async def required_enforcements(
        self, view: ReadView, namespace: Namespace, mount: Mount, profile: Profile | None
    ) -> list[Enforcement]:
        """Return the enforcements that a login through ``mount`` must satisfy.

        An enforcement with ``with_key_only`` applies only if the user has a TOTP key for it.
        """
        matching = self.enforcements_for(namespace, mount.entry, profile)
        required = [rule for rule in matching if not rule.with_key_only]
        for optional in (rule for rule in matching if rule.with_key_only):
            # Vault's CLI only prompts for a passcode if there is a single constraint, so redundant ones are omitted.
            covering = [rule for rule in required if set(rule.mfa_method_ids) <= set(optional.mfa_method_ids)]
            # Self-service 2FA also accepts passkeys without listing them. For a user who has one, it therefore does
            # not cover an enforcement that insists on a code.
            if profile is not None and covering and not optional.accepts_passkeys:
                from ..store.passkey_records import PasskeyStore

                has_passkey = bool(await PasskeyStore(namespace.prefix).of(view, profile.id))
                covering = [rule for rule in covering if not (has_passkey and rule.accepts_passkeys)]
            if profile is not None and not covering:
                store = MfaStore(namespace.prefix)
                if any([await store.key(view, id_, profile.id) is not None for id_ in optional.mfa_method_ids]):
                    required.append(optional)
        return required

    async def is_mandatory(self, namespace: Namespace, entry: MountEntry | None, profile: Profile) -> bool:
        """Return whether a login through this mount needs MFA, whether or not the user has turned it on."""
        enforcer = self
        if namespace.id not in self._loaded:  # Only the active node can keep its cache current.
            await (enforcer := MfaEnforcer(self._tree, self._store)).load(namespace)
        return any(not rule.with_key_only for rule in enforcer.enforcements_for(namespace, entry, profile))

    def require_intact(self, namespace: Namespace) -> None:
        """Raise DamagedEntry if an enforcement is damaged, because it may target any login in its namespace."""
        for owner, enforcement in self.enforcements.values():
            if enforcement.id == _DAMAGED_ID and owner.contains(namespace):
                raise DamagedEntry(MfaStore(owner.prefix).enforcements.path + enforcement.name)

    def enforcements_for(
        self, namespace: Namespace, entry: MountEntry | None, profile: Profile | None
    ) -> list[Enforcement]:
        """Return the enforcements that target a login by auth mount, auth method type, entity or group. Without
        ``entry``, the mount could be any. Raises DamagedEntry.
        """
        self.require_intact(namespace)
        entities, groups = set[str](), set[str]()
        if profile is not None:
            entities = {profile.id, *profile.entity.merged}  # merging an entity must not exempt it from MFA
            groups = {group.id for group in (*profile.groups, *profile.suspended)}
        return [
            enforcement
            for owner, enforcement in self.enforcements.values()
            if owner.contains(namespace)
            and (
                _targets_mount(enforcement, entry)
                or not entities.isdisjoint(enforcement.identity_entity_ids)
                or not groups.isdisjoint(enforcement.identity_group_ids)
            )
        ]


def _targets_mount(rule: Enforcement, entry: MountEntry | None) -> bool:
    if entry is None:
        return bool(rule.auth_method_accessors or rule.auth_method_types)
    return entry.accessor in rule.auth_method_accessors or entry.type.removeprefix("ns_") in rule.auth_method_types
