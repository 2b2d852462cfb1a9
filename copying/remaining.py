"""Copies the settings that belong to no mount, and reports everything that was not copied.

The paths come from the old server's OpenAPI document, so nothing is omitted silently, whatever its version.
"""

import re
from collections.abc import Collection

from .leftovers import list_leftovers
from .servers import NotCopied, ServerPair

_SETTINGS = ("identity/oidc/config", "sys/quotas/config", "sys/rotate/config")
_UNREPORTED_PATHS = re.compile(
    r"auth/token/accessors|identity/(alias|persona|entity-alias|group-alias)/id|identity/(entity|group)/name"
    r"|identity/mfa/(method(/\w+)?|status)|sys/(grants/.*|leases/lookup|raw|version-history|policy|policies/detailed/acl)"
    r"|sys/(config/ui/headers|namespaces|quotas/rate-limit|quotas/lease-count|plugins/.*)|.*/certs(/detailed|/revoked)?|.*/eab|.*/detailed-metadata"
)
"""List endpoints that are not reported: they are documented as not copied, duplicate others, or are copied
elsewhere."""


async def copy_remaining(
    servers: ServerPair, only: Collection[str], mounts: Collection[str], skipped: Collection[str]
) -> None:
    """Copy the global settings, and list the objects that only one of the servers has. Call this last.

    ``mounts`` are the mounts that were copied. If ``only`` names mounts, only those are checked and no settings are
    copied. The ``skipped`` auth methods are not checked, because setting them up by hand would lose their restrictions.
    """
    if not only:
        for path in _SETTINGS[: 1 if servers.namespace else None]:
            with servers.record_errors(path):
                await servers.copy(path)
        if not servers.namespace:
            with servers.record_errors("sys/config/cors"):
                await _copy_cors(servers)
            await _copy_headers(servers)
            with servers.record_errors("sys/audit"):
                await _report_audit_devices(servers)
    prefixes = tuple(f"{mount}/" for mount in (only or [*mounts, "identity", "sys"]) if mount not in skipped)
    for path in (await servers.source_description()).listable_paths():
        if not f"{path}/".startswith(prefixes) or _UNREPORTED_PATHS.fullmatch(path):
            continue
        with servers.record_errors(path):
            if not path.startswith(("identity/", "sys/")):  # See list_shared_leftovers for these.
                await list_leftovers(servers, path)
            if path not in servers.visited:
                await _report_missing(servers, path)


async def _report_missing(servers: ServerPair, folder: str) -> None:
    """Raise NotCopied if the old server lists names under ``folder`` that the new server lacks."""
    existing = await servers.new.list(folder)
    if missing := [name for name in await servers.old.list(folder) if name not in existing]:
        more = f" and {len(missing) - 3} more" if len(missing) > 3 else ""
        raise NotCopied(f"this command does not copy {', '.join(missing[:3])}{more}. Set them up again")


async def _report_audit_devices(servers: ServerPair) -> None:
    """Raise NotCopied if the new server lacks audit devices. They are not copied, because they are host-specific."""
    if missing := (await servers.read_source("sys/audit")).keys() - (await servers.read_target("sys/audit")).keys():
        raise NotCopied(f"the new server has no audit devices at {', '.join(sorted(missing))}. Enable them again")


async def _copy_cors(servers: ServerPair) -> None:
    """Copy the CORS settings. The target's allowed headers are kept if they include all of the source's."""
    cors, existing = await servers.read_source("sys/config/cors"), await servers.read_target("sys/config/cors")
    target_headers = existing.get("allowed_headers") or []  # each server adds its own
    if set(cors.get("allowed_headers") or []) <= set(target_headers):
        cors["allowed_headers"] = target_headers
    await servers.write_if_changed("sys/config/cors", cors)


async def _copy_headers(servers: ServerPair) -> None:
    """Copy the custom UI response headers, and the request headers that audit devices record."""
    for name in await servers.list_source("sys/config/ui/headers"):
        path = f"sys/config/ui/headers/{name}"
        with servers.record_errors(path):
            old, new = [(await server.read(path, {"multivalue": "true"}) or {}).get("values")
                        for server in (servers.old, servers.new)]  # fmt: skip
            if old != new:
                await servers.send(path, {"values": old})
    with servers.record_errors("sys/config/ui/headers"):
        await list_leftovers(servers, "sys/config/ui/headers")
    path = "sys/config/auditing/request-headers"
    existing = (await servers.read_target(path)).get("headers") or {}
    for name, settings in ((await servers.read_source(path)).get("headers") or {}).items():
        if settings != existing.get(name):
            with servers.record_errors(f"{path}/{name}"):
                await servers.write_verified(
                    f"{path}/{name}", settings, to_request=lambda data: next(iter(data.values()))
                )
