"""``identity/oidc/provider``: OpenID providers for applications, with their discovery documents."""

from dataclasses import replace
from typing import Annotated, Any

from ....common.errors import InvalidRequest, existing
from ....common.formats.redirect_uris import is_allowed_origin
from ....framework import Field, Params, Response, delete, list_, read, update
from ....framework.storage import ReadView
from ...access.requests.request import CoreRequest
from ...access.tokens.entry import random_id
from . import template
from .base import ISSUER_WARNING, Name, check_issuer, requested_changes
from .clients import ClientRoutes
from .parameters import CHALLENGE_METHODS, PROMPTS, RESPONSE_MODES
from .records import ANY, GATE_PROVIDER, Provider, Scope
from .scopes import OPENID, STANDARD_SCOPES, ScopeRoutes
from .signing import ALGORITHMS
from .wellknown import CACHE_HEADERS, WellKnownRoutes

_ID_TOKEN_CLAIMS = ("iss", "sub", "aud", "exp", "iat", "auth_time", "nonce", "sid", "at_hash", "c_hash", "namespace")


class ProviderParams(Name, fields_of=Provider): ...


class ProviderList(Params):
    allowed_client_id: Annotated[str, Field("List only providers that this client may use.")] = ""


class ProviderRoutes(ClientRoutes, ScopeRoutes, WellKnownRoutes):
    @read("oidc/provider/{name}")
    async def read_oidc_provider(self, req: CoreRequest, p: Name) -> dict[str, Any]:
        """Read a provider."""
        return self._format_provider(req, p.name, existing(await self.oidc.providers.get(req.storage, p.name)))

    @update("oidc/provider/{name}", exists="oidc_exists")
    async def write_oidc_provider(self, req: CoreRequest, p: ProviderParams) -> Response | None:
        """Create or update a provider."""
        old = await self.oidc.providers.get(req.storage, p.name) or Provider()
        provider = replace(old, **requested_changes(p))
        check_issuer(provider.issuer)
        if p.name == GATE_PROVIDER and provider.issuer != old.issuer:
            provider = replace(provider, instance=random_id())
        for scope in provider.scopes_supported:
            if await self.oidc.scopes.get(req.storage, scope) is None:
                raise InvalidRequest(f'scope "{scope}" does not exist')
        self.oidc.providers.put(req.storage, p.name, provider)
        warnings = [ISSUER_WARNING] if provider.issuer else []
        if conflicts := await self.claim_conflicts(req.storage, provider.scopes_supported):
            details = ", ".join(
                f'conflict "{claim}" in scopes "{first}", "{second}"' for claim, first, second in conflicts
            )
            warnings.append(
                f"Found scope templates with conflicting top-level keys: {details}. This may result in an error if the "
                "scopes are requested in an OIDC Authentication Request."
            )
        return Response(warnings=warnings) if warnings else None

    @delete("oidc/provider/{name}", loses="nothing")
    async def delete_oidc_provider(self, req: CoreRequest, p: Name) -> None:
        """Delete a provider."""
        if p.name in self.oidc.providers.builtin:
            raise InvalidRequest(f'deletion of OIDC provider "{p.name}" not allowed')
        self.oidc.providers.delete(req.storage, p.name)

    @list_("oidc/provider")
    async def list_oidc_providers(self, req: CoreRequest, p: ProviderList) -> dict[str, Any]:
        """List providers with their settings."""
        info = {
            name: self._format_provider(req, name, provider)
            async for name, provider in self.oidc.providers.items(req.storage)
            if not p.allowed_client_id or provider.allows(p.allowed_client_id)
        }
        return {"keys": list(info), "key_info": info}

    @read("oidc/provider/{name}/.well-known/keys", auth=False, login_listener=True)
    async def read_oidc_provider_keys(self, req: CoreRequest, p: Name) -> Response:
        """Read the public keys that verify a provider's ID tokens, as a JWK set."""
        provider = existing(await self.oidc.providers.get(req.storage, p.name))
        if ANY in provider.allowed_client_ids:
            names = await self.used_keys(req.storage, "clients")
        else:
            clients = [await self.client_by_id(req.storage, client_id) for client_id in provider.allowed_client_ids]
            names = sorted({client.key for client in clients if client})
        return Response(data={"keys": await self.jwks(req.storage, names)}, bare=True)

    # The document describes the node that issues codes. During a rolling upgrade, a standby would announce what an
    # older active node does not do, and clients reject a response that lacks the announced iss parameter.
    @read("oidc/provider/{name}/.well-known/openid-configuration", auth=False, node="active", login_listener=True)
    async def read_oidc_provider_discovery(self, req: CoreRequest, p: Name) -> Response:
        """Read the discovery document of a provider (OpenID Connect Discovery 1.0, RFC 8414)."""
        provider = existing(await self.oidc.providers.get(req.storage, p.name))
        issuer = self.provider_issuer(req, p.name, provider)
        clients = [client async for _, client in self.oidc.clients.items(req.storage) if client.standard_scopes]
        standard_scopes = STANDARD_SCOPES if any(provider.allows(client.client_id) for client in clients) else ()
        scopes = {name: STANDARD_SCOPES[name] for name in standard_scopes}
        for name in provider.scopes_supported:
            scopes[name] = tuple(
                template.claims_of((await self.oidc.scopes.get(req.storage, name) or Scope()).template)
            )
        document = {
            "issuer": issuer,
            "jwks_uri": f"{issuer}/.well-known/keys",
            "authorization_endpoint": self.oidc_url(req, provider.issuer, f"/provider/{p.name}/authorize", "ui/vault"),
            "token_endpoint": f"{issuer}/token",
            "userinfo_endpoint": f"{issuer}/userinfo",
            "end_session_endpoint": f"{issuer}/logout",
            "request_parameter_supported": False,
            "request_uri_parameter_supported": False,
            "id_token_signing_alg_values_supported": ALGORITHMS,
            "response_types_supported": ["code"],
            "scopes_supported": list(dict.fromkeys([*provider.scopes_supported, *standard_scopes, OPENID])),
            "claims_supported": sorted(set(_ID_TOKEN_CLAIMS).union(*scopes.values())),
            "claims_parameter_supported": False,
            "response_modes_supported": RESPONSE_MODES,
            "prompt_values_supported": PROMPTS,
            "ui_locales_supported": ["en"],
            "authorization_response_iss_parameter_supported": True,
            "subject_types_supported": ["public"],
            "grant_types_supported": ["authorization_code", "client_credentials", "refresh_token"],
            "token_endpoint_auth_methods_supported": ["none", "client_secret_basic", "client_secret_post"],
            "code_challenge_methods_supported": list(CHALLENGE_METHODS),
        }
        # Without Vary, a cache could give an application in the browser a copy that has no CORS headers.
        return Response(data=document, bare=True, headers={**CACHE_HEADERS, "Vary": "Origin"})

    async def is_client_origin(self, view: ReadView, name: str, origin: str) -> bool:
        if (provider := await self.oidc.providers.get(view, name)) is not None:
            async for _, client in self.oidc.clients.items(view):
                if provider.allows(client.client_id) and is_allowed_origin(origin, client.redirect_uris):
                    return True
        return False

    def provider_issuer(self, req: CoreRequest, name: str, provider: Provider) -> str:
        """Return the ``iss`` claim of a provider's ID tokens, which is also the base URL of its documents and
        endpoints."""
        return self.oidc_url(req, provider.issuer, f"/provider/{name}")

    def _format_provider(self, req: CoreRequest, name: str, provider: Provider) -> dict[str, Any]:
        return provider.wire() | {"issuer": self.provider_issuer(req, name, provider)}
