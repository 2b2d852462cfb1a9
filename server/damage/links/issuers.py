"""Whether a token's parent and auth mount still exist. Their revocation may have missed a token that lacks a link."""

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.toolkit.intact_reads import IntactView
from ...access.tokens.entry import LOGIN, TokenEntry, login_key
from ...identity.store.former_logins import FormerLogins
from ...identity.store.records import Entity
from ...mounts.layout import token_namespace_prefix
from ...mounts.mounts import stored_mounts
from .entries import Entries


def token_key(name: str) -> str:
    """Return the storage key of the token whose hash is ``name``."""
    return f"{token_namespace_prefix(name)}sys/token/id/{name}"


async def should_be_revoked(entries: Entries, name: str) -> bool:
    """Return whether the token with this hash, or an ancestor, is gone or has lost its auth mount.

    A lost record proves nothing. If it is a token's, the repair revokes it, and needs the links to its descendants.
    """
    yielder = CooperativeYield()
    while name:
        if (raw := await entries.intact(token_key(name))) is None:
            return not await entries.is_lost(token_key(name))
        token = TokenEntry.load(name, raw)
        if token.is_direct_login and await _is_mount_gone(entries, token):
            return True
        name = token.parent
        await yielder.maybe_yield()
    return False


async def _is_mount_gone(entries: Entries, token: TokenEntry) -> bool:
    prefix, view = token_namespace_prefix(token.key), IntactView(entries.view)
    mounts = await stored_mounts(view, prefix)
    mount = next((mount for mount in mounts if token.path.startswith(mount.point)), None)
    if mount is None:
        return not view.skipped
    # Another mount may have taken the path. Only the key of the login tells, which is derived from the accessor.
    entity_key = f"{prefix}identity/entity/{token.entity_id}"
    if LOGIN not in token.extensions or (raw := await entries.intact(entity_key)) is None:
        return False
    login = token.extensions[LOGIN]
    former_names = [name for *_, name in await FormerLogins(prefix).by_key(view, login)]  # a token outlives its alias
    names = [*(alias.name for alias in Entity.load(raw).aliases), *former_names]
    return login not in {login_key(mount.accessor, name) for name in names}
