"""Looks up Compute Engine instances, their instance groups and the ancestry of their projects."""

from collections.abc import Mapping
from urllib.parse import quote

from ...clouds.gcp.api import GoogleClient
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.clients.json_api import ApiError

_MAX_PAGES = 20  # Each page lists up to 500 instances.


@record_class(frozen=True, slots=True)
class Instance:
    """An instance as described by its identity token. ``id`` is unique, and ``created`` is a Unix time."""

    id: str
    name: str
    project: str
    project_number: str
    zone: str
    created: str

    @property
    def region(self) -> str:
        return self.zone.rpartition("-")[0]


async def fetch_labels(google: GoogleClient, instance: Instance) -> Mapping[str, str]:
    """Fetch the labels of an instance. Raises InvalidRequest if it is no longer running or has been replaced."""
    response = await google.request(
        "GET", "compute", f"{_zone_path(instance)}/instances/{quote(instance.name, safe='')}"
    )
    if str(response.get("id")) != instance.id:
        raise InvalidRequest("the instance was replaced by another one of the same name")
    if response.get("status") != "RUNNING":
        raise InvalidRequest("the instance is not running")
    labels = response.get("labels")
    return labels if isinstance(labels, dict) else {}


async def is_in_group(google: GoogleClient, instance: Instance, group: str, *, regional: bool) -> bool:
    """Return whether an instance is in a zonal or regional instance group. Raises InvalidRequest if the lookup
    fails.
    """
    location = (
        f"{_project_path(instance)}/regions/{quote(instance.region, safe='')}" if regional else _zone_path(instance)
    )
    path, page = f"{location}/instanceGroups/{quote(group, safe='')}/listInstances", ""
    for _ in range(_MAX_PAGES):
        try:
            response = await google.request("POST", "compute", path, {"pageToken": page} if page else {}, {})
        except ApiError as error:
            if error.upstream_status == 404:
                return False
            raise
        suffix = f"/zones/{instance.zone}/instances/{instance.name}"
        if any(str(item.get("instance")).endswith(suffix) for item in response.get("items", ())):
            return True
        page = response.get("nextPageToken", "")
        if not page:
            return False
    raise InvalidRequest(f"the instance group {group} has too many instances")


async def fetch_ancestry(google: GoogleClient, project: str) -> list[str]:
    """Return group alias names for a project, its folders and its organization. Raises InvalidRequest on failure."""
    response = await google.request("POST", "crm", f"/v1/projects/{quote(project, safe='')}:getAncestry", body={})
    return [
        f"{ancestor['resourceId']['type']}-{ancestor['resourceId']['id']}" for ancestor in response.get("ancestor", ())
    ]


def _project_path(instance: Instance) -> str:
    return f"/compute/v1/projects/{quote(instance.project, safe='')}"


def _zone_path(instance: Instance) -> str:
    return f"{_project_path(instance)}/zones/{quote(instance.zone, safe='')}"
