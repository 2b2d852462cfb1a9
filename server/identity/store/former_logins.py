"""Remembers which entities a login has belonged to, because a token keeps its entity when the alias leaves it.

A login belongs to the last alias that had its name, or to that alias's last entity if the alias was deleted.
An alias that has moved also keeps the sessions that it has left behind, even if another alias takes its name.
A revocation follows these records, so using or issuing a token needs to read only the generation of its entity.

    identity/former-login/<login key>/<entity>  a ``Record``, which has the name because the key ignores case
    identity/former-login/<login key>/<entity>~<hash of name>  the same for each further spelling
    identity/former-login/<login key>/<entity>~<hash of owner and name>  a copy, which no other alias takes over
    identity/former-logins-of/<id>/<login key>  marks an entity or alias that such a record has named
"""

import hashlib

from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import IntactView, get_intact
from ...access.tokens.entry import login_key
from ...mounts.mounts import MountEntry
from .records import Alias

Record = list[str]  # the ID of the alias or entity that owns the login, the former entity, the accessor and the name


class FormerLogins:
    """The records of the namespace with the storage ``prefix``."""

    def __init__(self, prefix: str) -> None:
        self._by_login, self._by_id = f"{prefix}identity/former-login/", f"{prefix}identity/former-logins-of/"

    async def add(self, view: View, alias: Alias, mount: MountEntry | None, entity_id: str, owner_id: str) -> None:
        """Record that an alias leaves an entity or its name, and give all of its logins to ``owner_id``."""
        intact = IntactView(view)
        own = [*await self.owned_by(intact, alias.id), [owner_id, entity_id, alias.mount_accessor, alias.name]]
        taken_over = await self.named(view, alias.mount_accessor, alias.name, mount)
        for path in intact.skipped:  # so that the new owner's revocations report the damage
            view.put(f"{self._by_id}{owner_id}/{path.split('/')[-2]}", b"")
        await self.delete(view, alias.id)
        for record in (*taken_over, *own):
            _, former_id, accessor, name = record
            key, value = login_key(accessor, name), f"{owner_id}/{former_id}/{accessor}/{name}".encode()
            path = f"{self._by_login}{key}/{former_id}"
            stored = await get_intact(view, path)
            is_other_spelling = stored and stored.decode().split("/", 3)[-1] != name
            view.put(path + _suffix(name) if is_other_spelling else path, value)
            if record in own and former_id != owner_id:
                view.put(path + _suffix(f"{owner_id}/{name}"), value)
            view.put(f"{self._by_id}{former_id}/{key}", b"")
            view.put(f"{self._by_id}{owner_id}/{key}", b"")

    async def named(self, view: ReadView, accessor: str, name: str, mount: MountEntry | None) -> list[Record]:
        """Return the records of a login. A damaged one has no owner, but its storage key names the former entity."""
        canonical, intact = mount.canonical_alias if mount else str.lower, IntactView(view)
        records = await self.by_key(intact, login_key(accessor, name))
        damaged = [["", path.rpartition("/")[2].partition("~")[0], accessor, name] for path in sorted(intact.skipped)]
        return [record for record in records if canonical(record[-1]) == canonical(name)] + damaged

    async def owned_by(self, view: ReadView, id_: str) -> list[Record]:
        keys = await view.list(f"{self._by_id}{id_}/")
        return [record for key in keys for record in await self.by_key(view, key) if record[0] == id_]

    async def has_had_login(self, view: ReadView, entity_id: str) -> bool:
        """Return whether a login has ever left an entity, even if it belongs to another one now."""
        return bool(await view.list(f"{self._by_id}{entity_id}/", limit=1))

    async def delete(self, view: View, id_: str) -> None:
        for key in await view.list(f"{self._by_id}{id_}/"):
            for child in await view.list(f"{self._by_login}{key}/"):
                if id_ in (child, child.rpartition("~")[0]):
                    view.delete(f"{self._by_login}{key}/{child}")
            view.delete(f"{self._by_id}{id_}/{key}")

    async def by_key(self, view: ReadView, key: str) -> list[Record]:
        """Return the records of all spellings with this ``login_key``."""
        values = [await view.get(f"{self._by_login}{key}/{id_}") for id_ in await view.list(f"{self._by_login}{key}/")]
        return [raw.decode().split("/", 3) for raw in values if raw]


def _suffix(text: str) -> str:
    return f"~{hashlib.sha256(text.encode()).hexdigest()}"
