"""Copies entities with their aliases, and groups."""

from collections.abc import AsyncIterator, Mapping

from ..cli.http.async_api import HttpApi
from ..server.apply.api import ApiError
from .servers import Data, NotCopied, ServerPair, differs

_CREATION_FIELDS = {"entity": ("name",), "group": ("name", "type")}


async def copy_identity(servers: ServerPair) -> None:
    """Copy all entities and groups. All are created before members are set, because groups can contain groups."""
    for kind in ("entity", "group"):
        await _create_missing(servers, kind)
        await map_identity_ids(servers, kind)
    await servers.copy_each(lambda path: _sync_entity(servers, path), _mapped_paths(servers, "entity"))
    await servers.copy_each(lambda path: _sync_group(servers, path), _mapped_paths(servers, "group"))
    for kind in ("entity", "group"):
        await _copy_aliases(servers, kind)


async def map_identity_ids(servers: ServerPair, kind: str) -> None:
    """Match entities or groups (``kind``) on both servers by name, and record their new IDs in ``servers.ids``."""
    new_ids = {name.lower(): id for id, name in (await _names_by_id(servers.new, kind)).items()}
    for id, name in (await _names_by_id(servers.old, kind)).items():
        if name.lower() in new_ids:  # Servers ignore the case of these names.
            servers.ids.add(id, new_ids[name.lower()])


async def _names_by_id(server: HttpApi, kind: str) -> dict[str, str]:
    """Return the names of a server's entities or groups by ID."""
    return {id: info["name"] for id, info in (await server.list(f"identity/{kind}/id")).items()}


async def _mapped_paths(servers: ServerPair, kind: str) -> AsyncIterator[str]:
    """Yield the old API paths of the entities or groups that also exist on the new server."""
    for id in await servers.list_source(f"identity/{kind}/id"):
        if id in servers.ids:
            yield f"identity/{kind}/id/{id}"


async def _create_missing(servers: ServerPair, kind: str) -> None:
    """Create the entities or groups that the new server lacks, with only their name (and type, for groups)."""
    existing = {name.lower() for name in (await _names_by_id(servers.new, kind)).values()}

    async def create(path: str) -> None:
        if holder := await servers.old.read(path):  # An ID in a name is not replaced.
            await servers.send(f"identity/{kind}", _pick_fields(holder, *_CREATION_FIELDS[kind]))

    async def missing() -> AsyncIterator[str]:
        for id, name in (await _names_by_id(servers.old, kind)).items():
            if name.lower() not in existing:
                yield f"identity/{kind}/id/{id}"

    await servers.copy_each(create, missing())


async def _sync_entity(servers: ServerPair, path: str) -> None:
    """Copy an entity's name, metadata, policies and disabled flag to its counterpart on the new server."""
    if entity := await servers.old.read(path):
        await _sync_fields(servers, path, entity, {"disabled": entity["disabled"]})


async def _sync_group(servers: ServerPair, path: str) -> None:
    """Copy a group's name, metadata, policies and members to its counterpart on the new server."""
    if not (group := await servers.old.read(path)):
        return
    if (await servers.read_target(servers.ids.translate(path)))["type"] != group["type"]:
        raise NotCopied(f"the group {group['name']!r} has another type on the new server. Delete it there")
    members = () if group["type"] == "external" else ("member_entity_ids", "member_group_ids")
    fields = {name: group.get(name) or [] for name in members}

    def is_owners(id: str) -> bool:
        return servers.ids.translate(id) in servers.owner.ids

    if not is_owners(group["id"]) and any(is_owners(id) for ids in fields.values() for id in ids):
        # The policies of a group can also take access away.
        servers.report(f"identity/group/name/{group['name']}", "the new server's administrator is not made a member")
        fields = {name: [id for id in ids if not is_owners(id)] for name, ids in fields.items()}
    await _sync_fields(servers, path, group, fields)


async def _sync_fields(servers: ServerPair, path: str, holder: Data, others: Data) -> None:
    """Write what entities and groups have in common, and ``others``. Servers ignore a null, so empty values are
    spelled out.
    """
    fields = {"metadata": holder.get("metadata") or {}, "policies": holder.get("policies") or [], **others}
    kind = path.split("/")[1]
    with servers.record_errors(f"identity/{kind}/name/{holder['name']}"):
        await servers.write_if_changed(
            servers.ids.translate(path), servers.ids.translate_data(fields) | {"name": holder["name"]}
        )


async def _copy_aliases(servers: ServerPair, kind: str) -> None:
    """Copy the aliases of entities or groups, and report those that a copied owner has only on the new server."""
    folder = f"identity/{kind}-alias/id"
    old_aliases, new_aliases = await servers.old.list(folder), await servers.new.list(folder)
    new_ids = {(alias["mount_accessor"], alias["name"]): id for id, alias in new_aliases.items()}
    new_ids_in_any_case = {(accessor, name.lower()): id for (accessor, name), id in new_ids.items()}

    async def copy(path: str) -> None:
        old_id = path.rpartition("/")[2]
        old = old_aliases[old_id]
        alias = servers.ids.translate_data(_pick_fields(old, "mount_accessor", "canonical_id"))
        alias["name"] = servers.ids.translate_alias(old)
        if kind == "entity":
            alias |= servers.ids.translate_data({"custom_metadata": old.get("custom_metadata") or {}})
        new_id = new_ids.get((alias["mount_accessor"], alias["name"]), "")
        if not new_id and (twin := new_ids_in_any_case.get((alias["mount_accessor"], alias["name"].lower()))):
            servers.check_owner(f"{folder}/{twin}", {})  # Creating it could move the alias of the other spelling.
        if new_id:
            servers.ids.add(old_id, new_id)
            if differs(alias, new_aliases[new_id]):
                await servers.write_verified(f"{folder}/{new_id}", alias)
        elif new_id := (await servers.send(f"identity/{kind}-alias", alias)).get("id", ""):
            servers.ids.add(old_id, new_id)
            await servers.verify(f"{folder}/{new_id}", alias, await servers.read_target(f"{folder}/{new_id}"))

    async def paths() -> AsyncIterator[str]:
        for id, alias in old_aliases.items():
            if alias["mount_accessor"] in servers.ids and alias["canonical_id"] in servers.ids:
                yield f"{folder}/{id}"

    # An owner has one alias for each mount, so an alias may have to wait until another one has moved away.
    failed = set[str]()

    async def try_copy(path: str) -> None:
        try:
            await copy(path)
        except ApiError:
            failed.add(path)

    await servers.copy_each(try_copy, paths())
    for path in sorted(failed):
        with servers.record_errors(path):
            await copy(path)
    await _report_extra_aliases(servers, kind, old_aliases)


async def _report_extra_aliases(servers: ServerPair, kind: str, old_aliases: Mapping[str, Data]) -> None:
    """Report each login that gets the access of a copied entity or group only on the new server."""
    names = {servers.ids.translate(id): name for id, name in (await _names_by_id(servers.old, kind)).items()}
    expected = {
        (*map(servers.ids.translate, (old["canonical_id"], old["mount_accessor"])), servers.ids.translate_alias(old))
        for old in old_aliases.values()
    }
    expected = {(owner, accessor, name.lower()) for owner, accessor, name in expected}
    for id, alias in (await servers.new.list(f"identity/{kind}-alias/id")).items():
        owner = alias["canonical_id"]
        if servers.owner.has(owner):
            continue
        if owner in names and (owner, alias["mount_accessor"], alias["name"].lower()) not in expected:
            servers.report(
                f"identity/{kind}/name/{names[owner]}",
                f"only on the new server, it has an alias on {alias.get('mount_path') or alias['mount_accessor']}. "
                f"Delete identity/{kind}-alias/id/{id} there, and copy again",
            )


def _pick_fields(data: Data, *names: str) -> Data:
    return {name: data.get(name) for name in names}
