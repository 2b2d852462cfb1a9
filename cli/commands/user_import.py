"""``user import``: adds the users of an Authelia installation, with their groups and passwords."""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from typing import Any

from ...common.text import printable
from .. import files, terminal
from ..authelia import User, parse_users
from ..command import ONE, Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import APIError, Client, response_data
from ..identity_output import EXIT_INCOMPLETE, client_without_wrapping, invitation_link
from ..invocation import Invocation


@dataclass
class _Plan:
    """``groups`` has the existing groups that users join, and None for each new one, by their names in lower case."""

    mount: str
    problems: list[str]
    users: list[User] = field(default_factory=list)
    existing: list[str] = field(default_factory=list)
    groups: dict[str, dict[str, Any] | None] = field(default_factory=dict)


def import_users(run: Invocation) -> int:
    users, problems = parse_users(files.read_text(run.args[0]))
    client = client_without_wrapping(run)
    with run.on_error("Error planning the import"):
        plan = _make_plan(client, _choose_mount(client, run.flags.get_string("mount")), users, problems)
    run.echo(_describe(plan))
    if plan.users and not run.flags.get_bool("dry-run"):
        if not run.flags.get_bool("yes"):
            if not sys.stdin.isatty():
                raise CommandError("Nothing was imported, because standard input is not a terminal: use -yes", 1)
            if not terminal.confirm("\nContinue?"):
                return 1
        with run.on_error("Error importing. To continue, run the command again"):
            added = sum(_add_user(run, client, plan, user) for user in plan.users)
        run.print_success(f"Imported users: {added}")
    return EXIT_INCOMPLETE if plan.problems else 0


def _choose_mount(client: Client, path: str) -> str:
    """Return the path of the userpass mount, preferably one that the login page offers."""
    mounts = {
        point: entry
        for point, entry in client.read_entries("sys/auth").items()
        if entry["type"] == "userpass" and path.strip("/") in ("", point[:-1])
    }
    if not mounts:
        raise CommandError(
            f"There is no userpass mount{path and ' at ' + path}. "
            "Run: caveau auth enable -listing-visibility=unauth userpass"
        )
    return max(mounts, key=lambda point: mounts[point]["config"].get("listing_visibility") == "unauth")


def _make_plan(client: Client, mount: str, users: list[User], problems: list[str]) -> _Plan:
    plan, names, emails = _Plan(mount, problems), set[str](), set[str]()
    for user in users:
        name = user.name.lower()
        if name in names:
            problems.append(f"The user {user.name}, whose name differs from another one only in letter case.")
        elif client.read(f"auth/{mount}users/{name}") or client.read(f"identity/entity/name/{name}"):
            plan.existing.append(user.name)
        else:
            groups = tuple(group for group in user.groups if _may_join(client, plan, user, group))
            if is_shared := user.email.lower() in emails:
                problems.append(f"The email address of {user.name}, which another user has.")
            plan.users.append(user._replace(groups=groups, email="" if is_shared else user.email))
            emails.update([user.email.lower()] if user.email else [])
        names.add(name)
    return plan


def _may_join(client: Client, plan: _Plan, user: User, name: str) -> bool:
    if name.lower() not in plan.groups:
        # A name may have any characters, so it is not put into a path.
        plan.groups[name.lower()] = response_data(client.write("identity/lookup/group", {"name": name})) or None
    if is_external := (plan.groups[name.lower()] or {}).get("type") == "external":
        plan.problems.append(f"The membership of {user.name} in {name}, whose members come from an auth method.")
    return not is_external


def _describe(plan: _Plan) -> str:
    def describe_user(user: User) -> str:
        password = "old password" if user.password_hash else "no password" if user.disabled else "invitation"
        details = [user.email, password, "disabled" * user.disabled, *(f"group {name}" for name in user.groups)]
        return f"{user.name}: {', '.join(filter(None, details))}"

    joined = {name.lower(): name for user in plan.users for name in user.groups}
    sections = {
        f"Users to add at auth/{plan.mount}": [describe_user(user) for user in plan.users],
        "Groups to create": [name for key, name in joined.items() if plan.groups[key] is None],
        "Existing groups, whose access the new members get": [
            f"{group['name']} (policies: {', '.join(group['policies'] or ()) or 'none'})"
            for key in joined
            if (group := plan.groups[key])
        ],
        "Users who already exist, and stay unchanged": plan.existing,
        "What cannot be imported": plan.problems,
    }
    texts = ("\n  ".join([f"{title}:", *map(printable, lines)]) for title, lines in sections.items() if lines)
    return "\n\n".join(texts) or "The file has no users."


def _add_user(run: Invocation, client: Client, plan: _Plan, user: User) -> bool:
    """Return whether the user was added. If the server rejects it, that is printed and added to the plan's problems."""
    fields = {"full_name": user.full_name, "email": user.email, "password_hash": user.password_hash}
    body: dict[str, Any] = {key: value for key, value in (fields | {"disabled": user.disabled}).items() if value}
    try:
        body |= {"name": user.name, "mount": plan.mount, "group_ids": [_group_id(client, plan, n) for n in user.groups]}
        added = response_data(client.write("identity/user", body))
    except APIError as error:
        if error.status != 400:
            raise
        plan.problems.append(f"{user.name} was not imported: {error.reason}")
        terminal.warn(printable(plan.problems[-1]))
        return False
    if added["invitation"]:
        run.echo(
            f"\nSend this link to {user.name}, who then chooses a password:\n\n    {invitation_link(run, added)}\n"
        )
    return True


def _group_id(client: Client, plan: _Plan, name: str) -> str:
    group = plan.groups[name.lower()] or response_data(client.write("identity/group", {"name": name}))
    plan.groups[name.lower()] = group
    return str(group["id"])


IMPORT = Command(
    "import",
    import_users,
    "Adds the users in Authelia's user file, with their names, email addresses, groups and passwords. The command\n"
    "shows its plan first, and never changes an existing user. A user whose password hash is neither Argon2id nor\n"
    f"bcrypt gets an invitation. The exit code is {EXIT_INCOMPLETE} if anything cannot be imported.\n\n"
    "    $ caveau user import users_database.yml",
    summary="Import users from Authelia",
    usage="[options] FILE",
    arity=ONE,
    mixes_flags=True,
    flags=(
        Flag("dry-run", "bool", "Show the plan, but change nothing."),
        Flag("mount", "string", "Mount path of the userpass auth method. Needed only if there are several."),
        Flag("yes", "bool", "Do not prompt before importing."),
    ),
)
