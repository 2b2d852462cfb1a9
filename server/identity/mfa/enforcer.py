"""Determines which logins require MFA. Most servers have no enforcements, and never import the rest of login MFA."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from ....framework.errors import DamagedEntry
from ....framework.storage import ReadView
from ....framework.toolkit.intact_reads import IntactView
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount, MountEntry
from ..passkeys.records import PasskeyStore
from ..records import Profile
from .records import Enforcement, Method
from .store import MfaStore

_DAMAGED_ID = "damaged"  # the ID of the placeholder for an enforcement that cannot be read


class MfaEnforcer:
    """The login enforcements of all loaded namespaces, cached in ``enforcements``, which is empty on most servers.

    ``ancestors`` returns a namespace followed by its ancestors.
    """

    def __init__(self, ancestors: Callable[[Namespace], list[Namespace]], view: ReadView) -> None:
        self._ancestors, self._view = ancestors, view
        self.enforcements: dict[tuple[str, str], tuple[Namespace, Enforcement]] = {}  # keyed by namespace ID and name
        self._loaded: set[str] = set()
        self._load_lock = asyncio.Lock()

    async def load(self, namespace: Namespace) -> None:
        """Load the enforcements of a namespace and its ancestors, unless they are already cached."""
        async with self._load_lock:
            for ancestor, store in self.ancestor_stores(namespace):
                if ancestor.id not in self._loaded:
                    view = IntactView(self._view)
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

    def ancestor_stores(self, namespace: Namespace) -> list[tuple[Namespace, MfaStore]]:
        """Return the namespace and its ancestors, innermost first, each with its MFA store."""
        return [(ancestor, MfaStore(ancestor.prefix)) for ancestor in self._ancestors(namespace)]

    async def find_method(self, view: ReadView, namespace: Namespace, id_: str) -> tuple[Namespace, Method] | None:
        """Find an MFA method by ID in a namespace or its ancestors. Returns the owning namespace and the method, or
        None.
        """
        for owner, store in self.ancestor_stores(namespace):
            if (method := await store.methods.get(view, id_)) is not None:
                return owner, method
        return None

    async def required_enforcements(
        self, view: ReadView, namespace: Namespace, mount: Mount, profile: Profile | None
    ) -> list[Enforcement]:
        """Return the enforcements that a login through ``mount`` must satisfy.

        An enforcement with ``with_key_only`` applies only if the user has a TOTP key for it.
        """
        matching = self.matching_enforcements(namespace, mount, profile)
        required = [rule for rule in matching if not rule.with_key_only]
        for optional in (rule for rule in matching if rule.with_key_only):
            # Vault's CLI only prompts for a passcode if there is a single constraint, so redundant ones are omitted.
            covering = [rule for rule in required if set(rule.mfa_method_ids) <= set(optional.mfa_method_ids)]
            # Self-service 2FA also accepts passkeys without listing them. For a user who has one, it therefore does
            # not cover an enforcement that insists on a code.
            if profile is not None and covering and not optional.accepts_passkeys:
                has_passkey = bool(await PasskeyStore(namespace.prefix).of(view, profile.id))
                covering = [rule for rule in covering if not (has_passkey and rule.accepts_passkeys)]
            if not covering and await self._has_key(view, namespace, optional, profile):
                required.append(optional)
        return required

    async def _has_key(
        self, view: ReadView, namespace: Namespace, enforcement: Enforcement, profile: Profile | None
    ) -> bool:
        """Return whether a user has a key for one of the TOTP methods of an enforcement."""
        if profile is None:
            return False
        _, store = self.ancestor_stores(namespace)[0]
        for id_ in enforcement.mfa_method_ids:
            if await store.key(view, id_, profile.id) is not None:
                return True
        return False

    def matching_enforcements(self, namespace: Namespace, mount: Mount, profile: Profile | None) -> list[Enforcement]:
        """Return the enforcements that target a login through ``mount``. See ``enforcements_for``."""
        return self.enforcements_for(namespace, mount.entry, profile)

    def enforcements_for(self, namespace: Namespace, entry: MountEntry, profile: Profile | None) -> list[Enforcement]:
        """Return the enforcements that target a login by auth mount, auth method type, entity or group.

        Raises DamagedEntry if an enforcement is damaged, because it may target any login in its namespace.
        """
        for owner, enforcement in self.enforcements.values():
            if enforcement.id == _DAMAGED_ID and owner.contains(namespace):
                raise DamagedEntry(MfaStore(owner.prefix).enforcements.path + enforcement.name)
        kind = entry.type.removeprefix("ns_")
        entities, groups = set[str](), set[str]()
        if profile is not None:
            entities = {profile.id, *profile.entity.merged}  # merging an entity must not exempt it from MFA
            groups = {group.id for group in profile.groups}
        return [
            enforcement
            for owner, enforcement in self.enforcements.values()
            if owner.contains(namespace)
            and (
                entry.accessor in enforcement.auth_method_accessors
                or kind in enforcement.auth_method_types
                or not entities.isdisjoint(enforcement.identity_entity_ids)
                or not groups.isdisjoint(enforcement.identity_group_ids)
            )
        ]
