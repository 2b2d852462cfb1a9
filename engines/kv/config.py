"""``config``: settings of the mount, which apply to all of its secrets."""

from dataclasses import replace
from typing import Any

from ...framework.messages import Request
from ...framework.params import NoParams, Params
from ...framework.routes import read, update
from .records import Config
from .secrets import CONFIG, SecretStore


class ConfigParams(Params, fields_of=Config):
    pass


class ConfigRoutes(SecretStore):
    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the settings of the mount."""
        return (await self.config(req.storage)).wire()

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> None:
        """Update the settings of the mount. Omitted settings keep their values."""
        if p.given:
            config = (await self.config(req.storage)).changed(p)
            config = replace(config, delete_version_after=max(config.delete_version_after, -1))
            req.storage.put(CONFIG, config.dump())
            req.notify("kv-v2/config-write")
