"""Rebuilds the entries of tokens after storage damage, so that none becomes valid again or escapes a revocation."""

from __future__ import annotations

import re

from ....framework.repair import Fate, LostEntry, RepairRules, Risk
from ...mounts.layout import TOKEN_SALT_KEY, Namespace, token_namespace_prefix
from ..expiry.expiry_index import entry_key
from ..expiry.lease_index import escape, unescape
from .entry import ROOT_PATH, TokenEntry, lease_id, token_key_of_lease
from .generations import FIRST, cleanup_key
from .token_trees import DISABLED_MOUNTS_PREFIX, FRONTIER_PREFIX
from .tokens import BATCH_GENERATION_KEY, EXPIRY_KIND, new_batch_generation

TOKEN_KEY = re.compile(r"namespaces/([^/]+)/sys/token/id/([^/]+)")
_GENERATION_KEY = re.compile(r"(namespaces/[^/]+/)sys/token/generation/([^/]+)")
_LEASE_KEY = re.compile(r"namespaces/[^/]+/sys/lease/id/(.+)")
_EMPTY_KEY = re.compile(r"namespaces/[^/]+/sys/(expire|token/parent|token/visited)/.+")
_RISKS = RepairRules(
    grants=("token/id/", "token/batch-keys", "cubbyhole/"),
    data=("expire/", "lease/", "token/parent/", "token/visited/", "token/entity/", "token/accessor/", "token/anchor/"),
)


class TokenRules(RepairRules):
    """The rules for ``sys/`` in all namespaces. Keys are not relative, because a token tree can span namespaces.

    ``prefix_job_kind`` is the kind of the job in the expiry index that revokes by prefix.
    """

    def __init__(self, prefix_job_kind: str) -> None:
        super().__init__()
        self._prefix_job_kind = prefix_job_kind

    def risk(self, key: str) -> Risk:
        return Risk.ESSENTIAL if key == TOKEN_SALT_KEY else _RISKS.risk(key.partition("/sys/")[2])

    async def rebuild(self, lost: LostEntry) -> Fate | None:
        storage, key = lost.storage, lost.key
        if key == BATCH_GENERATION_KEY:  # an older or missing value would revive revoked batch tokens
            storage.put(key, new_batch_generation())
            return Fate.REVOKED
        if key.startswith((FRONTIER_PREFIX, DISABLED_MOUNTS_PREFIX)):
            self._restart_revocation(lost)
            return Fate.REVOKED
        if not lost.existed:
            return None
        if match := _GENERATION_KEY.fullmatch(key):  # an older or missing value would revive revoked sessions
            storage.put(key, FIRST.next(lost.now).dump())
            storage.put(cleanup_key(match[1], match[2]), b"")
            return Fate.REVOKED
        if match := TOKEN_KEY.fullmatch(key):
            # An older copy could have uses left that the token has spent. A used-up token that is due makes the server
            # revoke everything that depends on it.
            storage.put(key, TokenEntry(path=ROOT_PATH, namespace=match[2].partition(".")[2], num_uses=-1).dump())
            storage.put(entry_key(token_namespace_prefix(match[2]), 1, EXPIRY_KIND, match[2]), b"")
            return Fate.REVOKED
        if _EMPTY_KEY.fullmatch(key):
            storage.put(key, b"")
            return Fate.REPAIRED
        if (match := _LEASE_KEY.fullmatch(key)) and (token_key := token_key_of_lease(match[1], b"")):
            raw = await storage.get(f"{token_namespace_prefix(token_key)}sys/token/id/{token_key}")
            if raw is not None and lease_id(token := TokenEntry.load(token_key, raw)) == match[1]:
                storage.put(key, token_key.encode() if token.lease else b"")
                return Fate.REPAIRED
        return None

    def _restart_revocation(self, lost: LostEntry) -> None:
        """Replace the marker of an unfinished revocation with the strictest one.

        The children of a token are revoked, even if they were to become orphans. The tokens from the path of a disabled
        auth mount are revoked if they were issued up to now, even by a new mount at that path.
        """
        if lost.key.startswith(FRONTIER_PREFIX):
            lost.storage.put(lost.key, b"")
            return
        namespace_id, _, point = lost.key.removeprefix(DISABLED_MOUNTS_PREFIX).partition(".")
        prefix, cutoff_ms = Namespace(namespace_id, "").prefix, int(lost.now * 1000)
        lost.storage.put(lost.key, b"%d" % cutoff_ms)
        # The job that deletes the tokens removes the marker only if both have the same time, so it is replaced too.
        path = escape(unescape(point).rstrip("/"))
        lost.storage.put(entry_key(prefix, (cutoff_ms + 0.5) / 1000, self._prefix_job_kind, path), b"")
