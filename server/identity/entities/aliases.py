"""Routes for ``entity-alias`` (formerly ``alias``) and ``group-alias``. An alias is the name of an entity or group in
an auth mount.
"""

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Annotated, Any

from ....common.errors import InvalidRequest, existing
from ....framework import Field, NoParams, Params, Response, delete, list_, read, update
from ....framework.vault_types import custom_metadata_problem
from ...access.quotas.enforcement import forbid_revocation_quota
from ...access.requests.request import CoreRequest
from ...mounts.mounts import Router
from ...mounts.route_groups import RouteGroup
from ..base import METADATA, AliasFormatter, check_metadata, check_name, find_by_alias, list_response, select_by_alias
from ..credentials.credentials import CredentialRevoker
from ..credentials.kinds import Event
from ..mfa.requirements import Requirements
from ..store.directory import Directory, alias_names
from ..store.records import BY_CLIENT, BY_COMMAND, EXTERNAL, Alias, Entity, Group, new_id
from ..store.store import IdentityStore


class AliasId(Params):
    id: Annotated[str, Field("ID of the alias.")]


class AliasParams(Params):
    id: Annotated[str, Field("ID of the alias to update.")] = ""
    name: Annotated[
        str, Field("Name that identifies the entity in the auth method, such as a username or role ID.")
    ] = ""
    mount_accessor: Annotated[str, Field("Accessor of the mount.")] = ""
    canonical_id: Annotated[
        str, Field("ID of the entity. If omitted for a new alias, a new entity is created.", aliases=("entity_id",))
    ] = ""
    custom_metadata: Annotated[dict[str, str], replace(METADATA, vault_check=custom_metadata_problem)] = field(
        default_factory=dict
    )


class GroupAliasParams(Params):
    id: Annotated[str, Field("ID of the alias to update.")] = ""
    name: Annotated[str, Field("Name of the group in the auth method.")] = ""
    mount_accessor: Annotated[str, Field("Accessor of the mount.")] = ""
    canonical_id: Annotated[
        str, Field("ID of the external group. If omitted for a new alias, a new group is created.")
    ] = ""


class AliasRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    revoker: CredentialRevoker
    requirements: Requirements

    @update("entity-alias", "entity-alias/id/{id}", "alias", "alias/id/{id}", restricts=True, checks_absence=True)
    async def write_alias(self, req: CoreRequest, p: AliasParams) -> dict[str, Any] | None:
        """Create an entity alias, or update the one with the given ID, or with the given mount and name.

        Omitted parameters keep their values, except that custom metadata is replaced if no ID is given. An entity can
        have one alias per mount.
        """
        identity, view = self.identity, self.identity.view(req)
        custom_metadata = None
        if "custom_metadata" in p.given or not p.id:  # an alias that is identified by its name is replaced as a whole
            custom_metadata = check_metadata(p.custom_metadata, "custom metadata")
        if p.id:
            owner = await identity.entities.by_alias_id(view, p.id)
            if owner is None:
                raise InvalidRequest("invalid alias ID provided")
            alias = owner.alias(p.id)
        elif not p.name or not p.mount_accessor:
            raise InvalidRequest("'id' or 'mount_accessor' and 'name' must be provided")
        else:
            owner = await select_by_alias(
                self.router, view, identity.entities, p.mount_accessor, p.name, p.canonical_id
            )
            alias = None if owner is None else owner.alias_on(p.mount_accessor, p.name)
        check_name(p.name, alias)
        if p.mount_accessor:
            AliasFormatter(self.router).require_mount(p.mount_accessor)
        if owner is None or alias is None:
            forbid_revocation_quota(req.logical_request)
            return await self._create_alias(req, p, custom_metadata or {})
        req.forbid_replacement()
        return await self._update_alias(req, p, owner, alias, custom_metadata)

    async def _create_alias(
        self, req: CoreRequest, p: AliasParams, custom_metadata: Mapping[str, str]
    ) -> dict[str, Any]:
        """Create an alias for the entity ``canonical_id``, or for a new entity if that parameter is empty."""
        entities, view, now = self.identity.entities, self.identity.view(req), self.clock.time()
        old = await entities.get(view, p.canonical_id) if p.canonical_id else None
        if p.canonical_id and old is None:
            raise InvalidRequest("invalid canonical ID")
        if old is not None and old.alias_on(p.mount_accessor) is not None:
            raise InvalidRequest("Alias already exists for requested entity and mount accessor")
        owner = old or Entity(new_id(), await entities.generate_name(view), now, now)
        creator = BY_CLIENT if req.logical_request.parent is None else BY_COMMAND
        alias = Alias(new_id(), p.name, p.mount_accessor, now, now, custom_metadata=custom_metadata, creator=creator)
        await self.requirements.save_entity(req, owner.with_alias(alias), old)
        return {"canonical_id": owner.id, "id": alias.id}

    async def _update_alias(
        self, req: CoreRequest, p: AliasParams, owner: Entity, old: Alias, custom_metadata: Mapping[str, str] | None
    ) -> dict[str, Any] | None:
        """Update an alias, and move it to another entity if ``canonical_id`` differs. Returns None if nothing
        changes.
        """
        entities, view, mounts = self.identity.entities, self.identity.view(req), AliasFormatter(self.router)
        alias = replace(
            old,
            name=p.name or old.name,
            mount_accessor=p.mount_accessor or old.mount_accessor,
            custom_metadata=old.custom_metadata if custom_metadata is None else custom_metadata,
        )
        target = owner if p.canonical_id in ("", owner.id) else await entities.get(view, p.canonical_id)
        if target is None:
            raise InvalidRequest("given 'canonical_id' is not associated with an entity")
        if alias == old and target.id == owner.id:
            return None
        alias_on_mount = target.alias_on(alias.mount_accessor)
        if alias_on_mount is not None and alias_on_mount.id != alias.id:
            raise InvalidRequest(
                "Alias cannot be updated as the entity already has an alias for the given 'mount_accessor' "
                if target is owner
                else "Alias cannot be updated as the given entity already has an alias for this mount "
            )
        name_owner = await find_by_alias(self.router, view, entities, alias.mount_accessor, alias.name)
        if name_owner is not None and name_owner.alias_on(alias.mount_accessor, alias.name) != old:
            raise InvalidRequest("alias with combination of mount accessor and name already exists")
        remaining = owner.without_alias(old.id)
        # The moved alias would take the login, although the old entity would seem to keep it, and with it its 2FA. It
        # does not matter whether the mount is case-sensitive now, because that can change.
        if target.id != owner.id and alias.name.lower() in map(str.lower, alias_names(remaining, alias.mount_accessor)):
            raise InvalidRequest("another alias of the entity differs from this one only in case: delete it first")
        alias = replace(alias, last_update_time=self.clock.time())
        if target.id != owner.id or not mounts.is_same_login(alias, old):
            await self.revoker.revoke(req, Event.ALIAS_REMOVED, owner, {old.mount_accessor})
            await self.identity.former_logins.add(view, old, mounts.entry(old.mount_accessor), owner.id, old.id)
        if target.id != owner.id:
            await self.requirements.save_entity(req, remaining, owner)
        await self.requirements.save_entity(req, target.with_alias(alias), target)
        return {"canonical_id": target.id, "id": alias.id}

    @read("entity-alias/id/{id}", "alias/id/{id}", "persona/id/{id}")
    async def read_alias(self, req: CoreRequest, p: AliasId) -> dict[str, Any]:
        """Read an entity alias."""
        owner = existing(await self.identity.entities.by_alias_id(self.identity.view(req), p.id))
        alias = existing(owner.alias(p.id))
        return AliasFormatter(self.router).format_alias(alias, owner.id) | {"namespace_id": req.namespace.id}

    @delete("entity-alias/id/{id}", loses="details", restricts=True)
    @delete("alias/id/{id}", "persona/id/{id}", restricts=True)
    async def delete_alias(self, req: CoreRequest, p: AliasId) -> None:
        """Delete an alias. The next login with its name creates a new entity."""
        view, mounts = self.identity.view(req), AliasFormatter(self.router)
        if (owner := await self.identity.entities.by_alias_id(view, p.id)) and (alias := owner.alias(p.id)):
            await self.revoker.revoke(req, Event.ALIAS_REMOVED, owner, {alias.mount_accessor})
            await self.identity.former_logins.add(view, alias, mounts.entry(alias.mount_accessor), owner.id, owner.id)
            await self.requirements.save_entity(req, owner.without_alias(p.id), owner)

    @list_("entity-alias/id", "alias/id", "persona/id")
    async def list_aliases(self, req: CoreRequest, p: NoParams) -> Response:
        """List the IDs of all entity aliases, with details."""
        return await self._list_aliases(req, self.identity.entities)

    # Group aliases

    @update("group-alias", "group-alias/id/{id}", restricts=True, checks_absence=True)
    async def write_group_alias(self, req: CoreRequest, p: GroupAliasParams) -> dict[str, Any]:
        """Set the alias of an external group, or update the alias with the given ID.

        Users who log in through this mount, and whom the auth method reports as members of a group with this name,
        become members of the external group.
        """
        groups, view, now = self.identity.groups, self.identity.view(req), self.clock.time()
        owner = alias = None
        if p.id:
            owner = await groups.by_alias_id(view, p.id)
            if owner is None or owner.alias is None:
                raise InvalidRequest("invalid group alias ID")
            alias = owner.alias
        if not p.name:
            raise InvalidRequest("missing alias name")
        check_name(p.name, alias)
        if not p.mount_accessor:
            raise InvalidRequest("missing mount_accessor")
        AliasFormatter(self.router).require_mount(p.mount_accessor)
        target = owner
        if p.canonical_id:
            target = await groups.get(view, p.canonical_id)
            if target is None:
                raise InvalidRequest("invalid group ID given in 'canonical_id'")
            if target.type != EXTERNAL:
                raise InvalidRequest("alias can't be set on an internal group")
        name_owner = await find_by_alias(self.router, view, groups, p.mount_accessor, p.name)
        if owner or name_owner or (target and target.alias):  # A group has only one alias.
            req.forbid_replacement()
        if (
            name_owner is not None
            and name_owner.alias is not None
            and (alias is None or name_owner.alias.id != alias.id)
        ):
            raise InvalidRequest("combination of mount and group alias name is already in use")
        alias = replace(
            alias or Alias(new_id(), "", "", now, now),
            name=p.name,
            mount_accessor=p.mount_accessor,
            last_update_time=now,
        )
        if owner is not None and target is not None and owner.id != target.id:
            await self._set_group_alias(req, owner, None, owner)
        group = target or Group(new_id(), await groups.generate_name(view), now, now, EXTERNAL)
        await self._set_group_alias(req, group, alias, target)
        return {"canonical_id": group.id, "id": alias.id}

    @read("group-alias/id/{id}")
    async def read_group_alias(self, req: CoreRequest, p: AliasId) -> dict[str, Any]:
        """Read a group alias."""
        group = existing(await self.identity.groups.by_alias_id(self.identity.view(req), p.id))
        data = AliasFormatter(self.router).format_alias(existing(group.alias), group.id)
        return data | {"custom_metadata": None, "namespace_id": req.namespace.id}

    @delete("group-alias/id/{id}", loses="details", restricts=True)
    async def delete_group_alias(self, req: CoreRequest, p: AliasId) -> None:
        """Delete a group alias. Members are removed from the group at their next login."""
        group = await self.identity.groups.by_alias_id(self.identity.view(req), p.id)
        if group is not None:
            await self._set_group_alias(req, group, None, group)

    @list_("group-alias/id")
    async def list_group_aliases(self, req: CoreRequest, p: NoParams) -> Response:
        """List the IDs of all group aliases, with details."""
        return await self._list_aliases(req, self.identity.groups)

    async def _list_aliases[T: Entity | Group](self, req: CoreRequest, owners: Directory[T]) -> Response:
        """Return a list response with the aliases of all entities or groups in ``owners``, sorted by ID."""
        mounts, records = AliasFormatter(self.router), owners.items(self.identity.view(req))
        info = {
            alias.id: mounts.format_list_entry(alias, id_) async for id_, owner in records for alias in owner.aliases
        }
        return list_response({id_: info[id_] for id_ in sorted(info)})

    async def _set_group_alias(self, req: CoreRequest, group: Group, alias: Alias | None, stored: Group | None) -> None:
        """Store a group with a different alias, or without one. ``stored`` is None for a new group."""
        old = group.alias
        if old and (alias is None or not AliasFormatter(self.router).is_same_login(alias, old)):
            await self.requirements.release_members(req, group, (), [group.id])
        new = replace(group, alias=alias, last_update_time=self.clock.time(), modify_index=group.modify_index + 1)
        await self.identity.groups.save(self.identity.view(req), new, stored)
