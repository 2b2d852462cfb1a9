"""Queries Azure Resource Manager for the managed identities of virtual machines and other resources."""

import re

from ...clouds.azure.api import AzureClient
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.clients.json_api import ApiError

_RESOURCE_ID = re.compile(
    r"/subscriptions/([^/]+)/resourceGroups/([^/]+)/providers/([^/]+)/([^/]+)/[^/]+(/[^/]+/[^/]+)*", re.I
)
_COMPUTE_VERSION, _PROVIDERS_VERSION, _IDENTITIES_VERSION = "2022-03-01", "2021-04-01", "2023-01-31"  # API versions.


@record_class(frozen=True, slots=True)
class Resource:
    """An Azure resource, such as a virtual machine. ``principals`` holds the object IDs of its identities."""

    id: str
    location: str
    principals: frozenset[str]


class Resources:
    """Looks up the Azure resources that are visible to the configured application."""

    def __init__(self, azure: AzureClient) -> None:
        self._azure, self._api = azure, azure.access.management_endpoint

    async def get_machine(self, subscription: str, group: str, kind: str, name: str) -> Resource:
        """Look up a virtual machine or a scale set. Raises InvalidRequest on failure."""
        path = f"/subscriptions/{subscription}/resourceGroups/{group}/providers/Microsoft.Compute/{kind}/{name}"
        return await self._fetch_resource(path, _COMPUTE_VERSION)

    async def get_scale_set_id(self, machine_id: str) -> str | None:
        """Return the ID of a virtual machine's flexible scale set, "" if it has none, or None if it is not visible."""
        try:
            machine = await self._azure.request("GET", self._api, machine_id, {"api-version": _COMPUTE_VERSION})
        except ApiError as error:
            if error.upstream_status not in (403, 404):
                raise
            return None
        return str(machine.get("properties", {}).get("virtualMachineScaleSet", {}).get("id", ""))

    async def get_resource(self, subscription: str, group: str, id: str) -> Resource:
        """Look up any resource by ID. Raises InvalidRequest on failure, or if it is outside the subscription and
        group.
        """
        match = _RESOURCE_ID.fullmatch(id)
        if match is None:
            raise InvalidRequest("resource_id is not a valid Azure resource ID")
        if (match[1].lower(), match[2].lower()) != (subscription.lower(), group.lower()):
            raise InvalidRequest(
                "the subscription or resource group in resource_id does not match subscription_id and "
                "resource_group_name"
            )
        return await self._fetch_resource(id, await self._api_version(subscription, match[3], match[4]))

    async def has_identity(self, subscription: str, group: str, principal: str, application: str) -> bool:
        """Return whether a resource group contains a managed identity with this object ID or client ID."""
        path = f"/subscriptions/{subscription}/resourceGroups/{group}/providers/Microsoft.ManagedIdentity"
        try:
            async for identity in self._azure.paginate(
                self._api, f"{path}/userAssignedIdentities", {"api-version": _IDENTITIES_VERSION}
            ):
                properties = identity.get("properties", {})
                if principal == properties.get("principalId") or (
                    application and application == properties.get("clientId")
                ):
                    return True
        except ApiError:  # The group does not exist, or the application is not allowed to list it.
            pass
        return False

    async def _fetch_resource(self, path: str, version: str) -> Resource:
        """Fetch a resource and the object IDs of its identities. Raises InvalidRequest if it has no identity."""
        resource = await self._azure.request("GET", self._api, path, {"api-version": version})
        identity = resource.get("identity")
        if not isinstance(identity, dict):
            raise InvalidRequest("the Azure resource has no managed identity")
        principals = {identity.get("principalId")}
        for id, user in (identity.get("userAssignedIdentities") or {}).items():
            principal = user.get("principalId")
            if not principal:  # Flexible scale sets omit it.
                user_identity = await self._azure.request("GET", self._api, id, {"api-version": _IDENTITIES_VERSION})
                principal = user_identity.get("properties", {}).get("principalId")
            principals.add(principal)
        return Resource(path, str(resource.get("location", "")), frozenset(filter(None, principals)))

    async def _api_version(self, subscription: str, provider: str, kind: str) -> str:
        """Return the newest stable API version for a resource type."""
        path = f"/subscriptions/{subscription}/providers/{provider}"
        provider_info = await self._azure.request("GET", self._api, path, {"api-version": _PROVIDERS_VERSION})
        for resource_type in provider_info.get("resourceTypes", ()):
            if resource_type.get("resourceType", "").lower() == kind.lower():
                return next(
                    (str(name) for name in resource_type["apiVersions"] if "preview" not in name), _COMPUTE_VERSION
                )
        return _COMPUTE_VERSION
