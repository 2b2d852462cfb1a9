"""``token``: create, look up, renew and revoke tokens."""

from __future__ import annotations

from typing import Any

from ...common import durations
from ..command import Arity, Command, Group
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http.client import response_data
from ..invocation import Invocation

ACCESSOR = Flag("accessor", "bool", "Treat the argument as a token accessor instead of a token.")


def create(run: Invocation) -> int:
    """Run ``token create``: create a token with the settings from the flags, through a token role if ``-role`` is set,
    and print it.
    """
    flags = run.flags
    body: dict[str, Any] = {
        "id": flags.get_string("id"),
        "policies": flags.get_strings("policy"),
        "meta": flags.get_pairs("metadata"),
        "ttl": durations.format_go(flags.get_int("ttl")),
        "explicit_max_ttl": durations.format_go(flags.get_int("explicit-max-ttl")),
        "period": durations.format_go(flags.get_int("period")),
        "no_parent": flags.get_bool("orphan"),
        "no_default_policy": flags.get_bool("no-default-policy"),
        "display_name": flags.get_string("display-name"),
        "num_uses": flags.get_int("use-limit"),
        "renewable": flags.get_bool("renewable") and flags.get_string("type") != "batch",
        "type": flags.get_string("type"),
        "entity_alias": flags.get_string("entity-alias"),
    }
    for optional in ("id", "policies", "meta", "no_parent", "no_default_policy"):
        if not body[optional]:
            del body[optional]
    role = flags.get_string("role")
    with run.on_error("Error creating token"):
        secret = run.echoing_client.write(f"auth/token/create/{role}" if role else "auth/token/create", body, "POST")
    return run.print_secret(secret or {}, flags.get_string("field"))


def lookup(run: Invocation) -> int:
    """Run ``token lookup``: print the details of the token or accessor in the argument, or else of the caller's
    token.
    """
    accessor = run.flags.get_bool("accessor")
    if accessor and not run.args:
        raise CommandError("Not enough arguments with -accessor (expected 1, got 0)", 1)
    with run.on_error("Error looking up token"):
        secret: Secret | None
        if accessor:
            secret = run.echoing_client.write("auth/token/lookup-accessor", {"accessor": run.args[0].strip()}, "POST")
        elif run.args:
            secret = run.echoing_client.write("auth/token/lookup", {"token": run.args[0].strip()}, "POST")
        else:
            secret = run.echoing_client.request_secret("GET", "auth/token/lookup-self")
    return run.print_secret(secret or {}, run.flags.get_string("field"))


def renew(run: Invocation) -> int:
    """Run ``token renew``: renew the token or accessor in the argument, or else the caller's token. With
    ``-fail-if-not-fulfilled``, fail if less than ``-increment`` was granted.
    """
    increment = durations.to_seconds(run.flags.get_int("increment"))
    accessor = run.flags.get_bool("accessor")
    if accessor and not run.args:
        raise CommandError("Not enough arguments with -accessor (expected 1, got 0)", 1)
    body: dict[str, Any] = {"increment": increment}
    with run.on_error("Error renewing token"):
        if accessor:
            body = {"accessor": run.args[0].strip()} | body
            secret = run.echoing_client.write("auth/token/renew-accessor", body, "POST")
        elif run.args:
            secret = run.echoing_client.write("auth/token/renew", body | {"token": run.args[0].strip()})
        else:
            secret = run.echoing_client.write("auth/token/renew-self", body)
        if run.flags.get_bool("fail-if-not-fulfilled"):
            response_data(secret)  # raises if the response is wrapped, because the granted TTL is then unknown
            _check_fulfilled(secret or {}, increment)
    return run.print_secret(secret or {})


def _check_fulfilled(renewed: Secret, increment: int) -> None:
    """Raise CommandError if the renewal granted less than ``increment`` seconds."""
    granted = (renewed.get("auth") or {}).get("lease_duration") or 0
    if granted < increment:
        requested_text, granted_text = durations.format_compact(increment), durations.format_compact(granted)
        raise CommandError(f"The token was renewed, but only for {granted_text} instead of {requested_text}", 1)


def revoke(run: Invocation) -> int:
    """Run ``token revoke``: revoke a token and its children, by value, by accessor or with ``-self``. ``-mode=orphan``
    keeps the children, and ``-mode=path`` revokes all leases under a prefix.
    """
    mode, revoke_self, accessor = (
        run.flags.get_string("mode"),
        run.flags.get_bool("self"),
        run.flags.get_bool("accessor"),
    )
    _check_revoke(run, mode, revoke_self, accessor)
    token = run.args[0].strip() if run.args else ""
    with run.on_error("Error revoking token"):
        if revoke_self:
            run.client.write("auth/token/revoke-self")
        elif accessor:
            run.client.write("auth/token/revoke-accessor", {"accessor": token}, "POST")
        elif mode == "orphan":
            run.client.write("auth/token/revoke-orphan", {"token": token})
        elif mode == "path":
            run.client.write(f"sys/leases/revoke-prefix/{token}")
        else:
            run.client.write("auth/token/revoke", {"token": token})
    return run.echo("Success! Revoked token (if it existed)")


def _check_revoke(run: Invocation, mode: str, revoke_self: bool, accessor: bool) -> None:
    """Raise CommandError if the arguments and flags of ``token revoke`` are invalid or conflict."""
    count = len(run.args)
    problem = ""
    if not revoke_self and count == 0:
        problem = "Not enough arguments (expected 1 or -self, got 0)"
    elif not revoke_self and count > 1:
        problem = f"Too many arguments (expected 1 or -self, got {count})"
    elif revoke_self and count:
        problem = f"Too many arguments with -self (expected 0, got {count})"
    elif revoke_self and accessor:
        problem = "Cannot use -self with -accessor!"
    elif revoke_self and mode:
        problem = "Cannot use -self with -mode!"
    elif accessor and mode in ("orphan", "path"):
        problem = f"Cannot use -accessor with -mode={mode}!"
    elif mode not in ("", "orphan", "path"):
        problem = f"Invalid mode: {mode}"
    if problem:
        raise CommandError(problem, 1)


def capabilities(run: Invocation) -> int:
    """Print the capabilities on a path of the current token, or of the given token or accessor."""
    path, accessor = run.args[-1].strip(), run.flags.get_bool("accessor")
    if accessor and len(run.args) != 2:
        raise CommandError("Not enough arguments with -accessor (expected 2, got 1)", 1)
    with run.on_error("Error listing capabilities"):
        if accessor:
            body = {"path": path, "accessor": run.args[0].strip()}
            secret = run.client.write("sys/capabilities-accessor", body, "POST")
        elif len(run.args) == 2:
            secret = run.client.write("sys/capabilities", {"path": path, "token": run.args[0].strip()}, "POST")
        else:
            body = {"path": path, "token": run.client.settings.token}
            secret = run.client.write("sys/capabilities-self", body, "POST")
        data = response_data(secret) or secret or {}
    granted = sorted(data.get("capabilities") or data.get(path) or [])
    return run.echo(", ".join(granted)) if run.is_table else run.print_data(granted)


TOKEN = Group(
    "token",
    'Manages tokens. To log in, use "caveau login".',
    (
        Command(
            "capabilities",
            capabilities,
            "Shows the capabilities of the current token, or of TOKEN, at a path.\n\n"
            "    $ caveau token capabilities secret/data/db",
            summary="Show a token's capabilities at a path",
            usage="[options] [TOKEN | ACCESSOR] PATH",
            arity=Arity(1, 2),
            flags=(ACCESSOR,),
            formats=True,
        ),
        Command(
            "create",
            create,
            "Creates a child token of the current token. Without -policy, the new token inherits the "
            "policies of the\n"
            "current token.\n\n"
            "    $ caveau token create -policy=app -ttl=1h",
            summary="Create a token",
            formats=True,
            field=True,
            flags=(
                Flag(
                    "display-name",
                    "string",
                    "Display name of the new token, which appears in logs. Do not use a sensitive value.",
                ),
                Flag(
                    "entity-alias",
                    "string",
                    "Entity alias to associate with the new token. Requires -role with a token role that "
                    "allows the alias.",
                ),
                Flag("explicit-max-ttl", "duration", "Maximum lifetime of the new token, including renewals."),
                Flag(
                    "id",
                    "string",
                    "Value of the new token. The default is a random value. Requires the sudo capability.",
                ),
                Flag(
                    "metadata",
                    "key=value",
                    "Metadata that appears in the audit log when the token is used; may be repeated.",
                ),
                Flag("no-default-policy", "bool", "Do not attach the default policy."),
                Flag(
                    "orphan",
                    "bool",
                    "Create an orphan token, which is not revoked when the current token is revoked. "
                    "Requires a root token or the sudo capability.",
                ),
                Flag(
                    "period",
                    "duration",
                    "Create a periodic token. Each renewal resets the token's TTL to this duration. A "
                    "periodic token has no maximum TTL. Requires the sudo capability.",
                ),
                Flag("policy", "strings", "Policy to attach to the new token. May be repeated."),
                Flag("renewable", "bool", "Whether the token can be renewed. The default is true.", default=True),
                Flag("role", "string", "Token role to use. The role's settings can override other flags."),
                Flag("ttl", "duration", 'Initial TTL of the token, such as "30s" or "5m".'),
                Flag("type", "string", 'Token type: "service" or "batch". The default is service.', default="service"),
                Flag("use-limit", "int", "Number of times the token can be used. The default is no limit."),
            ),
        ),
        Command(
            "lookup",
            lookup,
            "Shows the policies and lifetime of the current token, or of TOKEN.\n\n    $ caveau token lookup",
            summary="Show a token",
            usage="[options] [TOKEN | ACCESSOR]",
            arity=Arity(0, 1),
            flags=(ACCESSOR,),
            formats=True,
            field=True,
        ),
        Command(
            "renew",
            renew,
            "Renews the current token, or TOKEN.\n\n    $ caveau token renew -increment=1h",
            summary="Renew a token",
            usage="[options] [TOKEN]",
            arity=Arity(0, 1, "1"),
            formats=True,
            flags=(
                ACCESSOR,
                Flag(
                    "fail-if-not-fulfilled",
                    "bool",
                    "Exit with code 1 if the server grants a shorter TTL than -increment.",
                ),
                Flag(
                    "increment",
                    "duration",
                    "Requested TTL, measured from now. The server may grant a shorter TTL.",
                    aliases=("i",),
                ),
            ),
        ),
        Command(
            "revoke",
            revoke,
            "Revokes a token and its child tokens.\n\n    $ caveau token revoke -self",
            summary="Revoke a token",
            usage="[options] [TOKEN | ACCESSOR]",
            arity=None,
            flags=(
                ACCESSOR,
                Flag(
                    "mode",
                    "string",
                    'Revocation mode. "orphan" revokes the token but keeps its child tokens. "path" '
                    "revokes all tokens that were created at the given auth path.",
                ),
                Flag("self", "bool", "Revoke the current token."),
            ),
        ),
    ),
)
