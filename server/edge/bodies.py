"""Reads request bodies. A large body is read only if the caller may write to the path and memory is available."""

from __future__ import annotations

import math
from collections.abc import Callable
from ipaddress import ip_address
from typing import TYPE_CHECKING

from ...framework.errors import CaveauError, RequestTooLarge
from ...framework.slices import long_step
from ..cluster.role import Role
from ..config import ListenerConfig
from ..http.body_budget import BodyBudgets
from ..http.http_request import HttpRequest
from ..requests.request import Incoming
from ..runtime import memory

if TYPE_CHECKING:
    from ..pipeline.pipeline import Pipeline

_AT_ONCE = 16 << 10  # bytes
_SMALL = 64 << 10  # this much of a body is buffered before a handler reads it
_UNKNOWN = 1 << 20  # reserved for a body of unknown length
_SETTING = "(a setting of the server's listener)"


class Refused(Exception):
    """The body was not read, because the request will fail whatever it contains."""


class Bodies:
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
        self._longest = _limit(listener, "max_request_size")
        self._longest_public = _limit(listener, "max_unauthenticated_request_size")

    async def read(self, request: HttpRequest, build_request: Callable[[], Incoming]) -> bytes:
        """Read and return the request body. ``build_request`` returns the logical request without the body.

        Raises RequestTooLarge if the body exceeds a limit, BodyRejected if it is large and the caller may not write to
        the path, and BodyBudgetExhausted if there is no memory for it.
        """
        if request.whole is not None:
            self._check(len(request.whole))
            return request.whole
        content = request.content
        size = content.total_bytes
        if content.is_eof() and size <= _AT_ONCE:
            self._check(size)
            return content.read_nowait()
        if content.at_eof():
            return b""
        length = int(request.headers.get("Content-Length", 0))
        self._check(length)
        incoming = build_request()
        admitted = await self._admit(incoming, length) if length > _SMALL or request.waits else None
        request.invite_body()
        await content.arrive()  # reserve no memory until data arrives
        if content.is_eof() and content.total_bytes <= _SMALL:
            self._check(content.total_bytes)
            return content.read_nowait()
        owner, max_bytes = admitted or await self._admit(incoming, 0)
        await memory.expect_large_blocks()
        length = content.total_bytes if content.is_eof() else length
        budget = self._budgets.of(length or max_bytes, authenticated=bool(owner))
        share = request.share = await budget.share(
            owner or _network(incoming.remote_address),
            length or int(min(max_bytes, _UNKNOWN)),
            content.set_exception,
            request.protocol.still_arriving,
        )
        chunks, size = [], 0
        async for chunk in content:
            size += len(chunk)
            if size > max_bytes:
                self._check(size)
                raise _too_large_without_token(max_bytes)
            await share.hold(size)
            chunks.append(chunk)
        await share.complete()
        async with long_step():
            return b"".join(chunks)

    async def discard(self, request: HttpRequest) -> None:
        """Read and drop an unused body, so that it is not parsed as the next request. Raises RequestTooLarge if it is
        too large.
        """
        self._check(len(request.whole or b""))
        if request.content.at_eof():
            return
        self._check(int(request.headers.get("Content-Length", 0)))
        request.invite_body()
        size = 0
        async for chunk in request.content:
            size += len(chunk)
            self._check(size)

    def _check(self, size: int) -> None:
        """Raise RequestTooLarge if ``size`` exceeds ``max_request_size``."""
        if size > self._longest:
            raise RequestTooLarge(
                f"http: request body too large: max_request_size is {self._longest:.0f} bytes {_SETTING}"
            )

    async def _admit(self, incoming: Incoming, length: int) -> tuple[str, float]:
        """Authorize a large body before it is read. ``length`` is 0 if it is unknown.

        Returns the owner of the caller's token (empty if the path needs no token) and the maximum body size. Raises
        BodyRejected or RequestTooLarge.
        """
        owner = await self._owner(incoming)
        max_bytes = self._longest if owner else min(self._longest, self._longest_public)
        if length > max_bytes:
            raise _too_large_without_token(max_bytes)
        return owner, max_bytes

    async def _owner(self, incoming: Incoming) -> str:
        """Check the caller's permissions, and return the owner that the body's memory is charged to (empty if
        anonymous).

        If a token is denied, the check is retried after catching up with the active node. Raises BodyRejected if it
        fails.
        """
        pipeline = self._current_pipeline()
        if pipeline is None:  # if another server is active, it will check the request
            return f"at {incoming.remote_address}" if self._role.follows else ""
        try:
            try:
                return await pipeline.check_sender(incoming)
            except CaveauError:
                if not incoming.token:
                    raise
            await self._role.catch_up()  # the token or its permissions may be new
            pipeline = self._current_pipeline()  # the server may have been sealed or reloaded while it caught up
            return await pipeline.check_sender(incoming) if pipeline is not None else ""
        except CaveauError as error:
            raise Refused from error


def _limit(listener: ListenerConfig, name: str) -> float:
    """Return a size limit of the listener: the default if it is 0, and infinity if it is negative."""
    limit: int = getattr(listener, name) or getattr(ListenerConfig(), name)
    return math.inf if limit < 0 else limit


def _network(address: str) -> str:
    """Return the budget key for an anonymous client: its IPv4 address, or its /64, since IPv6 clients have many
    addresses.
    """
    return ip_address(address).packed[:8].hex() if ":" in address else address


def _too_large_without_token(max_bytes: float) -> RequestTooLarge:
    return RequestTooLarge(
        "http: request body too large: for requests without a token, max_unauthenticated_request_size is "
        f"{max_bytes:.0f} bytes {_SETTING}"
    )
