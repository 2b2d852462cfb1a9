"""``identity/oidc/role``, ``token`` and ``introspect``: identity tokens, with which services can identify each
other."""

import asyncio
import logging
from dataclasses import replace
from typing import Annotated, Any

from ....common.errors import InvalidRequest
from ....framework import Field, Params, Response, delete, read, update
from ....framework.formats.base64text import decode_text
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import random_id
from . import signing, template
from .base import Name, basic_claims, requested_changes
from .keys import KeyRoutes
from .records import Role
from .wellknown import WellKnownRoutes

_log = logging.getLogger(__name__)
_CLIENT_ID_LENGTH = 26


class RoleParams(Name, fields_of=Role): ...


class IntrospectParams(Params):
    token: Annotated[str, Field("The token to verify.", sensitive=True)] = ""
    client_id: Annotated[str, Field("The required audience of the token; by default any.")] = ""


class RoleRoutes(KeyRoutes, WellKnownRoutes):
    @update("oidc/role/{name}", exists="oidc_exists")
    async def write_oidc_role(self, req: CoreRequest, p: RoleParams) -> None:
        """Create or update a role for identity tokens."""
        old = await self.oidc.roles.get(req.storage, p.name)
        role = replace(old or Role(), **requested_changes(p))
        role = replace(role, template=decode_text(role.template))
        if not role.key:
            raise InvalidRequest("the key parameter is required")
        key = await self.get_signing_key(req, role.key)
        if key is None:
            raise InvalidRequest(f'cannot find key "{role.key}"')
        if role.ttl > key.verification_ttl:
            raise InvalidRequest(
                "a role's token ttl cannot be longer than the verification_ttl of the key it references"
            )
        template.check(role.template)
        if not role.client_id:
            role = replace(role, client_id=random_id(_CLIENT_ID_LENGTH))
        if old is not None and old.key != role.key:
            self.remove_key_reference(req.storage, old.key, "roles", p.name)
        self.add_key_reference(req.storage, role.key, "roles", p.name)
        self.oidc.roles.put(req.storage, p.name, role)

    @delete("oidc/role/{name}", loses="details")
    async def delete_oidc_role(self, req: CoreRequest, p: Name) -> None:
        """Delete a role. Its existing tokens stay valid."""
        role = await self.oidc.roles.get(req.storage, p.name)
        if role is not None:
            self.remove_key_reference(req.storage, role.key, "roles", p.name)
            self.oidc.roles.delete(req.storage, p.name)

    @read("oidc/token/{name}")
    async def read_oidc_token(self, req: CoreRequest, p: Name) -> dict[str, Any]:
        """Generate an identity token for a role: a signed JWT that identifies the caller."""
        role = await self.oidc.roles.get(req.storage, p.name)
        if role is None:
            raise InvalidRequest(f'role "{p.name}" not found')
        key = await self.oidc.keys.get(req.storage, role.key)
        if key is None or key.signing is None:
            raise InvalidRequest(f'key "{role.key}" not found')
        if not key.allows(role.client_id):
            raise InvalidRequest(
                f'the key "{role.key}" does not list the client ID of the role "{p.name}" as an allowed client ID'
            )
        identity = await self.enabled_profile(req.caller.entity_id) if req.caller.entity_id else None
        if identity is None:
            raise InvalidRequest("no entity associated with the request's token")
        now = self.clock.time()
        claims = basic_claims(req, await self.issuer(req), identity.id, role.client_id, now, role.ttl)
        try:
            claims = template.render(role.template, identity.at_login(req.caller.alias_metadata), now) | claims
        except InvalidRequest as error:  # the template was valid when it was written
            _log.warning("identity token of role %s was issued without its template: %s", p.name, error)
        token = await asyncio.to_thread(signing.sign, key.signing, claims)
        return {"client_id": role.client_id, "token": token, "ttl": role.ttl}

    @update("oidc/introspect", writes=False)
    async def introspect_oidc_token(self, req: CoreRequest, p: IntrospectParams) -> Response:
        """Check whether an identity token is valid, and whether its entity is still active (RFC 7662)."""
        try:
            await self._verify_token(req, p)
        except ValueError as error:
            return Response(data={"active": False, "error": str(error)}, bare=True)
        return Response(data={"active": True}, bare=True)

    async def _verify_token(self, req: CoreRequest, p: IntrospectParams) -> None:
        """Raise ValueError unless the token's signature, audience, issuer, expiry and entity are all valid."""
        jwks = await self.jwks(req.storage, await self.oidc.keys.names(req.storage))
        claims = signing.verify(p.token, jwks)
        if p.client_id and claims.get("aud") != p.client_id:
            raise ValueError("error validating claims: the token is for another audience (aud)")
        if claims.get("iss") != await self.issuer(req):
            raise ValueError("error validating claims: the token is from another issuer (iss)")
        expires = claims.get("exp")
        if not isinstance(expires, int) or expires <= self.clock.time():
            raise ValueError("error validating claims: the token is expired (exp)")
        if await self.enabled_profile(str(claims.get("sub"))) is None:
            raise ValueError("entity was not found or is disabled")
