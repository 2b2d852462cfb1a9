"""Prints the server's list of problems below the table of ``caveau status``."""

from __future__ import annotations

import sys
from typing import Any

from . import terminal
from .client import ClientError
from .invocation import Invocation


def warn_about_problems(run: Invocation, seal: dict[str, Any], leader: dict[str, Any]) -> None:
    """Print the problems to standard error, or only their number if the caller may not see them.

    Scripts call ``status`` as a probe that uses no token, so the list is requested only for a person to read.
    """
    may_request = run.is_table and not run.flags.get_string("field") and not seal.get("sealed")
    if (count := seal.get("problem_count")) and not (may_request and _print_list(run, "sys/problems", "This server")):
        advice = "See its log." if seal.get("sealed") else "Log in as an administrator, and run `caveau status`."
        terminal.warn(f"\n{_headline('This server', count)}. {advice}")
    is_standby = leader.get("leader_address") and not leader.get("is_self")
    if may_request and is_standby and "caveau_version" in seal and sys.stdout.isatty():
        _print_list(run, "sys/problems/active-node", "The active node")


def _print_list(run: Invocation, path: str, node: str) -> bool:
    """Return whether the list could be read."""
    client = run.client.with_settings(namespace="", retries=0)
    if not client.settings.token:
        return False
    try:
        listing = (client.read(path) or {}).get("data")
    except ClientError:
        return False
    if listing and listing["total"]:
        terminal.warn(f"\n{_headline(node, listing['total'])}:")
        for problem in listing["problems"]:
            lines = (
                ": ".join(filter(None, (problem["title"], problem["subject"]))),
                f"  Cause:  {problem['cause']}",
                f"  Since:  {problem['since']}",
                f"  To do:  {problem['advice']}",
            )
            terminal.warn("\n" + "\n".join(map(_printable, lines)))
    return bool(listing)


def _headline(node: str, count: int) -> str:
    return f"{node} has {count} {'problem' if count == 1 else 'problems'}"


def _printable(text: str) -> str:
    """A cause can quote another service's response, which must not control the terminal."""
    return "".join(character if character.isprintable() else " " for character in text)
