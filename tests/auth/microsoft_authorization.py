"""Role definitions and role assignments of Azure's Resource Manager (learn.microsoft.com/rest/api/authorization)."""

import re
import uuid
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, unquote

from caveau.tests.storage.seals.fake_kms import ErrorResponse

from .microsoft_graph import Directory, error

SUBSCRIPTION = "aaaaaaaa-0000-4000-8000-000000000001"
_PROVIDER = "/providers/microsoft.authorization/"
_SCOPE = re.compile(rf"(/subscriptions/{SUBSCRIPTION}(/resourcegroups/[\w.()-]{{1,90}}(/providers/[^/]+(/[^/]+)+)?)?)?")


class Authorization:
    """Mock role APIs. ``roles`` maps GUIDs to role names, and ``assignments`` is keyed by lowercase assignment ID."""

    def __init__(self, directory: Directory) -> None:
        self.address = ""
        self._directory = directory
        self.roles: dict[str, str] = {}
        self.assignments: dict[str, dict[str, str]] = {}
        for name in ("Contributor", "Reader"):
            self.add_role(name)

    def add_role(self, name: str) -> str:
        """Add a role, and return its id."""
        self.roles[role_guid := str(uuid.uuid4())] = name
        return self._id(role_guid)

    def of(self, principal: str) -> set[tuple[str, str]]:
        """Return the (role, scope) pairs that are assigned to a service principal."""
        return {
            (assignment["role"], assignment["scope"])
            for assignment in self.assignments.values()
            if assignment["principal"] == principal
        }

    def handle(self, method: str, path: str, query: Mapping[str, str], body: Mapping[str, Any] | None) -> object:
        if query.get("api-version") != "2022-04-01":
            raise error(400, "InvalidApiVersionParameter", "The api-version is invalid.")
        path = unquote(path)
        scope, _, rest = path.lower().rpartition(_PROVIDER)
        if not _SCOPE.fullmatch(scope):
            raise error(404, "SubscriptionNotFound", f"The subscription of '{scope}' could not be found.")
        kind, _, name = rest.partition("/")
        if kind == "roledefinitions" and method == "GET":
            return self._definition(name) if name else self._definitions(path, query)
        if kind == "roleassignments" and method == "PUT":
            raise ErrorResponse(201, self._assign(path, scope, name, (body or {}).get("properties", {})))
        if kind == "roleassignments" and method == "DELETE":
            assignment = self.assignments.pop(path.lower(), None)
            raise ErrorResponse(204, b"") if assignment is None else ErrorResponse(200, {"id": path})
        raise error(405, "HttpMethodNotAllowed")

    def _id(self, name: str) -> str:
        return f"/subscriptions/{SUBSCRIPTION}/providers/Microsoft.Authorization/roleDefinitions/{name}"

    def _definition(self, name: str) -> dict[str, Any]:
        if name not in self.roles:
            raise error(404, "RoleDefinitionDoesNotExist", f"The specified role definition '{name}' does not exist.")
        return {"id": self._id(name), "name": name, "properties": {"roleName": self.roles[name]}}

    def _definitions(self, path: str, query: Mapping[str, str]) -> object:
        """Return one page of the matching role definitions. The first page is empty, and each later one has one
        role.
        """
        match = re.fullmatch(r"roleName eq '((?:[^']|'')*)'", query.get("$filter", ""))
        if match is None:
            raise error(400, "UnsupportedQuery", "The filter is not supported.")
        role_name = match[1].replace("''", "'").lower()
        names = [id for id, name in self.roles.items() if name.lower() == role_name]
        offset = int(query.get("$skiptoken", "-1"))
        page: dict[str, Any] = {
            "value": [self._definition(id) for id in names[offset : offset + 1]] if offset >= 0 else []
        }
        if offset + 1 < len(names):
            next_query = f"api-version=2022-04-01&$filter={quote(query['$filter'])}&$skiptoken={offset + 1}"
            page["nextLink"] = f"{self.address}{quote(path)}?{next_query}"
        return page

    def _assign(self, path: str, scope: str, name: str, properties: Mapping[str, Any]) -> dict[str, Any]:
        if not re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", name):
            raise error(
                400, "InvalidRoleAssignmentId", f"The role assignment ID '{name}' is not valid. It must be a GUID."
            )
        role = str(properties.get("roleDefinitionId")).rpartition("/")[2]
        if self._definition(role)["id"] != properties.get("roleDefinitionId"):
            raise error(400, "InvalidRoleDefinitionId")
        principal = str(properties.get("principalId"))
        if principal not in self._directory.principals or not self._directory.is_replicated(principal):
            raise error(400, "PrincipalNotFound", f"Principal {principal} does not exist in the directory.")
        if properties.get("principalType") != "ServicePrincipal":
            raise error(400, "UnmatchedPrincipalType")
        assignment = {"role": self.roles[role], "scope": scope, "principal": principal}
        if assignment in self.assignments.values() or path.lower() in self.assignments:
            raise error(409, "RoleAssignmentExists", "The role assignment already exists.")
        self.assignments[path.lower()] = assignment
        return {"id": path, "name": name, "properties": dict(properties)}
