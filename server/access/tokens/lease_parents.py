"""Lease parents are stored tokens that stand in for the batch tokens from logins.

Such a batch token is not stored, and has no parent. When it obtains a lease, it gets its own lease parent, so that a
revocation can find the token's leases, or spare them. A lease parent has no value with which a client could use it, and
no policies.

Release 0.4.0 also stored a *shared* lease parent, which its batch tokens name as their parent.
"""

import hashlib
from typing import Final

from .accessors import KEY_SIZE
from .entry import GENERATION, LOGIN, MOUNT, ROOT_PATH, TokenEntry

SHARED_FOLDER: Final = "sys/token/anchor/"
"""Where a store of 0.4.0 lists its shared lease parents. The entries are only deleted."""
_COPIED: Final = (LOGIN, MOUNT)  # the extensions by which a revocation selects tokens
_KEY_PREFIX: Final = "0" * 14
_KEY_SUFFIX_BYTES: Final = KEY_SIZE - len(_KEY_PREFIX) // 2
LAST_KEY: Final = f"{_KEY_PREFIX}g"
"""Lease parents sort before this key and other tokens after it, so that a listing of tokens can omit them."""


def is_lease_parent(key: str) -> bool:
    return key.startswith(_KEY_PREFIX)


def login_path(token: TokenEntry) -> str:
    """Return the path that issued a token or, for a lease parent, its batch tokens."""
    return token.meta.get("path", "") if is_lease_parent(token.key) else token.path


def needs_lease_parent(token: TokenEntry) -> bool:
    """Return whether a token is a batch token of an entity or from a login, and has no parent."""
    has_holder = bool(token.entity_id) or MOUNT in token.extensions
    return token.type == "batch" and has_holder and not token.parent and token.path.startswith("auth/")


def own_lease_parent(token: TokenEntry, generation: int = 0) -> TokenEntry:
    """Return the lease parent of a batch token. Its key depends only on the token."""
    key = _KEY_PREFIX + hashlib.blake2b(token.dump(), digest_size=_KEY_SUFFIX_BYTES).hexdigest()
    return TokenEntry(
        path=ROOT_PATH,  # it has no lease, so it escapes revocation by prefix, as batch tokens do
        creation_time=token.creation_time,
        display_name="batch-token",
        meta={"path": token.path} | {name: value for name, value in token.meta.items() if name == "role_name"},
        entity_id=token.entity_id,
        expire_time=token.expire_time,
        namespace=token.namespace,
        extensions={GENERATION: generation}
        | {name: value for name, value in token.extensions.items() if name in _COPIED},
        key=f"{key}.{token.namespace}" if token.namespace else key,
    )
