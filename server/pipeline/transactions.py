"""Runs a request that writes in a transaction, so that all of its changes are committed or none."""

import asyncio
from collections.abc import Awaitable, Callable
from math import inf

from ...common.errors import PermissionDenied, Sealed, StoreError, Unavailable
from ...framework import Response
from ...framework.trials import run_trial
from ...storage.transactions.store import Transaction
from ..access.approvals.control_group import NeedsApproval
from ..access.leases.lease import EXTERNAL_TIMEOUT_SECONDS, failure_message
from ..access.requests.request import AfterCommit
from .authorization import DENIED
from .call import Call, Restart

type Attempt = Callable[[Transaction, Call, list[AfterCommit]], Awaitable[Response | Restart]]


async def run_in_transaction(call: Call, execute: Attempt) -> Response | Restart:
    """Execute a request in a transaction, commit it, call its after-commit hooks, and try the settings it saved.

    After a conflict the request is executed again, unless its route has effects in an external system. Nothing is
    stored if ``execute`` raises an error or returns Restart.
    """
    tenant, mount_uuid, request = call.tenant, call.mount.entry.uuid, call.request
    hooks: list[AfterCommit] = []
    client = request.connection

    async def attempt(txn: Transaction) -> Response | Restart:
        hooks.clear()
        request.outcome.trials = ()
        result = await execute(txn, call, hooks)
        if result is Restart.COUNT_TOKEN_USE:
            txn.rollback()
            return result
        if request.also_store is not None:
            request.also_store(txn, result)
        if result.data or result.body or result.auth or result.wrap_info:
            request.lift_time_limit()
        return result

    request.outcome.wrote = True
    tenant.in_progress.begin(mount_uuid)
    try:
        try:
            result = await (_run_without_retry if call.route.external else _run_with_retries)(call, attempt)
        finally:
            tenant.in_progress.end(mount_uuid)
        if result is Restart.COUNT_TOKEN_USE:
            return result
        if request.outcome.span is not None:
            request.outcome.span.committed()
        for hook in hooks:
            await _call_hook(hook)
        for trial in request.outcome.trials:
            request.lift_time_limit()  # a trial has its own timeout, which can fire late on a busy server
            if warnings := await run_trial(trial, inf if client is None else client.remaining_seconds):
                result.warnings = [*result.warnings, *warnings]
        return result
    finally:
        hooks.clear()  # breaks the reference cycle between the hooks and the request


async def _run_with_retries(
    call: Call, attempt: Callable[[Transaction], Awaitable[Response | Restart]]
) -> Response | Restart:
    """Run a request again after each conflict, and once more if it issues a batch token and the disk has just failed.

    The expiry of such a token is stored only while writes are known to work, so the second run may need no write.
    """
    try:
        return await call.tenant.store.run(attempt)
    except StoreError as error:  # its subclasses do not guarantee that nothing was written
        if type(error) is not StoreError or not call.request.outcome.issues_batch_token:
            raise
    return await call.tenant.store.run(attempt)


async def _run_without_retry(
    call: Call, attempt: Callable[[Transaction], Awaitable[Response | Restart]]
) -> Response | Restart:
    """Run a request with effects in an external system once, with a timeout. Undo the effects unless it commits.

    If the handler recorded intents, their recovery undoes the effects in the background. Otherwise the lease that it
    returned is revoked here.
    """
    tenant = call.tenant
    call.intents = []
    failed = True
    try:
        async with asyncio.timeout(EXTERNAL_TIMEOUT_SECONDS) as timeout:
            result = await tenant.store.run(attempt, 1)
        failed = False
    except Exception as error:
        if call.external_lease is not None and not call.intents:
            await tenant.leases.roll_back(call.mount, call.external_lease)
        if timeout.expired():
            raise Unavailable(failure_message(error)) from error
        raise
    finally:
        tenant.intents.release(call.mount, call.intents, failed=failed)
    return result


async def _call_hook(hook: AfterCommit) -> None:
    """Call an after-commit hook. Raises Sealed if what the hook waits for is cancelled while this request is not."""
    try:
        await hook()
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise Sealed from None


async def hold_for_approval(call: Call, required_approval: NeedsApproval) -> Response:
    """Store a request until its control group approves it, and return a wrapping token for it.

    Raises PermissionDenied for a subrequest, which cannot be resumed without its parent.
    """
    tenant, request = call.tenant, call.request
    if request.parent is not None:
        raise PermissionDenied(
            DENIED, "This operation requires control group approval: send it as a separate request."
        ) from None
    if request.outcome.audit is not None:
        await request.outcome.audit.write_and_wait()
    return await tenant.store.run(lambda txn: tenant.control_groups.hold(txn, request, required_approval))
