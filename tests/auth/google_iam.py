"""A mock of service accounts, their keys and IAM policies, based on Google's documentation.

Changes are eventually consistent: ``delay`` is the number of requests that do not see a new object yet.
"""

import base64
import itertools
import json
import re
import time
from collections.abc import Mapping
from typing import Any

from caveau.common.clock import rfc3339
from caveau.tests.storage.seals.fake_kms import ErrorResponse

_ACCOUNT_ID = re.compile(r"(?=.{6,30}$)[a-z]([-a-z0-9]*[a-z0-9])")
_ROLE = re.compile(r"roles/[\w.]+|(projects|organizations)/[\w-]+/roles/[\w.]+")
_ACCOUNTS = re.compile(r"/v1/projects/([\w.:-]+)/serviceAccounts(?:/([^/:]+))?(?:/(keys)(?:/(\w+))?)?(?::(\w+))?")
_MAX_KEYS, _MAX_ACCOUNTS = 10, 100
_LEGACY_ROLES = {"roles/bigquery.dataOwner": "OWNER", "roles/bigquery.dataEditor": "WRITER",
           "roles/bigquery.dataViewer": "READER"}  # fmt: skip


def google_error(code: int, status: str, message: str = "") -> ErrorResponse:
    return ErrorResponse(code, {"error": {"code": code, "status": status, "message": message}})


INVALID, MISSING = (400, "INVALID_ARGUMENT"), (404, "NOT_FOUND")

POLICIES: Mapping[str, tuple[str, str, str, str, str]] = {
    # service: how policies are read (method, path suffix, version parameter) and written (method, path suffix)
    "cloudresourcemanager": ("POST", ":getIamPolicy", "body", "POST", ":setIamPolicy"),
    "iam": ("POST", ":getIamPolicy", "options.requestedPolicyVersion", "POST", ":setIamPolicy"),
    "pubsub": ("GET", ":getIamPolicy", "options.requestedPolicyVersion", "POST", ":setIamPolicy"),
    "secretmanager": ("GET", ":getIamPolicy", "options.requestedPolicyVersion", "POST", ":setIamPolicy"),
    "spanner": ("POST", ":getIamPolicy", "body", "POST", ":setIamPolicy"),
    "storage": ("GET", "/iam", "optionsRequestedPolicyVersion", "PUT", "/iam"),
    "compute": ("GET", "/getIamPolicy", "optionsRequestedPolicyVersion", "POST", "/setIamPolicy"),
}


class Iam:
    """The IAM state of the mock.

    ``accounts`` holds service accounts by email address, and ``keys`` the creation times of their keys by email address
    and key ID. ``policies`` and ``datasets`` are keyed by service and path, such as
    ``pubsub/v1/projects/shop/topics/t``.
    """

    def __init__(self, pem: str) -> None:
        self.address, self._pem = "", pem
        self.now = time.time  # tests with a fake clock replace this
        self.accounts: dict[str, dict[str, Any]] = {}
        self.keys: dict[str, dict[str, float]] = {}
        self.policies: dict[str, dict[str, Any]] = {}
        self.datasets: dict[str, dict[str, Any]] = {}
        self.delay = 0
        self.may_impersonate: set[str] = set()
        self.locked: set[str] = set()  # accounts that cannot be deleted now
        self._unseen: dict[str, int] = {}  # per account or key, the number of requests that will not see it yet
        self._numbers = itertools.count(10**20)

    # Accounts

    def add_account(self, email: str, project: str = "", **more: str) -> dict[str, Any]:
        project = project or email.split("@")[1].split(".")[0]
        account = {"name": f"projects/{project}/serviceAccounts/{email}", "email": email, "projectId": project,
                "uniqueId": str(next(self._numbers)), **more}  # fmt: skip
        self.accounts[email], self.keys[email] = account, {}
        return account

    def add_key(self, email: str, id: str) -> str:
        """Add a key that is valid immediately, and return its JSON."""
        self.keys[email][id] = self.now()
        return json.dumps({"type": "service_account", "client_email": email, "private_key": self._pem,
                           "project_id": self.accounts[email]["projectId"], "private_key_id": id,
                           "token_uri": f"{self.address}/token"})  # fmt: skip

    def is_hidden(self, name: str) -> bool:
        """Return whether a new account or key is still invisible to this request, and count the request."""
        remaining = self._unseen.get(name, 0)
        self._unseen[name] = max(remaining - 1, 0)
        return remaining > 0

    def hide(self, name: str, requests: int) -> None:
        """Make an account or key invisible to the next ``requests`` requests, to simulate propagation delay."""
        self._unseen[name] = requests

    def accept(self) -> None:
        """Finish propagation, so that all accounts and keys are visible."""
        self._unseen.clear()

    def handle_iam(self, method: str, path: str, query: Mapping[str, str], body: Any) -> object:
        """Handle a request to iam.googleapis.com. Return None if the path is unknown."""
        match = _ACCOUNTS.fullmatch(path)
        if match is None:
            return None
        project, account_id, keys, key, verb = match.groups()
        if verb in ("getIamPolicy", "setIamPolicy"):
            return self.handle_policy("iam", method, path, query, body)
        if account_id is None:
            return self._create_account(project, body) if method == "POST" else self._list_accounts(project, query)
        account = next(
            (
                candidate
                for candidate in self.accounts.values()
                if account_id in (candidate["email"], candidate["uniqueId"])
            ),
            None,
        )
        if account is None or project not in ("-", account["projectId"]) or self.is_hidden(account["email"]):
            if keys and account is None:
                raise google_error(403, "PERMISSION_DENIED", "Permission iam.serviceAccountKeys.get is required.")
            if project == "-":  # as documented: without a project, Google does not reveal whether it exists
                raise google_error(403, "PERMISSION_DENIED", "Permission denied on resource (or it may not exist).")
            raise google_error(*MISSING, f"Unknown service account {account_id}")
        email = account["email"]
        if keys:
            return self._handle_key(method, email, key, query, body)
        if method == "DELETE":
            if email in self.locked:
                raise google_error(403, "PERMISSION_DENIED", "Permission 'iam.serviceAccounts.delete' denied")
            del self.accounts[email], self.keys[email]
            self._mark_deleted(email, account["uniqueId"])
            return {}
        return account

    def _create_account(self, project: str, body: Any) -> object:
        id, fields = body["accountId"], body.get("serviceAccount", {})
        if not _ACCOUNT_ID.fullmatch(id) or len(fields.get("displayName", "").encode()) > 100:
            raise google_error(*INVALID, f"Invalid value for accountId {id!r} or displayName")
        if project == "forbidden":
            raise google_error(403, "PERMISSION_DENIED", "Permission 'iam.serviceAccounts.create' denied on resource")
        email = f"{id}@{project}.iam.gserviceaccount.com"
        if email in self.accounts:
            raise google_error(409, "ALREADY_EXISTS", f"Service account {id} already exists within project {project}.")
        if len(self.accounts) >= _MAX_ACCOUNTS:
            raise google_error(429, "RESOURCE_EXHAUSTED", "Maximum number of service accounts on project reached.")
        self._unseen |= {email: self.delay, f"member {email}": self.delay}
        return self.add_account(email, project, **{k: fields[k] for k in ("displayName", "description") if k in fields})

    def _list_accounts(self, project: str, query: Mapping[str, str]) -> object:
        names = sorted(email for email, account in self.accounts.items() if account["projectId"] == project)
        start, size = int(query.get("pageToken", 0)), min(int(query.get("pageSize", 20)), 100)
        more = {"nextPageToken": str(start + size)} if start + size < len(names) else {}
        return {"accounts": [self.accounts[name] for name in names[start : start + size]], **more}

    # Keys

    def _handle_key(self, method: str, email: str, id: str | None, query: Mapping[str, str], body: Any) -> object:
        keys, parent = self.keys[email], self.accounts[email]["name"]
        if method == "POST":
            if len(keys) >= _MAX_KEYS:
                raise google_error(400, "FAILED_PRECONDITION", "Precondition check failed.")
            algorithm, type = body["keyAlgorithm"], body["privateKeyType"]
            if algorithm not in ("KEY_ALG_RSA_1024", "KEY_ALG_RSA_2048") or type not in (
                "TYPE_GOOGLE_CREDENTIALS_FILE", "TYPE_PKCS12_FILE",
            ):  # fmt: skip
                raise google_error(*INVALID, "Invalid value at 'key_algorithm' or 'private_key_type'")
            new = f"{next(self._numbers):x}"
            data = self.add_key(email, new)
            self._unseen[new] = self.delay
            return {"name": f"{parent}/keys/{new}", "keyAlgorithm": algorithm, "privateKeyType": type,
                    "privateKeyData": base64.b64encode(data.encode()).decode()}  # fmt: skip
        if id is None:
            if query != {"keyTypes": "USER_MANAGED"}:  # the list would otherwise include Google-managed keys
                raise google_error(*INVALID, "this test wants only user-managed keys")
            return {"keys": [{"name": f"{parent}/keys/{id}", "validAfterTime": rfc3339(at)} for id, at in keys.items()]}
        if id not in keys:
            raise google_error(*MISSING, f"Service account key {id} does not exist.")
        if method == "DELETE":
            del keys[id]
            return {}
        return {"name": f"{parent}/keys/{id}"}

    def impersonate(self, path: str, body: Any) -> object:
        """Handle a request to iamcredentials.googleapis.com."""
        match = re.fullmatch(r"/v1/projects/-/serviceAccounts/([^/:]+):generateAccessToken", path)
        if match is None:
            raise google_error(*MISSING)
        if match[1] not in self.may_impersonate:
            raise google_error(403, "PERMISSION_DENIED", "Permission 'iam.serviceAccounts.getAccessToken' denied")
        seconds = int(body.get("lifetime", "3600s").removesuffix("s"))
        if not body.get("scope") or not 0 < seconds <= 3600:
            raise google_error(*INVALID, "The lifetime must be at most 3600s, and scope must not be empty")
        return {"accessToken": f"ya29.{match[1]}", "expireTime": rfc3339(int(self.now()) + seconds)}

    # Policies

    def handle_policy(self, service: str, method: str, path: str, query: Mapping[str, str], body: Any) -> object:
        """Handle a request that reads or writes the IAM policy of a resource."""
        if service == "bigquery":
            return self._handle_dataset(method, path, query, body)
        read_method, read_suffix, parameter, write_method, write_suffix = POLICIES[service]
        is_write = (
            method == write_method
            and path.endswith(write_suffix)
            and (method != read_method or read_suffix != write_suffix)
        )
        if not (is_write or (method == read_method and path.endswith(read_suffix))):
            raise google_error(*MISSING, "Method not found.")
        policy = self.policies.get(service + path.removesuffix(write_suffix if is_write else read_suffix))
        if policy is None and service == "cloudresourcemanager":  # Google does not reveal which projects exist.
            raise google_error(403, "PERMISSION_DENIED", "The caller does not have permission")
        if policy is None:
            raise google_error(*MISSING, "The resource does not exist.")
        if is_write:
            return self._write_policy(policy, body if service == "storage" else body["policy"])
        version = body.get("options", {}).get("requestedPolicyVersion") if parameter == "body" else query.get(parameter)
        if parameter != "body" and body:
            raise google_error(*INVALID, "The request body must be empty.")
        if unknown := query.keys() - {parameter}:
            raise google_error(*INVALID, f"Invalid JSON payload received. Unknown name {unknown}")
        if int(version or 1) < 3:  # without the conditions
            return {
                **policy,
                "version": 1,
                "bindings": [
                    {
                        "role": binding["role"] + ("_withcond_1234" if "condition" in binding else ""),
                        "members": binding["members"],
                    }
                    for binding in policy["bindings"]
                ],
            }
        return {**policy, "version": 3 if any("condition" in binding for binding in policy["bindings"]) else 1}

    def _write_policy(self, policy: dict[str, Any], new: Any) -> object:
        if new.get("etag") != policy["etag"]:
            raise google_error(409, "ABORTED", "There were concurrent policy changes.")
        for binding in new["bindings"]:
            if not _ROLE.fullmatch(binding["role"]):
                raise google_error(*INVALID, f"Role {binding['role']} is not supported for this resource.")
            if "condition" in binding and new.get("version") != 3:
                raise google_error(*INVALID, "Conditions need version 3.")
            for member in binding["members"]:
                self._check_member(member)
        policy["bindings"] = [binding for binding in new["bindings"] if binding["members"]]
        policy["etag"] = f"e{next(self._numbers)}"
        return policy

    def _check_member(self, member: str) -> None:
        kind, _, email = member.partition(":")
        if kind == "serviceAccount" and (email not in self.accounts or self.is_hidden(f"member {email}")):
            raise google_error(*INVALID, f"Service account {email} does not exist.")

    def _handle_dataset(self, method: str, path: str, query: Mapping[str, str], body: Any) -> object:
        dataset = self.datasets.get("bigquery" + path)
        if dataset is None or query != {"accessPolicyVersion": "3"}:
            raise google_error(*MISSING, "Not found: Dataset")
        if method == "PATCH":
            headers, body = body
            if headers["If-Match"] != dataset["etag"]:
                raise google_error(412, "FAILED_PRECONDITION", "Precondition check failed.")
            for entry in body["access"]:
                if email := entry.get("userByEmail", ""):
                    self._check_member(f"serviceAccount:{email}" if "gserviceaccount" in email else email)
                    entry["role"] = _LEGACY_ROLES.get(entry["role"], entry["role"])
            dataset |= {**body, "etag": f"e{next(self._numbers)}"}
        return dataset

    def _mark_deleted(self, email: str, id: str) -> None:
        """Mark a deleted account in all policies. Google keeps such members, with the prefix ``deleted:``."""
        old, new = f"serviceAccount:{email}", f"deleted:serviceAccount:{email}?uid={id}"
        for policy in self.policies.values():
            for binding in policy["bindings"]:
                binding["members"] = [new if member == old else member for member in binding["members"]]

    def add_policy(self, resource: str, *bindings: dict[str, Any]) -> dict[str, Any]:
        policy = self.policies[resource] = {"version": 1, "etag": f"e{next(self._numbers)}", "bindings": [*bindings]}
        return policy

    def members(self, resource: str, role: str) -> list[str]:
        """Return the members that have ``role`` on ``resource`` unconditionally."""
        bindings = self.policies[resource]["bindings"]
        return [
            name
            for binding in bindings
            if binding["role"] == role and "condition" not in binding
            for name in binding["members"]
        ]
