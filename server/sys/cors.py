"""``sys/config/cors``: the settings for cross-origin resource sharing (CORS)."""

import re
from dataclasses import asdict
from functools import partial
from typing import Annotated

from ...common.errors import MultipleErrors
from ...framework import Field, NoParams, Params, Response, delete, read, update
from ..access.requests.area import Area
from ..access.requests.request import CoreRequest
from ..config.settings import Setting
from ..http.cors import CORS_KEY, HEADERS, Cors
from ..mounts.route_groups import RouteGroup

_ORIGIN = r"\*|null|(?!http://.*:80$|https://.*:443$)[a-z][a-z0-9+.-]*://[^/?#*@\sA-Z]+"


def _origins_warning(origins: tuple[str, ...]) -> str:
    for origin in origins:
        if not re.fullmatch(_ORIGIN, origin):
            return (
                f"has {origin[:256]!r}, which no browser sends. An origin is compared exactly, and is in lower case "
                "without a final slash or a default port, such as https://app.example.com."
            )
    return ""


class CorsParams(Params):
    enable: Annotated[bool, Field("Whether to allow other origins.")] = True
    allowed_origins: Annotated[tuple[str, ...], Field("Allowed origins, or * for all.", warning=_origins_warning)] = ()
    allowed_headers: Annotated[tuple[str, ...], Field("Allowed request headers, in addition to the usual ones.")] = ()
    allow_credentials: Annotated[bool, Field("Whether browsers may send credentials.")] = False


class CorsRoutes(RouteGroup):
    area: Area
    setting: Setting[Cors]

    @read("config/cors", sudo=True, node="any")
    async def read_cors(self, req: CoreRequest, p: NoParams) -> Response:
        """Read the CORS settings."""
        cors = self.setting.value
        if not cors.enabled:
            return Response(data={"enabled": False}, flat=True)
        return Response(data=asdict(cors) | {"allowed_headers": (*HEADERS, *cors.allowed_headers)}, flat=True)

    @update("config/cors", sudo=True)
    async def write_cors(self, req: CoreRequest, p: CorsParams) -> None:
        """Configure CORS, to allow requests from other origins."""
        if p.enable and not p.allowed_origins:
            raise MultipleErrors("at least one origin or the wildcard must be provided")
        if "*" in p.allowed_origins and len(p.allowed_origins) > 1:
            raise MultipleErrors("to allow all origins the '*' must be the only value for allowed_origins")
        # Clients write back what they have read, which includes the standard headers.
        headers = tuple(name for name in p.allowed_headers if name not in HEADERS)
        self._save_cors(req, Cors(p.enable, tuple(p.allowed_origins), headers, p.allow_credentials))

    @delete("config/cors", sudo=True)
    async def delete_cors(self, req: CoreRequest, p: NoParams) -> None:
        """Disable CORS, so that requests from other origins are no longer allowed."""
        self._save_cors(req, Cors())

    def _save_cors(self, req: CoreRequest, cors: Cors) -> None:
        """Store the CORS settings, and activate them when the request commits."""
        self.area.of(req).put(CORS_KEY, cors.dump())
        req.on_commit(partial(self.setting.set, cors))
