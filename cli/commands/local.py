"""``version`` and ``print token``, which need no server."""

from __future__ import annotations

from ... import __version__
from ..command import Arity, Command, Group
from ..errors import CommandError
from ..invocation import Invocation


def version(run: Invocation) -> int:
    return run.echo(f"Caveau v{__version__}")


def print_token(run: Invocation) -> int:
    """Run ``print token``: print the token that the CLI currently uses, without contacting the server."""
    from .. import token_store

    try:
        return run.echo(token_store.current_token())
    except token_store.TokenStoreError as e:
        raise CommandError(str(e)) from e


VERSION = Command(
    "version", version, "Prints the version of the CLI. For the server's version, use \"caveau status\". Arguments are "
                        "ignored.",
    usage="", http=False, verbatim=True,
)  # fmt: skip

PRINT = Group(
    "print",
    "Prints the settings that the CLI takes from the environment and the token helper.",
    (
        Command(
            "token", print_token, "Prints the token that the CLI currently uses.\n\n    $ caveau print token",
            summary="Print the current token", usage="", arity=Arity(0, None), http=False,
        ),
    ),
    usage="<subcommand>",
)  # fmt: skip
