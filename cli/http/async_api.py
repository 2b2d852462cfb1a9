"""An async API client for commands that send concurrent requests: ``apply``, ``plan``, ``export``, ``operator
copy``.
"""

# mypy: disable-error-code="explicit-override"

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from copy import copy
from typing import Any, TypeVar

from ...server.apply.api import Api, ApiError
from .client import APIError, Client, ClientError, response_data, retry_delay
from .connections import ConnectionPool

T = TypeVar("T")

_MAX_THREADS = 8
_MAX_RETRIES = 5
_MAX_RATE_LIMIT_RETRIES = 30  # Concurrent requests compete for a tight limit, so one can lose many times.
_MAX_RETRY_AFTER_SECONDS = 60.0  # a request is retried after this time, even if the server asks for more
_MAX_TOTAL_DELAY_SECONDS = _MAX_RETRIES * _MAX_RETRY_AFTER_SECONDS
_TRANSIENT_STATUSES = (412, 502, 503, 504)
"""Statuses of a cluster that briefly has no leader. Vault's 500 is often permanent."""


class HttpApi(Api):
    """Implements ``Api`` over HTTP, with a thread pool and retries.

    ``warn`` is called with each warning that the server returns for a write or delete.
    """

    def __init__(self, client: Client, warn: Callable[[str], None] = lambda text: None) -> None:
        self._connections = ConnectionPool([])
        self._client = client.with_settings(retries=0, connections=self._connections)
        self._pool = ThreadPoolExecutor(_MAX_THREADS)
        self._warn = warn
        self._has_succeeded = False  # retries start only after one request has succeeded

    def close(self) -> None:
        """Cancel the queued requests and close the connections, without waiting for running requests."""
        self._pool.shutdown(wait=False, cancel_futures=True)
        self._connections.close()

    @property
    def namespace(self) -> str:
        return self._client.settings.namespace

    def inside(self, namespace: str) -> HttpApi:
        """Return a client for the given namespace that shares this one's threads and connections."""
        other = copy(self)
        other._client = self._client.with_settings(namespace=namespace)
        return other

    async def read(self, path: str, query: dict[str, Any] | None = None) -> dict[str, Any] | None:
        """Read ``path`` with retries, and return the response's ``data``, or None if nothing exists there."""
        response = await self._call_with_retries(lambda: self._client.read(path, query))
        return None if response is None else response_data(response)

    async def list(self, path: str) -> Mapping[str, Any]:
        """List ``path`` with retries. Return each key with its ``key_info``, which is empty if the server sends
        none.
        """
        data = response_data(await self._call_with_retries(lambda: self._client.list(path)))
        infos = data.get("key_info") or {}
        return {key: infos.get(key) or {} for key in data.get("keys") or ()}

    async def write(self, path: str, data: Mapping[str, Any]) -> dict[str, Any]:
        """Write ``data`` to ``path``, report the server's warnings, and return the response data."""
        response_body, warnings = await self.send(path, data)
        self._report_warnings(path, warnings)
        return response_body

    async def send(self, path: str, data: Mapping[str, Any]) -> tuple[dict[str, Any], Sequence[str]]:
        """Write ``data``, and return the response data and the server's warnings instead of reporting them."""
        response = await self._call_with_retries(lambda: self._client.write(path, data))
        return response_data(response), (response or {}).get("warnings") or ()

    async def delete(self, path: str) -> None:
        """Delete ``path`` with retries, and report the server's warnings."""
        response = await self._call_with_retries(lambda: self._client.delete(path))
        self._report_warnings(path, (response or {}).get("warnings") or ())

    def _report_warnings(self, path: str, warnings: Sequence[str]) -> None:
        for warning in warnings:
            self._warn(f"{path}: {warning}")

    async def openapi(self) -> Mapping[str, Any]:
        return await self._call_with_retries(lambda: self._client.request_data("GET", "sys/internal/specs/openapi"))

    async def _call_with_retries(self, request: Callable[[], T]) -> T:
        """Run ``request`` in the thread pool, retrying transient errors with backoff.

        Only a rate limit is retried before a first request has succeeded, so that a wrong address fails immediately.
        """
        failures, total_delay = 0, 0.0
        while True:
            try:
                result = await self._call_once(request)
            except ApiError as error:
                failures += 1
                delay = retry_delay(min(failures, _MAX_RETRIES), error.retry_after, _MAX_RETRY_AFTER_SECONDS)
                total_delay += delay
                if failures > self._retries_for(error) or total_delay > _MAX_TOTAL_DELAY_SECONDS:
                    raise
            else:
                self._has_succeeded = True
                return result
            await asyncio.sleep(delay)

    def _retries_for(self, error: ApiError) -> int:
        if error.status == 429:
            return _MAX_RATE_LIMIT_RETRIES
        is_transient = not error.status or error.status in _TRANSIENT_STATUSES
        return _MAX_RETRIES if is_transient and self._has_succeeded else 0

    async def _call_once(self, request: Callable[[], T]) -> T:
        """Run ``request`` once in the thread pool, and convert client errors to the API error type (status 0: no
        response).
        """
        try:
            return await asyncio.get_running_loop().run_in_executor(self._pool, request)
        except APIError as error:
            raise ApiError(error.reason, error.status, error.retry_after) from None
        except ClientError as error:
            raise ApiError(str(error), 0) from None
