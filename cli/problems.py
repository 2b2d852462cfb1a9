"""Prints the server's list of problems below the table of ``caveau status``."""

from __future__ import annotations

import sys
from typing import Any

from .. import __version__
from ..common.text import printable
from . import terminal
from .http.client import ClientError
from .invocation import Invocation

_TIMEOUT_SECONDS = 2.0  # The problem may block all authenticated requests, and ``status`` is also a readiness probe.
_OMITTED_HEADERS = "X-Vault-Wrap-TTL", "X-Vault-MFA"
_RELEASES_WITHOUT_LIST = "0.1.", "0.2.", "0.3."  # they would count the request as a use of the token
_STORAGE_FLAGS = "storage_damaged", "storage_writes_failing", "storage_writes_lost", "backup_failing"


def warn_about_problems(run: Invocation, seal: dict[str, Any], leader: dict[str, Any]) -> None:
    """Print the problems to standard error. If the list cannot be read, print what the public status reveals."""
    may_request = run.is_table and not run.flags.get_string("field") and not seal.get("sealed")
    if not (seal.get("problem_count") and may_request and _print_list(run, "sys/problems", "This server")):
        _print_summary(seal, leader)
    is_standby = leader.get("leader_address") and not leader.get("is_self")
    version = seal.get("caveau_version")
    has_list = version and (version == __version__ or not version.startswith(_RELEASES_WITHOUT_LIST))
    if may_request and is_standby and has_list and sys.stdout.isatty():  # a probe must not depend on another node
        _print_list(run, "sys/problems/active-node", "The active node")


def _print_summary(seal: dict[str, Any], leader: dict[str, Any]) -> None:
    # A Raft standby with a damaged file cannot check permissions, so it returns 503 to an administrator too.
    is_raft_standby = seal.get("storage_type") == "raft" and leader.get("ha_enabled") and not leader.get("is_self")
    is_damaged_standby = is_raft_standby and seal.get("storage_damaged")
    if count := seal.get("problem_count"):
        alternative = "" if seal.get("sealed") or is_damaged_standby else ", or run `caveau status` as an administrator"
        terminal.warn(f"\n{_headline('This server', count)}. See its log{alternative}.")
    if is_damaged_standby:
        terminal.warn(f"\n{_damaged_standby_advice(leader.get('leader_address') or '')}")
    elif any(map(seal.get, _STORAGE_FLAGS)):
        terminal.warn("\nThis server has a storage problem. Run `caveau operator verify` to see how to fix it.")
    if seal.get("time_in_doubt"):
        terminal.warn(
            "\nThe server's clock has jumped, so purges and rotations are paused for up to an hour. If its time is "
            "right, run `caveau write -f sys/clock/confirm`."
        )


def _damaged_standby_advice(active_address: str) -> str:
    step = "start and unseal the other nodes"
    if active_address:
        step = f"run `caveau operator verify -address={printable(active_address)}` to check that node"
    return f"This standby has damaged storage, and needs intact data from the active node. If this lasts, {step}."


def _print_list(run: Invocation, path: str, node: str) -> bool:
    """Return whether the list could be read."""
    headers = {name: value for name, value in run.client.settings.headers.items() if name not in _OMITTED_HEADERS}
    client = run.client.with_settings(namespace="", retries=0, headers=headers, timeout=_TIMEOUT_SECONDS)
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
            terminal.warn("\n" + "\n".join(map(printable, lines)))
    return bool(listing)


def _headline(node: str, count: int) -> str:
    return f"{node} has {count} {'problem' if count == 1 else 'problems'}"
