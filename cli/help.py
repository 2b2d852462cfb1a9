"""Generates help pages from the declarations."""

from __future__ import annotations

from collections.abc import Sequence

from . import global_flags, terminal
from .command import Command, Group, Lazy, available_children
from .flags import Flag

_TASKS = {
    "Set up and run a server": "setup server status operator apply plan export",
    "Store and read secrets": "kv search read write patch delete list scan unwrap",
    "Deliver secrets to hosts and applications": "machine sync exec run agent proxy ssh",
    "Log in and manage access": "login user group grant who-can mfa policy auth token lease namespace",
    "Manage secrets engines": "secrets pki transit plugin",
    "Monitor and investigate": "audit events monitor debug version-history lab",
}


def root_page(group: Group) -> str:
    """Return the top-level help page of ``caveau``, with the commands grouped by task."""
    children = available_children(group)
    lines = {child.name: line for child, line in zip(children, _format_subcommands(children), strict=True)}
    parts = ["Usage: caveau <command> [args]"]
    for task, names in _TASKS.items():
        parts += ["", f"{task}:", *(lines.pop(name) for name in names.split() if name in lines)]
    return "\n".join([*parts, "", "Other commands:", *lines.values()])


def help_page(node: Command | Group, words: list[str]) -> str:
    """Return the help page of a command or group. ``words`` is its full name, such as ``["kv", "get"]``."""
    if not words and isinstance(node, Group):
        return root_page(node)
    head = f"Usage: caveau {' '.join(words)} {node.usage}".rstrip()
    body = "\n".join(f"  {line}".rstrip() for line in node.help.strip("\n").split("\n"))
    if isinstance(node, Group):
        children = sorted(available_children(node), key=lambda child: child.name)
        return "\n".join([head, "", body, "", "Subcommands:", *_format_subcommands(children)])
    parts = [head, "", body]
    if node.children:
        parts += ["", "Subcommands:", *_format_subcommands(node.children)]
    if not all(flag.hidden for flag in node.flags):
        parts += ["", "Command Options:", *_format_flags(node.flags)]
    if output := output_flags(node):
        parts += ["", "Output Options:", *_format_flags(output)]
    if node.http:
        parts += ["", "HTTP Options:", *_format_flags(global_flags.HTTP)]
    return "\n".join(parts)


def output_flags(command: Command) -> tuple[Flag, ...]:
    """Return the ``-field`` and ``-format`` flags, as far as the command supports them."""
    return ((global_flags.FIELD,) if command.field else ()) + ((global_flags.FORMAT,) if command.formats else ())


def _format_subcommands(children: Sequence[Command | Group | Lazy]) -> list[str]:
    """Return one help line for each subcommand, with its name and summary in columns."""
    width = max(len(child.name) for child in children)
    return [f"    {child.name.ljust(width)}    {child.summary}" for child in children]


def _format_flags(flags: tuple[Flag, ...]) -> list[str]:
    """Return the help lines for the flags that are not hidden, sorted by name."""
    lines = []
    for flag in sorted((flag for flag in flags if not flag.hidden), key=lambda flag: flag.name):
        type_suffix = f"=<{flag.display_type}>" if flag.display_type else ""
        text = flag.help
        if flag.aliases:
            text += f" Short: {', '.join('-' + alias for alias in flag.aliases)}."
        if flag.env:
            text += f" Environment: VAULT_{flag.env} or BAO_{flag.env}."
        lines += ["", f"  -{flag.name}{type_suffix}", terminal.wrap(text, " " * 6)]
    return lines


def accepted_flags(command: Command) -> tuple[Flag, ...]:
    """Return all flags that the command accepts, including the shared HTTP and output flags."""
    return (global_flags.HTTP if command.http else ()) + output_flags(command) + command.flags
