"""Charges large responses to the memory budget: before they are built if they can wait, and until they are sent."""

from collections.abc import Awaitable

from ...common.host import memory
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ..access.requests.request import LogicalRequest
from .body_budget import anonymous_client_key
from .http_request import HttpRequest
from .response import PIECE_BYTES, BudgetedResponse, HttpResponse

REPEATABLE = "X-Caveau-Repeatable"
"""The header that tells a forwarding node that the client can request a large response again, so it may wait."""
ANONYMOUS = "X-Caveau-Anonymous"
"""The header that tells a forwarding node that no token has authorized a large response."""


def reserve(request: HttpRequest, owner: str, address: str, size: int) -> Awaitable[None] | None:
    """Implement ``Request.reserve_memory``. ``owner`` is empty for an unauthenticated client at ``address``."""
    if request.budgets is None or request.reservation is not None:
        return None
    budget = request.budgets.for_body(size, authenticated=bool(owner))
    share = request.reservation = budget.open(owner or anonymous_client_key(address))
    return None if budget.try_reserve(share, size) else budget.reserve(share, size)


def presumed_owner(request: LogicalRequest) -> str:
    """Return the owner of a response whose token is not known here, or an empty string if none has authorized it."""
    return f"at {request.remote_address}" if request.is_authorized else ""


async def hold(request: HttpRequest, logical_request: LogicalRequest, response: HttpResponse) -> HttpResponse:
    """Move the body of a large response into the budget. This never waits for memory, because the request has been
    executed, and its response may be the only copy of a secret.
    """
    assert request.budgets is not None
    body, share = response.body, request.reservation
    request.body, request.protocol.has_no_limit = b"", True
    if share is not None:
        budget, client = share.budget, share.client
    else:
        owner = presumed_owner(logical_request)
        budget = request.budgets.for_body(len(body), authenticated=bool(owner))
        client = owner or anonymous_client_key(logical_request.remote_address)
    is_repeatable = share is not None and share.stop is None
    assert request.protocol.transport is not None
    held = request.held = budget.hold(client, len(body), request.protocol.transport.abort, repeatable=is_repeatable)
    yielder = CooperativeYield()
    for start in range(0, len(body), PIECE_BYTES):
        budget.add_piece(held, body[start : start + PIECE_BYTES])
        if share is not None:  # without a reservation, any number of requests could hold their bodies meanwhile
            await yielder.maybe_yield()
    if request.protocol.listener.forwarded:
        if is_repeatable:
            response.headers[REPEATABLE] = "true"
        if not logical_request.is_authorized:
            response.headers[ANONYMOUS] = "true"
    budgeted = BudgetedResponse(response.status, held, response.headers)
    await memory.expect_large_blocks()
    return budgeted
