"""``sys/config/ui/headers``: response headers for paths under ``/ui/``."""

import re
from collections.abc import Mapping
from functools import partial
from string import capwords
from typing import Annotated, Any

import orjson

from ...common.errors import InvalidRequest, existing
from ...framework import Field, NoParams, Params, Response, delete, list_, read, update
from ...framework.wire import STRINGS, name_wire
from ..access.requests.area import Area
from ..access.requests.request import CoreRequest
from ..config.settings import Setting
from ..http.ui.headers import UI_HEADERS_KEY, join_values, load_ui_headers
from ..mounts.route_groups import RouteGroup

_CONTROL_CHARACTERS = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")  # RFC 9110, section 5.5
_MAX_HEADERS, _MAX_BYTES = 100, 8 << 10
_HEADER_NAME = name_wire(lambda name: capwords(name, "-"), ignores_case=True)


class HeaderName(Params):
    header: Annotated[str, Field("Name of the header.", _HEADER_NAME)]


class HeaderReadParams(HeaderName):
    multivalue: Annotated[bool, Field("Whether to show every value.", response_type="null")] = False


class HeaderParams(HeaderReadParams):
    values: Annotated[tuple[str, ...], Field("Values of the header.", STRINGS, response_type="null")] = ()


class UiHeaderRoutes(RouteGroup):
    area: Area
    setting: Setting[Mapping[str, str]]

    @list_("config/ui/headers", sudo=True, node="any")
    async def list_ui_headers(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the custom UI response headers."""
        headers = existing(await load_ui_headers(self.area.of(req)))
        return {"keys": sorted(headers)}

    @read("config/ui/headers/{header}", sudo=True, node="any")
    async def read_ui_header(self, req: CoreRequest, p: HeaderReadParams) -> dict[str, Any]:
        """Read a custom UI response header."""
        values = existing((await load_ui_headers(self.area.of(req))).get(p.header))
        return {"values": values} if p.multivalue else {"value": values[0]}

    @update("config/ui/headers/{header}", sudo=True)
    async def write_ui_header(self, req: CoreRequest, p: HeaderParams) -> Response:
        """Set a custom UI response header."""
        name = p.header
        if not p.values:
            raise InvalidRequest("header and values must be specified")
        if name.startswith("X-Vault-"):
            raise InvalidRequest("X-Vault headers cannot be set")
        if any(_CONTROL_CHARACTERS.search(value) for value in p.values) or sum(map(len, p.values)) > _MAX_BYTES:
            raise InvalidRequest(f"values must not have control characters, or more than {_MAX_BYTES} bytes in total")
        headers = await load_ui_headers(self.area.of(req))
        headers[name] = list(p.values)
        if len(headers) > _MAX_HEADERS:
            raise InvalidRequest(f"the limit of {_MAX_HEADERS} headers has been reached; delete one first")
        self._put_ui_headers(req, headers)
        warning = f"overriding default {name} which is secure by default, proceed with caution"
        return Response(status=200, warnings=[warning] if name == "Content-Security-Policy" else [])

    @delete("config/ui/headers/{header}", sudo=True)
    async def delete_ui_header(self, req: CoreRequest, p: HeaderName) -> None:
        """Delete a custom UI response header."""
        headers = await load_ui_headers(self.area.of(req))
        if headers.pop(p.header, None) is not None:
            self._put_ui_headers(req, headers)

    def _put_ui_headers(self, req: CoreRequest, headers: dict[str, list[str]]) -> None:
        """Store the complete set of custom UI response headers, and activate it when the request commits."""
        self.area.of(req).put(UI_HEADERS_KEY, orjson.dumps(headers))
        req.on_commit(partial(self.setting.set, join_values(headers)))
