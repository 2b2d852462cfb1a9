"""``operator unseal``: provide one key share at a time."""

from __future__ import annotations

from typing import Any

from .. import files
from ..command import Arity, Command
from ..flags import Flag
from ..http.client import ClientError
from ..invocation import Invocation
from .status import show_seal_status


def key_argument(run: Invocation, arguments: list[str]) -> str:
    """Read a key share from the argument, from standard input if that is ``-``, or from a hidden prompt."""
    if arguments:
        return files.read_argument(arguments[0])
    return run.prompt(
        "Unseal Key (will be hidden): ",
        lambda reason: (
            "An error occurred attempting to ask for an unseal key. Run the command from a terminal, which "
            f'is safest, or pass "-" as the argument to read the key from standard input. The raw error was: {reason}'
        ),
    ).strip()


def unseal(run: Invocation) -> int:
    """Run ``operator unseal``: submit one key share, or discard the submitted shares with ``-reset``. Print the
    resulting seal status.
    """
    if run.flags.get_bool("reset"):
        body: dict[str, Any] = {"reset": True}
    else:
        body = {"key": key_argument(run, run.args), "reset": False, "migrate": run.flags.get_bool("migrate")}
    with run.on_error("Error unsealing"):
        status = run.client.request_data("PUT", "sys/unseal", body=body)
    leader: dict[str, Any] = {}
    if not status.get("sealed"):
        try:
            leader = run.client.request_data("GET", "sys/leader")
        except ClientError:
            leader = {}  # a node may not know the leader right after it is unsealed
    return show_seal_status(run, status, leader)


UNSEAL = Command(
    "unseal", unseal,
    "Provides an unseal key share to a sealed server. The server unseals when it has enough shares. If "
    "KEY is\n"
    'omitted, the command prompts for the share. If KEY is "-", the share is read from standard input. A '
    "share\npassed as an argument is saved in your shell history.\n\n"
    "    $ caveau operator unseal",
    usage="[options] [KEY]", arity=Arity(0, 1, "1"), formats=True,
    flags=(
        Flag("migrate", "bool", "Provide the key share as part of a seal migration."),
        Flag("reset", "bool", "Discard the unseal key shares provided so far."),
    ),
)  # fmt: skip
