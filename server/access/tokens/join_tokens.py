"""Stores Raft join tokens, and which entities have issued them. Views cover the whole store."""

from collections.abc import Iterable

import orjson

from ....common.errors import DamagedEntry
from ....framework.storage import View
from ....framework.toolkit.intact_reads import is_stored

JOIN_TOKEN_PREFIX = "core/raft/join-token/"
_ISSUED_BY = "issued-by-"
ISSUER_PREFIX = JOIN_TOKEN_PREFIX + _ISSUED_BY
_MAX_TOKENS_PER_ISSUER = 1000
"""This bounds the cost of a revocation. Each further token revokes the issuer's oldest one."""


async def store_join_token(view: View, name: str, entry: bytes, entity_ids: Iterable[str]) -> None:
    view.put(JOIN_TOKEN_PREFIX + name, entry)
    for entity_id in entity_ids:
        names = [*await _issued_by(view, entity_id), name]
        _delete(view, names[:-_MAX_TOKENS_PER_ISSUER])
        view.put(ISSUER_PREFIX + entity_id, orjson.dumps(names[-_MAX_TOKENS_PER_ISSUER:]))


async def revoke_join_tokens(view: View, entity_id: str) -> None:
    if await is_stored(view, ISSUER_PREFIX + entity_id):
        _delete(view, await _issued_by(view, entity_id))
        view.delete(ISSUER_PREFIX + entity_id)


async def revoke_all_join_tokens(view: View) -> None:
    _delete(view, await view.list(JOIN_TOKEN_PREFIX))


async def _issued_by(view: View, entity_id: str) -> list[str]:
    try:
        names: list[str] = orjson.loads(await view.get(ISSUER_PREFIX + entity_id) or b"[]")
    except DamagedEntry:  # The entity may have issued any of them.
        names = [name for name in await view.list(JOIN_TOKEN_PREFIX) if not name.startswith(_ISSUED_BY)]
    return names


def _delete(view: View, names: Iterable[str]) -> None:
    for name in names:
        view.delete(JOIN_TOKEN_PREFIX + name)
