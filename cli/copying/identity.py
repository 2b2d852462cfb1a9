"""Copies entities with their aliases, and groups."""

from __future__ import annotations

from collections.abc import AsyncIterator

from ..http_api import HttpApi
from .servers import Data, Servers, differs

_ALIAS = ("name", "mount_accessor", "canonical_id")
_CREATED_WITH = {"entity": ("name",), "group": ("name", "type")}


async def copy_identity(servers: Servers) -> None:
    """Groups can contain groups, so all of them exist before the first one gets its members."""
    for kind in ("entity", "group"):
        await _create(servers, kind)
        await learn(servers, kind)
    await servers.each(lambda path: _fill_entity(servers, path), _paths(servers, "entity"))
    await servers.each(lambda path: _fill_group(servers, path), _paths(servers, "group"))


async def learn(servers: Servers, kind: str) -> None:
    """Find the new ids of entities or groups, by their names."""
    new = {name: id for id, name in (await _by_id(servers.new, kind)).items()}
    for id, name in (await _by_id(servers.old, kind)).items():
        if name in new:
            servers.ids.add(id, new[name])


async def _by_id(server: HttpApi, kind: str) -> dict[str, str]:
    return {id: info["name"] for id, info in (await server.list(f"identity/{kind}/id")).items()}


async def _paths(servers: Servers, kind: str) -> AsyncIterator[str]:
    """Those that the new server has, too."""
    for id in await servers.names(f"identity/{kind}/id"):
        if id in servers.ids:
            yield f"identity/{kind}/id/{id}"


async def _create(servers: Servers, kind: str) -> None:
    present = {*(await _by_id(servers.new, kind)).values()}

    async def create(path: str) -> None:
        await servers.send(f"identity/{kind}", _only(await servers.get(path), *_CREATED_WITH[kind]))

    async def missing() -> AsyncIterator[str]:
        for id, name in (await _by_id(servers.old, kind)).items():
            if name not in present:
                yield f"identity/{kind}/id/{id}"

    await servers.each(create, missing())


async def _fill_entity(servers: Servers, path: str) -> None:
    entity, there = await servers.old.read(path) or {}, servers.ids.renamed(path)
    await servers.update(there, _only(entity, "metadata", "policies", "disabled"))
    present = (await servers.present(there)).get("aliases") or []
    for alias in entity.get("aliases") or []:
        await _copy_alias(servers, "entity", _only(alias, *_ALIAS, "custom_metadata"), present)


async def _fill_group(servers: Servers, path: str) -> None:
    group, there = await servers.old.read(path) or {}, servers.ids.renamed(path)
    members = () if group["type"] == "external" else ("member_entity_ids", "member_group_ids")
    await servers.update(there, servers.ids.renamed_in(_only(group, "metadata", "policies", *members)))
    if alias := group.get("alias"):
        present = (await servers.present(there)).get("alias") or {}
        await _copy_alias(servers, "group", _only(alias, *_ALIAS), [present])


async def _copy_alias(servers: Servers, kind: str, alias: Data, present: list[Data]) -> None:
    if alias["mount_accessor"] not in servers.ids:
        return  # the new server does not have this auth method
    alias = servers.ids.renamed_in(alias)
    if not all(differs(alias, each) for each in present):
        return
    if alias_id := (await servers.send(f"identity/{kind}-alias", alias)).get("id"):
        path = f"identity/{kind}-alias/id/{alias_id}"
        await servers.verify(path, alias, await servers.present(path))


def _only(data: Data, *names: str) -> Data:
    return {name: data.get(name) for name in names}
