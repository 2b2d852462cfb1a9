"""``caveau setup -undo``: removes what the setup has installed."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path

from ..errors import CommandError
from ..invocation import Invocation
from . import configuration, program, report
from .service import run_tool, service
from .site import USER, Site


def undo(run: Invocation, site: Site, confirmed: Callable[[Invocation], bool]) -> int:
    """Remove the service and the program. With ``-delete-data``, also the data and all keys. Raises CommandError and
    OSError."""
    if not configuration.is_ours(site):
        raise CommandError(f"There is nothing to undo: {site.file} is not from this command", 1)
    server, data = service(site), run.flags.on("delete-data")
    kept = f"{site.state} and {site.config}"
    removed = ["the service"] + ["the program"] * site.system
    run.say(f"This stops the server, and removes {' and '.join(removed)}.")
    run.say(f"It DELETES ALL SECRETS, snapshots and keys in {kept}." if data else f"{kept} stay as they are.")
    if run.flags.on("dry-run") or not confirmed(run):
        return 0
    server.remove()
    if site.system:
        report.PROFILE.unlink(missing_ok=True)
    if data:
        _delete(site)
    if site.system:
        program.remove()
    return run.say("Done." if data else "Done. To go on with the same data, run caveau setup again.")


def _delete(site: Site) -> None:
    """The configuration goes last, because it says that this can be repeated."""
    shutil.rmtree(site.state, ignore_errors=False) if site.state.exists() else None
    if site.system:
        shutil.rmtree(Path("/var/log/caveau"), ignore_errors=True)
        run_tool("userdel", USER)
    shutil.rmtree(site.config)
