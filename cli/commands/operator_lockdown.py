"""``operator lockdown``: replace leaked keys, revoke all tokens, and list what is left to do."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Any

from ...common.text import printable
from .. import terminal
from ..command import Command
from ..errors import CommandError
from ..flags import Flag
from ..http.client import Client
from ..invocation import Invocation

PATH = "sys/lockdown"
EFFECTS = (
    "Every token is revoked, together with its leases, so all users and applications must log in again. Invitations, "
    "unused join codes and wrapped responses are revoked too. The undo snapshots of restores and the data that repairs "
    "have set aside are deleted. Until you have finished the tasks that are listed at the end, "
    "block untrusted machines from the server's API port and cluster port."
)
_SEAL_KEY_ADVICE = (
    "This server uses auto-unseal, and its seal key is going to encrypt the new keys. If that key has leaked, first "
    "replace it on every node, as described in docs/seal.md. Then, or if it has not leaked, add -seal-key-is-safe.\n\n"
    'For a server from "caveau setup", run "caveau setup -lockdown" instead, which replaces that key too.'
)
_NODES_ADVICE = (
    "The following standbys are going to receive the new keys, and the old keys may have let an attacker add one. If "
    "one of them is not yours, press Ctrl-C and remove it first."
)
_UNCONFIRMED = (
    "The lockdown is NOT confirmed. Keep both the old and the new shares. It is complete if the new root token works "
    'for "caveau operator lockdown -tasks" once the server is unsealed. Otherwise, run this command again.'
)


def lockdown(run: Invocation) -> int:
    with run.on_error("Error preparing the lockdown, which needs sudo"):
        tasks = describe_tasks(run.client)  # also fails early for a token without sudo
        if run.flags.get_bool("tasks"):
            return run.echo(tasks)
        seal = run.client.request_data("GET", "sys/seal-status")
        nodes = run.client.request_data("GET", PATH)["other_nodes"]
    if seal["recovery_seal"] and not run.flags.get_bool("seal-key-is-safe"):
        raise CommandError(terminal.wrap(_SEAL_KEY_ADVICE), 1)
    label = "Recovery Key" if seal["recovery_seal"] else "Unseal Key"
    print(terminal.wrap(f"This replaces the {label.lower()}s, the root key and the encryption key. {EFFECTS}") + "\n")
    if nodes:
        names = "".join(f"  {printable(node['node_id'])} {printable(node['address'])}\n" for node in nodes)
        print(f"{terminal.wrap(_NODES_ADVICE)}\n\n{names}", flush=True)
    count, threshold = run.flags.get_int("key-shares") or seal["n"], run.flags.get_int("key-threshold") or seal["t"]
    with run.on_error("Error starting the lockdown"):
        started = start(run.client, _read_shares(run, f"Current {label}", seal["t"]), count, threshold)
    keys = "".join(f"{label} {number}: {key}\n" for number, key in enumerate(started["keys_base64"], 1))
    advice = terminal.wrap(
        f"Save these now: they are shown only once. Nothing changes until you enter {threshold} of the new keys."
    )
    if run.print_once(lambda: run.echo(f"\n{keys}\nRoot Token: {started['root_token']}\n\n{advice}\n")):
        raise CommandError("The new keys could not be printed, so nothing was changed.", 1)
    try:
        with run.on_error("Error completing the lockdown"):
            tasks = complete(run.client, started, _read_shares(run, f"New {label}", threshold))
    except BaseException:
        terminal.error("\n" + terminal.wrap(_UNCONFIRMED))
        raise
    return run.echo(
        "\nSuccess! The keys were replaced, and all earlier tokens were revoked. Log in\n"
        f"with the new root token, and take a new snapshot.\n\n{tasks}"
    )


def start(client: Client, shares: Sequence[str], count: int, threshold: int) -> dict[str, Any]:
    """Return the new shares and the new root token, which are not valid yet. Raises ClientError."""
    return client.request_data(
        "PUT", PATH, body={"keys": shares, "secret_shares": count, "secret_threshold": threshold}
    )


def complete(client: Client, started: dict[str, Any], new_shares: Sequence[str]) -> str:
    """Verify the new shares, and return the remaining tasks. Raises ClientError and CommandError."""
    for share in new_shares:
        body = {"key": share, "nonce": started["verification_nonce"]}
        result = client.with_settings(retries=0).request_data("PUT", started["verification_path"], body=body)
        if warnings := result.get("warnings"):
            raise CommandError(terminal.wrap(f"{' '.join(warnings)} Then repeat the lockdown with the new keys."))
    return describe_tasks(client.with_settings(token=started["root_token"]))  # which works only after the revocation


def describe_tasks(client: Client) -> str:
    tasks = client.request_data("GET", PATH)["tasks"]
    return "\n\n".join([
        "The old keys still decrypt old snapshots. These tasks are left to you:",
        *(f"{terminal.wrap(', '.join(task['paths']))}\n{terminal.wrap(task['task'], '    ')}" for task in tasks),
        "If an attacker could log in before you have finished, repeat the lockdown.",
    ])  # fmt: skip


def _read_shares(run: Invocation, label: str, count: int) -> list[str]:
    shares = []
    for number in range(1, count + 1):
        name = f"{label} ({number} of {count})"
        line = run.prompt(f"{name}, will be hidden: ", str) if sys.stdin.isatty() else sys.stdin.readline()
        if not (share := line.lstrip("\ufeff").strip()):
            raise CommandError(f"{name} was not entered, so nothing was changed.", 1)
        shares.append(share)
    return shares


LOCKDOWN = Command(
    "lockdown", lockdown,
    "Recovers from leaked unseal keys or recovery keys. The command replaces the keys, revokes every token,\n"
    "and lists the secrets that you must replace yourself. It prompts for the current key shares, shows new\n"
    "shares and a new root token, and changes nothing until you have entered the new shares. Without a\n"
    "terminal, it reads one share from each line of standard input.\n\n"
    "    $ caveau operator lockdown\n\n"
    'For a server from "caveau setup", run "caveau setup -lockdown" instead.',
    flags=(
        Flag("key-shares", "int", "Number of new key shares. The default is the current number.", default=0),
        Flag("key-threshold", "int", "Number of required new shares. The default is the current one.", default=0),
        Flag("seal-key-is-safe", "bool", "Confirm that the auto-unseal key has not leaked, or was already replaced."),
        Flag("tasks", "bool", "Only list what a lockdown leaves to you, and change nothing."),
    ),
)  # fmt: skip
