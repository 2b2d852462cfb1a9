"""Revokes what a lost entry says about tokens. An older version, or no entry at all, could undo a revocation."""

import re

from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.storage import ReadView, View
from ...framework.toolkit.intact_reads import get_intact
from ..access.expiry.expiry_index import entry_key
from ..access.expiry.lease_index import escape, unescape
from ..access.leases.revocations import PREFIX_LEASES_KIND
from ..access.tokens import mount_generations
from ..access.tokens.entry import ROOT_PATH, TokenEntry
from ..access.tokens.generations import FIRST, cleanup_key
from ..access.tokens.join_tokens import ISSUER_PREFIX, JOIN_TOKEN_PREFIX
from ..access.tokens.token_trees import DISABLED_MOUNTS_PREFIX, FRONTIER_PREFIX
from ..access.tokens.tokens import BATCH_GENERATION_KEY, EXPIRY_KIND, new_batch_generation
from ..mounts.layout import Namespace, token_namespace_prefix

TOKEN_KEY = re.compile(r"namespaces/([^/]+)/sys/token/id/([^/]+)")
_GENERATION_KEY = re.compile(r"(namespaces/[^/]+/)sys/token/generation/([^/]+)")
_MOUNT_GENERATION_KEY = re.compile(rf"namespaces/[^/]+/{mount_generations.FOLDER}")
_JOIN_CODES_KEY = re.compile(r"namespaces/[^/]+/identity/issued-join-codes/")
_OTHER_TOKEN_KEY = re.compile(
    r"core/raft/join-token/|namespaces/[^/]+/(sys/token/batch-keys|identity/(refresh-grant|invitation)/)"
)


async def revoke_lost_token(storage: View, stored: ReadView, key: str, now: float) -> bool:
    """Replace a token, or a record of revoked tokens, with its strictest value. Returns False for any other key.

    ``stored`` reads the same entries outside of any transaction.
    """
    if match := TOKEN_KEY.fullmatch(key):
        _use_up(storage, TokenEntry(path=ROOT_PATH, namespace=match[2].partition(".")[2], key=match[2]))
    elif _JOIN_CODES_KEY.match(key):  # A join code does not name its issuer, so all of them are revoked.
        for token in await _wrapped_secret_ids(stored):
            _use_up(storage, token)
        storage.delete(key)
    elif key.startswith(ISSUER_PREFIX):  # Nothing else could revoke the join tokens together with their issuer.
        for name in await storage.list(JOIN_TOKEN_PREFIX):
            storage.delete(JOIN_TOKEN_PREFIX + name)
    elif _OTHER_TOKEN_KEY.match(key):
        storage.delete(key)
    elif key == BATCH_GENERATION_KEY:
        storage.put(key, new_batch_generation())
    elif _MOUNT_GENERATION_KEY.match(key):
        storage.put(key, mount_generations.new_generation())
    elif match := _GENERATION_KEY.fullmatch(key):
        storage.put(key, FIRST.next(now).dump())
        storage.put(cleanup_key(match[1], match[2]), b"")
    elif key.startswith(FRONTIER_PREFIX):  # the children are revoked, even if they were to become orphans
        storage.put(key, b"")
    elif key.startswith(DISABLED_MOUNTS_PREFIX):  # this includes the tokens of a new mount at the same path
        namespace_id, _, point = key.removeprefix(DISABLED_MOUNTS_PREFIX).partition(".")
        prefix, cutoff_ms = Namespace(namespace_id, "").prefix, int(now * 1000)
        storage.put(key, b"%d" % cutoff_ms)
        # The job that deletes the tokens removes the marker only if both have the same time, so it is replaced too.
        path = escape(unescape(point).rstrip("/"))
        storage.put(entry_key(prefix, (cutoff_ms + 0.5) / 1000, PREFIX_LEASES_KIND, path), b"")
    else:
        return False
    return True


def _use_up(storage: View, token: TokenEntry) -> None:
    """Store a token as used up and due, which makes the server revoke it with everything that depends on it."""
    prefix = token_namespace_prefix(token.key)
    storage.put(f"{prefix}sys/token/id/{token.key}", token._replace(num_uses=-1).dump())
    storage.put(entry_key(prefix, 1, EXPIRY_KIND, token.key), b"")


async def _wrapped_secret_ids(view: ReadView) -> list[TokenEntry]:
    """Return the wrapping tokens of AppRole secret IDs in all namespaces. Each join code has one."""
    tokens, yielder = [], CooperativeYield()
    for namespace in await view.list("namespaces/"):
        for folder in await view.list(f"namespaces/{namespace}sys/cubbyhole/"):  # which has the wrapped response
            name = folder.removesuffix("/")
            if raw := await get_intact(view, f"namespaces/{namespace}sys/token/id/{name}"):
                token = TokenEntry.load(name, raw)
                if token.is_wrapping and token.path.endswith("/secret-id"):
                    tokens.append(token)
            await yielder.maybe_yield()
    return tokens
