"""Reads that clients repeat: if nothing has changed, the response is only the status 304 (RFC 9110, section 13.1.3).

The engine sees the header ``If-Modified-Since`` only if the mount passes it through, as in Vault.
"""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from email.utils import formatdate, parsedate_to_datetime
from typing import Any

from ...framework.messages import Request, Response
from .authorities import DEFAULT

SETTLED = 60
"""A change counts as made so many seconds later. Until then, a client may have got the old version: other nodes learn
of changes late, and the clocks of clients differ."""

Handler = Callable[[Any, Request, Any], Awaitable[Any]]


def conditional(crl: str = "") -> Callable[[Handler], Handler]:
    """Declare a read of a CRL (``crl`` is its kind, see ``crl_store``), or else of the certificate of an issuer."""

    def mark(handler: Handler) -> Handler:
        @functools.wraps(handler)
        async def answer(self: Any, req: Request, p: Any) -> Response:
            found = await handler(self, req, p)
            response = found if isinstance(found, Response) else Response(data=found)
            authorities = await self.authorities(req.storage)
            changed = authorities.changed
            issuer = authorities.issuer(getattr(p, "issuer_ref", DEFAULT))
            if crl and issuer is not None:
                changed = max(changed, await self.crl_begins(req.storage, issuer, crl))
            settled = int(changed) + SETTLED
            if issuer is None or not changed or settled > self.clock.time():
                return response
            headers = {"Last-Modified": formatdate(settled, usegmt=True)}
            if settled <= _since(req.headers.get("if-modified-since", "")):
                return Response(status=304, bare=True, headers=headers)
            response.headers = {**response.headers, **headers}
            return response

        return answer

    return mark


def _since(header: str) -> float:
    """Return the time in ``If-Modified-Since``; 0 if it is missing or not valid, which means the same."""
    try:
        return parsedate_to_datetime(header).timestamp()
    except (ValueError, OverflowError):
        return 0.0
