"""Reads the bodies of requests. Large ones are only read if the caller may write there, and if there is memory."""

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
_SMALL = 64 << 10  # bytes; as much as is read of a body that nobody has asked for
_UNKNOWN = 1 << 20  # bytes that are reserved for a body of unknown length
_SETTING = "(a setting of the server's listener)"


class Refused(Exception):
    """The body was not read, because the request will fail whatever it contains."""


class Bodies:
    """The bodies of the requests to a listener."""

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

    async def read(self, request: HttpRequest, arrived: Callable[[], Incoming]) -> bytes:
        """Read the body. ``arrived`` returns the request without it.

        Raises RequestTooLarge if it exceeds the limits, Refused if it is large and the caller may not write there, and
        Busy if there is no memory for it.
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
        incoming = arrived()
        admitted = await self._admit(incoming, length) if length > _SMALL or request.waits else None
        request.invite_body()
        await content.arrive()  # until then, it takes no memory from others
        if content.is_eof() and content.total_bytes <= _SMALL:
            self._check(content.total_bytes)
            return content.read_nowait()
        owner, longest = admitted or await self._admit(incoming, 0)
        await memory.expect_large_blocks()
        length = content.total_bytes if content.is_eof() else length
        budget = self._budgets.of(length or longest, authenticated=bool(owner))
        share = request.share = await budget.share(
            owner or _network(incoming.remote_address),
            length or int(min(longest, _UNKNOWN)),
            content.set_exception,
            request.protocol.still_arriving,
        )
        chunks, size = [], 0
        async for chunk in content:
            size += len(chunk)
            if size > longest:
                self._check(size)
                raise _too_large_without_token(longest)
            await share.hold(size)
            chunks.append(chunk)
        await share.complete()
        async with long_step():
            return b"".join(chunks)

    async def discard(self, request: HttpRequest) -> None:
        """Read a body that has no meaning, so that it is not parsed as the next request. Raises RequestTooLarge."""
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
        if size > self._longest:
            raise RequestTooLarge(
                f"http: request body too large: max_request_size is {self._longest:.0f} bytes {_SETTING}"
            )

    async def _admit(self, incoming: Incoming, length: int) -> tuple[str, float]:
        """Decide whether a large body may arrive. Returns the owner of the token that permits it, or ``""`` if the path
        needs none, and how long it can be. ``length`` is 0 if it is not known."""
        owner = await self._owner(incoming)
        longest = self._longest if owner else min(self._longest, self._longest_public)
        if length > longest:
            raise _too_large_without_token(longest)
        return owner, longest

    async def _owner(self, incoming: Incoming) -> str:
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
    limit: int = getattr(listener, name) or getattr(ListenerConfig(), name)
    return math.inf if limit < 0 else limit


def _network(address: str) -> str:
    """The network of a client that is only known by its address. With IPv6, each has many addresses in its own."""
    return ip_address(address).packed[:8].hex() if ":" in address else address


def _too_large_without_token(longest: float) -> RequestTooLarge:
    return RequestTooLarge(
        "http: request body too large: for requests without a token, max_unauthenticated_request_size is "
        f"{longest:.0f} bytes {_SETTING}"
    )
