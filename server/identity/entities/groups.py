"""Routes for ``group``, which manage groups and their members by ID or by name."""

from dataclasses import field, replace
from typing import Annotated, Any, Final

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest, MultipleErrors, PermissionDenied, existing
from ....framework import Field, NoParams, Params, Response, delete, list_, read, update
from ....framework.leniency import vault_would_reject
from ....framework.toolkit.intact_reads import IntactView
from ....framework.vault_types import metadata_problem
from ....framework.wire import ANY_CASE
from ...access.handler_checks import allows_parameters
from ...access.requests.request import CoreRequest
from ...mounts.mounts import Router
from ...mounts.route_groups import RouteGroup
from ..base import (
    METADATA,
    AliasFormatter,
    IdOrName,
    LookupParams,
    check_name,
    find_update_target,
    list_response,
    look_up,
    requested_fields,
)
from ..mfa.requirements import Requirements
from ..store.records import EXTERNAL, INTERNAL, Group, display_policies, new_id
from ..store.store import IdentityStore

_MEMBER_CHANGES: Final = frozenset({"add_member_entity_ids", "remove_member_entity_ids"})


class GroupParams(Params):
    id: Annotated[str, Field("ID of the group to update.")] = ""
    name: Annotated[str, Field("Name of the group. Defaults to a random name for a new group.", ANY_CASE)] = ""
    type: Annotated[
        str,
        Field(
            "Group type: internal or external. An auth method sets the members of an external group at "
            "login. The type cannot be changed."
        ),
    ] = ""
    metadata: Annotated[dict[str, str], replace(METADATA, vault_check=metadata_problem)] = field(default_factory=dict)
    policies: Annotated[
        tuple[str, ...],
        Field("Policies that apply to the members' tokens, in addition to the token policies.", names_policy="acl"),
    ] = ()
    member_entity_ids: Annotated[tuple[str, ...], Field("IDs of the member entities.")] = ()
    add_member_entity_ids: Annotated[
        tuple[str, ...], Field("IDs of entities to add to an existing group, which keeps its other members.")
    ] = ()
    remove_member_entity_ids: Annotated[
        tuple[str, ...], Field("IDs of entities to remove from an existing group, which keeps its other members.")
    ] = ()
    member_group_ids: Annotated[
        tuple[str, ...], Field("IDs of the member groups, whose members inherit this group's policies.")
    ] = ()


class GroupRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    requirements: Requirements

    @update("group", "group/id/{id}", "group/name/{name:some}", restricts=True, checks_absence=True)
    async def write_group(self, req: CoreRequest, p: GroupParams) -> dict[str, Any] | None:
        """Create a group, or update the one with the given ID or name. Omitted parameters keep their values.

        To change some members without overwriting a concurrent change, use add_member_entity_ids and
        remove_member_entity_ids, which Vault lacks. The caller's policies must also allow the resulting
        member_entity_ids. The response then has the group's ID and name.
        """
        groups, view, now = self.identity.groups, self.identity.view(req), self.clock.time()
        old = await find_update_target(req, view, groups, p, "invalid group ID")
        check_name(p.name, old)
        kind = _group_type(p, old)
        group = old or Group(new_id(), p.name or await groups.generate_name(view), now, now, kind)
        group = replace(
            group, **requested_fields(p, "group"), last_update_time=now, modify_index=group.modify_index + 1
        )
        if "member_group_ids" in p.given:
            group = await self._set_member_groups(req, group, tuple(sorted(set(p.member_group_ids))))
        if "member_entity_ids" in p.given and kind == INTERNAL:  # logins determine the members of external groups
            await self._set_member_entities(req, group, set(p.member_entity_ids))
        if changes_members := bool(p.given & _MEMBER_CHANGES):
            await self._set_member_entities(req, group, await self._changed_members(req, p, old))
        await self.requirements.save_group(req, group, old)
        # A server that ignores these parameters returns no data, which is how a client can tell.
        return None if old is not None and not changes_members else {"id": group.id, "name": group.name}

    @read("group/id/{id}", "group/name/{name:some}")
    async def read_group(self, req: CoreRequest, p: IdOrName) -> dict[str, Any]:
        """Read a group, including its members."""
        return await self._format_group(req, await self.identity.groups.find(self.identity.view(req), p.id, p.name))

    @delete("group/id/{id}", "group/name/{name:some}", loses="details", restricts=True)
    async def delete_group(self, req: CoreRequest, p: IdOrName) -> None:
        """Delete a group. Its members lose its policies immediately."""
        groups = self.identity.groups
        if (group := await groups.find(self.identity.view(req), p.id, p.name)) is not None:
            await self.requirements.release_members(req, group, (), [group.id])
            await groups.delete_group(self.identity.view(req), group)

    @list_("group/id")
    async def list_groups(self, req: CoreRequest, p: NoParams) -> Response:
        """List the IDs of all groups, with their names, aliases and member counts."""
        identity, mounts = self.identity, AliasFormatter(self.router)
        groups = {id_: group async for id_, group in identity.groups.items(identity.view(req))}
        member_counts = await identity.groups.member_counts(identity.area, groups)
        info: dict[str, Any] = {}
        for group in groups.values():
            info[group.id] = {
                "name": group.name,
                "num_member_entities": member_counts[group.id],
                "num_parent_groups": len(group.parents),
            }
            if group.alias is not None:
                info[group.id]["alias"] = mounts.format_summary(group.alias)
        return list_response(info)

    @list_("group/name")
    async def list_group_names(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the names of all groups."""
        groups = self.identity.groups.items(self.identity.view(req))
        return {"keys": existing([group.name async for _, group in groups])}

    @update("lookup/group", writes=False)
    async def lookup_group(self, req: CoreRequest, p: LookupParams) -> dict[str, Any] | None:
        """Look up a group by ID, name or alias."""
        group = await look_up(self.router, self.identity.view(req), self.identity.groups, p)
        return None if group is None else await self._format_group(req, group)

    @property
    def _other_sides(self) -> IntactView:
        """The view in which a write that repeats a group's members looks at the members' side of the memberships.

        In a store that was repaired, the two sides can disagree, and repeating the change must then take
        effect. This reads every entity or group, so it is outside the transaction, which any login would abort.
        """
        return IntactView(self.identity.area.committed)

    async def _changed_members(self, req: CoreRequest, p: GroupParams, group: Group | None) -> set[str]:
        """Return the member entities after the request's additions and removals.

        Raises InvalidRequest or PermissionDenied.
        """
        vault_would_reject("add_member_entity_ids and remove_member_entity_ids have no effect")
        if group is None:
            raise InvalidRequest("the group does not exist")
        if group.type == EXTERNAL:
            raise InvalidRequest("member entities can't be set manually for external groups")
        if "member_entity_ids" in p.given:
            raise InvalidRequest("member_entity_ids cannot be combined with adding or removing members")
        added, removed = set(p.add_member_entity_ids), set(p.remove_member_entity_ids)
        if added & removed:
            raise InvalidRequest("an entity cannot be both added and removed")
        current = set(await self.identity.groups.members(self.identity.view(req), group.id))
        await self._require_entities(req, removed - current)  # A name in place of an ID must not look like a removal.
        members = (current | added) - removed
        # A rule that restricts member_entity_ids does not name the other two parameters, and must still apply.
        others = {name: value for name, value in req.data.items() if name not in _MEMBER_CHANGES}
        if not allows_parameters(req, others | {"member_entity_ids": sorted(members)}):
            raise PermissionDenied("permission denied: your policies do not allow the resulting member_entity_ids")
        return members

    async def _require_entities(self, req: CoreRequest, ids: set[str]) -> None:
        for id_ in sorted(ids):
            if await self.identity.entities.get(self.identity.view(req), id_) is None:
                raise MultipleErrors(f'invalid entity ID "{id_[:64]}"')

    async def _set_member_entities(self, req: CoreRequest, group: Group, entity_ids: set[str]) -> None:
        """Replace the member entities of a group. Raises InvalidRequest if a new member does not exist."""
        identity, view = self.identity, self.identity.view(req)
        members = set(await identity.groups.members(view, group.id))
        if members == entity_ids and group.modify_index > 1:
            members = await identity.groups.effective_members(self._other_sides, group.id)
        await self.requirements.release_members(req, group, members - entity_ids)
        await self._require_entities(req, entity_ids - members)
        await identity.groups.set_members(view, group.id, members, entity_ids)

    async def _set_member_groups(self, req: CoreRequest, group: Group, member_groups: tuple[str, ...]) -> Group:
        """Replace the member groups of a group. Raises InvalidRequest if one does not exist or would create a cycle."""
        groups, view = self.identity.groups, self.identity.view(req)
        ancestors = await groups.with_parents(view, group.parents)
        for id_ in member_groups:
            if id_ == group.id:
                raise MultipleErrors(f'member group ID "{id_[:64]}" is same as the ID of the group')
            if await groups.get(view, id_) is None:
                raise MultipleErrors(f'invalid member group ID "{id_[:64]}"')
            if id_ in ancestors:
                raise InvalidRequest(f'cyclic relationship detected for member group ID "{id_}"')
        if member_groups == group.member_groups and group.modify_index > 1:
            children = [id_ async for id_, other in groups.items(self._other_sides) if group.id in other.parents]
            group = replace(group, member_groups=tuple(children))
        await self.requirements.release_members(req, group, (), set(group.member_groups).difference(member_groups))
        return await groups.set_member_groups(view, group, member_groups)

    async def _format_group(self, req: CoreRequest, group: Group | None) -> dict[str, Any]:
        """Format a group for a read response. Raises NotFound if ``group`` is None."""
        group = existing(group)
        alias: dict[str, Any] = {}
        if group.alias is not None:
            alias = AliasFormatter(self.router).format_alias(group.alias, group.id)
            del alias["custom_metadata"], alias["local"]
        return {
            "alias": alias,
            "creation_time": rfc3339(group.creation_time),
            "id": group.id,
            "last_update_time": rfc3339(group.last_update_time),
            "member_entity_ids": await self.identity.groups.members(self.identity.view(req), group.id) or None,
            "member_group_ids": group.member_groups or None,
            "metadata": group.metadata or None,
            "modify_index": group.modify_index,
            "name": group.name,
            "namespace_id": req.namespace.id,
            "parent_group_ids": group.parents or None,
            "policies": display_policies(group) or None,
            "type": group.type,
        }


def _group_type(p: GroupParams, old: Group | None) -> str:
    """Return the group type, ``internal`` or ``external``. Raises InvalidRequest if the type is invalid, would change,
    or conflicts with other parameters.
    """
    kind = p.type or (INTERNAL if old is None else old.type)
    if kind not in (INTERNAL, EXTERNAL):
        raise InvalidRequest(f'invalid group type "{kind[:64]}"')
    if old is not None and kind != old.type:
        raise InvalidRequest("group type cannot be changed")
    has_members = kind == EXTERNAL and bool(p.given & {"member_entity_ids", "member_group_ids"})
    vault_would_reject("an external group takes no lists of members, not even empty ones", when=has_members)
    vault_would_reject("name must be omitted instead of empty or null", when="name" in p.given and not (p.name or old))
    vault_would_reject(
        "type must be omitted instead of empty or null", when=bool(old and "type" in p.given) and not p.type
    )
    if kind == EXTERNAL and p.member_entity_ids:
        raise InvalidRequest("member entities can't be set manually for external groups")
    if kind == EXTERNAL and p.member_group_ids:
        raise InvalidRequest("member groups can't be set for external groups")
    return kind
