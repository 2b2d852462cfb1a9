"""Reads request bodies. A large body is read only if the caller may write to the path and memory is available."""

import math
from collections.abc import Callable

from ....common.errors import CaveauError, RequestTooLarge
from ....common.host import memory
from ....framework.concurrency.cooperative_yield import long_step
from ...access.requests.request import LogicalRequest
from ...config import ListenerConfig
from ..body_budget import BodyBudgets, anonymous_client_key
from ..http_request import HttpRequest
from .backend import Pipeline, Role

_FAST_PATH_BYTES = 16 << 10  # bytes
_SMALL_BODY_BYTES = 64 << 10  # this much of a body is buffered before a handler reads it
_UNKNOWN_LENGTH_BYTES = 1 << 20  # reserved for a body of unknown length
_SETTING_HINT = "(a setting of the server's listener)"


class BodyRejected(Exception):
    """The body was not read, because the request will fail whatever it contains."""


class BodyReader:
    """Reads the request bodies of one listener, enforcing its size limits and the memory budget."""

    def __init__(
        self,
        listener: ListenerConfig,
        budgets: BodyBudgets,
        role: Role,
        current_pipeline: Callable[[], Pipeline | None],
    ) -> None:
        """``current_pipeline`` returns None while the server is sealed."""
        self._budgets, self._role, self._current_pipeline = budgets, role, current_pipeline
        self._max_bytes = _size_limit(listener, "max_request_size")
        self._max_unauthenticated_bytes = _size_limit(listener, "max_unauthenticated_request_size")

    async def read(self, request: HttpRequest, build_request: Callable[[], LogicalRequest]) -> bytes:
        """Read and return the request body. ``build_request`` returns the logical request without the body.

        Raises RequestTooLarge if the body exceeds a limit, BodyRejected if it is large and the caller may not write to
        the path, and BodyBudgetExhausted if there is no memory for it.
        """
        if request.inline_body is not None:
            self._check_size(len(request.inline_body))
            return request.inline_body
        content = request.content
        size = content.total_bytes
        if content.is_eof() and size <= _FAST_PATH_BYTES:
            self._check_size(size)
            return content.read_nowait()
        if content.at_eof():
            return b""
        length = int(request.headers.get("Content-Length", 0))
        self._check_size(length)
        logical_request = build_request()
        admitted = (
            await self._admit(logical_request, length)
            if length > _SMALL_BODY_BYTES or request.expects_continue
            else None
        )
        request.send_continue()
        await content.wait_until_buffered()  # reserve no memory until data arrives
        if content.is_eof() and content.total_bytes <= _SMALL_BODY_BYTES:
            self._check_size(content.total_bytes)
            return content.read_nowait()
        owner, max_bytes = admitted or await self._admit(logical_request, 0)
        await memory.expect_large_blocks()
        length = content.total_bytes if content.is_eof() else length
        budget = self._budgets.for_body(length or max_bytes, authenticated=bool(owner))
        share = request.reservation = await budget.acquire(
            owner or anonymous_client_key(logical_request.remote_address),
            length or int(min(max_bytes, _UNKNOWN_LENGTH_BYTES)),
            content.set_exception,
            request.protocol.reset_timeouts,
        )
        chunks, size = [], 0
        async for chunk in content:
            size += len(chunk)
            if size > max_bytes:
                self._check_size(size)
                raise _too_large_without_token(max_bytes)
            await share.record_received(size)
            chunks.append(chunk)
        await share.complete()
        async with long_step():
            return b"".join(chunks)

    async def discard(self, request: HttpRequest) -> None:
        """Read and drop an unused body, so that it is not parsed as the next request. Raises RequestTooLarge if it is
        too large.
        """
        self._check_size(len(request.inline_body or b""))
        if request.content.at_eof():
            return
        self._check_size(int(request.headers.get("Content-Length", 0)))
        request.send_continue()
        size = 0
        async for chunk in request.content:
            size += len(chunk)
            self._check_size(size)

    def _check_size(self, size: int) -> None:
        if size > self._max_bytes:
            raise RequestTooLarge(
                f"http: request body too large: max_request_size is {self._max_bytes:.0f} bytes {_SETTING_HINT}"
            )

    async def _admit(self, request: LogicalRequest, length: int) -> tuple[str, float]:
        """Authorize a large body before it is read. ``length`` is 0 if it is unknown.

        Returns the owner of the caller's token (empty if the path needs no token) and the maximum body size. Raises
        BodyRejected or RequestTooLarge.
        """
        owner = await self._authorize_sender(request)
        max_bytes = self._max_bytes if owner else min(self._max_bytes, self._max_unauthenticated_bytes)
        if length > max_bytes:
            raise _too_large_without_token(max_bytes)
        return owner, max_bytes

    async def _authorize_sender(self, request: LogicalRequest) -> str:
        """Check the caller's permissions, and return the owner that the body's memory is charged to (empty if
        anonymous).

        If a token is denied, the check is retried after catching up with the active node. Raises BodyRejected if it
        fails.
        """
        pipeline = self._current_pipeline()
        if pipeline is None:  # if another server is active, it will check the request
            return f"at {request.remote_address}" if self._role.is_standby else ""
        try:
            try:
                return await pipeline.check_sender(request)
            except CaveauError:
                if not request.token:
                    raise
            await self._role.catch_up()  # the token or its permissions may be new
            pipeline = self._current_pipeline()  # the server may have been sealed or reloaded while it caught up
            return await pipeline.check_sender(request) if pipeline is not None else ""
        except CaveauError as error:
            raise BodyRejected from error


def _size_limit(listener: ListenerConfig, name: str) -> float:
    """Return a size limit of the listener: the default if it is 0, and infinity if it is negative."""
    limit: int = getattr(listener, name) or getattr(ListenerConfig(), name)
    return math.inf if limit < 0 else limit


def _too_large_without_token(max_bytes: float) -> RequestTooLarge:
    return RequestTooLarge(
        "http: request body too large: for requests without a token, max_unauthenticated_request_size is "
        f"{max_bytes:.0f} bytes {_SETTING_HINT}"
    )
