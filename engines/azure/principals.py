"""Azure API calls that create and delete applications and their service principals.

Azure is eventually consistent, so requests that refer to a new object are retried until it has propagated.
"""

import asyncio
import logging
from collections.abc import Collection, Coroutine, Mapping, Sequence
from typing import Any

from ...clouds.azure.api import AzureClient
from ...clouds.azure.applications import RESOURCE_NOT_FOUND, Applications
from ...common.errors import InvalidRequest
from ...framework.clients.json_api import ApiError
from ...framework.messages import NOTHING
from .grants import API_VERSION, Grant

_log = logging.getLogger(__name__)
_PURGE_RETRY_SECONDS, _PROPAGATION_RETRY_SECONDS = 5.0, 45.0  # for all attempts of one request
_PROPAGATION_RETRIES: Mapping[str, Any] = {"seconds": _PROPAGATION_RETRY_SECONDS, "most": 30, "longest": 4.0}
_NOT_PROPAGATED_ERRORS = (
    RESOURCE_NOT_FOUND,
    b"does not reference a valid application object",
    b"must in the local tenant",
)
"""The errors that Azure returns when a service principal is created for an application that has not propagated yet."""
_MAX_CONCURRENT_REQUESTS = 8


class Principals:
    """The service principal API. ``id`` is a principal's object ID, and ``application`` that of its application."""

    def __init__(self, azure: AzureClient) -> None:
        self._azure, self.applications = azure, Applications(azure)
        self._graph, self._manager = azure.access.graph_endpoint, azure.access.management_endpoint

    async def create_application(self, name: str, audience: str, tags: Sequence[str]) -> Mapping[str, Any]:
        """Create an application, without credentials or permissions. Raises ApiError on failure."""
        body = {"displayName": name, "signInAudience": audience or "AzureADMyOrg", "tags": list(tags)}
        created = await self._azure.request("POST", self._graph, "/v1.0/applications", body=body, repeatable=False)
        if not (created.get("id") and created.get("appId")):
            raise ApiError("Azure did not return an application")
        return created

    async def create(self, client_id: str) -> str:
        """Create the service principal of an application, and return its id. Raises ApiError."""
        created = await self._azure.request(
            "POST", self._graph, "/v1.0/servicePrincipals", body={"appId": client_id}, repeatable=False,
            temporary=_NOT_PROPAGATED_ERRORS, **_PROPAGATION_RETRIES,
        )  # fmt: skip
        return str(created["id"])

    async def grant(self, id: str, roles: Mapping[str, Grant], groups: Collection[str]) -> None:
        """Assign ``roles``, keyed by assignment ID, and add the principal to the ``groups`` with these IDs.

        Existing assignments and memberships are kept. Raises ApiError on failure.
        """
        await _run_concurrently(
            *(self._assign(assignment, role, id) for assignment, role in roles.items()),
            *(self._add_to_group(group, id) for group in groups),
        )

    async def revoke_grants(self, id: str, assignments: Collection[str], groups: Collection[str]) -> None:
        """Remove role assignments and group memberships, ignoring missing ones. Raises ApiError on failure."""
        await _run_concurrently(
            *(self._delete(self._manager, assignment, API_VERSION) for assignment in assignments),
            *(self._delete(self._graph, f"/v1.0/groups/{group}/members/{id}/$ref") for group in groups),
        )

    async def delete(self, application: str, id: str, assignments: Collection[str], *, permanently: bool) -> None:
        """Delete an application with its service principal and role assignments. An ID that is unknown may be empty.

        Unless ``permanently`` is set, an administrator can restore them for 30 days. Raises ApiError on failure, and
        InvalidRequest if the permanent deletion must be retried.
        """
        if permanently and id:
            await self._remove("servicePrincipals", id, permanently=True)
        if application:
            await self._remove("applications", application, permanently=permanently)
        await _run_concurrently(*(self._remove_orphaned_assignment(assignment) for assignment in assignments))

    async def _remove_orphaned_assignment(self, assignment: str) -> None:
        """Remove a role assignment of a deleted principal. If Azure denies that, only log it, since it has no
        effect.
        """
        try:
            await self._delete(self._manager, assignment, API_VERSION)
        except ApiError as error:
            if error.upstream_status not in (401, 403) and error.code != "ScopeLocked":
                raise
            _log.warning("failed to remove a role assignment of a deleted service principal, %s: %s", assignment, error)

    async def _remove(self, kind: str, id: str, *, permanently: bool) -> None:
        """Soft-delete a directory object and, if ``permanently`` is set, purge it from the deleted items."""
        deleted = await self._delete(self._graph, f"/v1.0/{kind}/{id}")
        if permanently:
            retries: dict[str, Any] = (
                {"temporary": (RESOURCE_NOT_FOUND,), "seconds": _PURGE_RETRY_SECONDS} if deleted else {}
            )
            removed = await self._delete(self._graph, f"/v1.0/directory/deletedItems/{id}", **retries)
            if deleted and not removed:
                raise InvalidRequest(
                    "Azure has deleted the service principal, but not yet permanently: this will be retried"
                )

    async def _assign(self, assignment: str, role: Grant, id: str) -> None:
        """Assign ``role`` to the service principal ``id``, retrying until Azure has propagated the principal.

        ``assignment`` is the path of the new role assignment. An existing assignment counts as success.
        """
        properties = {"roleDefinitionId": role["role_id"], "principalId": id, "principalType": "ServicePrincipal"}
        try:
            await self._azure.request(
                "PUT", self._manager, assignment, API_VERSION, {"properties": properties},
                temporary=(b"PrincipalNotFound",), **_PROPAGATION_RETRIES,
            )  # fmt: skip
        except ApiError as error:
            if error.code != "RoleAssignmentExists":
                raise

    async def _add_to_group(self, group: str, id: str) -> None:
        """Add the service principal ``id`` to a group. An existing membership counts as success."""
        member = {"@odata.id": f"{self._graph}/v1.0/directoryObjects/{id}"}
        try:
            await self._azure.request(
                "POST", self._graph, f"/v1.0/groups/{group}/members/$ref", body=member,
                temporary=(RESOURCE_NOT_FOUND,), **_PROPAGATION_RETRIES,
            )  # fmt: skip
        except ApiError as error:
            if "already exist" not in error.details:  # the error code only indicates a bad request
                raise

    async def _delete(self, api: str, path: str, query: Mapping[str, str] = NOTHING, **retries: Any) -> bool:
        """Send a DELETE request, and return whether the object existed."""
        try:
            await self._azure.request("DELETE", api, path, query, **retries)
        except ApiError as error:
            if not error.is_not_found:
                raise
            return False
        return True


async def _run_concurrently(*requests: Coroutine[Any, Any, object]) -> None:
    """Send requests with limited concurrency. After a failure, start no more, and wait for those in progress.

    Azure could apply a cancelled request after its rollback.
    """
    semaphore = asyncio.Semaphore(_MAX_CONCURRENT_REQUESTS)
    errors: list[Exception] = []

    async def send(request: Coroutine[Any, Any, object]) -> None:
        async with semaphore:
            if errors:
                request.close()
                return
            try:
                await request
            except Exception as error:
                errors.append(error)

    async with asyncio.TaskGroup() as group:
        for request in requests:
            group.create_task(send(request))
    if errors:
        raise errors[0]
