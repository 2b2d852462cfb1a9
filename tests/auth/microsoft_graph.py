"""A mock of Microsoft Graph: applications, service principals and groups (learn.microsoft.com/graph/api/overview).

It validates as strictly as the real API. Each new object is invisible to the next ``delay`` requests that refer to it.
"""

import re
import secrets
import time
import uuid
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import unquote

from caveau.common.clock import parse_rfc3339, rfc3339
from caveau.tests.storage.seals.fake_kms import ErrorResponse

AUDIENCES = {
    "AzureADMyOrg", "AzureADMultipleOrgs", "AzureADandPersonalMicrosoftAccount", "PersonalMicrosoftAccount",
}  # fmt: skip
_GUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,7})?Z")
_NOT_FOUND = "Resource '{}' does not exist or one of its queried reference-property objects are not present."

_NO_APPLICATION = "The appId '{}' of the service principal does not reference a valid application object."
_NOT_LOCAL = (
    "When using this permission, the backing application of the service principal being created must in the local "
    "tenant"
)


def error(status: int, code: str, message: str = "") -> ErrorResponse:
    """Return an error response in Microsoft's format. ``Retry-After: 0`` only makes the tests faster."""
    return ErrorResponse(status, {"error": {"code": code, "message": message}}, {"Retry-After": "0"})


def bad_request(message: str) -> ErrorResponse:
    return error(400, "Request_BadRequest", message)


def guid(text: Any) -> str:
    if not isinstance(text, str) or not _GUID.fullmatch(text):
        raise bad_request(f"Invalid object identifier '{text}'.")
    return text


class Directory:
    """A mock Entra ID directory.

    ``applications``, ``principals``, ``groups`` and the soft-deleted objects in ``deleted`` are keyed by object ID.
    ``texts`` holds the secret values by key ID.
    """

    def __init__(self) -> None:
        self.address = ""
        self.now: Callable[[], float] = time.time
        self.delay = 0
        self.applications: dict[str, dict[str, Any]] = {}
        self.principals: dict[str, dict[str, Any]] = {}
        self.groups: dict[str, dict[str, Any]] = {}
        self.deleted: dict[str, dict[str, Any]] = {}
        self.texts: dict[str, str] = {}
        self._replication_lag: dict[str, int] = {}

    def add_application(self, name: str, client_id: str = "", *texts: str) -> dict[str, Any]:
        """Add an application with a service principal, as an administrator would. ``texts`` are its secrets."""
        application = self._new(
            {"appId": client_id or str(uuid.uuid4()), "displayName": name, "passwordCredentials": []}
        )
        self.applications[application["id"]] = application
        principal = self._new({"appId": application["appId"], "displayName": name})
        self.principals[principal["id"]] = principal
        for text in texts:
            self.add_secret(application, {"displayName": text}, text)
        self._replication_lag.clear()
        return application

    def add_group(self, name: str) -> dict[str, Any]:
        group = self._new({"displayName": name, "members": set()})
        self.groups[group["id"]] = group
        self._replication_lag.clear()
        return group

    def named(self, prefix: str = "vault-") -> list[str]:
        """Return the names of the applications that start with ``prefix``."""
        return [
            application["displayName"]
            for application in self.applications.values()
            if application["displayName"].startswith(prefix)
        ]

    def keys_of(self, client_id: str) -> list[str]:
        """Return the key IDs of an application's secrets."""
        (application,) = (candidate for candidate in self.applications.values() if candidate["appId"] == client_id)
        return [credential["keyId"] for credential in application["passwordCredentials"]]

    def accepts(self, client_id: str, text: str) -> str:
        """Return the error for a login with this secret, or an empty string if the login succeeds."""
        application = next(
            (candidate for candidate in self.applications.values() if candidate["appId"] == client_id), None
        )
        if application is None or not any(principal["appId"] == client_id for principal in self.principals.values()):
            return "AADSTS700016: Application not found in the directory."
        for credential in application["passwordCredentials"]:
            starts, ends = (parse_rfc3339(credential[name]) for name in ("startDateTime", "endDateTime"))
            if (
                self.texts[credential["keyId"]] == text
                and starts <= self.now() + 1
                and self.is_replicated(credential["keyId"])
            ):
                return "" if self.now() < ends else "AADSTS7000222: The provided client secret keys are expired."
        return "AADSTS7000215: Invalid client secret provided."

    def forget(self, id: str, lookups: int) -> None:
        """Make an object invisible to the next ``lookups`` lookups, to simulate replication lag."""
        self._replication_lag[id] = lookups

    def is_replicated(self, id: str) -> bool:
        """Return whether a new object has been replicated yet. Each call counts as one lookup."""
        remaining = self._replication_lag.get(id, 0)
        self._replication_lag[id] = max(remaining - 1, 0)
        return not remaining

    def handle(self, method: str, path: str, query: Mapping[str, str], body: Mapping[str, Any] | None) -> object:
        """Handle a request. ``path`` excludes the API version prefix."""
        kind, *rest = (unquote(part) for part in path.strip("/").split("/"))
        if kind == "directory" and len(rest) == 2 and rest[0] == "deletedItems" and method == "DELETE":
            self._find(self.deleted, rest[1])
            del self.deleted[rest[1]]
            raise ErrorResponse(204, b"")
        tables = {"applications": self.applications, "servicePrincipals": self.principals, "groups": self.groups}
        table = tables.get(kind)
        if table is None:
            raise bad_request(f"Resource not found for the segment '{kind}'.")
        match method, rest:
            case "GET", []:
                return self._list(kind, table, query)
            case "GET", [id]:
                return _public_fields(self._find(table, id))
            case "DELETE", [id] if kind != "groups":
                obj = self._find(table, id)
                self._delete(table, id)
                if kind == "applications":
                    for principal_id in [
                        key for key, principal in self.principals.items() if principal["appId"] == obj["appId"]
                    ]:
                        self._delete(self.principals, principal_id)
                raise ErrorResponse(204, b"")
            case "POST", [] if kind == "applications":
                raise ErrorResponse(201, _public_fields(self._create_application(body or {})))
            case "POST", [] if kind == "servicePrincipals":
                raise ErrorResponse(201, _public_fields(self._create_principal(body or {})))
            case "POST", [id, "addPassword"] if kind == "applications":
                return self.add_secret(self._find(table, id), _sole_property(body or {}, "passwordCredential"))
            case "POST", [id, "removePassword"] if kind == "applications":
                self._remove_password(self._find(table, id), guid((body or {}).get("keyId")))
                raise ErrorResponse(204, b"")
            case "POST", [id, "members", "$ref"] if kind == "groups":
                self._join(self._find(table, id), (body or {}).get("@odata.id"))
                raise ErrorResponse(204, b"")
            case "DELETE", [id, "members", member, "$ref"] if kind == "groups":
                if member not in self._find(table, id)["members"]:
                    raise error(404, "Request_ResourceNotFound", _NOT_FOUND.format(member))
                table[id]["members"].remove(member)
                raise ErrorResponse(204, b"")
        raise error(405, "Request_BadRequest", "Specified HTTP method is not allowed for the request target.")

    def _new(self, fields: dict[str, Any]) -> dict[str, Any]:
        id = str(uuid.uuid4())
        self._replication_lag[id] = self.delay
        return {"id": id, **fields}

    def _find(self, table: Mapping[str, dict[str, Any]], id: str) -> dict[str, Any]:
        if guid(id) not in table or not self.is_replicated(id):
            raise error(404, "Request_ResourceNotFound", _NOT_FOUND.format(id))
        return table[id]

    def _delete(self, table: dict[str, dict[str, Any]], id: str) -> None:
        self.deleted[id] = table.pop(id)
        self._replication_lag[id] = self.delay

    def _list(self, kind: str, table: Mapping[str, dict[str, Any]], query: Mapping[str, str]) -> object:
        """Return one page of the objects that match the filter. Each page has one object."""
        match = re.fullmatch(r"(appId|displayName) eq '((?:[^']|'')*)'", query.get("$filter", ""))
        if match is None:
            raise bad_request("Invalid filter clause.")
        value = match[2].replace("''", "'").lower()
        matches = [obj for id, obj in table.items() if obj[match[1]].lower() == value and self.is_replicated(id)]
        offset = int(query.get("$skiptoken", "0"))
        page: dict[str, Any] = {"value": [_public_fields(obj) for obj in matches[offset : offset + 1]]}
        if offset + 1 < len(matches):
            page["@odata.nextLink"] = (
                f"{self.address}/v1.0/{kind}?$filter={query['$filter'].replace(' ', '%20')}&$skiptoken={offset + 1}"
            )
        return page

    def _create_application(self, body: Mapping[str, Any]) -> dict[str, Any]:
        if unknown := body.keys() - {"displayName", "signInAudience", "tags"}:
            raise bad_request(f"Invalid property '{min(unknown)}'.")
        name, audience, tags = body.get("displayName"), body.get("signInAudience"), body.get("tags", [])
        if not isinstance(name, str) or not 0 < len(name) <= 256:
            raise bad_request("Invalid value specified for property 'displayName' of resource 'Application'.")
        if audience not in AUDIENCES or not all(isinstance(tag, str) and 0 < len(tag) <= 256 for tag in tags):
            raise bad_request("Invalid value specified for a property of resource 'Application'.")
        application = self._new({**body, "appId": str(uuid.uuid4()), "passwordCredentials": []})
        self.applications[application["id"]] = application
        return application

    def _create_principal(self, body: Mapping[str, Any]) -> dict[str, Any]:
        client_id = guid(_sole_property(body, "appId"))
        application = next((obj for obj in self.applications.values() if obj["appId"] == client_id), None)
        if application is None:
            raise bad_request(_NO_APPLICATION.format(client_id))
        if not self.is_replicated(application["id"]):
            if self._replication_lag[application["id"]] % 2:
                raise error(403, "Authorization_RequestDenied", _NOT_LOCAL)
            raise bad_request(_NO_APPLICATION.format(client_id))
        if any(obj["appId"] == client_id for obj in self.principals.values()):
            raise error(409, "Request_MultipleObjectsWithSameKeyValue", "The service principal name is in use already.")
        principal = self._new({"appId": client_id, "displayName": application["displayName"]})
        self.principals[principal["id"]] = principal
        return principal

    def add_secret(self, application: dict[str, Any], fields: Mapping[str, Any], text: str = "") -> dict[str, Any]:
        if unknown := fields.keys() - {"displayName", "startDateTime", "endDateTime"}:
            raise bad_request(f"Invalid property '{min(unknown)}'.")
        starts = fields.get("startDateTime") or rfc3339(int(self.now()))
        ends = fields.get("endDateTime") or rfc3339(int(self.now()) + 2 * 365 * 86400)
        if not (_TIME.fullmatch(starts) and _TIME.fullmatch(ends)):
            raise bad_request("Cannot convert the literal to the expected type 'Edm.DateTimeOffset'.")
        if parse_rfc3339(ends) <= max(parse_rfc3339(starts), self.now()):
            raise bad_request("Invalid value specified for property 'endDateTime' of resource 'PasswordCredential'.")
        text = text or secrets.token_urlsafe(30)
        credential = {"keyId": str(uuid.uuid4()), "displayName": fields.get("displayName"), "hint": text[:3],
                "startDateTime": starts, "endDateTime": ends}  # fmt: skip
        application["passwordCredentials"].append(credential)
        self.texts[credential["keyId"]] = text
        self._replication_lag[credential["keyId"]] = self.delay
        return {**credential, "secretText": text}

    def _remove_password(self, application: dict[str, Any], key_id: str) -> None:
        remaining = [credential for credential in application["passwordCredentials"] if credential["keyId"] != key_id]
        if len(remaining) == len(application["passwordCredentials"]):
            raise bad_request(f"No password credential found with keyId '{key_id}'.")
        application["passwordCredentials"] = remaining

    def _join(self, group: dict[str, Any], reference: Any) -> None:
        match = re.fullmatch(re.escape(f"{self.address}/v1.0/directoryObjects/") + "(.+)", str(reference))
        if match is None:
            raise bad_request("Invalid object reference.")
        member = self._find(self.principals, match[1])["id"]
        if member in group["members"]:
            raise bad_request(
                "One or more added object references already exist for the following modified properties: 'members'."
            )
        group["members"].add(member)


def _sole_property(body: Mapping[str, Any], name: str) -> Any:
    if body.keys() != {name}:
        raise bad_request(f"The request needs the property '{name}', and no other.")
    return body[name]


def _public_fields(obj: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in obj.items() if name != "members"}
