"""Finds the policy templates whose values only a login provides, which reports about access cannot evaluate."""

import re
from typing import Final

from ..identity.store.records import Profile
from ..mounts.mounts import MountInfo

_TEMPLATE_OR_WILDCARD: Final = re.compile(r"\{\{[^{}]*\}\}|[+*]")


def depends_on_login(rule_path: str, mount: MountInfo, profile: Profile | None) -> bool:
    """Return whether a templated rule of a role may allow more than it does with the values of ``profile``."""
    if profile is None:
        return True
    alias, prefix = profile.aliases.get(mount.entry.accessor), f"aliases.{mount.entry.accessor}.metadata."
    if mount.entry.type != "approle" or alias is None:
        return False
    # The alias has the metadata of the last login. Each token has that of its secret ID, plus the role's name.
    return prefix in (rule_path.replace(f"{prefix}role_name", "") if "role_name" in alias.metadata else rule_path)


def may_match(rule_path: str, path: str) -> bool:
    """Return whether a templated rule matches ``path`` if its templates and wildcards can stand for any text."""
    first, *literals = _TEMPLATE_OR_WILDCARD.split(rule_path)
    if not path.startswith(first):
        return False
    position = len(first)
    for literal in literals:
        if (position := path.find(literal, position)) < 0:
            return False
        position += len(literal)
    return path.endswith("".join(literals[-1:]))
