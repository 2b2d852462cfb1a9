"""``grant``: shares KV secrets and folders with users and groups."""

from __future__ import annotations

from ..command import ONE, Arity, Command, Group
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

_HOLDER_FLAGS = (
    Flag("user", "string", "Name of the user's identity entity."),
    Flag("group", "string", "Name of the identity group."),
)
_DRY_RUN = Flag("dry-run", "bool", "Show the warnings and the resulting grants, but change nothing.")


def _holder_path(run: Invocation) -> str:
    """Return the part of the API path that names the entity or group."""
    user, group = run.flags.get_string("user"), run.flags.get_string("group")
    if bool(user) == bool(group):
        raise CommandError("Specify either -user or -group.", 1)
    return f"entity/name/{user}" if user else f"group/name/{group}"


def add(run: Invocation) -> int:
    return _set_grant(run, run.flags.get_string("level"))


def remove(run: Invocation) -> int:
    return _set_grant(run, None)


def _set_grant(run: Invocation, level: str | None) -> int:
    """Set the grant for the path argument to ``level``, or remove the grant if ``level`` is None."""
    api_path, path = f"sys/grants/{_holder_path(run)}", run.args[0]
    with run.on_error(f"Error changing the grant for {path}"):
        if level is None:  # a typo must not look like a successful removal
            current = run.client.read(api_path)
            grants = ((current or {}).get("data") or {}).get("grants") or {}
            if path not in grants:
                run.print_warnings(current)
                raise CommandError(f"No grant exists for {path}. Existing grants: {', '.join(grants) or 'none'}")
        response = run.client.patch(api_path, {"grants": {path: level}, "dry_run": run.flags.get_bool("dry-run")})
    return _print_grants(run, response)


def _print_grants(run: Invocation, response: Secret | None) -> int:
    """Print the warnings and the grants in a response for one user or group."""
    run.print_warnings(response)
    data = (response or {}).get("data") or {}
    if not run.is_table:
        return run.print_data(data)
    return (
        run.print_table(list(data["grants"].items()), ("Path", "Level"))
        if data.get("grants")
        else run.echo("No grants.")
    )


def list_(run: Invocation) -> int:
    """Print the grants of the user or group that ``-user`` or ``-group`` names, or else the grants for the path
    argument.
    """
    if run.flags.get_string("user") or run.flags.get_string("group"):
        if run.args:
            raise CommandError("Specify either a path, or -user or -group.", 1)
        with run.on_error("Error listing grants"):
            return _print_grants(run, run.client.read(f"sys/grants/{_holder_path(run)}"))
    with run.on_error("Error listing grants"):
        response = run.client.read("sys/grants", {"path": run.args[0] if run.args else ""})
    run.print_warnings(response)
    grants = ((response or {}).get("data") or {}).get("grants") or []
    if not run.is_table:
        return run.print_data(grants)
    rows = [(grant["path"], grant["level"], grant["kind"], grant["name"]) for grant in grants]
    if not rows:
        return run.echo("No grants, among those that you may read.")
    return run.print_table(rows, ("Path", "Level", "Kind", "Name"))


GRANT = Group(
    "grant",
    "Shares KV secrets and folders with users and groups. A grant gives one user or group an access "
    "level (reader,\n"
    "editor or writer) on one path. Paths start with the mount path and do not support wildcards. Folder "
    "paths end\n"
    "in a slash. If several grants of a user or group match a secret, the grant with the longest path "
    "applies.\n\n    $ caveau grant add -group=family -level=editor secret/family/",
    summary="Share KV secrets and folders with users and groups",
    children=(
        Command(
            "add",
            add,
            "Grants a user or group access to a KV secret or folder. If a grant already exists for PATH, "
            "its access level\n"
            "is replaced. If the user or group also has a grant on a parent folder, the grant on PATH takes "
            "precedence.\n"
            "The command prints a warning if the new grant reduces their access.\n\n"
            "    $ caveau grant add -user=ann secret/family/wifi",
            summary="Share a secret or folder",
            usage="[options] PATH",
            arity=ONE,
            formats=True,
            flags=(
                *_HOLDER_FLAGS,
                Flag(
                    "level",
                    "string",
                    'Access level: "reader" (read-only), "editor" (read, write and delete) or "writer" '
                    "(write-only). The default is reader.",
                    default="reader",
                ),
                _DRY_RUN,
            ),
        ),
        Command(
            "list",
            list_,
            "Lists grants. To filter the list, specify PATH, -user or -group.\n\n"
            "    $ caveau grant list secret/family/",
            summary="List grants",
            usage="[options] [PATH]",
            arity=Arity(0, 1),
            formats=True,
            flags=_HOLDER_FLAGS,
        ),
        Command(
            "remove",
            remove,
            "Removes the grant that gives a user or group access to PATH.\n\n"
            "    $ caveau grant remove -user=ann secret/family/wifi",
            summary="Remove a grant",
            usage="[options] PATH",
            arity=ONE,
            formats=True,
            flags=(*_HOLDER_FLAGS, _DRY_RUN),
        ),
    ),
)
