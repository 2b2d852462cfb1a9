"""Checks the preconditions of the setup, and describes what it will do."""

import contextlib
import sys
from pathlib import Path

from .. import __version__
from ..cli import terminal
from ..cli.errors import CommandError
from ..cli.http.client import ClientError
from ..cli.invocation import Invocation
from ..common.host.paths import exists
from ..storage.unfinished_restore import has_data
from . import configuration, installation
from .endpoint import Endpoint
from .local_server import LocalServer
from .newer_snapshots import describe_newer
from .service import ChildProcessService, Service, SystemdService, select_service
from .site import Site, is_port_in_use


def confirm(run: Invocation) -> bool:
    """Ask the user to confirm the plan, unless ``-yes`` is set. Raises CommandError if stdin is not a terminal."""
    if run.flags.get_bool("yes"):
        return True
    if not sys.stdin.isatty():
        raise CommandError("Cannot prompt for confirmation, because standard input is not a terminal: use -yes", 1)
    return terminal.confirm("\nContinue?")


def check_preconditions(site: Site) -> None:
    """Raise CommandError if the installation is unusable, or if another server's files or ports are in the way."""
    if site.system:
        installation.check()
    if configuration.is_generated(site):
        return
    if exists(site.config_file):
        raise CommandError(
            f"{site.config_file} belongs to a server that was set up manually: continue to manage it "
            "manually, or move the file elsewhere. If caveau setup wrote the file and it is damaged, use -new-config",
            1,
        )
    if has_data(site.data):
        raise CommandError(
            f"{site.data} contains server data, but its configuration {site.config_file} is missing: "
            "restore the configuration and its key, write a new one with -new-config, or move the data elsewhere",
            1,
        )
    if isinstance(service := select_service(site), SystemdService):
        service.check_unit_is_free()
    check_ports(site)


def check_ports(site: Site) -> None:
    """Raise CommandError if a new server could not listen."""
    for port in (site.port, site.port + 1):  # the second is the cluster port
        if is_port_in_use(port):
            raise CommandError(
                f"Port {port} is in use by {_describe_listener(port)}: stop it, or choose another port, "
                "such as -port=8300",
                1,
            )


def _describe_listener(port: int) -> str:
    """Describe the process that listens on ``port``, for an error message."""
    import psutil

    with contextlib.suppress(psutil.Error):
        for connection in psutil.net_connections("tcp"):
            if (
                connection.status == psutil.CONN_LISTEN
                and connection.laddr
                and connection.laddr.port == port
                and connection.pid
            ):
                return f"{psutil.Process(connection.pid).name()} (process {connection.pid})"
    return "another process"


def can_restart(site: Site, runner: Service) -> bool:
    return not (isinstance(runner, ChildProcessService) and is_port_in_use(site.port))


def check_can_restart(site: Site, runner: Service) -> None:
    """Raise CommandError if the server was started manually, so that the setup cannot restart it."""
    if not can_restart(site, runner):
        raise CommandError("The server is running without systemd: stop it, and run this command again", 1)


def _describe_upgrade(site: Site, runner: Service) -> str:
    """Name the running version and the new one, and say whether the server restarts."""
    if not is_port_in_use(site.port):
        return f"{__version__}; the server is stopped, and starts with this version"
    try:
        running = LocalServer(site).version() or "an older version"
    except ClientError:
        running = "an unknown version"
    if running == __version__ and (not site.system or installation.is_current()):
        return f"{__version__}, which is already running"
    change = f"from {running} to {'another build of ' * (running == __version__)}{__version__}"
    if isinstance(runner, ChildProcessService):
        return f"{change}, when you restart the server"
    return f"{change}; the server restarts, and is briefly unavailable"


def describe(site: Site, runner: Service, endpoint: Endpoint, snapshot: Path | None) -> str:
    """Return the summary of what the setup will install, which is shown before the confirmation."""
    uses_key_file = configuration.uses_key_file(site)
    rows = [
        ("Configuration", f"{site.config_file}"),
        ("Unseal key", f"{site.unseal_key}, used for auto-unseal" if uses_key_file else "as in the configuration"),
        ("Data", f"{site.state}, with daily snapshots" + (f"; restored from {snapshot}" if snapshot else "")),
        ("Service", runner.description),
        ("Address", "as in the snapshot, unless a flag changes it" if snapshot else endpoint.describe()),
        ("Administrator", "admin, with a password that is shown at the end" if not snapshot else "as in the snapshot"),
    ]
    if site.system:
        copied = (
            "" if installation.is_usable() else f", a copy of {Path(sys.prefix)} in {installation.COPIES_DIRECTORY}"
        )
        rows.insert(0, ("Program", f"{installation.LINK_PATH}{copied}"))
    if configuration.is_generated(site):
        rows[-2:] = [("Version", _describe_upgrade(site, runner))]
        heading = "Caveau is already set up on this machine. Missing parts will be added, and nothing will be deleted:"
    else:
        heading = "This sets up a server:"
    table = "\n".join(f"  {name:<15}{description}" for name, description in rows)
    return f"{heading}\n\n{table}{describe_newer(snapshot) if snapshot else ''}"
