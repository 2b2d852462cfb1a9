"""Lets requests replace a damaged entry, and lets listings skip one. All other requests that read one fail."""

import re
from collections.abc import Awaitable
from urllib.parse import unquote

from ...common.errors import DamagedEntry, PermissionDenied
from ...framework import Response, View
from ...framework.toolkit.intact_reads import IntactView
from ...storage.transactions.store import Transaction
from ..access.requests.request import AfterCommit, CoreRequest
from ..pipeline.authorization import authenticate, load_policies
from ..pipeline.call import Call, Execute, Restart

_LISTINGS = frozenset({"list", "scan"})
SKIPPED_WARNING = "Damaged storage entries were skipped, so this list may be incomplete. Run `caveau operator verify`."
_IDENTITY_BY_ID = re.compile(r"namespaces/[^/]+/identity/(entity|group|alias|group-alias)/")
"""A write cannot create these under a given ID, so its second attempt would claim that the ID does not exist."""


def execute_despite_damage(
    execute: Execute, view: View, call: Call, after_commit: list[AfterCommit] | None = None
) -> Awaitable[Response | Restart]:
    """Execute a request. A listing skips damaged entries, and a request about a damaged entry can replace it."""
    if after_commit is None:
        return _skip_damaged(execute, view, call) if call.request.op in _LISTINGS else execute(view, call)
    return _write(execute, view, call, after_commit)


async def _write(execute: Execute, view: View, call: Call, after_commit: list[AfterCommit]) -> Response | Restart:
    try:
        return await execute(view, call, after_commit)
    except DamagedEntry as error:
        if not (isinstance(view, Transaction) and may_replace(call, error)):
            raise
        view.rollback()
        after_commit.clear()
        call.request.outcome.trials = ()
        return await _replace_damaged(execute, error, view, call, after_commit)


async def _skip_damaged(execute: Execute, view: View, call: Call) -> Response | Restart:
    """Execute a listing whose handler sees damaged entries as absent."""
    intact = IntactView(view)
    result = await execute(view, call, handler_view=intact)
    if intact.skipped and isinstance(result, Response):
        result.warnings = [*result.warnings, SKIPPED_WARNING]
    return result


async def _replace_damaged(
    execute: Execute, damaged: DamagedEntry, txn: Transaction, call: Call, after_commit: list[AfterCommit]
) -> Response | Restart:
    """Execute a request as if a damaged entry did not exist. Raises ``damaged`` unless the request replaces it."""
    # The caller's own token and policies are loaded first, because a damaged one must not count as absent.
    req = call.engine_request(txn, after_commit)
    req.client = req.token = call.token or await authenticate(call.tenant, txn, call.request)
    if req.token is None:
        raise PermissionDenied
    await load_policies(call.tenant, req)
    if call.route.op != "delete" and not _may_overwrite(req, call):
        raise damaged  # a caller without any permission on this path has got 403 from the first attempt
    txn.replacing = damaged.key
    result = await execute(txn, call, after_commit)
    if isinstance(result, Response) and not txn.has_written(damaged.key):
        raise damaged
    return result


def may_replace(call: Call, error: DamagedEntry) -> bool:
    """Return whether a request that has read a damaged entry may run again as if that entry did not exist.

    The request must be about that entry, and not merely depend on it. Otherwise a damaged restriction, such as the
    configuration of a mount, could be bypassed. The entry must therefore have the name in the request's path, and the
    pipeline commits the second attempt only if the handler has overwritten or deleted the entry.
    """
    route, request = call.route, call.request
    return (
        route.op in ("update", "delete")
        and route.writes
        and not route.external  # the first attempt may have had effects
        and call.needs_token
        and call.mount.engine.replaces_damaged_entries
        and request.parent is None
        and not request.only_creates
        and not (route.op == "update" and _IDENTITY_BY_ID.match(error.key))
        and "cas" not in request.data  # the current version is unknown
        and unquote(error.key.rpartition("/")[2]).lower() == request.path.rpartition("/")[2].lower()
    )


def _may_overwrite(req: CoreRequest, call: Call) -> bool:
    """Return whether the caller may overwrite an entry without knowing its contents.

    This resets all settings that the request omits, including restrictions that the caller may not change. It is
    therefore allowed only for a caller who could achieve the same by deleting the entry and creating it again.
    """
    for op in ("update", "delete"):
        data = call.request.data if op == "update" else {}
        decision = req.permissions.decide(op, req.acl_path, call.route, names=call.names, data=data)
        if not decision.allowed or decision.control is not None:
            return False
    return True
