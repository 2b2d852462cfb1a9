"""Warnings about writes that can break an application, such as a new database password or encryption key.

The web UI uses the same rules, from ``kv_warnings.json``. A field's name is compared in upper case, with one underscore
between its words. A rule applies if the name ends with words that match one of ``names``, and has none of the words in
``except``. ``changes`` says whether the rule also applies to the removal of a field.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterable, Mapping
from typing import Any

from ...common.text import printable
from .. import terminal
from ..envelope import Secret
from ..errors import CommandError
from ..http.client import ClientError
from ..invocation import Invocation
from .kv_mount import KvLocation, split_data_and_metadata


def can_warn(run: Invocation) -> bool:
    """Return whether a user is watching a real write. A script gets no warnings, and sends no request for them."""
    if not sys.stdout.isatty():
        return False
    return not (run.client.settings.dry_run_format or "X-Vault-Wrap-TTL" in run.client.settings.headers)


def read_before_write(run: Invocation, location: KvLocation) -> dict[str, Any]:
    """Return the fields that a write to KV version 1 is about to replace. That version keeps no earlier ones."""
    if location.version == 2 or not can_warn(run):
        return {}
    try:
        return (run.client.read(location.path("data")) or {}).get("data") or {}
    except ClientError:
        return {}


def read_after_write(run: Invocation, location: KvLocation, response: Secret | None) -> dict[str, Any]:
    """Return the fields that a write to KV version 2 has replaced, or none if they cannot be read.

    This comes after the write, because a read before it could take the last use of the token.
    """
    version = ((response or {}).get("data") or {}).get("version") if location.version == 2 else None
    if not isinstance(version, int) or version < 2 or not can_warn(run):
        return {}
    try:
        return split_data_and_metadata(run.client.read(location.path("data"), {"version": version - 1}), "")[0] or {}
    except (ClientError, CommandError):
        return {}


def has_risky_name(names: Iterable[str]) -> bool:
    rules = _load_rules()
    return any(_applies(rule, name) for name in names for rule in rules)


def warn_about_changes(before: Mapping[str, Any], after: Mapping[str, Any]) -> None:
    # Nothing depends on a value that was empty.
    changes = {
        name: "changed" if name in after else "removed"
        for name, value in sorted(before.items())
        if value not in ("", None) and after.get(name) != value
    }
    for rule in _load_rules() if changes else ():
        if names := [name for name, change in changes.items() if change in rule["changes"] and _applies(rule, name)]:
            terminal.warn("\n" + rule["warning"].replace("{names}", ", ".join(map(printable, names))))


def _load_rules() -> list[dict[str, Any]]:
    import pkgutil  # imported lazily, so that "kv get" starts quickly

    rules: list[dict[str, Any]] = json.loads(pkgutil.get_data(__name__, "kv_warnings.json") or b"")
    return rules


def _applies(rule: Mapping[str, Any], name: str) -> bool:
    words = re.sub("[^A-Z0-9]+", "_", name.upper())
    names, exceptions = "|".join(rule["names"]), "|".join(rule["except"])
    return bool(re.search(f"(^|_)({names})$", words)) and not re.search(f"(^|_)({exceptions})(_|$)", words)
