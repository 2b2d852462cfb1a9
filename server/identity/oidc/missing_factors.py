"""Names the users of an application with ``require_mfa`` who have not turned on 2FA.

A password is enough to add a factor then, so the requirement does not protect these users from a stolen password yet.
"""

from typing import Final

from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.toolkit.intact_reads import IntactView
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from .base import OidcEngine
from .records import Client

_METHODS_OF_PEOPLE: Final = frozenset({"userpass", "ldap", "oidc", "jwt", "okta", "radius"})
_MAX_CHECKED_ENTITIES: Final = 2000
_MAX_NAMED: Final = 20


async def warn_of_users_without_factor(engine: OidcEngine, req: CoreRequest, client: Client) -> list[str]:
    """Return the warnings. They name only the users whom the caller may read."""
    identity, view, yielder = engine.identity, IntactView(engine.identity.area.committed), CooperativeYield()
    accessors = {mount.entry.accessor for mount in engine.routing.mounts() if mount.entry.type in _METHODS_OF_PEOPLE}
    ids, names = await view.list(identity.entities.path, limit=_MAX_CHECKED_ENTITIES), list[str]()
    for id_ in ids:
        await yielder.maybe_yield()
        user = await identity.profile(view, id_)
        if (
            user
            and not user.entity.disabled
            and await engine.oidc.is_assigned(req.storage, client, user)
            and await engine.tokens.can_add_factor_with_password(req, user, accessors)
            and Subrequests(req).may("read", f"{req.mount_point}entity/id/{id_}")
        ):
            names.append(user.name)
    warnings = []
    if names:
        more = f" and {len(names) - _MAX_NAMED} more" if len(names) > _MAX_NAMED else ""
        warnings.append(
            "These users should turn on 2FA on their account page now. Until then, anyone who knows their password "
            f"can add a factor of their own: {', '.join(sorted(names)[:_MAX_NAMED])}{more}."
        )
    if len(ids) == _MAX_CHECKED_ENTITIES:
        warnings.append(f"Only {len(ids)} users were checked for a second factor. For the rest, run: caveau mfa list")
    return warnings
