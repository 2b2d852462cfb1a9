"""The join codes that each entity has issued, so that the unused ones can be revoked with its other credentials."""

from __future__ import annotations

from typing import Final

import orjson

from ....common.errors import DamagedEntry
from ....framework.storage import View
from ....framework.toolkit.intact_reads import get_intact
from ...access.tokens.tokens import TokenStore
from ...mounts.layout import Namespace

_MAX_CODES: Final = 200
"""This bounds the cost of a revocation. Exceeding it gains an issuer nothing over redeeming the code."""


class IssuedJoinCodes:
    """One entry in the issuer's namespace has the hashes of the latest wrapping tokens. Views cover the whole store."""

    def __init__(self, namespace: Namespace, entity_id: str, tokens: TokenStore) -> None:
        self._key, self._tokens = f"{namespace.prefix}identity/issued-join-codes/{entity_id}", tokens

    async def add(self, view: View, token_key: str) -> None:
        view.put(self._key, orjson.dumps([*await self._unused(view), token_key][-_MAX_CODES:]))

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
