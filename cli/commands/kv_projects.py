"""Names the projects of ``caveau sync`` that have lost a secret through a move or a deletion."""

from __future__ import annotations

from contextlib import suppress

from ...common.text import printable
from .. import terminal
from ..errors import CommandError
from ..http.client import APIError, ClientError, response_data
from ..invocation import Invocation
from .kv_mount import locate

_MAX_NAMES_SHOWN = 20
_CONSEQUENCES = {
    "delete": "These projects sync the deleted secret. They keep their files, but get no updates:",
    "move": "These projects sync the old path. They get no updates until you change it in their caveau.toml:",
}


def warn_after_move(run: Invocation, source: str) -> None:
    # Without a final slash, the server moves the secret of that name, or if there is none, the folder. A folder that
    # still has secrets was therefore not moved.
    folder = source.rstrip("/") + "/"
    with suppress(ClientError, CommandError):
        if source != folder and run.client.list_keys(locate(run).path("metadata")):
            folder = ""
    _warn(run, "move", source, folder)


def warn_after_deletion(run: Invocation, path: str) -> None:
    _warn(run, "delete", path, "")


def _warn(run: Invocation, action: str, path: str, folder: str) -> None:
    """Name the visible projects that sync ``path`` or, unless it is empty, anything in ``folder``."""
    try:
        client = run.client.with_settings(is_composed=True)  # The user has not asked for a route that Vault lacks.
        response = client.read("identity/machine", None if folder else {"secret": path})
        machines = response_data(response).get("machines") or ()
    except ClientError as error:
        if not (isinstance(error, APIError) and error.status == 403):
            terminal.warn('Could not check whether a host syncs this path. See "caveau machine list".')
        return
    names = [
        printable(f"{project['name']} ({host['name'] if len(machine['hosts']) > 1 else machine['name']})")
        for machine in machines
        for host in machine["hosts"]
        for project in host["projects"]
        if any(secret == path or (folder and secret.startswith(folder)) for secret in project["secrets"])
    ]
    if names:
        more = [f"and {len(names) - _MAX_NAMES_SHOWN} more"] if names[_MAX_NAMES_SHOWN:] else []
        terminal.warn("\n  ".join([_CONSEQUENCES[action], *names[:_MAX_NAMES_SHOWN], *more]))
