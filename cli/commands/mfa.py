"""``mfa``: manage two-factor authentication (2FA) with an authenticator app."""

from __future__ import annotations

import sys
from typing import Any

from .. import mfa_prompt
from ..command import ONE, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from .user import read_password

_SELF_PATH = "identity/mfa/self"
_CURRENT_CODE_PROMPT = "Code from your current authenticator, or a recovery code: "


def status(run: Invocation) -> int:
    """Print whether the caller has 2FA enabled and, if so, how many recovery codes remain."""
    with run.on_error("Error reading the 2FA status"):
        data = run.client.request_data("GET", f"{_SELF_PATH}/status")
    if not run.is_table:
        return run.print_data(data)
    if not data["enabled"]:
        advice = "Enable it with: caveau mfa enable" if data["available"] else f"Note: {data['unavailable_reason']}."
        return run.echo(f"Two-factor authentication is off. {advice}")
    return run.echo(f"Two-factor authentication is on. Unused recovery codes: {data['recovery_codes_remaining']}")


def list_users(run: Invocation) -> int:
    """Print each user's 2FA status: whether it is enabled and required, and how many recovery codes remain."""
    with run.on_error("Error listing the 2FA status"):
        users = (run.client.list("identity/mfa/status") or {}).get("data", {}).get("key_info", {})
    if not run.is_table:
        return run.print_data(users)
    rows = [
        (user["name"], "on" if user["enabled"] else "off", "yes" if user["required"] else "no",
         str(user["recovery_codes_remaining"]), entity_id)
        for entity_id, user in users.items()
    ]  # fmt: skip
    return run.print_table(sorted(rows), ("Name", "2FA", "Required", "Recovery codes", "Entity ID"))


def enable(run: Invocation) -> int:
    """Enroll an authenticator app for the caller, and print the recovery codes. Replacing one needs a current code."""
    with run.on_error("Error enabling 2FA"):
        replaces = run.client.request_data("GET", f"{_SELF_PATH}/status")["enabled"]
        key = run.client.request_data("POST", f"{_SELF_PATH}/generate", body={})
        mfa_prompt.print_totp_key(key)
        body: dict[str, Any] = {"key": key["key"], "code": _read_code(run, "Code from the new authenticator: ")}
        if replaces:
            body["current_code"] = _read_code(run, _CURRENT_CODE_PROMPT)
        passkeys = key.get("existing_passkeys", [])
        if passkeys and mfa_prompt.offer_passkey_removal(run, passkeys):
            body["remove_passkeys"] = True
            if run.client.request_data("GET", f"{_SELF_PATH}/passkeys")["password_required"]:
                body["password"] = read_password(run, "Your password")
        data = run.client.request_data("POST", f"{_SELF_PATH}/enable", body=body)
    if "existing_passkeys" in data and not sys.stdin.isatty():
        mfa_prompt.print_passkeys(data["existing_passkeys"])
    run.print_success("Two-factor authentication is on.")
    return _show_recovery_codes(run, data)


def disable(run: Invocation) -> int:
    """Turn off 2FA for the caller, who must confirm it with a current code."""
    with run.on_error("Error disabling 2FA"):
        run.client.write(f"{_SELF_PATH}/disable", {"current_code": _read_code(run, _CURRENT_CODE_PROMPT)})
    return run.print_success("Two-factor authentication is off.")


def recovery_codes(run: Invocation) -> int:
    """Replace the caller's recovery codes, after prompting for a current code, and print the new ones."""
    body = {"current_code": _read_code(run, _CURRENT_CODE_PROMPT)}
    with run.on_error("Error generating recovery codes"):
        data = run.client.request_data("POST", f"{_SELF_PATH}/recovery-codes", body=body)
    return _show_recovery_codes(run, data)


def require(run: Invocation) -> int:
    """Require MFA for logins through an auth method, or stop requiring it with ``-off``."""
    path, required = run.args[0].strip("/").removeprefix("auth/"), not run.flags.get_bool("off")
    with run.on_error(f"Error changing the 2FA requirement of {path}/"):
        accessor = run.client.request_data("GET", f"sys/auth/{path}")["accessor"]
        run.print_warnings(run.client.write("identity/mfa/require", {"mount_accessor": accessor, "required": required}))
    return run.print_success(f"Two-factor authentication is {'now' if required else 'no longer'} required for: {path}/")


def _read_code(run: Invocation, question: str) -> str:
    """Prompt for a code, or read a line from a pipe. Codes are never arguments, which other users could see."""
    if sys.stdin.isatty():
        return run.prompt(question, lambda reason: f"Cannot prompt for a code: {reason}").strip()
    if not (code := sys.stdin.readline().strip()):
        raise CommandError(f"No input on standard input for: {question.rstrip(': ')}", 1)
    return code


def _show_recovery_codes(run: Invocation, data: dict[str, Any]) -> int:
    """Print the recovery codes in the response ``data``, which the server returns only once, and return the exit
    code.
    """
    text = mfa_prompt.recovery_codes_text(data["recovery_codes"])
    return run.print_once(lambda: run.echo(text) if run.is_table else run.print_data(data))


MFA = Group(
    "mfa",
    "Manages two-factor authentication (2FA) with a TOTP authenticator app. The subcommands prompt for "
    "codes. If\n"
    "standard input is not a terminal, codes are read from standard input, one per line.",
    (
        Command(
            "disable",
            disable,
            "Disables 2FA for your logins. Requires a code from your authenticator app, or a recovery code.",
            summary="Disable 2FA for your logins",
        ),
        Command(
            "enable",
            enable,
            "Enables 2FA for your logins. The command prints a TOTP key for your authenticator app, and "
            "prompts for a code\n"
            "from the app. It then prints your recovery codes.\n\n"
            "If 2FA is already enabled, the new TOTP key replaces the current key. In that case, you "
            "must also enter a code\n"
            "generated with the current key, or a recovery code.",
            summary="Enable 2FA, or replace your TOTP key",
            formats=True,
            flags=(
                Flag("remove-passkeys", "bool", "Also remove your passkeys. The command prompts for your password."),
            ),
        ),
        Command(
            "list",
            list_users,
            "Lists all identity entities with their 2FA status.",
            summary="List the 2FA status of all entities",
            formats=True,
        ),
        Command(
            "recovery-codes",
            recovery_codes,
            "Replaces your 2FA recovery codes. Requires a code from your authenticator app, or an unused "
            "recovery code.",
            summary="Generate new recovery codes",
            formats=True,
        ),
        Command(
            "require",
            require,
            "Requires 2FA for all logins through an auth method. Users who have not set up an "
            "authenticator app must do so\n"
            "during their next login.\n\n"
            "    $ caveau mfa require oidc",
            summary="Require 2FA for an auth method",
            usage="[options] PATH",
            arity=ONE,
            flags=(Flag("off", "bool", "Stop requiring 2FA for the auth method."),),
        ),
        Command(
            "status",
            status,
            "Shows whether 2FA is enabled for your logins.",
            summary="Show your 2FA status",
            formats=True,
        ),
    ),
)
