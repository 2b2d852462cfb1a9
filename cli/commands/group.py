"""``group``: manages identity groups and their members by name."""

from __future__ import annotations

from typing import Any

from ...common.text import printable
from ..command import ONE, Arity, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..identity_names import Names, find_by_name, list_summaries, lookup_id, read_by_name, read_grants
from ..identity_output import client_without_wrapping, extract_data, format_grants, format_names
from ..invocation import Invocation


def list_(run: Invocation) -> int:
    with run.on_error("Error listing groups"):
        summaries = list_summaries(run.client, "group")
    groups = [
        {"name": summary["name"], "id": id_, "member_count": summary["num_member_entities"]}
        for id_, summary in sorted(summaries.items(), key=lambda item: item[1]["name"].casefold())
    ]
    if not run.is_table:
        return run.print_data(groups)
    if not groups:
        return run.echo("No groups. To add one, run: caveau group add NAME")
    rows = [(printable(group["name"]), str(group["member_count"])) for group in groups]
    return run.print_table(rows, ("Name", "Members"))


def show(run: Invocation) -> int:
    with run.on_error(f"Error reading {run.args[0]}"):
        stored, groups = read_by_name(run.client, "group", run.args[0]), Names(run.client, "group")
        alias = stored.get("alias")
        group = {
            "name": stored["name"],
            "id": stored["id"],
            "type": stored["type"],
            "alias": {"name": alias["name"], "mount": alias.get("mount_path", "")} if alias else None,
            "members": Names(run.client, "entity").of(stored["member_entity_ids"]),
            "subgroups": groups.of(stored["member_group_ids"]),
            "parent_groups": groups.of(stored["parent_group_ids"]),
            "policies": stored["policies"] or [],
            "grants": read_grants(run.client, "group", stored["id"]),
        }
    if not run.is_table:
        return run.print_data(group)
    source = " (members of {name} at {mount})".format_map(group["alias"]) if alias else ""
    return run.print_table([
        ("Name", printable(group["name"])),
        ("Type", printable(group["type"] + source)),
        ("Members", format_names(group["members"])),
        ("Subgroups", format_names(group["subgroups"])),
        ("Parent groups", format_names(group["parent_groups"])),
        ("Policies", format_names(group["policies"])),
        ("Grants", format_grants(group["grants"])),
        ("ID", group["id"]),
    ])  # fmt: skip


def add(run: Invocation) -> int:
    name, client = run.args[0], client_without_wrapping(run)
    if not name.strip():  # The server would choose a random name.
        raise CommandError("The group's name must not be empty.", 1)
    with run.on_error(f"Error adding {name}"):
        if find_by_name(client, "group", name):  # Vault ignores the header, and would replace the members.
            raise CommandError(f'The group "{name}" already exists. To add members, use "caveau group add-member".')
        members = [lookup_id(client, "entity", user) for user in run.flags.get_strings("user")]
        body = {"name": name, "policies": run.flags.get_strings("policy"), "member_entity_ids": members}
        body = {key: value for key, value in body.items() if value}  # A policy may deny even an empty parameter.
        group = extract_data(run, run.echoing_client.write("identity/group", body, headers={"If-None-Match": "*"}))
    return run.print_success(f"Added the group {name}.") if run.is_table else run.print_data(group)


def remove(run: Invocation) -> int:
    name = run.args[0]
    with run.on_error(f"Error removing {name}"):
        group = read_by_name(client_without_wrapping(run), "group", name)  # A typo must not look like a removal.
        extract_data(run, run.echoing_client.delete(f"identity/group/name/{name}"))
    if not run.is_table:
        return run.print_data({"id": group["id"], "name": group["name"]})
    return run.print_success(f"Removed the group {name}. Its members keep their accounts.")


def add_member(run: Invocation) -> int:
    return _change_members(run, "add")


def remove_member(run: Invocation) -> int:
    return _change_members(run, "remove")


def _change_members(run: Invocation, action: str) -> int:
    """Send only the change, which the server applies to the current members in one transaction."""
    name, *users = run.args
    client = client_without_wrapping(run)
    with run.on_error(f"Error changing the members of {name}"):
        group = read_by_name(client, "group", name)
        if group["type"] == "external":
            raise CommandError(f"{name} is an external group, so its auth method sets the members at each login.")
        ids = {user: lookup_id(client, "entity", user) for user in users}
        absent = [user for user, id_ in ids.items() if id_ not in (group["member_entity_ids"] or ())]
        if action == "remove" and absent:  # The user may still have the group's access through a subgroup.
            raise CommandError(f"Nothing was changed. These are not direct members of {name}: {format_names(absent)}")
        body = {f"{action}_member_entity_ids": list(ids.values())}
        # A write under another spelling of the name would rename the group.
        result = extract_data(run, run.echoing_client.write(f"identity/group/name/{group['name']}", body))
    if not result:
        raise CommandError("Nothing was changed, because this server cannot add or remove single members of a group.")
    if not run.is_table:
        return run.print_data(result)
    names = format_names(ids)
    return run.print_success(f"Added {names} to {name}." if action == "add" else f"Removed {names} from {name}.")


_NAMED: dict[str, Any] = {"usage": "[options] NAME", "arity": ONE, "formats": True, "mixes_flags": True}
_WITH_USERS: dict[str, Any] = _NAMED | {"usage": "[options] NAME USER...", "arity": Arity(2, None, "at least 2")}

GROUP = Group(
    "group",
    "Manages identity groups. A group's policies and grants apply to all of its members. NAME is the name of a\n"
    'group, and USER is a name from "caveau user list".\n\n'
    "    $ caveau group add family\n"
    "    $ caveau group add-member family mia tom\n"
    "    $ caveau grant add -group=family secret/family/",
    (
        Command(
            "add",
            add,
            "Creates a group, unless the name is taken.\n\n    $ caveau group add -user=mia -user=tom family",
            summary="Add a group",
            flags=(
                Flag("policy", "strings", "Name of a policy for the members. May be repeated."),
                Flag("user", "strings", "Name of a user to add to the group. May be repeated."),
            ),
            **_NAMED,
        ),
        Command(
            "add-member",
            add_member,
            "Adds users to a group, and keeps its other members.\n\n    $ caveau group add-member family mia tom",
            summary="Add users to a group",
            **_WITH_USERS,
        ),
        Command(
            "list",
            list_,
            "Lists the groups, with the number of their direct members.\n\n    $ caveau group list",
            summary="List groups",
            formats=True,
        ),
        Command(
            "remove",
            remove,
            "Deletes a group and its grants. The members keep their accounts, but immediately lose the group's "
            "access.\n\n    $ caveau group remove family",
            summary="Delete a group",
            **_NAMED,
        ),
        Command(
            "remove-member",
            remove_member,
            "Removes users from a group, and keeps its other members. It fails if one of them is not a direct "
            "member.\n\n    $ caveau group remove-member family tom",
            summary="Remove users from a group",
            **_WITH_USERS,
        ),
        Command(
            "show",
            show,
            "Shows a group's members, policies and grants.\n\n    $ caveau group show family",
            summary="Show a group",
            **_NAMED,
        ),
    ),
)
