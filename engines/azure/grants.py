"""A service principal's permissions: Azure roles at a scope, and directory groups.

Users can give names, which are resolved to IDs
(learn.microsoft.com/azure/role-based-access-control/role-definitions-list).
"""

import uuid
from collections.abc import Mapping, Sequence
from typing import Any

from ...clouds.azure.api import AzureClient
from ...common.errors import InvalidRequest
from ...framework.clients.json_api import ApiError
from ...framework.wire import LIST, STRING, Wire

type Grant = Mapping[str, str]
"""A role with ``role_name``, ``role_id`` and ``scope``, or a group with ``group_name`` and ``object_id``."""

API_VERSION = {"api-version": "2022-04-01"}
_MAX_GRANTS = 100  # roles or groups per principal; each takes one request


def _parse_grants(raw: Any) -> list[dict[str, Any]]:
    """Parse a list of objects, or its JSON text, and convert all values to strings."""
    items = [] if isinstance(raw, str) and not raw.strip() else LIST.parse(raw)
    if not all(isinstance(item, dict) for item in items):
        raise ValueError("expected a JSON list of objects")
    if len(items) > _MAX_GRANTS:
        raise ValueError(f"there are more than {_MAX_GRANTS} entries")
    return [{key: str(value or "") for key, value in item.items()} for item in items]


GRANTS = Wire("string", STRING.schema, _parse_grants, list)
"""A list of objects, or its JSON text."""


async def resolve_roles(azure: AzureClient, roles: Sequence[Grant]) -> tuple[Grant, ...]:
    """Look up the ID and name of each role. Raises InvalidRequest if one is unknown or duplicated."""
    resolved = [await _resolve_role(azure, role) for role in roles]
    _reject_duplicates(resolved, "role_id", "scope")
    return tuple(resolved)


async def resolve_groups(azure: AzureClient, groups: Sequence[Grant]) -> tuple[Grant, ...]:
    """Look up the ID and name of each group. Raises InvalidRequest if one is unknown or duplicated."""
    resolved = [await _resolve_group(azure, group) for group in groups]
    _reject_duplicates(resolved, "object_id")
    return tuple(resolved)


def scope_path(scope: str) -> str:
    """Convert a scope to a URL path prefix."""
    return f"/{scope.strip('/')}".rstrip("/")


def assignment_id(name: str, role: Grant) -> str:
    """Return the ID of a role assignment for the service principal with the unique name ``name``.

    The ID is deterministic, so an assignment is idempotent and can be removed without knowing whether it exists.
    """
    guid = uuid.uuid5(uuid.NAMESPACE_URL, f"{name} {role['role_id']} {role['scope']}".lower())
    return f"{scope_path(role['scope'])}/providers/Microsoft.Authorization/roleAssignments/{guid}"


async def _resolve_role(azure: AzureClient, role: Grant) -> Grant:
    """Look up an Azure role by ID or name, and return the grant with both filled in.

    Raises InvalidRequest if the grant is incomplete or does not match exactly one role.
    """
    id, name, scope = role.get("role_id", ""), role.get("role_name", ""), role.get("scope", "")
    if not scope or not (id or name):
        raise InvalidRequest("each entry of azure_roles needs a scope, and role_name or role_id")
    api = azure.access.management_endpoint
    definition: Mapping[str, Any]
    if id:
        try:
            definition = await azure.request("GET", api, scope_path(id), API_VERSION)
        except ApiError as error:
            if not error.is_not_found:
                raise
            raise InvalidRequest(f"no role found for role_id: '{id}'") from None
    else:
        path = f"{scope_path(scope)}/providers/Microsoft.Authorization/roleDefinitions"
        query = API_VERSION | {"$filter": f"roleName eq {_quote_odata(name)}"}
        definition = _single_match(
            [item async for item in azure.paginate(api, path, query)], "role", "role_name", name, "role_id"
        )
    return {"role_name": definition["properties"]["roleName"], "role_id": definition["id"], "scope": scope}


async def _resolve_group(azure: AzureClient, group: Grant) -> Grant:
    """Look up an Azure group by ID or name, and return the grant with both filled in.

    Raises InvalidRequest if the grant is incomplete or does not match exactly one group.
    """
    id, name = group.get("object_id", ""), group.get("group_name", "")
    if not (id or name):
        raise InvalidRequest("each entry of azure_groups needs group_name or object_id")
    api = azure.access.graph_endpoint
    match: Mapping[str, Any]
    if id:
        try:
            match = await azure.request("GET", api, f"/v1.0/groups/{id}")
        except ApiError as error:
            if not error.is_not_found:
                raise
            raise InvalidRequest(f"no group found for object_id: '{id}'") from None
    else:
        query = {"$filter": f"displayName eq {_quote_odata(name)}"}
        matches = [item async for item in azure.paginate(api, "/v1.0/groups", query)]
        match = _single_match(matches, "group", "group_name", name, "object_id")
    return {"group_name": match["displayName"], "object_id": match["id"]}


def _quote_odata(text: str) -> str:
    """Quote a string for an OData filter."""
    return "'" + text.replace("'", "''") + "'"


def _single_match(
    matches: Sequence[Mapping[str, Any]], kind: str, field: str, name: str, id_field: str
) -> Mapping[str, Any]:
    """Return the only match of a lookup by name. Raises InvalidRequest if there are none or several."""
    if not matches:
        raise InvalidRequest(f"no {kind} found for {field}: '{name}'")
    if len(matches) > 1:
        raise InvalidRequest(f"multiple matches found for {field}: '{name}'. Specify {id_field} instead")
    return matches[0]


def _reject_duplicates(grants: Sequence[Grant], *fields: str) -> None:
    """Raise InvalidRequest if two grants have the same values in ``fields``."""
    seen = set[tuple[str, ...]]()
    for grant in grants:
        key = tuple(grant[field].strip("/").lower() for field in fields)
        if key in seen:
            raise InvalidRequest(f"duplicate {' and '.join(fields)}: {', '.join(grant[field] for field in fields)}")
        seen.add(key)
