"""The secrets of static roles, and tokens for them: ``static-creds`` and ``rotate-role``."""

from dataclasses import field
from typing import Annotated, Any

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, NotFound, existing
from ...framework import Field, Request, read, update
from .role import Metadata
from .static_role import StaticRole, StaticSecret
from .static_roles import StaticRoleName, StaticRoleRoutes

_TOKEN_FIELDS = ("token_type", "expires_in", "ext_expires_in", "access_token")


class StaticCredentialParams(StaticRoleName):
    metadata: Metadata = field(default_factory=dict)


class TokenParams(StaticRoleName):
    scope: Annotated[str, Field("Scope of the token, such as https://graph.microsoft.com/.default.")] = ""


class StaticCredentialRoutes(StaticRoleRoutes):
    @read("static-creds/{name}", writes=True, external=True, not_in_vault=True)
    async def read_static_credentials(self, req: Request, p: StaticCredentialParams) -> dict[str, Any]:
        """Read the current secret of a static role. If the role has none yet, one is created."""
        role = await self.current_static_role(p.name)
        if role is not None and not role.secrets:
            async with self.locks(f"static-roles/{p.name}"):
                role = await self.current_static_role(p.name)
                if role is not None and not role.secrets:
                    role = await self.rotate_static_secret(p.name, role)
        if role is None:
            raise NotFound
        secret = await self._current_secret(p.name, role)
        return {
            "client_id": role.client_id,
            "client_secret": secret["text"],
            "secret_id": secret["key_id"],
            "expiration": rfc3339(int(secret["ends"])),
            "metadata": {**p.metadata, **role.metadata},
        }

    @update("static-creds/{name}/token", writes=False, external=True, not_in_vault=True)
    async def create_token(self, req: Request, p: TokenParams) -> dict[str, Any]:
        """Request an Azure access token with the secret of a static role, without revealing the secret to the
        client.
        """
        if not p.scope:
            raise InvalidRequest("missing required field 'scope'")
        role = existing(await self.current_static_role(p.name))
        azure, secret = await self.azure(), await self._current_secret(p.name, role)
        response = await azure.request_client_token(role.client_id, {"client_secret": secret["text"]}, p.scope)
        return {name: response[name] for name in _TOKEN_FIELDS if name in response}

    @update("rotate-role/{name}", external=True, not_in_vault=True)
    async def rotate_role(self, req: Request, p: StaticRoleName) -> None:
        """Rotate the secret of a static role. The old one is removed immediately, and the new one can take a minute to
        propagate in Azure.
        """
        async with self.locks(f"static-roles/{p.name}"):
            role = await self.current_static_role(p.name)
            if role is None:
                raise InvalidRequest(f"no static role {p.name!r}")
            await self.rotate_static_secret(p.name, role)

    async def _current_secret(self, name: str, role: StaticRole) -> StaticSecret:
        """Return the current secret. Raises InvalidRequest if its value is unknown or it is for the server's
        application.
        """
        await self.reject_root_application(role.client_id)
        secret = role.current(self.clock.time())
        if secret is None or not secret["text"]:  # Terraform looks for a part of this text
            raise InvalidRequest(
                f"the secret is unknown: rotate the role once before token generation (rotate-role/{name})"
            )
        return secret
