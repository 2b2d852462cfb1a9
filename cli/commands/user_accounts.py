"""``user list``, ``show``, ``disable`` and ``enable``."""

from __future__ import annotations

from contextlib import closing
from typing import Any

from ...common.text import printable
from ..command import ONE, Command
from ..http.client import response_data
from ..http.connections import ConnectionPool
from ..identity_names import Names, is_machine, list_summaries, lookup_id, read_by_name, read_grants
from ..identity_output import client_without_wrapping, extract_data, format_grants, format_names
from ..invocation import Invocation


def list_(run: Invocation) -> int:
    with run.on_error("Error listing users"), closing(ConnectionPool([])) as connections:
        client = run.client.with_settings(connections=connections)
        ids = [id_ for id_, summary in list_summaries(client, "entity").items() if not is_machine(summary)]
        entities = (response_data(client.read(f"identity/entity/id/{id_}")) for id_ in ids)
        groups = Names(client, "group")
        users = [_describe(entity, groups) for entity in entities if entity]  # One may have been deleted meanwhile.
    users.sort(key=lambda user: user["name"].casefold())
    if not run.is_table:
        return run.print_data(users)
    if not users:
        return run.echo("No users. To add one, run: caveau user add NAME")
    rows = [
        (printable(user["name"]), _status(user), printable(user["email"]), format_names(user["groups"]))
        for user in users
    ]
    return run.print_table(rows, ("Name", "Status", "Email", "Groups"))


def show(run: Invocation) -> int:
    with run.on_error(f"Error reading {run.args[0]}"):
        entity = read_by_name(run.client, "entity", run.args[0])
        user = _describe(entity, Names(run.client, "group"))
        user["grants"] = read_grants(run.client, "entity", entity["id"])
    if not run.is_table:
        return run.print_data(user)
    return run.print_table([
        ("Name", printable(user["name"])),
        ("Status", _status(user)),
        ("Full name", printable(user["full_name"])),
        ("Email", printable(user["email"])),
        ("Logins", format_names(f"{login['name']} ({login['mount'] or 'disabled'})" for login in user["logins"])),
        ("Groups", format_names(user["groups"])),
        ("Inherited groups", format_names(user["inherited_groups"])),
        ("Own policies", format_names(user["policies"])),
        ("Own grants", format_grants(user["grants"])),
        ("ID", user["id"]),
    ])  # fmt: skip


def disable(run: Invocation) -> int:
    return _set_disabled(run, disabled=True)


def enable(run: Invocation) -> int:
    return _set_disabled(run, disabled=False)


def _set_disabled(run: Invocation, *, disabled: bool) -> int:
    name = run.args[0]
    with run.on_error(f"Error {'disabling' if disabled else 'enabling'} {name}"):
        # A write by name would create the entity if it has just been deleted.
        path = f"identity/entity/id/{lookup_id(client_without_wrapping(run), 'entity', name)}"
        extract_data(run, run.echoing_client.write(path, {"disabled": disabled}))
    if not run.is_table:
        return run.print_data({"name": name, "disabled": disabled})
    return run.print_success(f"{'Disabled' if disabled else 'Enabled'} {name}.")


def _describe(entity: dict[str, Any], groups: Names) -> dict[str, Any]:
    metadata = entity.get("metadata") or {}
    return {
        "name": entity["name"],
        "id": entity["id"],
        "disabled": entity["disabled"],
        "full_name": metadata.get("name", ""),
        "email": metadata.get("email", ""),
        "logins": [{"name": alias["name"], "mount": alias.get("mount_path", "")} for alias in entity["aliases"] or ()],
        "groups": groups.of(entity.get("direct_group_ids")),
        "inherited_groups": groups.of(entity.get("inherited_group_ids")),
        "policies": entity.get("policies") or [],
    }


def _status(user: dict[str, Any]) -> str:
    return "disabled" if user["disabled"] else "enabled"


_NAMED: dict[str, Any] = {"usage": "[options] NAME", "arity": ONE, "formats": True}

LIST = Command(
    "list",
    list_,
    'Lists the users with their status and groups. For machines, use "caveau machine list".\n\n    $ caveau user list',
    formats=True,
)
SHOW = Command(
    "show", show, "Shows a user's profile, logins, groups, policies and grants.\n\n    $ caveau user show mia", **_NAMED
)
DISABLE = Command(
    "disable",
    disable,
    "Denies a user's logins and tokens until you enable the user again. The account keeps its groups and grants.\n"
    'To revoke the tokens, also run "caveau user revoke-sessions -all".\n\n'
    "    $ caveau user disable mia",
    **_NAMED,
)
ENABLE = Command("enable", enable, "Lets a disabled user log in again.\n\n    $ caveau user enable mia", **_NAMED)
