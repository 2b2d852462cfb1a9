"""What the key services of clouds answer. Seals and external keys wait for it in threads."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, NamedTuple

from ...framework import base64text
from ...framework.errors import InvalidRequest, StoreError
from ...framework.http_client import BaseHttpClient
from ...framework.json_api import ApiError, NoToken
from ...framework.stdlib_http_client import StdlibHttpClient
from ...framework.trust import certificates

Answer = dict[str, Any]
AUTHORITIES = ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
"""Variables for the file with the authorities of a company's proxy or endpoints."""


class Refused(StoreError):
    """The service has answered with an error. ``answer``: its status."""

    def __init__(self, reason: str, answer: int) -> None:
        super().__init__(reason)
        self.answer = answer


class Transport(NamedTuple):
    """How requests are sent. ``client``: gets the certificates of authorities in PEM, and trusts those of the system if
    there are none. ``run``: waits in a thread until a coroutine has ended."""

    client: Callable[[str], BaseHttpClient] = StdlibHttpClient
    run: Callable[[Coroutine[Any, Any, Answer]], Answer] = asyncio.run

    def connected(self, *variables: str) -> BaseHttpClient:
        """Return a client that trusts the certificates in the file that one of these environment variables names.
        Raises InvalidRequest."""
        file = next(filter(None, map(os.environ.get, variables)), "")
        try:
            return self.client(certificates(file) if file else "")
        except (OSError, ValueError) as error:
            raise InvalidRequest(f"{' or '.join(variables)} in the environment cannot be used: {error}") from None

    def wait(self, request: Coroutine[Any, Any, Answer]) -> Answer:
        """Return the answer to a request. Raises Refused for an error from the service, and StoreError if there is no
        usable answer."""
        try:
            return self.run(request)
        except InvalidRequest as error:
            if isinstance(error, ApiError) and error.answered and not isinstance(error, NoToken):
                raise Refused(str(error), error.answered) from None
            raise StoreError(str(error)) from None


def text(answer: Mapping[str, Any], name: str) -> str:
    """Return a required field. Raises StoreError if it is missing."""
    value = answer.get(name)
    if not isinstance(value, str) or not value:
        raise StoreError(f"the answer of the key service has no {name}")
    return value


def data(answer: Mapping[str, Any], name: str) -> bytes:
    """Decode a required field in base64, with either alphabet (RFC 4648 sections 4 and 5). Raises StoreError."""
    value = text(answer, name).rstrip("=").replace("-", "+").replace("_", "/")
    try:
        return base64text.strict(value + "=" * (-len(value) % 4))
    except ValueError:
        raise StoreError(f"the key service's {name} is not in base64") from None
