"""``who-can``: list the identities whose policies allow an operation on a path."""

from __future__ import annotations

from ..command import ONE, Command
from ..flags import Flag
from ..invocation import Invocation


def who_can(run: Invocation) -> int:
    """Print the entities, roles, users and tokens that may perform ``-operation`` on a path."""
    path = run.args[0]
    with run.on_error(f"Error checking who can access {path}"):
        response = run.client.read(
            "sys/internal/acl/who-can", {"path": path, "operation": run.flags.get_string("operation")}
        )
    result = (response or {}).get("data") or {}
    run.print_warnings(response)
    if not run.is_table:
        return run.print_data(result)
    if not result["holders"]:
        return run.echo(f"No policy allows anyone to {result['operation']} {result['path']}")
    rows = [
        (holder["namespace"] + holder["kind"], holder["name"], ", ".join(holder["policies"]))
        for holder in result["holders"]
    ]
    return run.print_table(rows, ("Who", "Name", "Policies"))


WHO_CAN = Command(
    "who-can",
    who_can,
    "Lists who can access a path, and which policies grant the access. The list covers identity "
    "entities, the roles\n"
    "and users of auth methods, and tokens that were not issued by a login. Requires the sudo capability "
    "on\nsys/internal/acl/who-can.\n\n"
    "    $ caveau who-can secret/app\n"
    "    $ caveau who-can -operation=update secret/app",
    summary="Show who can access a path",
    usage="[options] PATH",
    arity=ONE,
    formats=True,
    flags=(
        Flag(
            "operation",
            "string",
            "Operation to check: create, read, update, patch, delete, list or scan.",
            default="read",
        ),
    ),
)
