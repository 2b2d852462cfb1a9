"""Lists the machines on which a change has not arrived in time as problems."""

import asyncio
from typing import TYPE_CHECKING

from ...framework.problems import AdvanceNotice
from ..mounts.layout import MACHINE_REPORTS, ROOT

if TYPE_CHECKING:
    from ..core import Core

_CHECK_INTERVAL_SECONDS = 120.0  # After a start or a restore, the hosts report before the first check.


async def watch_machines(core: Core) -> None:
    while True:
        await asyncio.sleep(_CHECK_INTERVAL_SECONDS)
        with core.problems.job("maintenance", "machines").attempt("failed to check the reports of machines"):
            await report_overdue(core)


async def report_overdue(core: Core) -> None:
    if (namespaces := core.namespaces) is None or not namespaces.active:
        return
    causes: dict[str, str] = {}
    for namespace in {ROOT.id: ROOT, **namespaces.tree.live}.values():
        if await namespaces.store.list(namespace.prefix + MACHINE_REPORTS, limit=1):  # the others need not be loaded
            overdue = await (await namespaces.tenant(namespace)).machine_reports.check(core.clock.earliest())
            # The server itself works, so its heartbeat must continue.
            causes |= {namespace.path + path: AdvanceNotice(cause) for path, cause in overdue.items()}
    if core.namespaces is namespaces:
        core.problems.replace("machine_behind", causes)
