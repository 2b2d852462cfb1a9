"""Copies the settings that belong to no mount, and names what stays behind.

The old server lists its paths. So nothing is left out without a word, whatever version it has.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from .servers import NotCopied, Servers

_SETTINGS = ("identity/oidc/config", "sys/quotas/config", "sys/rotate/config")
_STAYS = re.compile(
    r"auth/token/accessors|identity/(alias|persona|entity-alias|group-alias)/id|identity/(entity|group)/name"
    r"|identity/mfa/(method(/\w+)?|status)|sys/(grants/.*|leases/lookup|raw|version-history|policy|policies/detailed/acl)"
    r"|sys/(config/ui/headers|namespaces|quotas/rate-limit|quotas/lease-count|plugins/.*)|.*/certs(/detailed|/revoked)?|.*/eab|.*/detailed-metadata"
)
"""Lists of what the documentation says stays behind, of what is shown elsewhere too, and of what is copied here."""


async def copy_remaining(servers: Servers, only: Collection[str], mounts: Collection[str]) -> None:
    """Call this after everything else. ``mounts``: those that were copied, and ``only`` if the user named them."""
    if not only:
        for path in _SETTINGS[: 1 if servers.namespace else None]:
            with servers.noting(path):
                await servers.copy(path)
        if not servers.namespace:
            with servers.noting("sys/config/cors"):
                await _copy_cors(servers)
            await _copy_headers(servers)
            with servers.noting("sys/audit"):
                await _name_audit_devices(servers)
    places = tuple(f"{mount}/" for mount in (only or [*mounts, "identity", "sys"]))
    for path in (await servers.description()).lists():
        if f"{path}/".startswith(places) and path not in servers.read and not _STAYS.fullmatch(path):
            with servers.noting(path):
                await _name_missing(servers, path)


async def _name_missing(servers: Servers, folder: str) -> None:
    present = await servers.new.list(folder)
    if missing := [name for name in await servers.old.list(folder) if name not in present]:
        more = f" and {len(missing) - 3} more" if len(missing) > 3 else ""
        raise NotCopied(f"this command does not copy {', '.join(missing[:3])}{more}. Set them up again")


async def _name_audit_devices(servers: Servers) -> None:
    """Files and addresses for the audit log are those of a machine."""
    if missing := (await servers.get("sys/audit")).keys() - (await servers.present("sys/audit")).keys():
        raise NotCopied(f"the new server has no audit devices at {', '.join(sorted(missing))}. Enable them again")


async def _copy_cors(servers: Servers) -> None:
    cors, present = await servers.get("sys/config/cors"), await servers.present("sys/config/cors")
    usual = present.get("allowed_headers") or []  # each server adds its own
    if set(cors.get("allowed_headers") or []) <= set(usual):
        cors["allowed_headers"] = usual
    await servers.update("sys/config/cors", cors)


async def _copy_headers(servers: Servers) -> None:
    """Headers of the web page, and those that audit devices record."""
    for name in await servers.names("sys/config/ui/headers"):
        path = f"sys/config/ui/headers/{name}"
        with servers.noting(path):
            old, new = [(await server.read(path, {"multivalue": "true"}) or {}).get("values")
                        for server in (servers.old, servers.new)]  # fmt: skip
            if old != new:
                await servers.send(path, {"values": old})
    path = "sys/config/auditing/request-headers"
    present = (await servers.present(path)).get("headers") or {}
    for name, settings in ((await servers.get(path)).get("headers") or {}).items():
        if settings != present.get(name):
            with servers.noting(f"{path}/{name}"):
                await servers.put(f"{path}/{name}", settings, written=lambda shown: next(iter(shown.values())))
