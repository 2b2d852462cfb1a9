"""Requests from the server to itself. Like all requests, they need a token and are recorded in the audit log."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, override

import orjson

from ...common.errors import CaveauError, NotFound, UnsupportedPath
from ...framework import Response
from ...framework.formats.jsontext import dumps
from ..access.requests.request import LogicalRequest, new_request_id
from .api import Api, ApiError

_log = logging.getLogger("caveau.server.apply")

_TOO_MANY_REQUESTS: Final = 429
_MAX_RETRIES: Final = 60


class InternalApi(Api):
    """An ``Api`` for one namespace of the server in this process."""

    def __init__(
        self, handle: Callable[[LogicalRequest], Awaitable[Response]], token: str, namespace: str = ""
    ) -> None:
        """Create a client that sends its requests to ``handle``, which is ``Core.handle``."""
        self._handle = handle
        self._token = token
        self._namespace = namespace

    @override
    async def read(self, path: str) -> dict[str, Any] | None:
        return await self._request("read", path, {})

    @override
    async def list(self, path: str) -> Mapping[str, Any]:
        """List ``path``, and return a mapping from each key to its ``key_info``, which is empty if there is none."""
        data = await self._request("list", f"{path}/", {}) or {}
        infos = data.get("key_info") or {}
        return {key: infos.get(key) or {} for key in data.get("keys") or ()}

    @override
    async def write(self, path: str, data: Mapping[str, Any]) -> dict[str, Any]:
        return await self._request("update", path, data) or {}

    @override
    async def delete(self, path: str) -> None:
        await self._request("delete", path, {})

    @override
    async def openapi(self) -> Mapping[str, Any]:
        return await self._request("read", "sys/internal/specs/openapi", {}) or {}

    async def _request(self, op: str, path: str, data: Mapping[str, Any]) -> dict[str, Any] | None:
        """Send a request and return its response data, or None. A rate-limited request is retried every second."""
        for _ in range(_MAX_RETRIES):
            try:
                return await self._request_once(op, path, data)
            except ApiError as error:
                if error.status != _TOO_MANY_REQUESTS:
                    raise
            await asyncio.sleep(1)
        return await self._request_once(op, path, data)

    async def _request_once(self, op: str, path: str, data: Mapping[str, Any]) -> dict[str, Any] | None:
        """Send a request once, and return its data as an HTTP client would decode it, or None. Raises ApiError."""
        request = LogicalRequest(
            new_request_id(), op, path, token=self._token, data=data, remote_address="127.0.0.1",
            namespace=self._namespace,
        )  # fmt: skip
        try:
            response = await self._handle(request)
        except CaveauError as error:
            if op not in ("read", "list") or not isinstance(error, NotFound | UnsupportedPath):
                raise ApiError("; ".join(error.messages), error.status) from None
            response = Response(error.data)  # such as the metadata of a deleted secret
        for warning in response.warnings if op in ("update", "delete") else ():
            _log.warning("%s: %s", path, warning)
        response_data: dict[str, Any] | None = None if response.data is None else orjson.loads(dumps(response.data))
        return response_data
