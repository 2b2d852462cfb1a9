"""Gives the entity that a first login has created the user's name and email address at the provider.

Applications identify users by both, and users may be able to edit both at the provider. So neither is ever taken from
another user, and neither changes after the first login.
"""

import re
from dataclasses import replace
from typing import Final

from ...framework import Auth, View
from ...storage.transactions.prefix import PrefixView
from ..mounts.mounts import Router
from .accounts import PasskeyAuthMethod
from .store.records import Entity
from .store.store import IdentityStore

# Other characters could imitate another user's name, and the server generates the names that begin with entity_.
_NAME: Final = re.compile(r"(?!entity_)\w(?:[\w.@-]{0,126}\w)?", re.ASCII | re.IGNORECASE)
_EMAIL: Final = re.compile(r"[\w.+'=-]{1,64}@[\w.-]{1,253}", re.ASCII)


async def apply_profile(identity: IdentityStore, router: Router, view: View, entity: Entity, auth: Auth) -> None:
    new, name = entity, auth.profile_name
    if _NAME.fullmatch(name) and not await _is_name_taken(identity, router, view, entity, name):
        new = replace(new, name=name)
    with_email = replace(new, metadata={"email": auth.profile_email})
    if _EMAIL.fullmatch(auth.profile_email) and not await identity.emails.is_taken(view, with_email):
        new = with_email
    await identity.entities.save(view, new, entity)


async def _is_name_taken(identity: IdentityStore, router: Router, view: View, entity: Entity, name: str) -> bool:
    """Return whether another entity, one of its aliases, or a userpass user has the name in any letter case."""
    if await identity.entities.by_name(view, name):
        return True
    for mount in router:
        if mount.entry.table == "auth":
            holder = await identity.entities.by_alias(view, mount.entry.accessor, name)
            if holder and holder.id != entity.id:
                return True
            engine, storage = mount.engine, PrefixView(view, mount.prefix)
            if isinstance(engine, PasskeyAuthMethod) and await engine.has_user(storage, name.lower()):
                return True
    return False
