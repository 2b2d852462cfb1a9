"""Manages Entra ID applications and their client secrets.

See learn.microsoft.com/graph/api/resources/application.
"""

import uuid
from collections.abc import Mapping
from typing import Any

from ...common.clock import rfc3339
from ...common.records import record_class
from ...framework.clients.json_api import ApiError
from .api import AzureClient

RESOURCE_NOT_FOUND = b"Request_ResourceNotFound"
"""The error code that Microsoft Graph returns for an unknown object."""


@record_class(frozen=True, slots=True)
class Secret:
    """A newly created client secret. ``key_id`` is its ID in Azure."""

    key_id: str
    text: str


def unique_name() -> str:
    """Return a unique name for a new object, so that it can be found even if the response with its ID is lost."""
    return f"vault-{uuid.uuid4()}"


class Applications:
    """The applications visible to the identity of ``azure``. ``id`` parameters are object IDs, not client IDs."""

    def __init__(self, azure: AzureClient) -> None:
        self._azure, self._api = azure, azure.access.graph_endpoint

    async def find_by(self, field: str, value: str) -> Mapping[str, Any] | None:
        """Return the application whose ``field`` (``appId`` or ``displayName``) equals ``value``, or None.

        Raises ApiError on failure.
        """
        quoted = value.replace("'", "''")
        async for application in self._azure.paginate(
            self._api, "/v1.0/applications", {"$filter": f"{field} eq '{quoted}'"}
        ):
            return application
        return None

    async def get(self, id: str) -> Mapping[str, Any] | None:
        """Return an application, or None if it does not exist. Raises ApiError on failure."""
        try:
            return await self._azure.request("GET", self._api, f"/v1.0/applications/{id}")
        except ApiError as error:
            if error.is_not_found:
                return None
            raise

    async def add_secret(self, id: str, name: str, expires_at: float, starts_at: float = 0.0) -> Secret:
        """Create a client secret. It can take a minute to propagate through Azure.

        ``starts_at`` and ``expires_at`` are Unix times, and a ``starts_at`` of 0 means now. Raises ApiError on failure.
        """
        credential = {"displayName": name, "endDateTime": rfc3339(int(expires_at))}
        if starts_at:
            credential["startDateTime"] = rfc3339(int(starts_at))
        response = await self._change_secrets(
            id, "addPassword", {"passwordCredential": credential}, repeatable=False, temporary=(RESOURCE_NOT_FOUND,)
        )
        if not (response.get("secretText") and response.get("keyId")):
            raise ApiError("Azure did not return a secret")
        return Secret(response["keyId"], response["secretText"])

    async def remove_secret(self, id: str, key_id: str) -> None:
        """Remove a client secret if it still exists. Raises ApiError on failure."""
        try:
            await self._change_secrets(id, "removePassword", {"keyId": key_id})
        except ApiError as error:
            if error.upstream_status not in (400, 404):
                raise
            if any(credential.get("keyId") == key_id for credential in password_credentials(await self.get(id) or {})):
                raise

    async def _change_secrets(self, id: str, action: str, body: Mapping[str, Any], **retries: Any) -> dict[str, Any]:
        # Microsoft Graph has been seen to acknowledge overlapping changes of one application, and keep only some.
        async with self._azure.application_locks(id.lower()):
            path = f"/v1.0/applications/{id}/{action}"
            return await self._azure.request("POST", self._api, path, body=body, **retries)

    async def remove_secret_named(self, id: str, name: str) -> None:
        """Remove all client secrets with this display name; a retried request can have created several.

        Raises ApiError on failure.
        """
        for credential in password_credentials(await self.get(id) or {}):
            if credential.get("displayName") == name:
                await self.remove_secret(id, credential["keyId"])


def password_credentials(application: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the metadata of an application's client secrets, which includes only the first characters of each."""
    return application.get("passwordCredentials") or []
