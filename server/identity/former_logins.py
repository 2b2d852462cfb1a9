"""Remembers which entities a login has belonged to, because a token keeps its entity when the alias leaves it.

A revocation follows these records, so using or issuing a token needs to read only the generation of its entity.

    identity/former-login/<login key>/<entity>      the name of the alias, because the key ignores case
    identity/former-logins-of/<entity>/<login key>  the accessor of its mount, a slash and that name
"""

from __future__ import annotations

from ...framework.storage import ReadView, View
from ..access.tokens.entry import login_key


class FormerLogins:
    """The records of the namespace with the storage ``prefix``."""

    def __init__(self, prefix: str) -> None:
        self._by_login, self._by_entity = f"{prefix}identity/former-login/", f"{prefix}identity/former-logins-of/"

    def put(self, view: View, accessor: str, name: str, entity_id: str) -> None:
        view.put(f"{self._by_login}{login_key(accessor, name)}/{entity_id}", name.encode())
        view.put(f"{self._by_entity}{entity_id}/{login_key(accessor, name)}", f"{accessor}/{name}".encode())

    async def names(self, view: ReadView, login: str) -> dict[str, str]:
        """Return the name that the login with this key had in each of its former entities, by their IDs."""
        return await _read_folder(view, f"{self._by_login}{login}/")

    async def of(self, view: ReadView, entity_id: str) -> list[tuple[str, str]]:
        """Return the accessor and the name of each login that has left an entity."""
        values = (await _read_folder(view, f"{self._by_entity}{entity_id}/")).values()
        return [value.partition("/")[::2] for value in values]

    async def delete(self, view: View, entity_id: str) -> None:
        for login in await view.list(f"{self._by_entity}{entity_id}/"):
            view.delete(f"{self._by_login}{login}/{entity_id}")
            view.delete(f"{self._by_entity}{entity_id}/{login}")


async def _read_folder(view: ReadView, folder: str) -> dict[str, str]:
    return {key: (await view.get(folder + key) or b"").decode() for key in await view.list(folder)}
