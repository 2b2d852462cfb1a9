"""Blocking requests to cloud key services, as seals and external keys make them from worker threads."""

import asyncio
import os
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, NamedTuple

from ...common.errors import InvalidRequest, StoreError
from ...common.trust import read_certificates
from ...framework.clients.http_client import BaseHttpClient
from ...framework.clients.json_api import ApiError, NoToken
from ...framework.clients.stdlib_http_client import StdlibHttpClient
from ...framework.formats import base64text

JsonResponse = dict[str, Any]
CA_BUNDLE_VARIABLES = ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
"""Environment variables that name a CA bundle, for a corporate proxy or private endpoints."""


class KeyServiceError(StoreError):
    """The key service returned an error, with the HTTP status ``response_status``."""

    def __init__(self, reason: str, response_status: int) -> None:
        super().__init__(reason)
        self.response_status = response_status


class Transport(NamedTuple):
    """Determines how requests are sent.

    ``client`` creates an HTTP client from CA certificates in PEM, and trusts the system's CAs if there are none.
    ``run`` blocks the calling thread until a coroutine completes.
    """

    client: Callable[[str], BaseHttpClient] = StdlibHttpClient
    run: Callable[[Coroutine[Any, Any, JsonResponse]], JsonResponse] = asyncio.run

    def create_client(self, *variables: str) -> BaseHttpClient:
        """Return a client that trusts the CA bundle named by the first of these environment variables that is set.

        Raises InvalidRequest if the bundle cannot be loaded.
        """
        file = next(filter(None, map(os.environ.get, variables)), "")
        try:
            return self.client(read_certificates(file) if file else "")
        except (OSError, ValueError) as error:
            raise InvalidRequest(f"{' or '.join(variables)} in the environment cannot be used: {error}") from None

    def wait(self, request: Coroutine[Any, Any, JsonResponse]) -> JsonResponse:
        """Run a request and return its response.

        Raises KeyServiceError if the service returns an error, and StoreError if there is no usable response.
        """
        try:
            return self.run(request)
        except InvalidRequest as error:
            if isinstance(error, ApiError) and error.upstream_status and not isinstance(error, NoToken):
                raise KeyServiceError(str(error), error.upstream_status) from None
            raise StoreError(str(error)) from None


def text_field(response: Mapping[str, Any], name: str) -> str:
    """Return a required string field of a response. Raises StoreError if it is missing."""
    value = response.get(name)
    if not isinstance(value, str) or not value:
        raise StoreError(f"the response from the key service is missing {name}")
    return value


def bytes_field(response: Mapping[str, Any], name: str) -> bytes:
    """Decode a required base64 field, in either alphabet (RFC 4648 sections 4 and 5). Raises StoreError if invalid."""
    value = text_field(response, name).rstrip("=").replace("-", "+").replace("_", "/")
    try:
        return base64text.decode_strict(value + "=" * (-len(value) % 4))
    except ValueError:
        raise StoreError(f"the key service's {name} is not in base64") from None
