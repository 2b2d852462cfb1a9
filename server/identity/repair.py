"""Declares what a repair may do with the entries under ``identity/``. See ``store.py`` for the keys.

Most of them can restrict access: an entity may be disabled, and a group may have a policy with a deny rule.
"""

from __future__ import annotations

from ...framework.listing import list_recursive
from ...framework.repair import Fate, LostEntry, RepairRules, Risk
from .refresh_grants import RefreshGrant

_GROUP_MEMBERS, _GRANTS, _SESSIONS = "group-member/", "refresh-grant/", "refresh-session/"
_OIDC_DEFAULTS = ("oidc/key/default", "oidc/provider/default")
"""Without its entry, each of these allows all clients."""


class IdentityRules(RepairRules):
    def risk(self, key: str) -> Risk:
        return Risk.RESTRICTS if key in _OIDC_DEFAULTS else super().risk(key)

    async def rebuild(self, lost: LostEntry) -> Fate | None:
        if lost.key.startswith(_SESSIONS):
            return await _rebuild_session(lost)
        if not (lost.existed and lost.key.startswith(_GROUP_MEMBERS)):
            return None
        lost.storage.put(lost.key, b"")
        return Fate.REPAIRED


async def _rebuild_session(lost: LostEntry) -> Fate:
    """Rebuild the entry through which a logout revokes the refresh tokens of a session. Raises CorruptEntry."""
    for key in await list_recursive(lost.storage, _GRANTS):
        raw = await lost.storage.get(key)
        if raw is not None and _SESSIONS + RefreshGrant.load(raw).session == lost.key:
            lost.storage.put(lost.key, key.split("/")[1].encode())
            return Fate.REPAIRED
    lost.storage.delete(lost.key)
    return Fate.REPAIRED


RULES = IdentityRules(grants=("oidc/", "invitation/", _GRANTS, _GROUP_MEMBERS), data=("mfa/method/", _SESSIONS))
