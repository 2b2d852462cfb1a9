"""The links from names, aliases, merged IDs and KV grants to entities and groups. The value of each is the record's ID.

A link is never taken from a record that has the name, or that is damaged and so may have it.
"""

from ....framework.toolkit.intact_reads import IntactView
from ...identity.store.directory import Directory, GroupStore, alias_names
from ...identity.store.records import Alias, Entity, Group
from ...mounts.mounts import MountEntry, stored_mounts
from .entries import Correction, Entries

_AnyDirectory = Directory[Entity] | Directory[Group]


def directory_of(prefix: str, key: str) -> _AnyDirectory:
    """Return the directory to which a record or a link belongs."""
    if key.startswith(f"{prefix}identity/group"):
        return GroupStore(f"{prefix}identity/")
    return Directory(f"{prefix}identity/", "entity", "alias", Entity)


async def of_record(entries: Entries, prefix: str, key: str, raw: bytes) -> list[Correction]:
    directory = directory_of(prefix, key)
    record = Group.load(raw) if directory.kind == "group" else Entity.load(raw)
    links, corrections = directory.index_keys(record), []
    for alias in record.aliases:
        links -= {*directory.alias_name_keys(alias.mount_accessor, alias.name)}
        if link := await _lacking_name_link(entries, prefix, directory, alias):
            corrections.append(Correction(key, link, record.id.encode(), claimed_at=alias.last_update_time))
    return corrections + [
        Correction(key, link, record.id.encode(), claimed_at=record.last_update_time)
        for link in sorted(links)
        if await entries.intact(link) != record.id.encode() and not await _is_taken(entries, directory, link)
    ]


async def of_link(entries: Entries, prefix: str, key: str, raw: bytes) -> list[Correction]:
    """Delete a link to a record that lacks the name, alias or merged ID. Readers would return that record."""
    directory = directory_of(prefix, key)
    record = await directory.get(IntactView(entries.view), raw.decode())
    return [Correction(key, key, None)] if record is not None and key not in directory.index_keys(record) else []


async def _is_taken(entries: Entries, directory: _AnyDirectory, link: str) -> bool:
    if (id_ := await entries.intact(link)) is None:
        return False
    holder = await directory.get(view := IntactView(entries.view), id_.decode())
    return bool(view.skipped) or (holder is not None and link in directory.index_keys(holder))


async def _lacking_name_link(entries: Entries, prefix: str, directory: _AnyDirectory, alias: Alias) -> str:
    """Return the link that a login needs in order to find an alias, or "" if it finds a record already.

    Names that differ only in case share a link, and all but the first have one for their exact name instead.
    """
    shared, exact = directory.alias_name_keys(alias.mount_accessor, alias.name)
    if await _is_taken(entries, directory, exact):
        return ""
    if not await _is_taken(entries, directory, shared):
        # Another spelling may need the shared link, so the alias keeps the one that it had.
        return exact if await entries.is_damaged(exact) else shared
    view = IntactView(entries.view)
    holder = await directory.get(view, (await view.get(shared) or b"").decode())
    if holder is None or alias.name in (names := alias_names(holder, alias.mount_accessor)):
        return ""
    if await entries.is_damaged(exact):
        return exact
    mount = await _mount(view, prefix, alias.mount_accessor)
    is_same_login = mount is None or mount.canonical_alias(alias.name) in map(mount.canonical_alias, names)
    return "" if is_same_login else exact


async def _mount(view: IntactView, prefix: str, accessor: str) -> MountEntry | None:
    return next((mount for mount in await stored_mounts(view, prefix) if mount.accessor == accessor), None)
