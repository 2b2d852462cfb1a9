"""Parses the resource names in bindings, and locates their IAM policies.

A resource has a full name (``//pubsub.googleapis.com/projects/shop/topics/orders``), a URL, or a relative name if its
type implies the service (``projects/shop/topics/orders``). Access tokens are sent only to Google's services, whatever a
name contains.
"""

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote, urlsplit

from ...common.errors import InvalidRequest
from ...common.records import record_class

_TYPES: Final[Mapping[str, str]] = {
    "artifactregistry": "projects/locations/repositories",
    "bigquery": "projects/datasets projects/datasets/tables projects/datasets/routines",
    "bigqueryconnection": "projects/locations/connections",
    "bigtableadmin": "projects/instances/tables projects/instances/clusters/backups",
    "cloudbilling": "billingAccounts",
    "cloudfunctions": "projects/locations/functions",
    "cloudkms": "projects/locations/keyRings projects/locations/keyRings/cryptoKeys"
    " projects/locations/keyRings/importJobs",
    "cloudresourcemanager": "projects folders organizations",
    "cloudtasks": "projects/locations/queues",
    "compute": "projects/backendBuckets projects/backendServices projects/images projects/instanceTemplates"
    " projects/licenses projects/machineImages projects/regions/disks projects/regions/nodeTemplates"
    " projects/regions/resourcePolicies projects/regions/subnetworks projects/zones/disks projects/zones/instances"
    " projects/zones/nodeGroups projects/zones/reservations",
    "containeranalysis": "projects/notes projects/occurrences",
    "datacatalog": "projects/locations/taxonomies projects/locations/taxonomies/policyTags",
    "dataproc": "projects/locations/autoscalingPolicies projects/locations/workflowTemplates"
    " projects/regions/autoscalingPolicies projects/regions/clusters projects/regions/jobs projects/regions/operations"
    " projects/regions/workflowTemplates",
    "healthcare": "projects/locations/datasets projects/locations/datasets/dicomStores"
    " projects/locations/datasets/fhirStores projects/locations/datasets/hl7V2Stores",
    "iam": "projects/serviceAccounts",
    "managedidentities": "projects/locations/domains",
    "networkmanagement": "projects/locations/connectivityTests",
    "pubsub": "projects/schemas projects/subscriptions projects/topics",
    "run": "projects/locations/jobs projects/locations/services",
    "secretmanager": "projects/secrets projects/locations/secrets",
    "securitycenter": "organizations/sources",
    "servicedirectory": "projects/locations/namespaces projects/locations/namespaces/services",
    "sourcerepo": "projects/repos",
    "spanner": "projects/instances/backups projects/instances/databases",
    "storage": "b b/o",
}
"""The resource types that imply a service, because it is the only one that has them or is nearly always meant."""

_SERVICES: Final = {type: service for service, types in _TYPES.items() for type in types.split()}
_VERSIONS: Final[Mapping[str, str]] = {
    "bigquery": "v2", "bigtableadmin": "v2", "cloudresourcemanager": "v3", "cloudtasks": "v2", "logging": "v2",
}  # fmt: skip
"""All other services use v1."""
_READ_BY_POST: Final = frozenset({
    "aiplatform", "bigquery", "bigqueryconnection", "bigtableadmin", "cloudresourcemanager", "cloudtasks",
    "containeranalysis", "datacatalog", "dataproc", "iap", "logging", "securitycenter", "servicedirectory",
    "servicemanagement", "spanner",
})  # fmt: skip
_PREFIXED_SERVICES: Final = ("bigquery", "compute", "storage")  # services whose paths begin with their name
_ALIASES: Final = {"bigtable": "bigtableadmin"}  # in full names (cloud.google.com/asset-inventory/docs/asset-names)
_TYPE_ALIASES: Final = {"project": "projects", "zone": "zones", "region": "regions", "buckets": "b", "objects": "o"}
_URL = re.compile(r"(https?:)?//")
_HOST = re.compile(r"([a-z][a-z0-9-]*)\.googleapis\.com")
_TYPE = re.compile(r"[A-Za-z]\w*", re.ASCII)
_VERSION = re.compile(r"v\d\w*|alpha|beta")
_REGIONAL_SECRET = re.compile(r"/\w+/projects/[^/]+/locations/(?!global/)([a-z0-9-]{1,63})/")
_MAX_NAME_LENGTH = 2048


@record_class(frozen=True, slots=True)
class Resource:
    """A Google Cloud resource. ``path`` is its URL-encoded path in the service's API."""

    name: str
    service: str
    path: str

    @property
    def endpoint(self) -> str:
        """The service, with the region if the resource is available only at a regional host."""
        region = _REGIONAL_SECRET.match(self.path) if self.service == "secretmanager" else None
        return f"{self.service}.{region[1]}.rep" if region else self.service

    @property
    def is_dataset(self) -> bool:
        """Whether this is a BigQuery dataset, which has an access list instead of an IAM policy."""
        return self.service == "bigquery" and self.path.count("/") == 6

    @property
    def get_policy_request(self) -> tuple[str, str, dict[str, str], dict[str, object] | None]:
        """The method, path, query and body of the request that reads the policy, including conditions."""
        if self.service == "storage":
            return "GET", f"{self.path}/iam", {"optionsRequestedPolicyVersion": "3"}, None
        if self.service == "compute":
            return "GET", f"{self.path}/getIamPolicy", {"optionsRequestedPolicyVersion": "3"}, None
        path = f"{self.path}:getIamPolicy"
        if self.service in _READ_BY_POST:
            return "POST", path, {}, {"options": {"requestedPolicyVersion": 3}}
        return "POST" if self.service == "iam" else "GET", path, {"options.requestedPolicyVersion": "3"}, None

    @property
    def set_policy_request(self) -> tuple[str, str]:
        """The method and path of the request that replaces the policy."""
        if self.service == "storage":
            return "PUT", f"{self.path}/iam"
        return "POST", self.path + ("/setIamPolicy" if self.service == "compute" else ":setIamPolicy")


def parse(name: str) -> Resource:
    """Parse the resource name of a binding. Raises InvalidRequest if it is invalid."""
    try:
        if len(name) > _MAX_NAME_LENGTH or not name.isprintable():
            raise ValueError
        if not _URL.match(name):
            return _build_resource(name, "", "", name.strip("/").split("/"))
        parts = urlsplit(name)
        host = _HOST.fullmatch(parts.netloc)
        if host is None or parts.query or parts.fragment:
            raise ValueError
        service, version, segments = host[1], "", parts.path.strip("/").split("/")
        if parts.scheme:
            if service == "www" or segments[0] == service:
                service = segments.pop(0)
            if _VERSION.fullmatch(segments[0]):
                version = segments.pop(0)
        return _build_resource(name, _ALIASES.get(service, service), version, segments)
    except ValueError, LookupError:
        raise InvalidRequest(
            f"invalid resource {name[:256]!r}: use its full name, such as //pubsub.googleapis.com/projects/P/topics/T"
        ) from None


def _build_resource(name: str, service: str, version: str, segments: list[str]) -> Resource:
    """Build a resource from the path segments of its name. ``service`` and ``version`` are empty if the name has none.

    Raises ValueError if the path is malformed, and LookupError if the service cannot be inferred.
    """
    if segments[:2] == ["projects", "_"]:  # the full names of buckets begin with this
        segments = segments[2:]
    if service == "storage" and len(segments) == 1:
        segments = ["b", *segments]
    if segments[0] in ("b", "buckets"):  # names of objects can contain slashes
        segments = [*segments[:3], *filter(None, ["/".join(segments[3:])])]
    if segments[2:3] == ["global"]:
        del segments[2]
    types, ids = [_TYPE_ALIASES.get(segment, segment) for segment in segments[::2]], segments[1::2]
    if len(types) != len(ids) or not all(map(_TYPE.fullmatch, types)) or {"", ".", ".."} & {*ids}:
        raise ValueError
    service = service or _SERVICES["/".join(types)]
    pairs = [part for pair in zip(types, ids, strict=True) for part in pair]
    if service == "compute" and types[1] not in ("regions", "zones"):
        pairs.insert(2, "global")
    prefix = [service] if service in _PREFIXED_SERVICES else []
    path = "/".join(quote(segment, safe="@:") for segment in (*prefix, version or _VERSIONS.get(service, "v1"), *pairs))
    return Resource(name, service, f"/{path}")
