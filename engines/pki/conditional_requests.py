"""Conditional GET for certificates and CRLs: returns 304 if nothing has changed (RFC 9110, section 13.1.3).

The engine sees the ``If-Modified-Since`` header only if the mount passes it through, as in Vault.
"""

import functools
from collections.abc import Awaitable, Callable
from email.utils import formatdate, parsedate_to_datetime
from typing import Any

from ...framework.messages import Request, Response
from .authorities import DEFAULT

SETTLE_SECONDS = 60
"""Last-Modified is reported as this many seconds after a change. Until then, a client may have received the old
version, because other nodes lag behind and client clocks are skewed."""

Handler = Callable[[Any, Request, Any], Awaitable[Any]]


def conditional(crl: str = "") -> Callable[[Handler], Handler]:
    """Return a decorator that adds Last-Modified and If-Modified-Since support to a read handler.

    ``crl`` is the kind of CRL that the handler returns (see ``crl_store``), or empty if it returns an issuer's
    certificate.
    """

    def decorate(handler: Handler) -> Handler:
        @functools.wraps(handler)
        async def wrapper(self: Any, req: Request, p: Any) -> Response:
            result = await handler(self, req, p)
            response = result if isinstance(result, Response) else Response(data=result)
            authorities = await self.authorities(req.storage)
            changed = authorities.changed
            issuer = authorities.issuer(getattr(p, "issuer_ref", DEFAULT))
            if crl and issuer is not None:
                changed = max(changed, await self.crl_build_time(req.storage, issuer, crl))
            last_modified = int(changed) + SETTLE_SECONDS
            if issuer is None or not changed or last_modified > self.clock.time():
                return response
            headers = {"Last-Modified": formatdate(last_modified, usegmt=True)}
            if last_modified <= _parse_if_modified_since(req.headers.get("if-modified-since", "")):
                return Response(status=304, bare=True, headers=headers)
            response.headers = {**response.headers, **headers}
            return response

        return wrapper

    return decorate


def _parse_if_modified_since(header: str) -> float:
    """Parse an ``If-Modified-Since`` header to seconds since the epoch. Returns 0 if it is missing or invalid."""
    try:
        return parsedate_to_datetime(header).timestamp()
    except ValueError, OverflowError:
        return 0.0
