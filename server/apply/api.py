"""The server interface that this package uses. The CLI implements it over HTTP, and the server in process."""

import re
from collections.abc import Mapping
from typing import Any, Final

from .entry import Data

MAX_CONCURRENT_REQUESTS: Final = 16
"""The maximum number of requests in flight."""


class ApiError(Exception):
    """The server returned an error. The message is the server's error text, without the request."""

    def __init__(self, message: str, status: int, retry_after: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.retry_after = retry_after  # the header

    @property
    def is_unsupported(self) -> bool:
        """Whether the error means that the path does not exist or does not support the operation."""
        return self.status == 405 or (self.status == 404 and re.search("unsupported|no handler", str(self)) is not None)


class Api:
    """A client for a server's API. Methods may be called concurrently, and raise ApiError for an error response."""

    async def read(self, path: str) -> Data | None:
        raise NotImplementedError

    async def list(self, path: str) -> Mapping[str, Any]:
        """Return the keys of a folder with their key info, or an empty mapping if it has none."""
        raise NotImplementedError

    async def write(self, path: str, data: Mapping[str, Any]) -> Data:
        raise NotImplementedError

    async def delete(self, path: str) -> None:
        raise NotImplementedError

    async def openapi(self) -> Mapping[str, Any]:
        """Return the server's OpenAPI 3 document."""
        raise NotImplementedError
