"""``kv import`` and ``kv export``: convert between a secret and a ``.env`` file."""

from __future__ import annotations

import os
import re
import shlex
import sys
from typing import Any

from .. import dotenv, files, import_formats, terminal, values
from ..command import ONE, Arity, Command
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from .kv import print_write_response
from .kv_mount import MOUNT, locate, read_fields
from .kv_warnings import can_warn, read_after_write, warn_about_changes

# As in pa$SWORD, $2y$10$salt or $ecret. Without braces, a reference rarely follows a letter or a digit, and its name
# is in upper case.
_LITERAL_DOLLAR = re.compile(r"[^\W_]\$[A-Za-z_]|\$(?:[A-Z_][A-Z0-9_]*)?[a-z]")


def import_(run: Invocation) -> int:
    """Run ``kv import``: add the variables in a file to a secret, or with ``-replace``, make them its only fields."""
    file = run.args[1]
    source = "standard input" if file == "-" else file
    try:
        variables, skipped = _parse_file(run, file)
    except dotenv.DotenvError as error:
        raise CommandError(f"Nothing was imported from {source}:\n{error}", 1) from None
    if not variables:
        raise CommandError(f"Nothing was imported: {source} has no variables to store.", 1)
    data: dict[str, Any] = variables
    location = locate(run)
    path = location.path("data")
    options = {}
    current: dict[str, Any] | None = None
    if not run.flags.get_bool("replace"):
        current, metadata = read_fields(run, location, preflight=True)
        data, options = (current or {}) | data, {"cas": metadata.get("version", 0)}
    elif skipped and (lost := sorted(skipped.intersection(read_fields(run, location, preflight=True)[0] or ()))):
        raise CommandError(
            f"Nothing was imported, because the secret would lose the skipped {', '.join(lost)}. Write out the values "
            "in the file, or first remove those fields from the secret.", 1,
        )  # fmt: skip
    with run.on_error(f"Error writing data to {path}"):
        secret = run.echoing_client.write(path, {"data": data, "options": options} if location.version == 2 else data)
    code = print_write_response(run, secret, path, location)
    if run.is_table and sys.stdout.isatty() and not run.flags.get_string("field"):
        name = os.path.basename(file)
        words = ["-raw"] * run.flags.get_bool("raw") + [f"-file={name}"] * (name not in ("-", ".env"))
        run.echo(
            '\nTo keep the file current, run this in its directory, after "caveau machine add" and "join":\n\n'
            f"    caveau sync add {shlex.join([*words, location.name])}"
        )
    if run.flags.get_bool("replace"):
        current = read_after_write(run, location, secret)
    if can_warn(run):
        warn_about_changes(current or {}, data)
    return code


def _parse_file(run: Invocation, file: str) -> tuple[dict[str, str], set[str]]:
    """Return the variables, and the names of those that depend on something outside the file. Raises DotenvError."""
    text = files.read_decoded(file)
    if (fields := import_formats.parse_kubernetes_secret(text)) is not None:
        return fields, set()
    flags = [
        f"-{name}={run.flags.get_string(name)}" for name in ("address", "namespace", "mount") if run.flags.is_set(name)
    ]
    import_formats.reject_other_formats(text, "FILE" if file == "-" else file, shlex.join([*flags, run.args[0]]))
    if run.flags.get_bool("raw"):
        return dotenv.parse_raw(text), set()
    skipped = dotenv.unresolved(text)
    doubtful = [name for name, line in skipped.items() if _LITERAL_DOLLAR.search(line)]
    if doubtful and not run.flags.get_bool("skip-unresolved"):
        raise dotenv.DotenvError(
            f"Compose reads a $ in {', '.join(doubtful)} as a reference, but it looks like part of a password. Check "
            "which value the service gets. For a literal $, put the value in single quotes. For a reference, write "
            "${NAME}, or add -skip-unresolved."
        )
    return dotenv.parse(text, terminal.warn, skip_unresolved=True), set(skipped)


def export(run: Invocation) -> int:
    """Run ``kv export``: print a secret as a ``.env`` file. Values that are not strings are written as JSON."""
    location = locate(run, exact=True)
    data, _ = read_fields(run, location, run.flags.get_int("version"))
    if data is None:
        raise CommandError(f"No value found at {location.path('data')}")
    converted = {name: values.encode_json(value) for name, value in data.items() if not isinstance(value, str)}
    try:
        variables = dict(sorted((data | converted).items()))
        text = dotenv.render_raw(variables) if run.flags.get_bool("raw") else dotenv.render(variables, terminal.warn)
    except dotenv.DotenvError as error:
        raise CommandError(f"Cannot export {location.path('data')}: {error}", 1) from None
    if converted:
        terminal.warn(f"These values are not strings, and were exported as JSON text: {', '.join(sorted(converted))}")
    terminal.make_output_private()
    sys.stdout.buffer.write(text.encode())  # UTF-8 and LF, whatever the locale and the operating system
    return 0


RAW = Flag("raw", "bool", 'Use the form of Podman and "docker run --env-file", in which quotes, $ and # are literal.')

IMPORT = Command(
    "import",
    import_,
    "Stores the variables in a .env file as the fields of a secret, and keeps its other fields. The file is read\n"
    "with the quoting rules of Docker Compose. If a line is ambiguous, nothing is stored. Use - as FILE to read\n"
    "standard input. FILE can also be a Kubernetes Secret in JSON. Variables with a reference to something\n"
    "outside the file, such as ${HOME}, are skipped and listed.\n\n"
    "    $ caveau kv import -mount=secret immich .env",
    usage="[options] KEY FILE",
    arity=Arity(2, 2),
    formats=True,
    field=True,
    flags=(
        MOUNT,
        RAW,
        Flag(
            "replace",
            "bool",
            "Remove the fields that are not in the file. Reads the secret only if lines are skipped.",
        ),
        Flag(
            "skip-unresolved",
            "bool",
            "Also skip a variable whose $ looks like part of a password, as in pa$sword, instead of failing.",
        ),
    ),
)

EXPORT = Command(
    "export",
    export,
    "Prints a secret as a .env file, quoted so that Docker Compose reads exactly the stored values. It fails if\n"
    "a shell that loads the file could run a command, but unlike 'caveau sync', it does write variables such as\n"
    "PATH and LD_PRELOAD.\n\n"
    "    $ caveau kv export -mount=secret immich > .env",
    usage="[options] KEY",
    arity=ONE,
    flags=(MOUNT, RAW, Flag("version", "int", "Version of the secret to export. The default is the latest version.")),
)
