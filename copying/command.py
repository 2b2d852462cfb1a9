"""``operator copy``: copy secrets and configuration from another server through its API."""

import asyncio
import sys
from collections.abc import Collection
from typing import TYPE_CHECKING

from ..cli import environment, files, terminal
from ..cli.command import Command
from ..cli.errors import CommandError
from ..cli.flags import Flag
from ..cli.invocation import Invocation
from ..common.text import printable

if TYPE_CHECKING:
    from ..cli.http.client import Client
    from .servers import ServerPair


def copy(run: Invocation) -> int:
    """Copy from the server in ``-from`` to the current one. Returns exit code 2 if anything was not copied."""
    from ..cli.http.client import Client
    from ..cli.http.reverse_proxy import address_headers
    from ..cli.http.settings import Settings
    from ..cli.http.transport import TransportError, parse_address

    target_settings = run.client.settings
    if not (source_address := run.flags.get_string("from")):
        raise CommandError("Set the address of the old server with -from.", 1)
    file = run.flags.get_string("from-token-file")
    if not (token := files.read_text(file).strip() if file else environment.lookup("FROM_TOKEN")):
        raise CommandError("Set the token for the old server with VAULT_FROM_TOKEN or -from-token-file.", 1)
    try:
        address = parse_address(source_address)
    except TransportError as e:
        raise CommandError(f"-from: {e}", 1) from e
    if address._replace(authorization="") == target_settings.address._replace(authorization=""):
        raise CommandError("-from is the same as the address of the new server. Set VAULT_ADDR to the new server.", 1)
    tls = target_settings.tls._replace(server_name="")
    source = Client(
        Settings(
            address, tls, token, target_settings.namespace, address_headers(address), timeout=target_settings.timeout
        )
    ).with_settings(is_composed=True)
    with run.on_error("Error copying"):
        for client in (source, run.client):
            client.read_entries("sys/mounts")  # fail early on a wrong address or token, which retries would not fix
    servers = _connect(source, run.client, allow_lost_restrictions=run.flags.get_bool("allow-lost-restrictions"))
    try:
        asyncio.run(_copy(servers, [mount.strip("/") for mount in run.args]))
    finally:  # also after an interruption, because the next run does not report every problem again
        for warning in sorted(set(servers.warnings)):
            terminal.warn(f"Warning: {warning}")
        if servers.leftovers:
            terminal.warn(_format_list("Only on the new server (this command deletes nothing)", servers.leftovers))
        if servers.problems:
            terminal.error(_format_list("Not copied", servers.problems))
    if servers.problems:
        return 2
    # A server with data of its own is a valid destination, and that data cannot be told from an earlier copy.
    remark = " The new server also has the objects that are listed above." if servers.leftovers else ""
    return run.echo(f"Success! Everything is copied.{remark}")


def _format_list(heading: str, lines: Collection[str]) -> str:
    """Format a sorted list. Names can contain line breaks and terminal escapes, which must stay text."""
    return f"\n{heading}:\n" + "\n".join(f"  {printable(line)}" for line in sorted(set(lines)))


def _connect(source: Client, target: Client, *, allow_lost_restrictions: bool) -> ServerPair:
    from ..cli.http.async_api import HttpApi
    from .servers import ServerPair

    return ServerPair(
        HttpApi(source), HttpApi(target), allow_lost_restrictions=allow_lost_restrictions, may_export=_ExportConsent()
    )


async def _copy(servers: ServerPair, mounts: Collection[str]) -> None:
    """Copy the given mounts, or everything if ``mounts`` is empty, and close the connections."""
    from ..server.apply.api import ApiError
    from .namespaces import copy_namespace
    from .servers import NotCopied

    try:
        await copy_namespace(servers, mounts)
    except (NotCopied, ApiError) as e:
        raise CommandError(f"Error copying: {e}", 1 if isinstance(e, NotCopied) else 2) from e
    finally:
        servers.old.close()
        servers.new.close()


class _ExportConsent:
    """Warns before a transit key is made exportable on the old server. On a terminal, it also asks once."""

    def __init__(self) -> None:
        self._agreed: bool | None = None
        self._prompt_lock = asyncio.Lock()  # several keys are copied concurrently

    async def __call__(self, key: str) -> bool:
        """Return whether the transit key ``key`` may be made exportable. The user's first answer applies to all
        keys.
        """
        async with self._prompt_lock:
            if self._agreed is not False:
                terminal.warn(f"Warning: copying {key} makes it exportable on the old server, which cannot be undone.")
            if self._agreed is None:
                question = "Make this and all other transit keys exportable?"
                self._agreed = not sys.stdin.isatty() or await asyncio.to_thread(terminal.confirm, question)
            return self._agreed


COPY = Command(
    "copy",
    copy,
    "Copies secrets, keys, roles, users, policies, groups and namespaces from a running Vault or OpenBao "
    "server (the\n"
    "old server) to the server at VAULT_ADDR (the new server). If MOUNT is given, only that mount is "
    "copied.\n\n    $ export VAULT_ADDR=https://new.example.com:8200 VAULT_TOKEN=...\n"
    "    $ VAULT_FROM_TOKEN=... caveau operator copy -from=https://old.example.com:8200\n"
    "    $ VAULT_FROM_TOKEN=... caveau operator copy -from=https://old.example.com:8200 secret "
    "auth/userpass\n\nVAULT_TOKEN and VAULT_FROM_TOKEN must be root tokens or have equivalent "
    "permissions. Running the command again\n"
    "copies only what has changed. The command never deletes anything, but lists what only the new server has.\n\n"
    "Copying transit keys may require making them exportable on the old server. That change cannot be "
    "undone, so\n"
    "the command prints a warning first. On a terminal, it also prompts for confirmation.\n\n"
    "The command skips objects that would lose a restriction, such as the expiration of a policy. It "
    "lists any\n"
    "objects that were not copied and any fields that the new server dropped. In either case, the exit "
    "code is 2.",
    usage="[options] [MOUNT...]",
    arity=None,
    flags=(
        Flag(
            "allow-lost-restrictions",
            "bool",
            "Also copy objects that would lose a restriction on the new server, such as the expiration of a policy.",
        ),
        Flag("from", "string", "Address of the old server."),
        Flag("from-token-file", "string", "File with the token for the old server. Overrides VAULT_FROM_TOKEN."),
    ),
)
