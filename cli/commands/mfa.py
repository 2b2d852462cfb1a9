"""``mfa``: manage two-factor authentication (2FA) with an authenticator app."""

from __future__ import annotations

import sys
from typing import Any

from .. import second_factor
from ..command import ONE, Command, Group
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation

_SELF = "identity/mfa/self"
_CURRENT_CODE = "Code from your current authenticator, or a recovery code: "


def status(run: Invocation) -> int:
    with run.failing("Error reading the 2FA status"):
        data = run.client.answer("GET", f"{_SELF}/status")
    if not run.table:
        return run.data(data)
    if not data["enabled"]:
        advice = "Turn it on with: caveau mfa enable" if data["available"] else f"Note: {data['unavailable_reason']}."
        return run.say(f"Two-factor authentication is off. {advice}")
    return run.say(f"Two-factor authentication is on. Unused recovery codes: {data['recovery_codes_remaining']}")


def list_users(run: Invocation) -> int:
    with run.failing("Error listing the 2FA status"):
        users = (run.client.list("identity/mfa/status") or {}).get("data", {}).get("key_info", {})
    if not run.table:
        return run.data(users)
    rows = [
        (user["name"], "on" if user["enabled"] else "off", "yes" if user["required"] else "no",
         str(user["recovery_codes_remaining"]), entity_id)
        for entity_id, user in users.items()
    ]  # fmt: skip
    return run.rows(sorted(rows), ("Name", "2FA", "Required", "Recovery codes", "Entity ID"))


def enable(run: Invocation) -> int:
    """Enroll an authenticator app for the caller, and print the recovery codes. Replacing one needs a current code."""
    with run.failing("Error turning on 2FA"):
        replaces = run.client.answer("GET", f"{_SELF}/status")["enabled"]
        key = run.client.answer("POST", f"{_SELF}/generate", body={})
        second_factor.show_key(key)
        body = {"key": key["key"], "code": _read_code(run, "Code from the new authenticator: ")}
        if replaces:
            body["current_code"] = _read_code(run, _CURRENT_CODE)
        data = run.client.answer("POST", f"{_SELF}/enable", body=body)
    run.success("Two-factor authentication is on.")
    return _show_recovery_codes(run, data)


def disable(run: Invocation) -> int:
    with run.failing("Error turning off 2FA"):
        run.client.write(f"{_SELF}/disable", {"current_code": _read_code(run, _CURRENT_CODE)})
    return run.success("Two-factor authentication is off.")


def recovery_codes(run: Invocation) -> int:
    """Replace the caller's recovery codes, after prompting for a current code, and print the new ones."""
    body = {"current_code": _read_code(run, _CURRENT_CODE)}
    with run.failing("Error generating recovery codes"):
        data = run.client.answer("POST", f"{_SELF}/recovery-codes", body=body)
    return _show_recovery_codes(run, data)


def require(run: Invocation) -> int:
    """Require MFA for logins through an auth method, or stop requiring it with ``-off``."""
    path, required = run.args[0].strip("/").removeprefix("auth/"), not run.flags.on("off")
    with run.failing(f"Error changing the 2FA requirement of {path}/"):
        accessor = run.client.answer("GET", f"sys/auth/{path}")["accessor"]
        run.client.write("identity/mfa/require", {"mount_accessor": accessor, "required": required})
    return run.success(f"Two-factor authentication is {'now' if required else 'no longer'} required for: {path}/")


def _read_code(run: Invocation, question: str) -> str:
    """Prompt for a code, or read a line from a pipe. Codes are never arguments, which other users could see."""
    if sys.stdin.isatty():
        return run.prompt(question, lambda reason: f"Cannot prompt for a code: {reason}").strip()
    if not (code := sys.stdin.readline().strip()):
        raise CommandError(f"Standard input has no line for: {question.rstrip(': ')}", 1)
    return code


def _show_recovery_codes(run: Invocation, data: dict[str, Any]) -> int:
    text = second_factor.recovery_codes_text(data["recovery_codes"])
    return run.once(lambda: run.say(text) if run.table else run.data(data))


MFA = Group(
    "mfa",
    "Manages two-factor authentication (2FA) with an authenticator app. The commands prompt for codes, or read\n"
    "them from standard input, one per line.",
    (
        Command(
            "disable", disable, "Turns off 2FA for your logins. This needs a current code or a recovery code.",
            summary="Turn off 2FA for your logins",
        ),
        Command(
            "enable", enable,
            "Shows a key for your authenticator app, and turns on 2FA once you have entered a code from it. Prints\n"
            "your recovery codes. If 2FA is already on, this replaces the authenticator, and also needs a code from\n"
            "the current one or a recovery code.",
            summary="Turn on 2FA, or replace your authenticator", formats=True,
        ),
        Command(
            "list", list_users, "Lists all entities, and whether 2FA is on for them.",
            summary="Show who has 2FA", formats=True,
        ),
        Command(
            "recovery-codes", recovery_codes,
            "Replaces your recovery codes with new ones. This needs a current code or a recovery code.",
            summary="Generate new recovery codes", formats=True,
        ),
        Command(
            "require", require,
            "Requires 2FA for all logins through an auth method. Users without an authenticator set one up during\n"
            "their next login.\n\n"
            "    $ caveau mfa require oidc",
            summary="Require 2FA for an auth method", usage="[options] PATH", arity=ONE,
            flags=(Flag("off", "bool", "Stop requiring it."),),
        ),
        Command(
            "status", status, "Shows whether 2FA is on for your logins.", summary="Show whether your 2FA is on",
            formats=True,
        ),
    ),
)  # fmt: skip
