"""Anchors are stored tokens that stand in for the batch tokens from an entity's logins.

Such a batch token is not stored, and has no parent. An anchor has no value with which a client could use it, and no
policies. There are two kinds:

- The tokens from one login path name a *shared* anchor as their parent, so that earlier releases, which do not know
  generations, reject them once it is deleted.
- A token that obtains a lease gets its *own* anchor, so that a revocation can find the token's leases, or spare them.

    sys/token/anchor/<entity>.<generation>.<hash of the login path and mount>    the key of the shared anchor
"""

from __future__ import annotations

import hashlib
import secrets
from typing import Final

from .accessors import KEY_SIZE
from .entry import GENERATION, MOUNT, ROOT_PATH, TokenEntry

FOLDER: Final = "sys/token/anchor/"
MARGIN_SECONDS: Final = 86_400
"""How long a shared anchor outlasts the token for which it is written, so that logins write it at most once a day."""
SHARED_NAME: Final = "batch-tokens"
"""The display name of a shared anchor."""
_KEY_PREFIX: Final = "0" * 14
_KEY_SUFFIX_BYTES: Final = KEY_SIZE - len(_KEY_PREFIX) // 2
LAST_KEY: Final = f"{_KEY_PREFIX}g"
"""Anchors sort before this key and other tokens after it, so that a listing of tokens can omit the anchors."""


def is_anchor(key: str) -> bool:
    return key.startswith(_KEY_PREFIX)


def login_path(token: TokenEntry) -> str:
    """Return the path that issued a token or, for an anchor, its batch tokens."""
    return token.meta.get("path", "") if is_anchor(token.key) else token.path


def needs_anchor(token: TokenEntry) -> bool:
    """Return whether a token is a batch token of an entity, and has no parent."""
    return token.type == "batch" and bool(token.entity_id) and not token.parent and token.path.startswith("auth/")


def pointer_name(token: TokenEntry, generation: int) -> str:
    """Return the name in ``FOLDER`` that belongs to a batch token or to its shared anchor."""
    login = token.extensions.get(MOUNT, "") + login_path(token)
    return f"{token.entity_id}.{generation}.{hashlib.sha256(login.encode('utf-8', 'surrogatepass')).hexdigest()[:32]}"


def shared_anchor(token: TokenEntry, generation: int) -> TokenEntry:
    """Return a new shared anchor. Its key is random, so that it cannot revive the tokens of a deleted one."""
    anchor = _anchor(token, generation, secrets.token_bytes(_KEY_SUFFIX_BYTES))
    return anchor._replace(display_name=SHARED_NAME, expire_time=token.expire_time + MARGIN_SECONDS)


def own_anchor(token: TokenEntry, generation: int = 0) -> TokenEntry:
    """Return the anchor for the leases of a batch token. Its key depends only on the token."""
    return _anchor(token, generation, hashlib.blake2b(token.dump(), digest_size=_KEY_SUFFIX_BYTES).digest())


def _anchor(token: TokenEntry, generation: int, key_suffix: bytes) -> TokenEntry:
    key = _KEY_PREFIX + key_suffix.hex()
    return TokenEntry(
        path=ROOT_PATH,  # it has no lease, so it escapes revocation by prefix, as batch tokens do
        creation_time=token.creation_time,
        display_name="batch-token",
        meta={"path": token.path},
        entity_id=token.entity_id,
        expire_time=token.expire_time,
        namespace=token.namespace,
        extensions={GENERATION: generation, MOUNT: token.extensions.get(MOUNT, "")},
        key=f"{key}.{token.namespace}" if token.namespace else key,
    )
