"""``sys/internal/audit`` and ``sys/anomalies``: the recent readers of a secret, recent requests, and detected
anomalies.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import islice
from typing import Annotated, Any, Final

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest
from ....framework import Field, NoParams, Params, read
from ...access.namespaces.routing import RoutingTable
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import is_allowed_in_namespace
from ...mounts.layout import ROOT
from ...mounts.route_groups import RouteGroup
from ..file import FileDevice
from .access import Access
from .detector import Finding
from .log import last_requests

_MAX_READERS: Final = 20
_MAX_SCAN_BYTES: Final = 128 << 20
_MAX_REQUESTS: Final = 1000

_SYSTEM_PREFIXES = ("sys/", "auth/", "identity/", "cubbyhole/")
# The paths at which clients read secrets in each engine type, as prefixes or patterns with "*". An engine's other paths
# are configuration. For unlisted engines, and for mounts that no longer exist, every path counts as a secret.
_SECRET_PATHS: Final[Mapping[str, tuple[str, ...]]] = {
    "kv-v2": ("data/",),
    "aws": ("creds/", "sts/", "static-creds/"),
    "azure": ("creds/", "static-creds/"),
    "consul": ("creds/",),
    "database": ("creds/", "static-creds/"),
    "gcp": ("key/", "token/", "*/*/key", "*/*/token"),
    "rabbitmq": ("creds/",),
    "nomad": ("creds/",),
    "ldap": ("creds/", "static-cred/"),
    "openldap": ("creds/", "static-cred/"),
    "totp": ("code/",),
    "transit": ("export/", "byok-export/", "backup/"),
    "kubernetes": (),
    "pki": (),
    "ssh": (),
}


def _is_read_of_secret(access: Access, engines: Mapping[str, str]) -> bool:
    """Return whether an audited request read a secret. ``engines`` maps full mount paths to engine types."""
    if not access.read or access.path.startswith(_SYSTEM_PREFIXES):
        return False
    secrets = _SECRET_PATHS.get(engines.get(access.namespace + access.mount, ""))
    path = access.path.removeprefix(access.mount)
    return secrets is None or path.startswith(secrets) or any(fnmatchcase(path, pattern) for pattern in secrets)


# A predicate for each kind of request. The second argument maps full mount paths to engine types.
_KIND_FILTERS: Final[Mapping[str, Callable[[Access, Mapping[str, str]], bool]]] = {
    "all": lambda *_: True,
    "reads": _is_read_of_secret,
    "logins": lambda access, _: access.login,
    "refusals": lambda access, _: access.refused,
}


class SecretPath(Params):
    path: Annotated[str, Field("Path of the secret.")] = ""


class RequestFilter(Params):
    path: Annotated[
        str, Field("Request path to filter by, or a prefix if it ends in a slash. Defaults to all paths.")
    ] = ""
    kind: Annotated[
        str, Field("Kind of requests to list: all, reads (of secrets), logins or refusals (denied requests).")
    ] = "all"
    limit: Annotated[int, Field("Maximum number of requests, at most 1,000.")] = 100


class AuditLogRoutes(RouteGroup):
    """Queries of the audit log. The ``internal/audit`` routes search the last 128 MiB that this node has written to a
    file device.
    """

    routing: RoutingTable
    loaded_namespaces: Callable[[], Iterable[RoutingTable]]
    json_file_device: Callable[[], FileDevice]
    anomalies: Sequence[Finding] | None  # None if their detection is disabled

    @read("internal/audit/readers", sudo=True, in_namespaces=True, not_in_vault=True)
    async def readers(self, req: CoreRequest, p: SecretPath) -> dict[str, Any]:
        """List the most recent readers of a secret, newest first, from this node's audit log.

        This needs a file audit device, and searches its last 128 MiB. Child namespaces are included only if the caller
        may use this path there too.
        """
        path = p.path.strip("/")
        if not path:
            raise InvalidRequest("path must be supplied")
        reads = await asyncio.to_thread(_latest_reads, self._audited_requests(req, path))
        return {"readers": [_format_access(access) for access in reads]}

    @read("internal/audit/requests", sudo=True, in_namespaces=True, not_in_vault=True)
    async def requests(self, req: CoreRequest, p: RequestFilter) -> dict[str, Any]:
        """List the most recent requests, newest first, from this node's audit log, with the limits of `readers`."""
        is_kind = _KIND_FILTERS.get(p.kind)
        if is_kind is None:
            raise InvalidRequest(f"kind must be one of {', '.join(_KIND_FILTERS)}")
        if not 1 <= p.limit <= _MAX_REQUESTS:
            raise InvalidRequest(f"limit must be between 1 and {_MAX_REQUESTS}")
        engines = _engine_types(self.loaded_namespaces())
        matching = (access for access in self._audited_requests(req, p.path.lstrip("/")) if is_kind(access, engines))
        accesses = await asyncio.to_thread(lambda: list(islice(matching, p.limit)))
        return {
            "requests": [
                {
                    **_format_access(access),
                    "operation": access.operation,
                    "path": access.full_path.removeprefix(req.namespace.path),
                    "refused": access.refused,
                }
                for access in accesses
            ]
        }

    @read("anomalies", sudo=True, node="this", not_in_vault=True)
    async def list_anomalies(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the last 1,000 anomalies detected since this node started, newest first."""
        if self.anomalies is None:
            raise InvalidRequest("anomaly_detection is disabled in the configuration of this server")
        return {"anomalies": [anomaly.to_dict() for anomaly in reversed(self.anomalies)]}

    def _audited_requests(self, req: CoreRequest, path: str) -> Iterator[Access]:
        """Return an iterator over the audited requests for a path in the request's namespace, newest first.

        Requests to descendant namespaces are omitted unless the caller's policies allow the same query there. The
        iterator reads files, so consume it in a thread.
        """
        namespace = req.namespace
        # The log also has requests to deleted namespaces of the same name, which may have belonged to someone else.
        ids = {namespace.id, *(child.id for child in self.routing.tree.children(namespace, deep=True))}
        return (
            access
            for access in _last_requests(self.json_file_device(), namespace.path + path)
            if (namespace is ROOT or access.namespace_id in ids) and is_allowed_in_namespace(req, access.namespace)
        )


def _format_access(access: Access) -> dict[str, Any]:
    return {
        "time": rfc3339(access.time),
        "identity": access.name,
        "entity_id": access.entity_id,
        "address": access.address,
    }


def _engine_types(namespaces: Iterable[RoutingTable]) -> dict[str, str]:
    """Return the engine type of every mount, by full mount path."""
    mounts = {each.namespace.path + mount.point: mount.entry for each in namespaces for mount in each.mounts()}
    is_kv_v2 = {
        path: entry.type == "kv" and (entry.options or {}).get("version") == "2" for path, entry in mounts.items()
    }
    return {path: "kv-v2" if is_kv_v2[path] else entry.type for path, entry in mounts.items()}


def _latest_reads(requests: Iterable[Access]) -> list[Access]:
    """Return the most recent read of each client and address, newest first."""
    latest: dict[tuple[str, str], Access] = {}
    for access in filter(lambda request: request.read, requests):
        key = access.client, access.address
        if latest.setdefault(key, access).is_by_child_token and not access.is_by_child_token:
            latest[key] = latest[key]._replace(name=access.name)  # a user can give a child token any name
        if len(latest) == _MAX_READERS:
            break
    return list(latest.values())


def _last_requests(device: FileDevice, path: str) -> Iterator[Access]:
    """Yield the requests for ``path`` from the device's log files, newest first. Stops at the scan limit, or silently
    if a file cannot be read.
    """
    with suppress(OSError):  # rotation may delete a log meanwhile
        # rotation may delete a log file while it is being read
        yield from last_requests(device.logs(), path, _MAX_SCAN_BYTES)
