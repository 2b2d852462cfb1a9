"""Remembers which entity was the first to have an email address, because applications link accounts by that address.

    identity/email/<hash>         the IDs of the entities with this address, in the order in which they got it
    identity/shared-email/<hash>  marks an address that is not verified for all of them
    identity/email-index          the version history for which the index is complete

If the first entity gives the address up, a placeholder keeps its place for as long as others have the address, because
applications still have its accounts. Releases up to 0.11.0 do not maintain the index, so an entity's record
decides whether it still has the address.
"""

import hashlib
import unicodedata
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from itertools import batched
from typing import Final

from ....framework.problems import AdvanceNotice, Problems
from ....framework.storage import ReadView, View
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import IntactView, get_intact
from ....storage.transactions.store import Store
from ....storage.transactions.transaction import on_commit
from ...mounts.layout import Namespace
from ...version_history import VERSIONS_KEY
from .records import Entity, name_key

TAKEN_MESSAGE: Final = "another user has this email address, and applications would take the two for one person"
_PROBLEM: Final = "shared_email"
_FORMER_HOLDER: Final = "-"
_BATCH_SIZE: Final = 200  # addresses that one transaction adds to the index
_MAX_NAMED: Final = 10  # entities in a problem


def _key(entity: Entity | None) -> str:
    """Applications ignore letter case, and some also the spaces around an address and its Unicode form."""
    address = entity.metadata.get("email", "").strip() if entity else ""
    return address and name_key(unicodedata.normalize("NFKC", address.casefold()))


class EmailAddresses:
    def __init__(self, namespace: Namespace, entities: Folder[Entity], problems: Problems) -> None:
        self._namespace, self._entities, self._problems = namespace, entities, problems
        self._index, self._shared = f"{namespace.prefix}identity/email/", f"{namespace.prefix}identity/shared-email/"
        self._marker = f"{namespace.prefix}identity/email-index"

    async def is_first_holder(self, view: ReadView, entity: Entity) -> bool:
        """Return whether an entity has an address that no other entity has had for longer. Raises DamagedEntry."""
        if not (key := _key(entity)):
            return False
        ids = await self._holder_ids(view, key)
        if entity.id in ids:
            return ids[0] == entity.id
        return not await self._current_holders(view, key, ids)

    async def is_taken(self, view: ReadView, new: Entity, old: Entity | None = None) -> bool:
        """Return whether a change gives an entity an address that another one has."""
        return _key(new) not in ("", _key(old)) and not await self.is_first_holder(IntactView(view), new)

    async def update(self, view: View, new: Entity | None, old: Entity | None) -> None:
        """Record the change of an entity, after it has been saved or deleted."""
        if _key(new) != _key(old):
            if key := _key(old):
                await self._add_holders(view, key, ())
            if new and (key := _key(new)):
                await self._add_holders(view, key, [new.id])

    async def hand_over(self, view: View, source: Entity, target: Entity) -> None:
        """Before a merge, give the target the source's place if both have the same address."""
        if _key(source) == _key(target) and await self.is_first_holder(IntactView(view), source):
            ids = await self._holder_ids(IntactView(view), _key(source))
            view.put(self._index + _key(source), " ".join(dict.fromkeys([target.id, *ids])).encode())

    async def _holder_ids(self, view: ReadView, key: str) -> list[str]:
        return (await view.get(self._index + key) or b"").decode().split()

    async def _current_holders(self, view: ReadView, key: str, ids: Sequence[str]) -> dict[str, str]:
        """Return the names of the entities that still have the address, by ID. A damaged one keeps its place."""
        intact, holders = IntactView(view), dict[str, str]()
        for id_ in ids:
            entity = await self._entities.get(intact, id_)
            if _key(entity) == key or self._entities.path + id_ in intact.skipped:
                holders[id_] = entity.name if entity else id_
        return holders

    async def _add_holders(self, view: View, key: str, added: Sequence[str]) -> None:
        """Damage must not prevent the deletion of a user."""
        ids = await self._holder_ids(IntactView(view), key)
        holders = await self._current_holders(view, key, ids)
        if holders and ids[0] not in holders:
            holders = {_FORMER_HOLDER: _FORMER_HOLDER} | holders
        holders |= await self._current_holders(view, key, added)
        if holders:
            view.put(self._index + key, " ".join(holders).encode())
        else:
            view.delete(self._index + key)
        if len(holders) > 1:
            view.put(self._shared + key, b"")
        elif await get_intact(view, self._shared + key) is not None:
            view.delete(self._shared + key)
        on_commit(view, partial(self._report, key, list(holders.values())))

    def _report(self, key: str, names: list[str]) -> None:
        subject = f"{self._namespace.path}identity/email/{key[:12]}"
        if len(names) < 2:
            self._problems.clear(_PROBLEM, subject)
            return
        shown = ", ".join(name for name in names[:_MAX_NAMED] if name != _FORMER_HOLDER)
        cause = f"these entities have the same email address, which is verified only for the first: {shown}"
        if names[0] == _FORMER_HOLDER:
            cause = f"another entity had the email address of these first, so it is not verified: {shown}"
        self._problems.report(_PROBLEM, subject, AdvanceNotice(cause), log=False)

    async def open(self, store: Store) -> None:
        """On the active node, index what other releases have stored, and report the shared addresses."""
        view = IntactView(store)
        history = hashlib.sha256(await view.get(VERSIONS_KEY) or b"").hexdigest().encode()
        if await view.get(self._marker) != history and await view.list(self._entities.path, limit=1):
            await self._complete_index(store)
            await store.change({self._marker: history})
        for key in await view.list(self._shared):
            ids = await self._holder_ids(view, key)
            names = (await self._current_holders(store, key, ids)).values()
            self._report(key, [*{_FORMER_HOLDER}.intersection(ids), *names])

    async def _complete_index(self, store: Store) -> None:
        """Nothing shows when these entities got their address, so the oldest one counts as the first."""
        by_key = defaultdict[str, list[tuple[float, str]]](list)
        async for id_, entity in self._entities.items(IntactView(store)):
            if key := _key(entity):
                by_key[key].append((entity.creation_time, id_))

        async def add_batch(keys: Sequence[str], txn: View) -> None:
            for key in keys:
                await self._add_holders(txn, key, [id_ for _, id_ in sorted(by_key[key])])

        for keys in batched(dict.fromkeys([*by_key, *await store.list(self._shared)]), _BATCH_SIZE, strict=False):
            await store.run(partial(add_batch, keys))
