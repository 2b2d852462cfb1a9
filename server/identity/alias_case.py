"""Handles logins whose name, or one of whose groups, differs from an alias only in case."""

import logging
from collections.abc import Collection

from ...common.errors import InvalidRequest
from ...framework import Auth
from ...framework.storage import ReadView
from ..mounts.mounts import CASE_SENSITIVE_TYPES, NOT_CHOSEN, MountEntry
from .store.directory import Directory, alias_names
from .store.records import Entity, Group
from .store.store import IdentityStore

_log = logging.getLogger(__name__)
_MAX_LOGGED_LENGTH = 200


async def check_case(identity: IdentityStore, view: ReadView, mount: MountEntry, auth: Auth) -> list[str]:
    """Log each such name of a login, and return the warnings for its response. Call this before the login is stored.

    The server cannot tell a second user from a second spelling. If it ignores case, the login may get another user's
    permissions, and otherwise it may miss the restrictions of its alias. So this raises InvalidRequest on a new mount,
    until an operator has chosen.
    """
    setting = mount.config.case_sensitive_alias
    if not (setting or (setting is None and mount.type in CASE_SENSITIVE_TYPES)):
        return []
    groups = dict.fromkeys(auth.group_aliases or ())
    matches = [await _check_name(identity.entities, view, mount, auth.alias_name, ())]
    matches += [await _check_name(identity.groups, view, mount, name, groups) for name in groups]
    if setting or not any(matches):  # A user must not learn about the aliases of others.
        return []
    return [f"This login matches an alias only if case is ignored. Tune case_sensitive_alias of {mount.point}."]


async def _check_name[T: Entity | Group](
    directory: Directory[T], view: ReadView, mount: MountEntry, name: str, others: Collection[str]
) -> bool:
    """Log a name that differs from an alias only in case, and return whether the login matches that alias.

    Case does not matter if the login also has the exact name among ``others``.
    """
    record = await directory.by_alias(view, mount.accessor, name)
    stored = () if record is None else alias_names(record, mount.accessor)
    if record is None or name in stored or any(each in others for each in stored):
        return False
    matches = mount.canonical_alias(name) in map(mount.canonical_alias, stored)
    _log.warning(
        "the name %a of a login at %s differs only in case from the alias of %s %s, which it %s (case_sensitive_alias)",
        name[:_MAX_LOGGED_LENGTH], mount.point, directory.kind, record.id, "matches" if matches else "does not match",
    )  # fmt: skip
    if matches:
        require_same_spelling(mount, directory, record, name, "a name in this login")
    return matches


def require_same_spelling[T: Entity | Group](
    mount: MountEntry | None, directory: Directory[T], record: T, name: str, subject: str = "this name"
) -> None:
    """Raise InvalidRequest if ``name`` has found ``record`` only by ignoring case, and nobody has chosen that."""
    if mount and mount.config.case_sensitive_alias == NOT_CHOSEN and name not in alias_names(record, mount.accessor):
        raise InvalidRequest(
            f"{subject} differs only in case from an existing {directory.kind} alias. An administrator must "
            f"tune case_sensitive_alias of {mount.point}: false if both names mean the same, and true if they do not"
        )
