"""The Azure connection settings and the expected token audience (``config``)."""

import os
from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any, override

from ...clouds.azure.config import AzureAccess
from ...clouds.azure.rotation import RotatedApplication
from ...common.errors import InvalidRequest, existing
from ...common.records import record_class
from ...framework import Field, NoParams, Params, Request, Response, delete, read, update
from ...framework.toolkit.stored_config import KEY
from ...framework.wire import SIGNED_SECONDS

_NANOSECOND_FIELDS = ("retry_delay", "max_retry_delay")
"""As in Vault, these are written in seconds but read in nanoseconds. Terraform converts them."""


@record_class(frozen=True, slots=True)
class Config(AzureAccess):
    """The stored configuration. ``with_defaults`` fills in missing settings from the environment."""

    resource: Annotated[str, Field("Resource for which clients request their tokens (the aud claim).")] = ""
    max_retries: Annotated[
        int, Field("Maximum number of retries of a failed request to Azure, within the request timeout.")
    ] = 3
    retry_delay: Annotated[
        int,
        Field(
            "Delay before the first retry, unless Azure specifies one. It doubles with each retry.",
            SIGNED_SECONDS,
        ),
    ] = 4
    max_retry_delay: Annotated[int, Field("Maximum delay between retries.", SIGNED_SECONDS)] = 60

    @override
    def with_defaults(self) -> Config:
        """Return a copy with missing settings filled in from the environment. Raises InvalidRequest if neither
        ``resource`` nor ``AZURE_AD_RESOURCE`` is set.
        """
        completed = AzureAccess.with_defaults(self)
        resource = self.resource or os.environ.get("AZURE_AD_RESOURCE", "")
        if not resource:
            raise InvalidRequest("resource is required")
        return replace(completed, resource=resource)

    @property
    @override
    def retries(self) -> Mapping[str, Any]:
        return {"most": self.max_retries, "first": max(self.retry_delay, 0), "longest": max(self.max_retry_delay, 0)}


class ConfigParams(Params, fields_of=Config):
    pass


class ConfigRoutes(RotatedApplication[Config]):
    """Configuration endpoints."""

    record = Config

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the Azure configuration, without the client secret."""
        config = existing(await self.config(req.storage))
        data = config.wire()
        return data | {name: data[name] * 10**9 for name in _NANOSECOND_FIELDS}

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> Response | None:
        """Configure the connection to Azure. Settings that are omitted keep their values."""
        old = await self.config(req.storage) or Config()
        config = old.apply_update(p, self.clock.time())
        config.with_defaults()
        self.save_config(req, old, config)
        warnings = config.endpoint_warnings(old, p) + config.rotation_warnings()
        return Response(warnings=warnings) if warnings else None

    @delete("config")
    async def delete_config(self, req: Request, p: NoParams) -> None:
        """Delete the configuration."""
        self.store_config(req.storage, await self.config(req.storage) or Config(), Config())
        req.storage.delete(KEY)
