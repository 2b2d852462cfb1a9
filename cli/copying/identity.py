"""Copies entities with their aliases, and groups."""

from __future__ import annotations

from collections.abc import AsyncIterator

from ..http_api import HttpApi
from .servers import Data, Servers, differs

_ALIAS = ("name", "mount_accessor", "canonical_id")
_CREATED_WITH = {"entity": ("name",), "group": ("name", "type")}


async def copy_identity(servers: Servers) -> None:
    """Copy all entities and groups. All are created before members are set, because groups can contain groups."""
    for kind in ("entity", "group"):
        await _create(servers, kind)
        await learn(servers, kind)
    await servers.each(lambda path: _fill_entity(servers, path), _paths(servers, "entity"))
    await servers.each(lambda path: _fill_group(servers, path), _paths(servers, "group"))


async def learn(servers: Servers, kind: str) -> None:
    """Match entities or groups (``kind``) on both servers by name, and record their new IDs in ``servers.ids``."""
    new_ids = {name: id for id, name in (await _by_id(servers.new, kind)).items()}
    for id, name in (await _by_id(servers.old, kind)).items():
        if name in new_ids:
            servers.ids.add(id, new_ids[name])


async def _by_id(server: HttpApi, kind: str) -> dict[str, str]:
    """Return the names of a server's entities or groups by ID."""
    return {id: info["name"] for id, info in (await server.list(f"identity/{kind}/id")).items()}


async def _paths(servers: Servers, kind: str) -> AsyncIterator[str]:
    """Yield the old API paths of the entities or groups that also exist on the new server."""
    for id in await servers.names(f"identity/{kind}/id"):
        if id in servers.ids:
            yield f"identity/{kind}/id/{id}"


async def _create(servers: Servers, kind: str) -> None:
    """Create the entities or groups that the new server lacks, with only their name (and type, for groups)."""
    existing = {*(await _by_id(servers.new, kind)).values()}

    async def create(path: str) -> None:
        await servers.send(f"identity/{kind}", _only(await servers.get(path), *_CREATED_WITH[kind]))

    async def missing() -> AsyncIterator[str]:
        for id, name in (await _by_id(servers.old, kind)).items():
            if name not in existing:
                yield f"identity/{kind}/id/{id}"

    await servers.each(create, missing())


async def _fill_entity(servers: Servers, path: str) -> None:
    """Copy an entity's metadata, policies, disabled flag and aliases to its counterpart on the new server."""
    entity, target_path = await servers.old.read(path) or {}, servers.ids.renamed(path)
    await servers.update(target_path, _only(entity, "metadata", "policies", "disabled"))
    existing = (await servers.present(target_path)).get("aliases") or []
    for alias in entity.get("aliases") or []:
        await _copy_alias(servers, "entity", _only(alias, *_ALIAS, "custom_metadata"), existing)


async def _fill_group(servers: Servers, path: str) -> None:
    """Copy a group's metadata, policies, members and alias to its counterpart on the new server."""
    group, target_path = await servers.old.read(path) or {}, servers.ids.renamed(path)
    members = () if group["type"] == "external" else ("member_entity_ids", "member_group_ids")
    await servers.update(target_path, servers.ids.renamed_in(_only(group, "metadata", "policies", *members)))
    if alias := group.get("alias"):
        existing = (await servers.present(target_path)).get("alias") or {}
        await _copy_alias(servers, "group", _only(alias, *_ALIAS), [existing])


async def _copy_alias(servers: Servers, kind: str, alias: Data, existing: list[Data]) -> None:
    """Create an entity or group alias, unless it is among ``existing`` or its auth method was not copied."""
    if alias["mount_accessor"] not in servers.ids:
        return  # the new server does not have this auth method
    alias = servers.ids.renamed_in(alias)
    if not all(differs(alias, other) for other in existing):
        return
    if alias_id := (await servers.send(f"identity/{kind}-alias", alias)).get("id"):
        path = f"identity/{kind}-alias/id/{alias_id}"
        await servers.verify(path, alias, await servers.present(path))


def _only(data: Data, *names: str) -> Data:
    return {name: data.get(name) for name in names}
