"""``caveau setup -undo``: removes what the setup has installed."""

import shutil
from collections.abc import Callable
from pathlib import Path

from ..cli.errors import CommandError
from ..cli.invocation import Invocation
from ..common.host.paths import exists
from . import backup_mount, certificate_sync, configuration, installation, own_files, report
from .service import run_tool, select_service
from .site import SERVICE_USER, Site

_LOGS = Path("/var/log/caveau")


def undo(run: Invocation, site: Site, confirm: Callable[[Invocation], bool]) -> int:
    """Remove the service and the installed copy of Caveau. With ``-delete-data``, also delete the data and all keys.

    Raises CommandError if the server was not installed by ``caveau setup``, and OSError if a file cannot be removed.
    """
    if not configuration.is_generated(site):
        raise CommandError(f"There is nothing to undo: {site.config_file} was not created by caveau setup", 1)
    runner, delete_data = select_service(site), run.flags.get_bool("delete-data")
    kept = f"{site.state} and {site.config}"
    removed = ["the service"] + ["the installed copy of Caveau"] * site.system
    run.echo(f"This stops the server, and removes {' and '.join(removed)}.")
    run.echo(f"It DELETES ALL SECRETS, snapshots and keys in {kept}." if delete_data else f"{kept} are kept.")
    if delete_data and site.system:
        run.echo(f"It also deletes the logs in {_LOGS}, and the user {SERVICE_USER}.")
    if run.flags.get_bool("dry-run") or not confirm(run):
        return 0
    if site.system:
        certificate_sync.remove_units(site)
        backup_mount.remove_units(site)
        own_files.remove(site, report.PROFILE_PATH)
    runner.remove()
    if delete_data:
        _delete_data(site)
    if site.system:
        installation.remove()
    return run.echo("Done." if delete_data else "Done. To start again with the same data, run caveau setup.")


def _delete_data(site: Site) -> None:
    """Delete the data, logs, service user and configuration.

    The configuration is deleted last, so that an interrupted undo can be run again.
    """
    shutil.rmtree(site.state, ignore_errors=False) if exists(site.state) else None
    if site.system:
        shutil.rmtree(_LOGS, ignore_errors=True)
        run_tool("userdel", SERVICE_USER)
    shutil.rmtree(site.config)
