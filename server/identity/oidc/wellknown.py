"""``identity/oidc/config``, and the documents with which applications verify identity tokens.

The documents follow OpenID Connect Discovery 1.0 and RFC 7517. They are public.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from ....common.errors import existing
from ....framework import NoParams, Params, Response, read, update
from ....framework.storage import ReadView
from ...access.requests.request import CoreRequest
from .base import ISSUER_WARNING, OidcEngine, check_issuer
from .records import Config
from .signing import ALGORITHMS

CACHE_HEADERS: Final = {"Cache-Control": "max-age=3600"}  # discovery documents rarely change


class ConfigParams(Params, fields_of=Config): ...


class WellKnownRoutes(OidcEngine):
    @read("oidc/config[/]")
    async def read_oidc_config(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read the issuer of identity tokens."""
        return existing(await self.oidc.settings.get(req.storage, "issuer")).wire()

    @update("oidc/config")
    async def write_oidc_config(self, req: CoreRequest, p: ConfigParams) -> Response | None:
        """Set the issuer of identity tokens."""
        if "issuer" not in p.given:
            return None
        config = Config.given(p)
        check_issuer(config.issuer)
        self.oidc.settings.put(req.storage, "issuer", config)
        return Response(warnings=[ISSUER_WARNING]) if config.issuer else None

    @read("oidc/.well-known/keys[/]", auth=False, login_listener=True)
    async def read_oidc_public_keys(self, req: CoreRequest, p: NoParams) -> Response:
        """Read the public keys for identity tokens, as a JWK set."""
        used = await self.used_keys(req.storage, "roles")
        return Response(data={"keys": await self.jwks(req.storage, used)}, bare=True)

    @read("oidc/.well-known/openid-configuration[/]", auth=False, login_listener=True)
    async def read_oidc_discovery(self, req: CoreRequest, p: NoParams) -> Response:
        """Read the discovery document for identity tokens."""
        issuer = await self.issuer(req)
        document = {
            "issuer": issuer,
            "jwks_uri": f"{issuer}/.well-known/keys",
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ALGORITHMS,
        }
        return Response(data=document, bare=True, headers=CACHE_HEADERS)

    async def issuer(self, req: CoreRequest) -> str:
        """Return the ``iss`` claim of identity tokens."""
        return self.oidc_url(req, existing(await self.oidc.settings.get(req.storage, "issuer")).issuer, "")

    async def jwks(self, view: ReadView, names: Iterable[str]) -> list[Mapping[str, str]]:
        """Return the published public keys of these named keys, as JWKs."""
        now = self.clock.time()
        keys = [await self.oidc.keys.get(view, name) for name in names]
        return [jwk for key in keys if key is not None for jwk in key.jwks(now)]
