"""Memberships, which are stored on both sides. If one side is lost, the intact one wins.

An entity's *list* names its groups, and a group has a *marker* for each member. A nested group is in the
``member_groups`` of its parent, which is in its ``parents``. Access follows the list and ``parents``.
"""

from dataclasses import replace

import orjson

from ...identity.store.records import EXTERNAL, Group
from .entries import Correction, Entries

LISTS, MARKERS, GROUPS = "identity/entity-groups/", "identity/group-member/", "identity/group/"
_OPPOSITE = {"parents": "member_groups", "member_groups": "parents"}


async def of_list(entries: Entries, prefix: str, key: str, raw: bytes) -> list[Correction]:
    if key in entries.replaced:
        return await _from_markers(entries, prefix, key, orjson.loads(raw))
    corrections = []
    for group_id in orjson.loads(raw):
        corrections += await _settle(entries, prefix, key, group_id, is_listed=True)
    return corrections


async def of_marker(entries: Entries, prefix: str, key: str, raw: bytes | None) -> list[Correction]:
    """Check a marker, which may be damaged, against the list of its entity."""
    *_, group_id, entity_id = key.split("/")
    list_key = prefix + LISTS + entity_id
    if await entries.is_damaged(list_key):
        return []
    listed = await entries.intact(list_key)
    if listed is None and raw is not None and list_key in entries.replaced:  # the list was discarded
        return [each._replace(source=key) for each in await _from_markers(entries, prefix, list_key, [])]
    if group_id in orjson.loads(listed or b"[]"):
        return []
    return await _settle(entries, prefix, list_key, group_id, is_listed=False)


async def _settle(entries: Entries, prefix: str, list_key: str, group_id: str, *, is_listed: bool) -> list[Correction]:
    """Return the correction of a marker that does not match an intact list."""
    marker = _marker(prefix, group_id, list_key)
    is_lost = await entries.is_lost(marker)
    if not is_lost and await entries.is_stored(marker) == is_listed:
        return []
    correction = Correction(list_key if is_listed else marker, marker, b"" if is_listed else None)
    if is_lost:
        return [correction]
    if (raw := await entries.intact(prefix + GROUPS + group_id)) is None:  # readers ignore a deleted group
        return []
    # Nobody can repeat a change of an external group. Each login compares the list with the provider's groups.
    return [correction._replace(is_disputed=Group.load(raw).type != EXTERNAL)]


async def of_lost_list(entries: Entries, prefix: str, key: str) -> list[Correction]:
    """Derive a damaged list from the markers, unless one of those is lost too."""
    for group_id in await _group_ids(entries, prefix):
        if await entries.is_lost(_marker(prefix, group_id, key)):
            return []
    return await _from_markers(entries, prefix, key, None)


async def _from_markers(entries: Entries, prefix: str, key: str, older: list[str] | None) -> list[Correction]:
    """Return the list that the intact markers give. Where a marker is lost, the ``older`` list decides."""
    ids, corrections = [], []
    for group_id in await _group_ids(entries, prefix):
        marker = _marker(prefix, group_id, key)
        if await entries.intact(marker) is not None:
            ids.append(group_id)
        elif older and group_id in older and await entries.is_lost(marker):
            ids.append(group_id)
            corrections.append(Correction(key, marker))
    if ids != older:
        corrections.append(Correction(key, key, orjson.dumps(ids) if ids else None))
    return corrections


async def _group_ids(entries: Entries, prefix: str) -> list[str]:
    with_members = (folder.removesuffix("/") for folder in await entries.view.list(prefix + MARKERS))
    return sorted({*await entries.view.list(prefix + GROUPS), *with_members})


def _marker(prefix: str, group_id: str, list_key: str) -> str:
    return f"{prefix}{MARKERS}{group_id}/{list_key.rpartition('/')[2]}"


async def of_group(entries: Entries, prefix: str, key: str, raw: bytes) -> list[Correction]:
    group = Group.load(raw)
    if key in entries.replaced:
        corrected = await _with_intact_nesting(entries, prefix, group)
        return [Correction(key, key, corrected.dump())] if corrected != group else []
    corrections = []
    for side, opposite in _OPPOSITE.items():
        for other_key in (prefix + GROUPS + id_ for id_ in getattr(group, side)):
            other = await entries.intact(other_key)
            if other is not None and group.id not in getattr(Group.load(other), opposite):
                corrections.append(Correction(key, other_key, is_disputed=True))
    return corrections


async def _with_intact_nesting(entries: Entries, prefix: str, group: Group) -> Group:
    """Return a group from a snapshot with the parents and member groups that the intact groups give it."""
    parents, member_groups = [], []
    for id_ in await entries.view.list(prefix + GROUPS):
        raw = None if prefix + GROUPS + id_ in entries.replaced else await entries.intact(prefix + GROUPS + id_)
        other = None if raw is None else Group.load(raw)
        if group.id in other.member_groups if other else id_ in group.parents:
            parents.append(id_)
        if group.id in other.parents if other else id_ in group.member_groups:
            member_groups.append(id_)
    return replace(group, parents=tuple(parents), member_groups=tuple(member_groups))
