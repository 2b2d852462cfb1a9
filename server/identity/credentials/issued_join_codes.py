"""The join codes that each entity has issued, so that the unused ones can be revoked with its other credentials."""

from typing import Final

import orjson

from ....common.errors import DamagedEntry, InvalidRequest
from ....framework.storage import View
from ....framework.toolkit.intact_reads import get_intact
from ...access.tokens.tokens import TokenStore
from ...mounts.layout import Namespace

_MAX_CODES: Final = 1000  # This bounds the cost of a revocation.


class IssuedJoinCodes:
    """One entry in the issuer's namespace has the hashes of the unused wrapping tokens. Views cover the whole store."""

    def __init__(self, namespace: Namespace, entity_id: str, tokens: TokenStore) -> None:
        self._key, self._tokens = f"{namespace.prefix}identity/issued-join-codes/{entity_id}", tokens

    async def add(self, view: View, token_key: str) -> None:
        """Raises InvalidRequest at the limit."""
        if len(unused := await self._unused(view)) >= _MAX_CODES:
            raise InvalidRequest(f"you have {_MAX_CODES:,} unused join codes: use some, or wait until they expire")
        view.put(self._key, orjson.dumps([*unused, token_key]))

    async def revoke(self, view: View) -> bool:
        """Return False if the list is damaged. It is then kept, so that a revocation after a repair finds the codes."""
        try:
            await view.get(self._key)
        except DamagedEntry:
            return False
        for key in await self._unused(view):
            await self._tokens.trees.revoke(view, key)
        view.delete(self._key)
        return True

    async def _unused(self, view: View) -> list[str]:
        keys = orjson.loads(await get_intact(view, self._key) or b"[]")
        return [key for key in keys if await self._tokens.for_revocation(view, key)]
