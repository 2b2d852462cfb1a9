"""``entity-alias``, its older name ``alias``, and ``group-alias``: the names of entities and groups in auth mounts."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any

from ...framework import Engine, Field, NoParams, Params, Response, delete, list_, read, update
from ...framework.errors import InvalidRequest, existing
from ..requests.request import CoreRequest
from .base import METADATA, Mounts, check_metadata
from .directory import Directory, T
from .entities import listing
from .records import EXTERNAL, Alias, Entity, Group, new_id


class AliasId(Params):
    id: Annotated[str, Field("Id of the alias.")]


class AliasParams(Params):
    id: Annotated[str, Field("Id of the alias to change.")] = ""
    name: Annotated[str, Field("Name of the entity in the mount: a user name, the id of a role, ...")] = ""
    mount_accessor: Annotated[str, Field("Accessor of the mount.")] = ""
    canonical_id: Annotated[
        str, Field("Id of the entity; a new alias without one gets a new entity.", aliases=("entity_id",))
    ] = ""
    custom_metadata: Annotated[dict[str, str], METADATA] = field(default_factory=dict)


class GroupAliasParams(Params):
    id: Annotated[str, Field("Id of the alias to change.")] = ""
    name: Annotated[str, Field("Name of the group in the mount.")] = ""
    mount_accessor: Annotated[str, Field("Accessor of the mount.")] = ""
    canonical_id: Annotated[str, Field("Id of the external group; a new alias without one gets a new group.")] = ""


class AliasRoutes(Engine):
    @update("entity-alias", "entity-alias/id/{id}", "alias", "alias/id/{id}")
    async def write_alias(self, req: CoreRequest, p: AliasParams) -> dict[str, Any] | None:
        """Create an alias, or change the one with the given id, or with the given mount and name.

        Missing parameters keep their values, except for custom metadata without an id. An entity can have one alias per
        mount.
        """
        identity, view = req.tenant.identity, req.root
        custom = None
        if "custom_metadata" in p.given or not p.id:  # an alias that is identified by its name is replaced as a whole
            custom = check_metadata(p.custom_metadata, "custom metadata")
        if p.id:
            owner = await identity.entities.by_alias_id(view, p.id)
            if owner is None:
                raise InvalidRequest("invalid alias ID provided")
            alias = owner.alias(p.id)
        elif not p.name or not p.mount_accessor:
            raise InvalidRequest("'id' or 'mount_accessor' and 'name' must be provided")
        else:
            owner = await identity.entities.by_alias(view, p.mount_accessor, p.name)
            alias = None if owner is None else owner.alias_on(p.mount_accessor)
        if p.mount_accessor:
            Mounts(req).require(p.mount_accessor)
        if owner is None or alias is None:
            return await self._create_alias(req, p, custom or {})
        return await self._change_alias(req, p, owner, alias, custom)

    async def _create_alias(self, req: CoreRequest, p: AliasParams, custom: Mapping[str, str]) -> dict[str, Any]:
        entities, view, now = req.tenant.identity.entities, req.root, self.clock.time()
        old = await entities.get(view, p.canonical_id) if p.canonical_id else None
        if p.canonical_id and old is None:
            raise InvalidRequest("invalid canonical ID")
        if old is not None and old.alias_on(p.mount_accessor) is not None:
            raise InvalidRequest("Alias already exists for requested entity and mount accessor")
        owner = old or Entity(new_id(), await entities.free_name(view), now, now)
        alias = Alias(new_id(), p.name, p.mount_accessor, now, now, custom_metadata=custom)
        entities.save(view, owner.holding(alias), old)
        return {"canonical_id": owner.id, "id": alias.id}

    async def _change_alias(
        self, req: CoreRequest, p: AliasParams, owner: Entity, old: Alias, custom: Mapping[str, str] | None
    ) -> dict[str, Any] | None:
        entities, view = req.tenant.identity.entities, req.root
        alias = replace(
            old,
            name=p.name or old.name,
            mount_accessor=p.mount_accessor or old.mount_accessor,
            custom_metadata=old.custom_metadata if custom is None else custom,
        )
        target = owner if p.canonical_id in ("", owner.id) else await entities.get(view, p.canonical_id)
        if target is None:
            raise InvalidRequest("given 'canonical_id' is not associated with an entity")
        if alias == old and target.id == owner.id:
            return None
        there = target.alias_on(alias.mount_accessor)
        if there is not None and there.id != alias.id:
            raise InvalidRequest(
                "Alias cannot be updated as the entity already has an alias for the given 'mount_accessor' "
                if target is owner
                else "Alias cannot be updated as the given entity already has an alias for this mount "
            )
        taken = await entities.by_alias(view, alias.mount_accessor, alias.name)
        if taken is not None and taken.alias_on(alias.mount_accessor) != old:
            raise InvalidRequest("alias with combination of mount accessor and name already exists")
        alias = replace(alias, last_update_time=self.clock.time())
        if target.id != owner.id:
            entities.save(view, owner.without(old.id), owner)
        entities.save(view, target.holding(alias), target)
        return {"canonical_id": target.id, "id": alias.id}

    @read("entity-alias/id/{id}", "alias/id/{id}", "persona/id/{id}")
    async def read_alias(self, req: CoreRequest, p: AliasId) -> dict[str, Any]:
        """Show an alias."""
        owner = existing(await req.tenant.identity.entities.by_alias_id(req.root, p.id))
        alias = existing(owner.alias(p.id))
        return Mounts(req).alias(alias, owner.id) | {"namespace_id": req.tenant.namespace.id}

    @delete("entity-alias/id/{id}", loses="details")
    @delete("alias/id/{id}", "persona/id/{id}")
    async def delete_alias(self, req: CoreRequest, p: AliasId) -> None:
        """Delete an alias. The next login with its name creates a new entity."""
        entities = req.tenant.identity.entities
        if (owner := await entities.by_alias_id(req.root, p.id)) is not None:
            entities.save(req.root, owner.without(p.id), owner)

    @list_("entity-alias/id", "alias/id", "persona/id")
    async def list_aliases(self, req: CoreRequest, p: NoParams) -> Response:
        """List the ids of all entity aliases, with details."""
        return await _listed(req, req.tenant.identity.entities)

    # Aliases of groups

    @update("group-alias", "group-alias/id/{id}")
    async def write_group_alias(self, req: CoreRequest, p: GroupAliasParams) -> dict[str, Any]:
        """Set the alias of an external group, or change the alias with the given id.

        Users that log in through this mount as members of a group with this name then become members of the group.
        """
        groups, view, now = req.tenant.identity.groups, req.root, self.clock.time()
        holder = alias = None
        if p.id:
            holder = await groups.by_alias_id(view, p.id)
            if holder is None or holder.alias is None:
                raise InvalidRequest("invalid group alias ID")
            alias = holder.alias
        if not p.name:
            raise InvalidRequest("missing alias name")
        if not p.mount_accessor:
            raise InvalidRequest("missing mount_accessor")
        Mounts(req).require(p.mount_accessor)
        target = holder
        if p.canonical_id:
            target = await groups.get(view, p.canonical_id)
            if target is None:
                raise InvalidRequest("invalid group ID given in 'canonical_id'")
            if target.type != EXTERNAL:
                raise InvalidRequest("alias can't be set on an internal group")
        named = await groups.by_alias(view, p.mount_accessor, p.name)
        if named is not None and named.alias is not None and (alias is None or named.alias.id != alias.id):
            raise InvalidRequest("combination of mount and group alias name is already in use")
        alias = replace(
            alias or Alias(new_id(), "", "", now, now),
            name=p.name,
            mount_accessor=p.mount_accessor,
            last_update_time=now,
        )
        if holder is not None and target is not None and holder.id != target.id:
            groups.save(view, _with_alias(holder, None, now), holder)
        group = target or Group(new_id(), await groups.free_name(view), now, now, EXTERNAL)
        groups.save(view, _with_alias(group, alias, now), target)
        return {"canonical_id": group.id, "id": alias.id}

    @read("group-alias/id/{id}")
    async def read_group_alias(self, req: CoreRequest, p: AliasId) -> dict[str, Any]:
        """Show the alias of a group."""
        group = existing(await req.tenant.identity.groups.by_alias_id(req.root, p.id))
        described = Mounts(req).alias(existing(group.alias), group.id)
        return described | {"custom_metadata": None, "namespace_id": req.tenant.namespace.id}

    @delete("group-alias/id/{id}", loses="details")
    async def delete_group_alias(self, req: CoreRequest, p: AliasId) -> None:
        """Delete the alias of a group. Its members leave it when they log in the next time."""
        group = await req.tenant.identity.groups.by_alias_id(req.root, p.id)
        if group is not None:
            req.tenant.identity.groups.save(req.root, _with_alias(group, None, self.clock.time()), group)

    @list_("group-alias/id")
    async def list_group_aliases(self, req: CoreRequest, p: NoParams) -> Response:
        """List the ids of all group aliases, with details."""
        return await _listed(req, req.tenant.identity.groups)


async def _listed(req: CoreRequest, owners: Directory[T]) -> Response:
    """All aliases of entities, or of groups, by their ids."""
    mounts, found = Mounts(req), owners.items(req.root)
    info = {alias.id: mounts.listed(alias, id_) async for id_, owner in found for alias in owner.aliases}
    return listing(dict(sorted(info.items())))


def _with_alias(group: Group, alias: Alias | None, now: float) -> Group:
    return replace(group, alias=alias, last_update_time=now, modify_index=group.modify_index + 1)
