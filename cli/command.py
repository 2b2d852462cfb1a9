"""Declarations of commands, from which the parser, the help pages and the command tree are derived."""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from typing import TYPE_CHECKING, NamedTuple

from .flags import Flag, UsageError

if TYPE_CHECKING:
    from .invocation import Invocation

IS_CLIENT_FILE = hasattr(__spec__.loader, "archive")
"""Whether this is the single-file client, which is a zip archive."""


class Arity(NamedTuple):
    """How many arguments a command takes. ``high`` None means any number."""

    low: int = 0
    high: int | None = 0
    expected: str = ""  # the number in error messages, if not "1" or "0-1"

    def error_for(self, count: int) -> str | None:
        """Return an error message if ``count`` is not an allowed number of arguments, and otherwise None."""
        expected = self.expected or (str(self.low) if self.low == self.high else f"{self.low}-{self.high}")
        if self.high is None:
            expected = self.expected or str(self.low)
        if count < self.low:
            return f"Not enough arguments (expected {expected}, got {count})"
        if self.high is not None and count > self.high:
            return f"Too many arguments (expected {expected}, got {count})"
        return None


ONE = Arity(1, 1)


class Command(NamedTuple):
    """A command with a handler.

    ``usage`` follows the name on the help page. ``http`` adds the flags for requests, ``field`` and ``formats`` those
    for output. With ``arity`` None, the handler checks the number of arguments. The handler returns the exit code.
    """

    name: str
    handler: Callable[[Invocation], int]
    help: str
    summary: str = ""
    usage: str = "[options]"
    arity: Arity | None = Arity()
    flags: tuple[Flag, ...] = ()
    http: bool = True
    formats: bool = False
    field: bool = False
    raw: bool = False
    verbatim: bool = False  # arguments are passed on unparsed
    forwards_args: bool = False  # arguments after the first are passed to another command
    children: tuple[Command, ...] = ()  # subcommands of a command that also has its own handler
    mixes_flags: bool = False  # flags may also follow the arguments
    in_client_file: bool = True  # whether the single-file client has all that the command imports


class Group(NamedTuple):
    """A command that only has subcommands."""

    name: str
    help: str
    children: tuple[Command | Group | Lazy, ...]
    summary: str = ""
    usage: str = "<subcommand> [options] [args]"


class Lazy(NamedTuple):
    """A command whose module is imported only when it runs; ``target`` is ``module:NAME``."""

    name: str
    summary: str
    target: str
    in_client_file: bool = True

    def load(self) -> Command | Group:
        """Import the target module and return its command or group. Raises TypeError if the target is neither."""
        module, _, attribute = self.target.partition(":")
        command = getattr(import_module(module, __package__), attribute)
        if not isinstance(command, Command | Group):
            raise TypeError(f"{self.target} is not a command")
        return command


def available_children(node: Command | Group) -> list[Command | Group | Lazy]:
    """Return the subcommands that this installation can run."""
    return [child for child in node.children if not IS_CLIENT_FILE or isinstance(child, Group) or child.in_client_file]


def find_command(root: Group, argv: list[str]) -> tuple[Command | Group, list[str], list[str]]:
    """Find the command that ``argv`` names. Returns the command, the words of its name, and the remaining arguments.

    Raises UsageError if this is the single-file client, and it lacks the command.
    """
    node: Command | Group = root
    words: list[str] = []
    rest = list(argv)
    while node.children and rest:
        child = next((child for child in node.children if child.name == rest[0]), None)
        if child is None:
            break
        words.append(rest.pop(0))
        if child not in available_children(node):
            raise UsageError(f'"caveau {" ".join(words)}" needs a full installation. This is the single-file client.')
        node = child.load() if isinstance(child, Lazy) else child
    return node, words, rest
