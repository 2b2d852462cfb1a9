"""Decides which grants must wait for a failed change, because they would give access that it was meant to restrict."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from ...access.policy.kv_grants import KvGrant, MountGrants, reduces_access
from .entry import Data

_POLICY_PATHS: Final = ("sys/policies/acl/", "sys/policy/")
_ASSIGNING_FIELD: Final = re.compile(r"(token_)?policies|member_(entity|group)_ids")


def can_restrict_grants(path: str, fields: Iterable[str]) -> bool:
    """Return whether writing ``fields`` to ``path`` changes a policy or who has it.

    Every policy counts, because one that the server rejects cannot be analyzed.
    """
    return path.startswith(_POLICY_PATHS) or any(map(_ASSIGNING_FIELD.fullmatch, fields))


def widens_grants(path: str, fields: Data, current: Data | None) -> bool:
    """Return whether writing ``fields`` to ``path`` gives a holder more access. Removing a narrow grant can do that."""
    if not path.startswith("sys/grants/") or not isinstance(fields.get("grants"), dict):
        return False
    old, new = (
        MountGrants((KvGrant("", str(name), level) for name, level in data.get("grants", {}).items() if level), "")
        for data in (current or {}, fields)
    )
    return any(reduces_access(new.level(name), old.level(name)) for name in old.levels | new.levels)
