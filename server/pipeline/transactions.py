"""Requests that write: their changes are committed together, or not at all."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeAlias

from ...framework import Response
from ...framework.errors import Sealed, Unavailable
from ...storage.store import Transaction
from ..leases.lease import EXTERNAL_SECONDS, reason
from ..requests.request import AfterCommit
from .call import Call

Execute: TypeAlias = Callable[[Transaction, Call, list[AfterCommit]], Awaitable[Response]]
"""Executes a request in a transaction. Functions that it adds to the list are called after the commit."""


async def commit(call: Call, execute: Execute) -> Response:
    """Execute a request in a transaction, and commit it. If data that it has read was changed in the meantime, it is
    executed again, unless it has external effects."""
    tenant, mount, incoming = call.tenant, call.mount.entry.uuid, call.incoming
    hooks: list[AfterCommit] = []

    def attempt(txn: Transaction) -> Awaitable[Response]:
        hooks.clear()
        executed = execute(txn, call, hooks)
        return executed if incoming.also_store is None else _also_store(incoming.also_store, txn, executed)

    incoming.outcome.wrote = True
    tenant.in_progress.begin(mount)
    try:
        try:
            response = await (_once(call, attempt) if call.route.external else tenant.store.run(attempt))
        finally:
            tenant.in_progress.end(mount)
        if incoming.outcome.span is not None:
            incoming.outcome.span.committed()
        for hook in hooks:
            await _after_commit(hook)
        return response
    finally:
        hooks.clear()  # they refer to the request, which refers to them


async def _also_store(
    store: Callable[[Transaction, Response], None], txn: Transaction, executed: Awaitable[Response]
) -> Response:
    response = await executed
    store(txn, response)
    return response


async def _once(call: Call, attempt: Callable[[Transaction], Awaitable[Response]]) -> Response:
    """Run a handler with external effects once. If its result is not stored, these effects are undone."""
    tenant = call.tenant
    call.intents = []
    failed = True
    try:
        async with asyncio.timeout(EXTERNAL_SECONDS) as limit:
            response = await tenant.store.run(attempt, 1)
        failed = False
    except Exception as error:
        if call.made is not None and not call.intents:
            await tenant.leases.give_back(call.mount, call.made)
        if limit.expired():
            raise Unavailable(reason(error)) from error
        raise
    finally:
        tenant.intents.release(call.mount, call.intents, failed=failed)
    return response


async def _after_commit(hook: AfterCommit) -> None:
    try:
        await hook()
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise Sealed from None  # what the hook waited for was cancelled, not this request
