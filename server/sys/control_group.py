"""``sys/control-group``: approval of requests that are held by control groups."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Protocol

from ...framework import Field, Params, Response, update
from ...framework.errors import MultipleErrors
from ..access.requests import control_group
from ..access.tokens.tokens import TokenEntry
from .base import SystemRoutes

if TYPE_CHECKING:
    from ..access.requests.request import CoreRequest

    class ControlGroupScope(control_group.ApprovalScope, Protocol):
        def contains_token(self, token: TokenEntry) -> bool: ...

    ControlGroupRequest = CoreRequest[ControlGroupScope]


class PendingRequestParams(Params):
    accessor: Annotated[str, Field("Accessor of the wrapping token that was returned for the request.")] = ""


class ControlGroupRoutes(SystemRoutes):
    @update("control-group/authorize", in_namespaces=True)
    async def authorize(self, req: ControlGroupRequest, p: PendingRequestParams) -> Response:
        """Approve a pending request. The caller must be a member of one of the groups that the control group names."""
        pending, problem = await control_group.approve(req, await _wrapping_token(req, p))
        approved = pending.is_approved(req.tenant.clock.time())
        return Response({"approved": approved}, warnings=[problem] if problem else [])

    @update("control-group/request", writes=False, in_namespaces=True)
    async def show_request(self, req: ControlGroupRequest, p: PendingRequestParams) -> dict[str, Any]:
        """Read the status of a pending request, with its requester and approvals.

        Only the requester and those who can approve the request see its data.
        """
        entry = await _wrapping_token(req, p)
        pending = await control_group.load_pending_request(req.root, entry)
        pending = await control_group.with_valid_approvals(req.tenant, pending)
        may_see_data = await control_group.is_participant(req, entry, pending)
        requester = await control_group.entity_profile(req.tenant, pending, pending.entity_id)
        token = await req.tenant.tokens.lookup(req.root, pending.token)
        return {
            "approved": pending.is_approved(req.tenant.clock.time()),
            "request_operation": pending.operation,
            "request_path": pending.path,
            "request_data": (pending.data or None) if may_see_data else None,
            "request_entity": {"id": pending.entity_id, "name": requester.name if requester else ""},
            "request_display_name": token.display_name if token else "",
            "authorizations": [
                {"entity_id": approval.entity_id, "entity_name": approval.entity_name} for approval in pending.approvals
            ],
        }


async def _wrapping_token(req: ControlGroupRequest, p: PendingRequestParams) -> TokenEntry:
    """Return the wrapping token of a pending request. Raises InvalidRequest if the accessor is invalid.

    The request may belong to a descendant namespace, in which approvers need no permissions.
    """
    entry = await req.tenant.tokens.by_accessor(req.root, p.accessor)
    if entry is None or not req.tenant.contains_token(entry):
        raise MultipleErrors("invalid accessor")
    return entry
