"""``caveau machine set-aside``: prints an offline copy that ``exec`` and ``run`` no longer use."""

from __future__ import annotations

import time

from ..agent.errors import format_error
from ..cli import terminal, values
from ..cli.command import ONE, Command
from ..cli.errors import CommandError
from ..cli.flags import Flag
from ..cli.invocation import Invocation
from ..cli.machines.credentials import default_machine, load_credential
from .offline_copies import OfflineCopies
from .reading import canonical_path


def print_set_aside(run: Invocation) -> int:
    path, number = canonical_path(run.args[0]), run.flags.get_int("number")
    copies = OfflineCopies(load_credential(run.flags.get_string("machine") or default_machine()))
    files = copies.set_aside_files(path)
    if not files:
        raise CommandError(f"This user has no copy of {path} that was set aside.")
    if not 1 <= number <= len(files):
        raise CommandError(f"-number must be between 1 and {len(files)}.", 1)
    file = files[-number]
    try:
        fields = copies.load_set_aside(file, path)
        confirmed = time.strftime("%Y-%m-%d %H:%M", time.localtime(file.stat().st_mtime))
    except OSError as error:
        raise CommandError(f"Cannot read {file}: {format_error(error)}") from None
    terminal.warn(f"This is copy {number} of {len(files)}, in {file}. The server last returned it at {confirmed}.")
    terminal.make_output_private()
    return run.echo(values.to_compact_json(fields))


SET_ASIDE = Command(
    "set-aside",
    print_set_aside,
    'Prints an offline copy that "caveau exec" or "run" has set aside, as JSON. They do that when the server\n'
    "denies the secret or no longer has those values, for example after a restore. Run this on the host, as the\n"
    "user of the job. To store the values again, log in as the secret's owner:\n\n"
    "    $ caveau machine set-aside secret/nas/restic | caveau kv put secret/nas/restic -",
    summary="Print an offline copy that is no longer used",
    usage="[options] PATH",
    arity=ONE,
    http=False,
    flags=(
        Flag("machine", "string", "The machine whose copy to print, if there are several."),
        Flag("number", "int", "Which copy to print. The default is 1, the newest.", default=1),
    ),
)
