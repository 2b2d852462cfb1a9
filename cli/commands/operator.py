"""``operator``: commands for administering a server."""

from __future__ import annotations

import re
from typing import Any

from .. import values
from ..command import Command, Group, Lazy
from ..invocation import Invocation

_MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]


def seal(run: Invocation) -> int:
    """Run ``operator seal``: seal the server."""
    with run.on_error("Error sealing"):
        run.client.write("sys/seal")
    return run.echo("Success! Vault is sealed.")


def step_down(run: Invocation) -> int:
    """Run ``operator step-down``: make the active node give up leadership."""
    with run.on_error("Error stepping down"):
        run.client.write("sys/step-down")
    return run.echo(f"Success! Stepped down: {run.client.settings.address.text}")


def key_status(run: Invocation) -> int:
    return _print_key_status(run, _read_key_status(run))


def rotate(run: Invocation) -> int:
    """Rotate the barrier encryption key, and print the status of the new key."""
    with run.on_error("Error rotating key"):
        run.client.write("sys/rotate")
    key = _read_key_status(run)
    if run.is_table:
        print("Success! Rotated key\n")
    return _print_key_status(run, key)


def _read_key_status(run: Invocation) -> dict[str, Any]:
    with run.on_error("Error reading key status"):
        return run.client.request_data("GET", "sys/key-status")


def _print_key_status(run: Invocation, key: dict[str, Any]) -> int:
    """Print the term, installation time and encryption count of the barrier's encryption key, and return the exit
    code.
    """
    if not run.is_table:
        return run.print_data({name: key.get(name) for name in ("term", "install_time", "encryptions")})
    return run.echo(values.format_columns([
        ("Key Term", values.to_text(key.get("term"))),
        ("Install Time", _format_rfc822(str(key.get("install_time", "")))),
        ("Encryption Count", values.to_text(key.get("encryptions") or 0)),
    ]))  # fmt: skip


def _format_rfc822(text: str) -> str:
    """Convert an RFC 3339 time to RFC 822, as the Vault CLI prints it: ``24 Nov 26 08:10 UTC``."""
    match = re.match(r"\d\d(\d\d)-(\d\d)-(\d\d)T(\d\d:\d\d).*?(Z|[+-]\d\d:?\d\d)$", text)
    if not match:
        return text
    year, month, day, clock, zone = match.groups()
    return f"{day} {_MONTHS[int(month) - 1]} {year} {clock} {'UTC' if zone == 'Z' else zone}"


OPERATOR = Group(
    "operator",
    "Administers a server's seal, encryption keys, storage and cluster.",
    (
        Lazy(
            "adopt",
            "Migrate the storage of a Vault or OpenBao server",
            ".commands.operator_adopt:ADOPT",
            in_client_file=False,
        ),
        Lazy(
            "copy",
            "Copy data from another server through its API",
            "..copying.command:COPY",
            in_client_file=False,
        ),
        Lazy(
            "diagnose",
            "Find problems that prevent a server from starting",
            ".commands.operator_diagnose:DIAGNOSE",
            in_client_file=False,
        ),
        Lazy(
            "generate-root",
            "Generate a root token with unseal or recovery key shares",
            ".commands.operator_root:GENERATE_ROOT",
        ),
        Lazy("init", "Initialize a server", ".commands.operator_init:INIT"),
        Command(
            "key-status",
            key_status,
            "Shows the status of the active storage encryption key. The key itself is not shown.\n\n"
            "    $ caveau operator key-status",
            summary="Show the status of the storage encryption key",
            formats=True,
        ),
        Lazy("lockdown", "Replace leaked keys and revoke all tokens", ".commands.operator_lockdown:LOCKDOWN"),
        Lazy("members", "List the nodes of the cluster", ".commands.operator_raft:MEMBERS"),
        Lazy(
            "migrate",
            "Migrate data between storage backends",
            ".commands.operator_migrate:MIGRATE",
            in_client_file=False,
        ),
        Lazy("raft", "Manage a Raft cluster", ".commands.operator_raft:RAFT"),
        Lazy("rekey", "Replace the unseal keys", ".commands.operator_rekey:REKEY"),
        Lazy(
            "repair",
            "Repair the damaged storage of a stopped server",
            ".commands.operator_repair:REPAIR",
            in_client_file=False,
        ),
        Command(
            "rotate",
            rotate,
            "Rotates the storage encryption key. New writes use the new key. Existing data stays "
            "readable.\n\n    $ caveau operator rotate",
            summary="Create a new encryption key",
            formats=True,
        ),
        Lazy(
            "rotate-keys",
            "Replace the unseal keys through the authenticated API",
            ".commands.operator_rekey:ROTATE_KEYS",
        ),
        Command(
            "seal",
            seal,
            "Seals the server. A sealed server discards the encryption keys from memory, and serves no "
            "secrets until it\n"
            "is unsealed.\n\n"
            "    $ caveau operator seal",
            summary="Seal a server",
        ),
        Command(
            "step-down",
            step_down,
            "Makes the active node step down, so that a standby node becomes active.\n\n"
            "    $ caveau operator step-down",
            summary="Make the active node step down",
        ),
        Lazy("unseal", "Unseal a server", ".commands.operator_unseal:UNSEAL"),
        Lazy("usage", "Show client counts", ".commands.operator_usage:USAGE"),
        Lazy(
            "validate-config",
            "Validate a server configuration without starting the server",
            ".commands.operator_diagnose:VALIDATE",
            in_client_file=False,
        ),
        Lazy("verify", "Check the storage or a snapshot for damage", ".commands.operator_verify:VERIFY"),
    ),
)
