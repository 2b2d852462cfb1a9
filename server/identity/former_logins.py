"""Remembers which entities a login has belonged to, because a token keeps its entity when the alias leaves it.

A revocation follows these records, so using or issuing a token needs to read only the generation of its entity.

    identity/former-login/<login key>/<entity>      empty, until the user of the login has been recovered
    identity/former-logins-of/<entity>/<login key>  lets the first entry be deleted with the entity
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from ...framework.storage import ReadView, View


class FormerLogins:
    """The records of the namespace with the storage ``prefix``. ``login`` is always the result of ``login_key``."""

    def __init__(self, prefix: str) -> None:
        self._by_login, self._by_entity = f"{prefix}identity/former-login/", f"{prefix}identity/former-logins-of/"

    def put(self, view: View, login: str, entity_id: str) -> None:
        view.put(f"{self._by_login}{login}/{entity_id}", b"")
        view.put(f"{self._by_entity}{entity_id}/{login}", b"")

    async def entity_ids(self, view: ReadView, login: str) -> Sequence[str]:
        return await view.list(f"{self._by_login}{login}/")

    async def recover(self, view: View, login: str, entity_ids: Iterable[str], *, is_final: bool) -> bool:
        """Return whether the login has left one of these entities since the last recovery that was final."""
        keys = [key for id_ in entity_ids if await view.get(key := f"{self._by_login}{login}/{id_}") == b""]
        for key in keys if is_final else ():
            view.put(key, b"recovered")
        return bool(keys)

    async def delete(self, view: View, entity_id: str) -> None:
        for login in await view.list(f"{self._by_entity}{entity_id}/"):
            view.delete(f"{self._by_login}{login}/{entity_id}")
            view.delete(f"{self._by_entity}{entity_id}/{login}")
