"""Stores Raft join tokens, and which entities have issued them. Views cover the whole store."""

from __future__ import annotations

from collections.abc import Iterable

import orjson

from ....framework.storage import View
from ....framework.toolkit.intact_reads import get_intact

JOIN_TOKEN_PREFIX = "core/raft/join-token/"
_ISSUER_PREFIX = f"{JOIN_TOKEN_PREFIX}issued-by-"
_MAX_TOKENS_PER_ISSUER = 1000
"""This bounds the cost of a revocation. Each further token revokes the issuer's oldest one."""


async def store_join_token(view: View, name: str, entry: bytes, entity_ids: Iterable[str]) -> None:
    view.put(JOIN_TOKEN_PREFIX + name, entry)
    for entity_id in entity_ids:
        names = [*await _issued_by(view, entity_id), name]
        _delete(view, names[:-_MAX_TOKENS_PER_ISSUER])
        view.put(_ISSUER_PREFIX + entity_id, orjson.dumps(names[-_MAX_TOKENS_PER_ISSUER:]))


async def revoke_join_tokens(view: View, entity_id: str) -> None:
    if names := await _issued_by(view, entity_id):
        _delete(view, names)
        view.delete(_ISSUER_PREFIX + entity_id)


async def _issued_by(view: View, entity_id: str) -> list[str]:
    names: list[str] = orjson.loads(await get_intact(view, _ISSUER_PREFIX + entity_id) or b"[]")
    return names


def _delete(view: View, names: Iterable[str]) -> None:
    for name in names:
        view.delete(JOIN_TOKEN_PREFIX + name)
