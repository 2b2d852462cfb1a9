"""Verifies v1.0 and v2.0 access tokens of the Microsoft identity platform.

The manifest of the application that represents Caveau in Azure selects the version for all clients
(requestedAccessTokenVersion). Version 2.0 has a different issuer, and its audience is always the application's client
ID. See learn.microsoft.com/entra/identity-platform/access-token-claims-reference.
"""

import re

from ...clouds.azure_hosts import get_cloud
from ...common.clock import Clock
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ..jwt import claims
from ..jwt.keysets import KeySet
from .config import Config

_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@record_class(frozen=True, slots=True)
class Identity:
    """A managed identity or service principal. ``principal`` is its object ID, and ``application`` its client ID.

    ``source`` is the ID of the resource that requested the token of a user-assigned identity, if Azure names it.
    """

    principal: str
    application: str
    groups: list[str]
    source: str = ""


async def identify(config: Config, keys: KeySet, clock: Clock, token: str) -> Identity:
    """Verify an access token and return its identity. Raises InvalidRequest if the token is invalid."""
    payload = await keys.verify(token)
    v2_issuer = f"https://{get_cloud(config.environment).login}/{keys.issuer.rstrip('/').rpartition('/')[2]}/v2.0"
    if payload.get("iss") not in (keys.issuer, v2_issuer):
        raise claims.invalid_token("invalid issuer (iss) claim")
    try:
        claims.check_audience(payload, _audiences(config.resource))
    except InvalidRequest as error:
        if payload["iss"] != v2_issuer:
            raise
        raise InvalidRequest(
            f"{error}: set resource in the configuration to the application's client ID, {payload.get('aud')}"
        ) from None
    claims.check_times(payload, clock.time(), 0, 0, 0)
    return Identity(
        claims.get_user(payload, "oid", pointer=False),
        str(payload.get("appid") or payload.get("azp") or ""),
        claims.get_groups(payload, "groups") or [] if "groups" in payload else [],
        str(payload.get("xms_az_rid") or ""),
    )


def _audiences(resource: str) -> tuple[str, ...]:
    """Return the audiences that can denote a resource: its URI with or without a slash, and its application ID
    forms.
    """
    name = resource.rstrip("/")
    id = name.lower().removeprefix("api://").removeprefix("spn:")
    forms = (id, f"api://{id}", f"spn:{id}") if _UUID.fullmatch(id) else ()
    return (resource, name, f"{name}/", *forms)
