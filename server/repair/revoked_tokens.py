"""Finds the tokens that were revoked, but whose entries are still on a page that the disk failed to overwrite."""

from __future__ import annotations

import re

from ...storage.barrier import Barrier, CorruptEntry
from ...storage.repair.salvage import Salvage
from ..expiry.expiry_index import entry_key
from ..expiry.lease_index import leases_prefix
from ..mounts.layout import NAMESPACES, ROOT_NAMESPACE_ID, token_namespace_prefix
from ..tokens.entry import TokenEntry, lease_id
from ..tokens.tokens import BACKDATING_DIVISOR, EXPIRY_KIND

_TOKEN_KEY = re.compile(r"namespaces/([^/]+)/sys/token/id/([^/]+)")


def revoked_in_log(salvage: Salvage) -> list[str]:
    """Return the storage keys of the salvaged tokens whose last readable write in the Raft log is a deletion.

    This holds even if later log entries are lost, because a random token ID is never used again.
    """
    return [key for key in salvage.logged_deletions if _TOKEN_KEY.fullmatch(key) and salvage.get(key) is not None]


def is_token_without_lease(salvage: Salvage, barrier: Barrier, key: str, value: bytes) -> bool:
    """Return whether an entry is a token that lacks its lease.

    One commit deletes a token and its lease, which are on different pages unless the store is very small. If it was the
    damage that removed the lease, the token must not survive either, because it would escape revocation by prefix.
    """
    if not (match := _TOKEN_KEY.fullmatch(key)):
        return False
    namespace, token_key = match.groups()
    if namespace != ROOT_NAMESPACE_ID and salvage.get(NAMESPACES + namespace) is None:
        return False  # the data of a deleted namespace is removed in the background, leases first
    try:
        token = TokenEntry.load(token_key, barrier.decrypt(key, value))
    except (CorruptEntry, ValueError, TypeError):  # the server cannot use this token either
        return False
    prefix = token_namespace_prefix(token_key)
    if not (id_ := lease_id(token)) or salvage.get(leases_prefix(prefix) + id_) is not None:
        return False
    # ``TokenStore.prepare_to_expire`` replaces the lease of an expired token with this entry.
    return salvage.get(entry_key(prefix, token.expire_time / BACKDATING_DIVISOR, EXPIRY_KIND, token_key)) is None
