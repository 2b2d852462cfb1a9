"""``sys/control-group``: approval of requests that are held by control groups."""

from typing import Annotated, Any

from ...common.errors import MultipleErrors
from ...framework import Field, Params, Response, update
from ..access.approvals import control_group
from ..access.approvals.control_group import ControlGroups
from ..access.namespaces.routing import Routing
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..access.tokens.tokens import TokenEntry, TokenStore
from ..mounts.route_groups import RouteGroup


class PendingRequestParams(Params):
    accessor: Annotated[str, Field("Accessor of the wrapping token that was returned for the request.")] = ""


class ControlGroupRoutes(RouteGroup):
    tokens: TokenStore
    control_groups: ControlGroups
    routing: Routing

    @update("control-group/authorize", in_namespaces=True, not_in_vault=True)
    async def authorize(self, req: CoreRequest, p: PendingRequestParams) -> Response:
        """Approve a pending request. The caller must be a member of one of the groups that the control group names."""
        approved, problem = await self.control_groups.approve(req, await self._wrapping_token(req, p))
        return Response({"approved": approved}, warnings=[problem] if problem else [])

    @update("control-group/request", writes=False, in_namespaces=True, not_in_vault=True)
    async def show_request(self, req: CoreRequest, p: PendingRequestParams) -> dict[str, Any]:
        """Read the status of a pending request, with its requester and approvals.

        request_path is relative to request_namespace, which is a full path, and is empty for the root namespace.
        Only the requester and those who can approve the request see its data. requester_token_invalid is set if the
        request cannot run, because its token has expired or was revoked, or the requester is disabled.
        """
        entry = await self._wrapping_token(req, p)
        pending = await control_group.load_pending_request(root_view(req), entry)
        tally = await self.control_groups.tally(root_view(req), pending)
        may_see_data = await self.control_groups.is_participant(req, entry, pending)
        requester = await self.control_groups.entity_profile(pending, pending.entity_id)
        token = await self.tokens.lookup(root_view(req), pending.token)
        can_run = await self.control_groups.can_run(root_view(req), pending)
        return {
            "approved": tally.is_approved,
            "request_namespace": pending.namespace,
            "request_operation": pending.operation,
            "request_path": pending.path,
            "request_data": (pending.data or None) if may_see_data else None,
            "request_entity": {"id": pending.entity_id, "name": requester.name if requester else ""},
            "request_display_name": token.display_name if token else "",
            "authorizations": [
                {"entity_id": approval.entity_id, "entity_name": approval.entity_name} for approval in tally.approvals
            ],
        } | ({} if can_run else {"requester_token_invalid": True})

    async def _wrapping_token(self, req: CoreRequest, p: PendingRequestParams) -> TokenEntry:
        """Return the wrapping token of a pending request. Raises InvalidRequest if the accessor is invalid.

        The request may belong to a descendant namespace, in which approvers need no permissions.
        """
        entry = await self.tokens.by_accessor(root_view(req), p.accessor)
        if entry is None or not self.routing.contains_token(entry):
            raise MultipleErrors("invalid accessor")
        return entry
