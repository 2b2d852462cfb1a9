"""Determines which logins need a second factor. Most servers have none, and do not load the rest of login MFA."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING

from ....framework.clock import Clock
from ....framework.storage import ReadView
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount
from ..records import Profile
from .records import Enforcement, Method
from .store import MfaStore

if TYPE_CHECKING:
    from .login import LoginMfa


class Enforced:
    """Login MFA for all namespaces. ``above`` returns one with its parents. ``enforced`` has the enforcements of the
    loaded namespaces; it is empty on most servers."""

    def __init__(self, above: Callable[[Namespace], list[Namespace]], view: ReadView, clock: Clock) -> None:
        self._above, self._view, self._clock = above, view, clock
        self.enforced: dict[tuple[str, str], tuple[Namespace, Enforcement]] = {}  # by id of the namespace, and name
        self._loaded: set[str] = set()
        self._loading = asyncio.Lock()

    @cached_property
    def logins(self) -> LoginMfa:
        from .login import LoginMfa

        return LoginMfa(self, self._clock)

    async def load(self, namespace: Namespace) -> None:
        """Load the enforcements of a namespace and its parents, when it is first used."""
        async with self._loading:
            for each, store in self.above(namespace):
                if each.id not in self._loaded:
                    async for _, enforcement in store.enforcements.items(self._view):
                        self.enforce(each, enforcement)
                    self._loaded.add(each.id)

    def enforce(self, namespace: Namespace, enforcement: Enforcement) -> None:
        self.enforced[namespace.id, enforcement.name] = namespace, enforcement

    def forget(self, namespace: Namespace) -> None:
        """Discard the data of a deleted namespace."""
        self._loaded.discard(namespace.id)
        for key in [key for key in self.enforced if key[0] == namespace.id]:
            del self.enforced[key]

    def above(self, namespace: Namespace) -> list[tuple[Namespace, MfaStore]]:
        """The namespace and its parents, from the inside out, with their MFA stores."""
        return [(each, MfaStore(each.prefix)) for each in self._above(namespace)]

    async def method(self, view: ReadView, namespace: Namespace, id_: str) -> tuple[Namespace, Method] | None:
        """Find the method with this id that a namespace can use, and the namespace it belongs to."""
        for each, store in self.above(namespace):
            if (method := await store.methods.get(view, id_)) is not None:
                return each, method
        return None

    async def needed(
        self, view: ReadView, namespace: Namespace, mount: Mount, profile: Profile | None
    ) -> list[Enforcement]:
        """The enforcements that apply to a login through ``mount``."""
        matching = self.matching(namespace, mount, profile)
        needed = [each for each in matching if not each.with_key_only]
        for optional in (each for each in matching if each.with_key_only):
            # Vault's CLI only prompts for a passcode if there is a single constraint, so redundant ones are omitted.
            redundant = any(set(each.mfa_method_ids) <= set(optional.mfa_method_ids) for each in needed)
            if not redundant and await self._has_key(view, namespace, optional, profile):
                needed.append(optional)
        return needed

    async def _has_key(
        self, view: ReadView, namespace: Namespace, enforcement: Enforcement, profile: Profile | None
    ) -> bool:
        """Whether a user has a key for one of the TOTP methods of an enforcement."""
        if profile is None:
            return False
        _, store = self.above(namespace)[0]
        for id_ in enforcement.mfa_method_ids:
            if await store.secrets(id_).get(view, profile.id) is not None:
                return True
        return False

    def matching(self, namespace: Namespace, mount: Mount, profile: Profile | None) -> list[Enforcement]:
        """The enforcements that name a login in one of their lists."""
        kind = mount.entry.type.removeprefix("ns_")
        entities, groups = set[str](), set[str]()
        if profile is not None:
            entities = {profile.id, *profile.entity.merged}  # merging an entity must not end its need for a factor
            groups = {group.id for group in profile.groups}
        return [
            enforcement
            for home, enforcement in self.enforced.values()
            if home.holds(namespace)
            and (
                mount.entry.accessor in enforcement.auth_method_accessors
                or kind in enforcement.auth_method_types
                or not entities.isdisjoint(enforcement.identity_entity_ids)
                or not groups.isdisjoint(enforcement.identity_group_ids)
            )
        ]
