"""Base classes and helpers for engines and auth methods that store a configuration."""

from typing import Any, ClassVar, override
from urllib.parse import urlsplit

from ...common.errors import InvalidRequest, existing
from ..engine import Engine
from ..memo import Memo
from ..messages import Request
from ..params import NoParams, Params
from ..routes import read
from ..settings import Settings
from ..storage import ReadView

KEY = "config"
_CACHE_SIZE = 100


class StoredConfig[C: Settings](Engine):
    """The base class of engines with a stored configuration, whose class is ``record``."""

    record: ClassVar[type[Settings]]
    _configs: ClassVar[Memo[Any]]

    @override
    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        if record := cls.__dict__.get("record"):
            cls._configs = Memo(lambda key, raw: record.load(raw), _CACHE_SIZE)

    async def config(self, storage: ReadView) -> C | None:
        """Return the mount's stored configuration, or None if it has not been configured."""
        raw = await storage.get(KEY)
        return None if raw is None else self._configs(self.context.uuid, raw)


class ReadableConfig[C: Settings](StoredConfig[C]):
    """A stored configuration with a route to read it."""

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the configuration. Secrets are not returned."""
        return existing(await self.config(req.storage)).wire()


def changed_address_warnings(p: Params, address: str, secret: str) -> list[str]:
    """Return a warning that the stored ``secret`` now goes to a changed ``address``, unless the request also sets it.

    Like Vault, Caveau accepts the change, because clients such as Terraform omit secrets that have not changed.
    """
    return [] if secret in p.given else [f"{address} has changed: requests there now use the stored {secret}"]


def check_url(name: str, url: str) -> None:
    """Raise InvalidRequest unless the setting is the URL of a server."""
    try:
        parts = urlsplit(url)
        valid = parts.scheme in ("https", "http") and parts.hostname and (parts.port is None or parts.port)
    except ValueError:
        valid = False
    if not valid:
        raise InvalidRequest(f"{name} is not a URL such as https://example.com")
