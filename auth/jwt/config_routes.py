"""The endpoints that configure the token issuer: ``config``."""

from typing import Annotated

from ...common.errors import InvalidRequest
from ...framework import Field, Params, Request, Response, update
from ...framework.toolkit.stored_config import KEY, ReadableConfig
from .config import Config
from .keysets import KeyFetchError, KeySet
from .products import unsupported_settings


class ConfigParams(Params, fields_of=Config):
    skip_jwks_validation: Annotated[bool, Field("Store the configuration even if no keys can be fetched now.")] = False


class ConfigRoutes(ReadableConfig[Config]):
    """Configuration endpoints."""

    record = Config

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the token issuer. Settings that are omitted are reset to their defaults."""
        config = Config.given(p)
        warnings = []
        if ignored := unsupported_settings(config.provider_config):
            provider = config.provider_config["provider"]
            warnings.append(f"provider_config has settings that are ignored for {provider}: {', '.join(ignored)[:200]}")
        keys = KeySet(config, self.clock, server_credentials=self.context.server_credentials, files=self.context.files)
        try:
            keys.product.check_new_config()
            await keys.fetch()
        except KeyFetchError as error:
            source = "oidc discovery URL" if config.oidc_discovery_url else "jwks URL"
            problem = f"error checking {source}: {error}"
            if not p.skip_jwks_validation:
                raise InvalidRequest(problem) from None
            warnings.append(problem)
        finally:
            await keys.close()
        req.storage.put(KEY, config.dump())
        return Response(warnings=warnings) if warnings else None
