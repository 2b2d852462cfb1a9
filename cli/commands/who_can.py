"""``who-can``: list the identities whose policies allow an operation on a path."""

from __future__ import annotations

from ..command import ONE, Command
from ..flags import Flag
from ..invocation import Invocation


def who_can(run: Invocation) -> int:
    """Print the entities, roles, users and tokens that may perform ``-operation`` on a path."""
    path = run.args[0]
    with run.on_error(f"Error asking who can access {path}"):
        response = run.client.read(
            "sys/internal/acl/who-can", {"path": path, "operation": run.flags.get_string("operation")}
        )
    result = (response or {}).get("data") or {}
    run.print_warnings(response)
    if not run.is_table:
        return run.print_data(result)
    if not result["holders"]:
        return run.echo(f"Nobody's policies allow to {result['operation']} {result['path']}")
    rows = [
        (holder["namespace"] + holder["kind"], holder["name"], ", ".join(holder["policies"]))
        for holder in result["holders"]
    ]
    return run.print_table(rows, ("Who", "Name", "Policies"))


WHO_CAN = Command(
    "who-can", who_can,
    "Shows who may read a path, and by which policies: entities, roles and users of auth methods, and tokens that no\n"
    "login has issued. This needs sudo for sys/internal/acl/who-can.\n\n"
    "    $ caveau who-can secret/app\n"
    "    $ caveau who-can -operation=update secret/app",
    summary="Show who may read or change something", usage="[options] PATH", arity=ONE, formats=True,
    flags=(Flag("operation", "string", "create, read, update, patch, delete, list or scan.", default="read"),),
)  # fmt: skip
