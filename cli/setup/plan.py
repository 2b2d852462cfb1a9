"""What the setup will do, and what stands in its way."""

from __future__ import annotations

import contextlib
import sys
from pathlib import Path

from ..errors import CommandError
from . import configuration, program
from .service import Service
from .site import Site, is_taken


def check(site: Site) -> None:
    """Raise CommandError if something else is where the server is to be."""
    if site.system:
        program.check()
    if configuration.is_ours(site):
        return
    if site.file.exists():
        raise CommandError(f"{site.file} is from a server that was set up by hand: look after it as before, or move "
                           "the file away", 1)  # fmt: skip
    if site.data.exists() and any(site.data.iterdir()):
        raise CommandError(f"{site.data} has the data of a server, but its configuration {site.file} is missing: put "
                           "it back, with its key, or move the data away", 1)  # fmt: skip
    for port in (site.port, site.port + 1):  # the second is for other nodes
        if is_taken(port):
            raise CommandError(f"Port {port} is in use by {_user_of(port)}: stop that, or choose another port, such as "
                               "-port=8300", 1)  # fmt: skip


def _user_of(port: int) -> str:
    import psutil

    with contextlib.suppress(psutil.Error):
        for each in psutil.net_connections("tcp"):
            if each.status == psutil.CONN_LISTEN and each.laddr and each.laddr.port == port and each.pid:
                return f"{psutil.Process(each.pid).name()} (process {each.pid})"
    return "another program"


def text(site: Site, server: Service, snapshot: Path | None) -> str:
    rows = [
        ("Configuration", f"{site.file}"),
        ("Unseal key", f"{site.unseal_key}, with which the server unseals itself"),
        ("Data", f"{site.state}, with a snapshot every day" + (f"; begins with {snapshot}" if snapshot else "")),
        ("Service", server.about),
        ("Address", f"{site.address}, with a certificate of its own"),
        ("Administrator", "admin, with a password that is shown at the end" if not snapshot else "as in the snapshot"),
    ]
    if site.system:
        copied = "" if program.is_usable() else f", a copy of {Path(sys.prefix)} in {program.COPIES}"
        rows.insert(0, ("Program", f"{program.LINK}{copied}"))
    if configuration.is_ours(site):
        rows[-2:] = []
        head = "There is a server of this command already. What is missing will be added, and nothing is deleted:"
    else:
        head = "This sets up a server:"
    return f"{head}\n\n" + "\n".join(f"  {name:<15}{what}" for name, what in rows)
