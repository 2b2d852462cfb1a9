"""Reads and updates a service account's roles in the IAM policies of resources.

A policy is read, modified and written back with its etag, and this is retried after a concurrent change
(cloud.google.com/iam/docs/allow-policies#etag). Other members' bindings and conditional bindings are left unchanged.
"""

import asyncio
from collections.abc import Collection, Mapping
from typing import Any, Final

from ...clouds.gcp.api import GoogleClient
from ...common.backoff import Backoff
from ...common.errors import InvalidRequest
from ...framework.clients.json_api import ApiError
from .resources import Resource

Roles = Mapping[str, Collection[str]]
"""Roles by the names of resources."""

_MAX_ATTEMPTS = 10
_CONFLICT_BACKOFF = Backoff(0.2, 3.0)
_CONFLICT_STATUSES = (409, 412)
_DATASET_ROLES: Final = {
    "OWNER": "roles/bigquery.dataOwner", "WRITER": "roles/bigquery.dataEditor", "READER": "roles/bigquery.dataViewer",
}  # fmt: skip
"""Maps BigQuery's legacy dataset roles to their IAM names."""


async def current_roles(google: GoogleClient, resource: Resource, email: str) -> set[str]:
    """Return the unconditional roles of an account on a resource. Raises InvalidRequest if the policy cannot be
    read.
    """
    policy = await _read_policy(google, resource)
    if resource.is_dataset:
        return {_access_role(entry) for entry in policy.get("access", ()) if _is_access_of(entry, email)}
    return {
        entry["role"]
        for entry in policy.get("bindings", ())
        if "condition" not in entry and f"serviceAccount:{email}" in entry.get("members", ())
    }


async def update_roles(
    google: GoogleClient, resource: Resource, email: str, *, add: Collection[str] = (), remove: Collection[str] = ()
) -> None:
    """Add and remove roles of an account on a resource. Raises ApiError and InvalidRequest."""
    for conflicts in range(_MAX_ATTEMPTS):
        if conflicts:
            await asyncio.sleep(_CONFLICT_BACKOFF.delay(conflicts))
        old = await _read_policy(google, resource)
        new = (with_access if resource.is_dataset else with_roles)(old, email, add, remove)
        if new == old:
            return
        try:
            await _write_policy(google, resource, new)
        except ApiError as error:
            if error.upstream_status not in _CONFLICT_STATUSES:
                raise
        else:
            return
    raise InvalidRequest(
        f"the Google Cloud IAM policy of {resource.name[:256]} keeps being modified concurrently: try again later"
    )


async def _read_policy(google: GoogleClient, resource: Resource) -> dict[str, Any]:
    """Fetch the IAM policy of a resource. For a BigQuery dataset, fetch the dataset itself, which contains its access
    list.
    """
    if resource.is_dataset:
        return await google.request("GET", resource.service, resource.path, {"accessPolicyVersion": "3"})
    method, path, query, body = resource.get_policy_request
    return await google.request(method, resource.endpoint, path, query, body)


async def _write_policy(google: GoogleClient, resource: Resource, policy: Mapping[str, Any]) -> None:
    """Replace the IAM policy of a resource. For a BigQuery dataset, update its access list, provided that its ETag has
    not changed.
    """
    if resource.is_dataset:
        headers, body = {"If-Match": str(policy.get("etag"))}, {"access": policy["access"]}
        query = {"accessPolicyVersion": "3"}
        await google.request("PATCH", resource.service, resource.path, query, body, headers=headers, fresh=True)
        return
    method, path = resource.set_policy_request
    body = dict(policy) if resource.service == "storage" else {"policy": policy}
    await google.request(method, resource.endpoint, path, body=body, fresh=True)


def with_roles(policy: Mapping[str, Any], email: str, add: Collection[str], remove: Collection[str]) -> dict[str, Any]:
    """Return a policy with changed roles of an account (cloud.google.com/iam/docs/reference/rest/v1/Policy)."""
    member, missing, bindings = f"serviceAccount:{email}", set(add), []
    for binding in policy.get("bindings", ()):
        role, members = binding["role"], binding.get("members", [])
        if "condition" not in binding and role in remove:
            members = [other for other in members if other != member and not other.startswith(f"deleted:{member}?")]
            if not members:
                continue
        elif "condition" not in binding and role in missing:
            members = members if member in members else [*members, member]
            missing.discard(role)
        bindings.append(binding | {"members": members})
    bindings += [{"role": role, "members": [member]} for role in sorted(missing)]
    if bindings == policy.get("bindings", []):
        return dict(policy)
    versions = {"version": 3} if any("condition" in binding for binding in bindings) else {}
    return {**policy, **versions, "bindings": bindings}


def with_access(
    dataset: Mapping[str, Any], email: str, add: Collection[str], remove: Collection[str]
) -> dict[str, Any]:
    """Return a dataset with changed roles of an account (cloud.google.com/bigquery/docs/reference/rest/v2/datasets)."""
    access = [
        entry
        for entry in dataset.get("access", ())
        if not (_is_access_of(entry, email) and _access_role(entry) in remove)
    ]
    present = {_access_role(entry) for entry in access if _is_access_of(entry, email)}
    access += [{"role": role, "userByEmail": email} for role in sorted({*add} - present)]
    return {**dataset, "access": access}


def _is_access_of(access: Mapping[str, Any], email: str) -> bool:
    """Return whether a dataset access entry is an unconditional one for this account, even if that was deleted."""
    if "condition" in access:
        return False
    member = str(access.get("iamMember", ""))
    return access.get("userByEmail") == email or member.startswith(f"deleted:serviceAccount:{email}?")


def _access_role(access: Mapping[str, Any]) -> str:
    """Return the IAM name of the role in a dataset access entry."""
    role = str(access.get("role"))
    return _DATASET_ROLES.get(role, role)
