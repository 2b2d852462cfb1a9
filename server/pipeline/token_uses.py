"""Counts the uses of tokens that have a use limit (``num_uses``)."""

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from ...common.errors import Unavailable
from ...framework import View
from ..access.requests.request import LogicalRequest
from ..access.tokens.tokens import TokenEntry
from ..access.wrapping.sent_links import record_use
from ..access.wrapping.wrapping import invalid_token_error
from ..namespaces.tenant import Tenant
from .authorization import authenticate


class TokenUses:
    """Counts uses, and revokes a token after its last use, once no request in flight depends on it."""

    def __init__(self) -> None:
        self._in_flight = Counter[str]()  # number of requests, by the hash of their token

    @asynccontextmanager
    async def count(self, tenant: Tenant, request: LogicalRequest) -> AsyncIterator[TokenEntry]:
        """Commit one use of the request's token, and yield the token for the duration of the request.

        The use stays counted if the request fails. Raises the error for an invalid token if no use is left.
        """
        key = tenant.tokens.hash(request.token)
        self._in_flight[key] += 1
        request.outcome.wrote = True
        tokens = tenant.tokens

        async def use(txn: View) -> TokenEntry | None:
            if (token := await tokens.use(txn, key)) is not None and token.num_uses < 0:
                tokens.last_uses.schedule(txn, key)
                await record_use(txn, token)
            return token

        async def revoke_if_used_up(txn: View) -> None:
            await tokens.revoke_if_used_up(txn, key)
            tokens.last_uses.unschedule(txn, key)

        try:
            token = await tenant.store.run(use)
            if token is None:
                raise invalid_token_error(request)
            yield token
        finally:
            self._in_flight[key] -= 1
            if not self._in_flight[key]:
                del self._in_flight[key]
                try:
                    with suppress(Unavailable):  # the uses are already committed, so the request need not fail
                        await tenant.store.run(revoke_if_used_up)
                finally:
                    tokens.last_uses.finish(key)

    async def authenticate_and_count(self, tenant: Tenant, request: LogicalRequest) -> TokenEntry | None:
        """Look up the token of a request that will not reach an engine, and count one use if it has a use limit.

        Adds the token to the audit record. Returns None if the request has no valid token.
        """
        token = await authenticate(tenant, tenant.store, request) if request.token else None
        if request.outcome.audit is not None:
            request.outcome.audit.token = token
        if token is not None and token.num_uses:
            async with self.count(tenant, request):
                pass
        return token
