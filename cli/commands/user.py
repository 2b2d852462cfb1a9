"""``user``: adds, invites and offboards users, and manages passwords and sessions."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

from ...common.text import printable
from .. import mfa_prompt, terminal
from ..command import ONE, Arity, Command, Group, Lazy
from ..errors import CommandError
from ..flags import Flag
from ..http.client import ClientError
from ..identity_names import Kind, lookup_id
from ..identity_output import (
    EXIT_INCOMPLETE,
    INVITATION_PAGE,
    client_without_wrapping,
    extract_data,
    invitation_link,
    is_local,
    print_removal,
)
from ..invocation import Invocation


def add(run: Invocation) -> int:
    """Create a userpass user with an entity, and print the invitation link if there is one."""
    name = run.args[0]
    body = _login_fields(run) | {"name": name, "policies": run.flags.get_strings("policy")}
    profile = {"full_name": run.flags.get_string("full-name"), "email": run.flags.get_string("email")}
    body |= {key: value for key, value in profile.items() if value}
    with run.on_error(f"Error adding {name}"):
        body["group_ids"] = [_lookup_id(run, "group", group) for group in run.flags.get_strings("group")]
        user = extract_data(run, run.echoing_client.write("identity/user", body))
    return run.print_once(lambda: _print_user_result(run, user, f"Added {name}."))


def reset_password(run: Invocation) -> int:
    """Reset a user's password, and print the result with the number of sessions that were revoked."""
    body, passkeys = _login_fields(run), _visible_passkeys(run) if sys.stdin.isatty() else []
    if mfa_prompt.offer_passkey_removal(run, passkeys):
        body["remove_passkeys"] = True
    user = _call_entity_action(run, "reset-password", body, "resetting the password of")
    if "existing_passkeys" in user and not passkeys:
        mfa_prompt.print_passkeys(user["existing_passkeys"])
    return run.print_once(
        lambda: _print_user_result(run, user, f"Reset the password. Revoked sessions: {user['revoked_sessions']}")
    )


def accept(run: Invocation) -> int:
    """Accept an invitation link: prompt for a new password, set it, and print the login command."""
    link = sys.stdin.readline().strip() if run.args[0] == "-" else run.args[0]
    token, _, namespace = link.rpartition(INVITATION_PAGE)[2].partition("/")
    client = client_without_wrapping(run).with_settings(
        token="", namespace=unquote(namespace) or run.client.settings.namespace
    )
    with run.on_error("Error accepting the invitation"):
        account = extract_data(run, client.write("identity/invitation/lookup", {"token": token}))
        name = account["username"] + (f" in the namespace {account['namespace']}" if account["namespace"] else "")
        body = {"token": token, "password": _read_new_password(run, f"New password for {name}")}
        client.write("identity/invitation/accept", body)
    options = f"-namespace={account['namespace']} " if account["namespace"] else ""
    if account["mount"] != "userpass/":
        options += f"-path={account['mount']} "
    return run.print_success(
        f"Set the password of {name}. Log in with:\n\n"
        f"    caveau login -method=userpass {options}username={account['username']}"
    )


def change_password(run: Invocation) -> int:
    """Change the caller's own userpass password, after prompting for the current and the new one."""
    with run.on_error("Error changing your password"):
        login_path = extract_data(run, client_without_wrapping(run).read("auth/token/lookup-self", preflight=True))[
            "path"
        ]
        mount, separator, username = login_path.rpartition("/login/")
        if not separator:
            raise CommandError("This token was not issued by a userpass login.", 1)
        if not run.flags.get_bool("keep-sessions") and _has_passkeys(run):
            terminal.warn(
                "This removes your passkeys, because anyone who knew your password could have added one. If you have "
                "2FA, they remain only as a second factor. Afterwards, add your own again in the web UI."
            )
        body = {
            "password": read_password(run, "Current password"),
            "new_password": _read_new_password(run, "New password"),
            "keep_sessions": run.flags.get_bool("keep-sessions"),
        }
        run.print_warnings(run.client.write(f"{mount}/users/{username}/change-password", body))
    return run.print_success(
        "Changed your password"
        + ("." if body["keep_sessions"] else f", and revoked your other sessions from {mount}/.")
    )


def sessions(run: Invocation) -> int:
    """List the sessions of the named user, or of the caller."""
    with run.on_error("Error listing sessions"):
        data = extract_data(run, run.echoing_client.read(_sessions_path(run)))
    active_sessions = data["sessions"]
    if not run.is_table:
        return run.print_data(active_sessions)
    if webhooks := data.get("webhooks"):
        terminal.warn(f"Webhooks, which continue without a session: {', '.join(webhooks)}")
    if not active_sessions:
        return run.echo("No sessions")
    rows = [
        (
            session["accessor"],
            ", ".join(filter(None, (session["browser"] or session["display_name"], session.get("application")))),
            session["issue_time"],
            session["expire_time"] or "never",
            "yes" if session["current"] else "no",
        )
        for session in active_sessions
    ]
    return run.print_table(rows, ("Accessor", "Client", "Issued", "Expires", "Current"))


def revoke_sessions(run: Invocation) -> int:
    """Revoke the session that ``-accessor`` identifies, or all of a user's sessions with ``-all``, and print how many
    were revoked.
    """
    body = {"accessor": run.flags.get_string("accessor"), "all": run.flags.get_bool("all")}
    if bool(body["accessor"]) == body["all"]:
        raise CommandError("Provide either -accessor or -all.", 1)
    with run.on_error("Error revoking sessions"):
        result = extract_data(run, run.echoing_client.write(f"{_sessions_path(run)}/revoke", body))
    if result.get("batch_tokens_kept"):
        if not run.is_table:
            run.print_data(result)
        raise CommandError(f"The user may still be logged in. Revoked sessions: {result['revoked_sessions']}")
    return (
        run.print_success(f"Revoked sessions: {result['revoked_sessions']}") if run.is_table else run.print_data(result)
    )


def lost_phone(run: Invocation) -> int:
    """Remove a user's authenticator and revoke their sessions. Print new keys if their logins require MFA."""
    result = _call_entity_action(run, "lost-phone", {}, "removing the authenticator of")

    def show() -> int:
        if not run.is_table:
            return run.print_data(result)
        run.print_success(f"Removed the authenticator of {run.args[0]}. Revoked sessions: {result['revoked_sessions']}")
        for key in result["new_keys"]:
            run.echo(f"\nTheir logins require a code. Give them this key for a new authenticator:\n\n    {key['url']}")
        if result.get("passkey_only"):
            run.echo("\nThey have no password. To create their new invitation, run: caveau user reset-password NAME")
        elif logins := [printable(name) or "(hidden)" for name in result.get("remaining_logins", ())]:
            run.echo("\n  ".join(["\nThese logins stay valid. Replace any password that was on the phone:", *logins]))
        return 0

    return run.print_once(show)


def offboard(run: Invocation) -> int:
    """Delete a user, revoke their access, and print a report. Returns 3 if something could not be revoked."""
    report = _call_entity_action(run, "offboard", {}, "offboarding")
    return print_removal(run, report, "Offboarded", "they")


def _lookup_id(run: Invocation, kind: Kind, name: str) -> str:
    return lookup_id(client_without_wrapping(run), kind, name)


def _call_entity_action(run: Invocation, action: str, body: dict[str, Any], description: str) -> dict[str, Any]:
    """Write ``body`` to the endpoint ``action`` of the entity named by the first argument, and return the data.

    ``description`` names the action in error messages.
    """
    name = run.args[0]
    with run.on_error(f"Error {description} {name}"):
        path = f"identity/entity/id/{_lookup_id(run, 'entity', name)}/{action}"
        return extract_data(run, run.echoing_client.write(path, body))


def _has_passkeys(run: Invocation) -> bool:
    with suppress(ClientError):
        return bool(extract_data(run, client_without_wrapping(run).read("identity/mfa/self/passkeys"))["passkeys"])
    return False


def _visible_passkeys(run: Invocation) -> list[dict[str, Any]]:
    """Return the passkeys that a reset would keep, or none if the caller may not read the user's 2FA status."""
    with suppress(ClientError):
        path = f"identity/mfa/status/{_lookup_id(run, 'entity', run.args[0])}"
        status = extract_data(run, client_without_wrapping(run).read(path))
        return list(status.get("existing_passkeys", ())) if status["enabled"] else []
    return []


def _sessions_path(run: Invocation) -> str:
    """Return the API path of the named user's sessions, or of the caller's if no user was specified."""
    return (
        f"identity/entity/id/{_lookup_id(run, 'entity', run.args[0])}/sessions"
        if run.args
        else "identity/self/sessions"
    )


def _login_fields(run: Invocation) -> dict[str, Any]:
    """Return the ``mount`` and ``password`` request fields, prompting for the password if ``-ask-password`` is set."""
    password = _read_new_password(run, "Temporary password") if run.flags.get_bool("ask-password") else ""
    return {"mount": run.flags.get_string("mount"), "password": password}


def read_password(run: Invocation, label: str) -> str:
    """Prompt for a password, or read a line if standard input is not a terminal."""
    if sys.stdin.isatty():
        password = run.prompt(f"{label} (will be hidden): ", lambda reason: f"Cannot prompt for the password: {reason}")
    else:
        password = sys.stdin.readline().removesuffix("\n").removesuffix("\r")
    if not password:
        raise CommandError(f"{label} must not be empty.", 1)
    return password


def _read_new_password(run: Invocation, label: str) -> str:
    """Read a new password. On a terminal, it must be entered twice."""
    password = read_password(run, label)
    if sys.stdin.isatty() and read_password(run, "Confirm password") != password:
        raise CommandError("The passwords do not match.", 1)
    return password


def _print_user_result(run: Invocation, user: dict[str, Any], success_message: str) -> int:
    """Print the result of adding a user or resetting a password, with the link to the invitation if there is one."""
    if invitation := user["invitation"]:
        invitation["link"] = invitation_link(run, user)
        if run.is_table and is_local(invitation["link"]):
            terminal.warn("The link works only on this machine. For other devices, set sys/config/address.")
    if not run.is_table:
        return run.print_data(user)
    run.print_success(success_message)
    if invitation:
        run.echo(
            terminal.wrap(
                f"\nSend this link to {user['username']}. It works once, until {invitation['expire_time']}, "
                'in a browser or with "caveau user accept":'
            )
            + f"\n\n    {invitation['link']}"
        )
    return 0


_LOGIN_FLAGS = (
    Flag("ask-password", "bool", "Prompt for a temporary password instead of creating an invitation.", sensitive=True),
    Flag(
        "mount", "string", "Mount path of the userpass auth method. Needed only if there are several userpass mounts."
    ),
)

USER = Group(
    "user",
    "Manages users, their passwords and their sessions. NAME is the name of an identity entity.\n"
    "A session is a service token that belongs to the entity, together with its child tokens and "
    "leases.\nIf standard input is not a terminal, passwords are read from standard input, one per line.",
    (
        Command(
            "accept",
            accept,
            'Accepts an invitation, and prompts you to choose a new password. Use "-" as the argument to '
            "read the\n"
            "invitation link from standard input.\n\n"
            "    $ caveau user accept https://vault.example.com:8200/ui/#/invitation/...",
            summary="Accept an invitation",
            usage="[options] LINK",
            arity=ONE,
        ),
        Command(
            "add",
            add,
            "Creates a userpass user and an identity entity. The command prints an invitation link, "
            "which the user opens\n"
            "to choose a password.\n\n"
            "    $ caveau user add -email=mia@example.com -group=family mia",
            summary="Add a user",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
            flags=(
                *_LOGIN_FLAGS,
                Flag("email", "string", "Email address of the user, which many OIDC applications require."),
                Flag("full-name", "string", "Full name of the user, for OIDC applications."),
                Flag("group", "strings", "Name of an identity group to add the user to. May be repeated."),
                Flag("policy", "strings", "Name of a policy for the user. May be repeated."),
            ),
        ),
        Command(
            "change-password",
            change_password,
            "Changes your own userpass password, revokes your other sessions and removes your passkeys.\n"
            "If you have 2FA, the passkeys remain only as a second factor.\n\n    $ caveau user change-password",
            summary="Change your password",
            flags=(Flag("keep-sessions", "bool", "Keep your other sessions and your passkeys."),),
        ),
        Lazy("disable", "Block a user's logins and tokens", ".commands.user_accounts:DISABLE"),
        Lazy("enable", "Let a disabled user log in again", ".commands.user_accounts:ENABLE"),
        Lazy("import", "Import users from Authelia", ".commands.user_import:IMPORT", in_client_file=False),
        Lazy("list", "List users", ".commands.user_accounts:LIST"),
        Command(
            "lost-phone",
            lost_phone,
            "Removes a user's MFA enrollment (TOTP key), and revokes the user's sessions (login "
            "tokens).\n\n    $ caveau user lost-phone mia",
            summary="Remove a user's MFA enrollment",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
        ),
        Command(
            "offboard",
            offboard,
            "Deletes a user. The command revokes the user's tokens, leases and invitation, and disables "
            "the user's webhooks.\n"
            "It then lists the secrets that the user had permission to read, so that you can rotate "
            "those secrets.\n"
            f"The exit code is {EXIT_INCOMPLETE} if any revocation failed.\n\n"
            "    $ caveau user offboard tom",
            summary="Delete a user and revoke their access",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
        ),
        Command(
            "reset-password",
            reset_password,
            "Resets a user's password, and prints a new invitation link. The command also clears any "
            "login lockout and\n"
            "revokes the user's sessions. It removes the user's passkeys, unless they are a second factor.\n\n"
            "    $ caveau user reset-password mia",
            summary="Reset a user's password",
            usage="[options] NAME",
            arity=ONE,
            formats=True,
            flags=(
                *_LOGIN_FLAGS,
                Flag("remove-passkeys", "bool", "Remove the user's passkeys even if they are a second factor."),
            ),
        ),
        Command(
            "revoke-sessions",
            revoke_sessions,
            "Revokes a user's sessions (login tokens), including their child tokens and leases. If NAME "
            "is omitted, the\n"
            "command revokes your own sessions.\n\n"
            "    $ caveau user revoke-sessions -all",
            summary="Revoke sessions",
            usage="[options] [NAME]",
            arity=Arity(0, 1),
            formats=True,
            flags=(
                Flag("accessor", "string", "Token accessor of the session to revoke."),
                Flag("all", "bool", "Revoke all sessions except the session of the current token."),
            ),
        ),
        Command(
            "sessions",
            sessions,
            "Lists a user's sessions (login tokens). If NAME is omitted, the command lists your own "
            "sessions.\n\n    $ caveau user sessions mia",
            summary="List sessions",
            usage="[options] [NAME]",
            arity=Arity(0, 1),
            formats=True,
        ),
        Lazy("show", "Show a user", ".commands.user_accounts:SHOW"),
    ),
)
