"""``path-help``: the server's help for a path."""

from __future__ import annotations

from .. import values
from ..command import ONE, Command
from ..errors import CommandError
from ..invocation import Invocation
from .data import path_argument


def path_help(run: Invocation) -> int:
    """Print the server's help text for an API path or, in formats other than table, its OpenAPI description."""
    path = path_argument(run.args[0])
    with run.on_error("Error retrieving help"):
        response = run.client.request_data("GET", path, query={"help": "1"})
    if not isinstance(response, dict):
        raise CommandError(f"No help found at {path}")
    if run.is_table:
        return run.echo(str(response.get("help", "")))
    description = response.get("openapi") or response
    if run.format == "json":
        return run.echo(values.to_compact_json(description))
    return run.print_data(description)


PATH_HELP = Command(
    "path-help", path_help,
    "Shows the server's own help for a path, or for all paths of a mount.\n\n    $ caveau path-help database/",
    usage="[options] PATH", arity=ONE, formats=True,
)  # fmt: skip
