"""Names the hosts whose client is from an earlier release than the server."""

import asyncio
from pathlib import Path

from ..cli import terminal
from ..common.clock import rfc3339
from ..common.errors import CaveauError
from ..common.text import printable
from ..version import is_older
from .site import Site
from .snapshot import decrypted, find_newest

_LIST = '"caveau machine list" shows the current client versions.'


def advice(site: Site) -> str:
    """Return the closing paragraphs of an upgrade, or "" if every host is up to date.

    This reads a snapshot, because only a restart gives the setup a token.
    """
    from ..server.config import ConfigError

    try:
        if (snapshot := find_newest(site)) is None:
            return f"The hosts' clients were not checked, because there is no snapshot yet.\n{_LIST}"
        taken = rfc3339(int(snapshot.stat().st_mtime))
        outdated, unreported = asyncio.run(_read_hosts(site, snapshot))
    except CaveauError, ConfigError, OSError:
        return f"The hosts' clients were not checked, because the newest snapshot cannot be read.\n{_LIST}"
    paragraphs = []
    if outdated:
        paragraphs.append("These hosts have an older client:\n" + "".join(f"\n  {host}" for host in outdated))
    if unreported:
        paragraphs.append(terminal.wrap(
            f'These machines have sent no report, so run "caveau version" on their hosts: {", ".join(unreported)}'
        ))  # fmt: skip
    if paragraphs:
        paragraphs.append(
            f"This is from the snapshot of {taken}. {_LIST}\n"
            """To replace a client, see "Upgrade the hosts' clients" in docs/upgrading.md."""
        )
    return "\n\n".join(paragraphs)


async def _read_hosts(site: Site, snapshot: Path) -> tuple[list[str], list[str]]:
    """Return the hosts with an older client, and the machines without a report, which only ``caveau sync`` sends."""
    from ..framework.toolkit.folder import Folder
    from ..server.identity.machines.reports import MachineReport
    from ..server.identity.store.records import Entity
    from ..server.mounts.layout import MACHINE_REPORTS, ROOT, stored_namespaces

    outdated, unreported = list[str](), list[str]()
    async with decrypted(site, snapshot) as view:
        for namespace in (ROOT, *await stored_namespaces(view)):
            reports = Folder(namespace.prefix + MACHINE_REPORTS, MachineReport)
            # The aliases decide, because the report of a removed machine is deleted only later.
            async for _, entity in Folder(f"{namespace.prefix}identity/entity/", Entity).items(view):
                for alias in entity.aliases:
                    if not alias.mount_accessor.startswith("auth_approle_"):
                        continue
                    report = await reports.get(view, alias.id)
                    if report and report.hosts:
                        outdated += [
                            f"{name} (machine {namespace.path}{report.name}): {version or '0.11.0 or older'}"
                            for name, host in report.hosts.items()
                            if is_older(version := host.get("client_version", ""))
                        ]
                    elif entity.name.startswith("machine-"):  # Other AppRoles have no host that has joined.
                        unreported.append(namespace.path + entity.name.removeprefix("machine-"))
    return sorted(map(printable, outdated)), sorted(map(printable, set(unreported)))
