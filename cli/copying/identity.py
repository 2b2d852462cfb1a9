"""Copies entities with their aliases, and groups."""

from __future__ import annotations

from collections.abc import AsyncIterator

from ..http_api import HttpApi
from .servers import Data, ServerPair, differs

_ALIAS_FIELDS = ("name", "mount_accessor", "canonical_id")
_CREATION_FIELDS = {"entity": ("name",), "group": ("name", "type")}


async def copy_identity(servers: ServerPair) -> None:
    """Copy all entities and groups. All are created before members are set, because groups can contain groups."""
    for kind in ("entity", "group"):
        await _create_missing(servers, kind)
        await map_identity_ids(servers, kind)
    await servers.copy_each(lambda path: _sync_entity(servers, path), _mapped_paths(servers, "entity"))
    await servers.copy_each(lambda path: _sync_group(servers, path), _mapped_paths(servers, "group"))


async def map_identity_ids(servers: ServerPair, kind: str) -> None:
    """Match entities or groups (``kind``) on both servers by name, and record their new IDs in ``servers.ids``."""
    new_ids = {name: id for id, name in (await _names_by_id(servers.new, kind)).items()}
    for id, name in (await _names_by_id(servers.old, kind)).items():
        if name in new_ids:
            servers.ids.add(id, new_ids[name])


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
    existing = {*(await _names_by_id(servers.new, kind)).values()}

    async def create(path: str) -> None:
        await servers.send(f"identity/{kind}", _pick_fields(await servers.read_source(path), *_CREATION_FIELDS[kind]))

    async def missing() -> AsyncIterator[str]:
        for id, name in (await _names_by_id(servers.old, kind)).items():
            if name not in existing:
                yield f"identity/{kind}/id/{id}"

    await servers.copy_each(create, missing())


async def _sync_entity(servers: ServerPair, path: str) -> None:
    """Copy an entity's metadata, policies, disabled flag and aliases to its counterpart on the new server."""
    entity, target_path = await servers.old.read(path) or {}, servers.ids.translate(path)
    await servers.write_if_changed(target_path, _pick_fields(entity, "metadata", "policies", "disabled"))
    existing = (await servers.read_target(target_path)).get("aliases") or []
    for alias in entity.get("aliases") or []:
        await _copy_alias(servers, "entity", _pick_fields(alias, *_ALIAS_FIELDS, "custom_metadata"), existing)


async def _sync_group(servers: ServerPair, path: str) -> None:
    """Copy a group's metadata, policies, members and alias to its counterpart on the new server."""
    group, target_path = await servers.old.read(path) or {}, servers.ids.translate(path)
    members = () if group["type"] == "external" else ("member_entity_ids", "member_group_ids")
    await servers.write_if_changed(
        target_path, servers.ids.translate_data(_pick_fields(group, "metadata", "policies", *members))
    )
    if alias := group.get("alias"):
        existing = (await servers.read_target(target_path)).get("alias") or {}
        await _copy_alias(servers, "group", _pick_fields(alias, *_ALIAS_FIELDS), [existing])


async def _copy_alias(servers: ServerPair, kind: str, alias: Data, existing: list[Data]) -> None:
    """Create an entity or group alias, unless it is among ``existing`` or its auth method was not copied."""
    if alias["mount_accessor"] not in servers.ids:
        return  # the new server does not have this auth method
    alias = servers.ids.translate_data(alias)
    if not all(differs(alias, other) for other in existing):
        return
    if alias_id := (await servers.send(f"identity/{kind}-alias", alias)).get("id"):
        path = f"identity/{kind}-alias/id/{alias_id}"
        await servers.verify(path, alias, await servers.read_target(path))


def _pick_fields(data: Data, *names: str) -> Data:
    return {name: data.get(name) for name in names}
