"""Names the machines whose hosts must join again after a change of the server's address or CA."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from ..cli.http.client import Client
from ..common.errors import CaveauError
from ..common.host.paths import list_directory
from ..common.text import printable
from .site import Site
from .snapshot import read_machine_names

_REMEDY = 'For each, run "caveau machine new-code NAME", and then "caveau machine join -force" on its host.'


def warning(site: Site) -> str:
    """Return the warning for the plan. It is based on a snapshot, because only a restart gives the setup a token."""
    names = []
    with suppress(CaveauError, OSError, ValueError):
        newest = max(list_directory(site.snapshots, "*.snap"), key=lambda file: file.stat().st_mtime)
        names = asyncio.run(read_machine_names(site, newest))
    text = "Hosts that have joined get no more changes of their secrets until they join again."
    return text + (f"\nThe newest snapshot has these machines: {_format(names)}." if names else "")


def tasks(client: Client) -> list[str]:
    """Return what the operator has to do for the current machines. Raises ClientError."""
    machines = client.request_data("GET", "identity/machine")["machines"]
    hosts = _format(machine["name"] for machine in machines if not machine["service_account"])
    accounts = _format(machine["name"] for machine in machines if machine["service_account"])
    steps = [f"These machines must join again: {hosts}. {_REMEDY}"] if hosts else []
    reapply = (
        f'Apply the output of "caveau machine manifests NAME" again for: {accounts}. If you have applied them with '
        "-unique-names, add that flag."
    )
    return steps + ([reapply] if accounts else [])


def _format(names: Iterable[str]) -> str:
    return ", ".join(map(printable, sorted(set(names))))
