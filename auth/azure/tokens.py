"""Access tokens of Microsoft's identity platform, in both versions
(learn.microsoft.com/entra/identity-platform/access-token-claims-reference).

An application that stands for Caveau in Azure has a version in its manifest (requestedAccessTokenVersion), and all
clients get this one. Version 2.0 has another issuer, and its audience is always the client id of the application.
"""

from __future__ import annotations

import re

from ...clouds.azure_hosts import cloud
from ...framework.clock import Clock
from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ..jwt import claims
from ..jwt.keysets import KeySet
from .config import Config

_ID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class Identity:
    """``principal``: the object id of a managed identity or service principal. ``application``: its client id."""

    principal: str
    application: str
    groups: list[str]


async def identify(config: Config, keys: KeySet, clock: Clock, token: str) -> Identity:
    """Verify a token. Raises InvalidRequest."""
    found = await keys.verify(token)
    second = f"https://{cloud(config.environment).login}/{keys.issuer.rstrip('/').rpartition('/')[2]}/v2.0"
    if found.get("iss") not in (keys.issuer, second):
        raise claims.invalid("invalid issuer (iss) claim")
    try:
        claims.check_audience(found, _audiences(config.resource))
    except InvalidRequest as error:
        if found["iss"] != second:
            raise
        raise InvalidRequest(f"{error}: set resource to the client id of the application, {found.get('aud')}") from None
    claims.check_times(found, clock.time(), 0, 0, 0)
    return Identity(
        claims.user(found, "oid", pointer=False),
        str(found.get("appid") or found.get("azp") or ""),
        claims.groups(found, "groups") or [] if "groups" in found else [],
    )


def _audiences(resource: str) -> tuple[str, ...]:
    """Return the forms in which tokens name a resource: its URI with or without a slash, or the id that the usual URI
    of an application contains."""
    name = resource.rstrip("/")
    id = name.lower().removeprefix("api://").removeprefix("spn:")
    forms = (id, f"api://{id}", f"spn:{id}") if _ID.fullmatch(id) else ()
    return (resource, name, f"{name}/", *forms)
