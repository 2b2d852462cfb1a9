"""``sys/internal/audit`` and ``sys/anomalies``: who has read a secret, the last requests, and unusual ones."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import islice
from typing import TYPE_CHECKING, Annotated, Any, Final, Protocol

from ...framework import Field, NoParams, Params, read
from ...framework.clock import rfc3339
from ...framework.errors import InvalidRequest
from ..anomalies.access import Access
from ..anomalies.log import last_requests
from ..audit.file import FileDevice
from ..mounts.layout import ROOT
from ..namespaces.tenant import Tenant
from ..requests.further import may_below
from ..requests.request import CoreRequest
from .base import CommonDependencies, SystemRoutes

if TYPE_CHECKING:
    from ..anomalies.watcher import Watcher
    from ..audit import Broker

_MOST_READERS: Final = 20
_MOST_BYTES: Final = 128 << 20
_MOST_REQUESTS: Final = 1000

_OF_THE_SERVER = ("sys/", "auth/", "identity/", "cubbyhole/")
# Where clients read secrets in an engine: prefixes, and patterns with "*". Its other paths are settings. In other
# engines, and in those that are not there any more, every path counts as a secret.
_SECRETS: Final[Mapping[str, tuple[str, ...]]] = {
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
    if not access.read or access.path.startswith(_OF_THE_SERVER):
        return False
    secrets = _SECRETS.get(engines.get(access.namespace + access.mount, ""))
    path = access.path.removeprefix(access.mount)
    return secrets is None or path.startswith(secrets) or any(fnmatchcase(path, each) for each in secrets)


# Whether a request is of a kind. The second argument has the type of the engine at each full path.
_KINDS: Final[Mapping[str, Callable[[Access, Mapping[str, str]], bool]]] = {
    "all": lambda *_: True,
    "reads": _is_read_of_secret,
    "logins": lambda each, _: each.login,
    "refusals": lambda each, _: each.refused,
}


class SecretPath(Params):
    path: Annotated[str, Field("Path of the secret.")] = ""


class RequestFilter(Params):
    path: Annotated[str, Field("Path of the requests, or of a folder if it ends in a slash; by default all.")] = ""
    kind: Annotated[str, Field("all, or only reads of secrets, logins or refusals.")] = "all"
    limit: Annotated[int, Field("Maximum number of requests, at most 1,000.")] = 100


class Dependencies(CommonDependencies, Protocol):
    audit: Broker
    anomalies: Watcher | None


class AuditLogRoutes(SystemRoutes):
    """Those below ``internal/audit`` search the last 128 MiB that this node has written to a file."""

    server: Dependencies

    @read("internal/audit/readers", sudo=True, in_namespaces=True)
    async def readers(self, req: CoreRequest, p: SecretPath) -> dict[str, Any]:
        """Show the last readers of a secret, the newest first, from the audit log of this node."""
        path = p.path.strip("/")
        if not path:
            raise InvalidRequest("path must be supplied")
        found = await asyncio.to_thread(_readers, self._requests_at(req, path))
        return {"readers": [_shown(each) for each in found]}

    @read("internal/audit/requests", sudo=True, in_namespaces=True)
    async def requests(self, req: CoreRequest, p: RequestFilter) -> dict[str, Any]:
        """Show the last requests, the newest first, from the audit log of this node."""
        is_kind = _KINDS.get(p.kind)
        if is_kind is None:
            raise InvalidRequest(f"kind must be one of {', '.join(_KINDS)}")
        if not 1 <= p.limit <= _MOST_REQUESTS:
            raise InvalidRequest(f"limit must be 1 to {_MOST_REQUESTS}")
        engines = _engines(req.tenant.namespaces.tenants())
        wanted = (each for each in self._requests_at(req, p.path.lstrip("/")) if is_kind(each, engines))
        found = await asyncio.to_thread(lambda: list(islice(wanted, p.limit)))
        return {
            "requests": [
                {
                    **_shown(each),
                    "operation": each.operation,
                    "path": each.full_path.removeprefix(req.tenant.namespace.path),
                    "refused": each.refused,
                }
                for each in found
            ]
        }

    @read("anomalies", sudo=True, node="this")
    async def list_anomalies(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Show the last 1,000 findings since this node was started, the newest first."""
        if self.server.anomalies is None:
            raise InvalidRequest("anomaly_detection is disabled in the configuration of this server")
        return {"anomalies": [each.shown() for each in reversed(self.server.anomalies.recent)]}

    def _requests_at(self, req: CoreRequest, path: str) -> Iterator[Access]:
        """The last requests at a path in a namespace, the newest first. Those to namespaces below are left out if the
        policies do not allow to ask for them there. Call ``next`` in a thread."""
        namespace = req.tenant.namespace
        # The log also has the requests to deleted namespaces of the same name, which may have belonged to others.
        ids = {namespace.id, *(each.id for each in req.tenant.namespaces.below(namespace, deep=True))}
        return (
            each
            for each in _last_requests(self._log(), namespace.path + path)
            if (namespace is ROOT or each.namespace_id in ids) and may_below(req, each.namespace)
        )

    def _log(self) -> FileDevice:
        """Raises InvalidRequest."""
        devices = (each.channel.device for each in self.server.audit.devices.values() if not each.formatter.is_xml)
        device = next((each for each in devices if isinstance(each, FileDevice)), None)
        if device is None:
            raise InvalidRequest("there is no audit device of the type file that writes JSON: enable one first")
        return device


def _shown(access: Access) -> dict[str, Any]:
    return {
        "time": rfc3339(access.time),
        "identity": access.name,
        "entity_id": access.entity_id,
        "address": access.address,
    }


def _engines(tenants: Iterable[Tenant]) -> dict[str, str]:
    """The type of the engine at each full path."""
    mounts = {tenant.namespace.path + mount.point: mount.entry for tenant in tenants for mount in tenant.router}
    is_kv_v2 = {path: each.type == "kv" and (each.options or {}).get("version") == "2" for path, each in mounts.items()}
    return {path: "kv-v2" if is_kv_v2[path] else each.type for path, each in mounts.items()}


def _readers(requests: Iterable[Access]) -> list[Access]:
    """The last read of each client, the newest first."""
    found: dict[tuple[str, str], Access] = {}
    for access in filter(lambda each: each.read, requests):
        found.setdefault((access.client, access.address), access)
        if len(found) == _MOST_READERS:
            break
    return list(found.values())


def _last_requests(device: FileDevice, path: str) -> Iterator[Access]:
    with suppress(OSError):  # rotation may delete a log meanwhile
        yield from last_requests(device.logs(), path, _MOST_BYTES)
