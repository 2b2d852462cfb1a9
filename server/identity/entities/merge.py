"""The ``entity/merge`` route, which merges several entities into one."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import Annotated, Any

from ....common.errors import InvalidRequest, MultipleErrors
from ....framework import Field, Params, Response, update
from ...access.requests.request import CoreRequest
from ...mounts.mounts import Router
from ...mounts.route_groups import RouteGroup
from ..base import AliasFormatter
from ..credentials.credentials import CredentialRevoker
from ..credentials.kinds import Event
from ..grants.holders import Holder, Holders
from ..grants.merging import merged_grants
from ..mfa.requirements import Requirements
from ..store.records import Alias, Entity
from ..store.store import IdentityStore


class MergeParams(Params):
    from_entity_ids: Annotated[
        tuple[str, ...], Field("IDs of the entities to merge into to_entity_id. These entities are deleted.")
    ] = ()
    to_entity_id: Annotated[str, Field("ID of the entity to merge into.")] = ""
    force: Annotated[
        bool,
        Field("Merge even if two entities have a key or recovery codes for one TOTP method. The target keeps its own."),
    ] = False
    conflicting_alias_ids_to_keep: Annotated[
        tuple[str, ...], Field("Which alias to keep if both entities have one on the same mount.")
    ] = ()


class MergeRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    revoker: CredentialRevoker
    requirements: Requirements
    holders: Holders

    @update("entity/merge")
    async def merge_entities(self, req: CoreRequest, p: MergeParams) -> Response | None:
        """Merge entities into a target entity, which receives their aliases, groups and grants, and keeps its own
        policies and metadata.

        Tokens of the merged entities then belong to the target, except that those of a disabled entity are revoked. If
        two entities have an alias on the same mount, you must choose which alias to keep, and can only merge two
        entities per request.
        """
        identity, view, mounts = self.identity, self.identity.view(req), AliasFormatter(self.router)
        if not p.to_entity_id:
            raise InvalidRequest("missing entity id to merge to")
        if not p.from_entity_ids:
            raise InvalidRequest("missing entity ids to merge from")
        if p.to_entity_id in p.from_entity_ids:
            raise InvalidRequest("to_entity_id should not be present in from_entity_ids")
        target = await identity.entities.get(view, p.to_entity_id)
        if target is None:
            raise InvalidRequest("entity id to merge to is invalid")
        sources = []
        for id_ in dict.fromkeys(p.from_entity_ids):
            source = await identity.entities.get(view, id_)
            if source is None:
                raise InvalidRequest("entity id to merge from is invalid")
            sources.append(source)
        for accessor, count in Counter(alias.mount_accessor for source in sources for alias in source.aliases).items():
            if count > 1:
                raise InvalidRequest(
                    f"mount accessor {accessor} found in multiple fromEntities, merge should be done with one "
                    "fromEntity at a time"
                )
        conflicts = _find_conflicts(target, sources)
        if conflicts and not p.conflicting_alias_ids_to_keep:
            return self._conflict_response(req, target, conflicts)
        if conflicts and len(sources) > 1:
            raise InvalidRequest(
                "conflicting_alias_ids_to_keep works with only one source entity: merge one entity at a time"
            )
        keep_ids = frozenset(p.conflicting_alias_ids_to_keep)
        drop_ids = {
            _alias_to_drop(target_alias, source_alias, keep_ids).id for target_alias, _, source_alias in conflicts
        }
        for entity in (target, *sources):
            for alias in (each for each in entity.aliases if each.id in drop_ids):
                await self.revoker.revoke(req, Event.ALIAS_REMOVED, entity, {alias.mount_accessor})
                await identity.former_logins.add(view, alias, mounts.entry(alias.mount_accessor), entity.id, target.id)
        merged = replace(target, aliases=tuple(alias for alias in target.aliases if alias.id not in drop_ids))
        for source in sources:
            grants = await merged_grants(self.holders, req, Holder.by_id(identity.entities, merged), source)
            merged = replace(merged, grants=grants)
        await self.requirements.merge_factors(req, sources, target, drop_ids, p.force)
        await self.requirements.save_entity(req, merged, target)
        for source in sources:
            await self.revoker.revoke_for_merged_entity(req, source)
            await identity.emails.hand_over(view, source, merged)
            merged = await identity.merge(view, merged, source, [a for a in source.aliases if a.id not in drop_ids])
        return None

    def _conflict_response(self, req: CoreRequest, target: Entity, conflicts: list[AliasConflict]) -> Response:
        mounts = AliasFormatter(self.router)
        lines = [
            "toEntity and at least one fromEntity have aliases with the same mount accessor, repeat the merge request "
            "specifying exactly one fromEntity, clashes: "
        ]
        details: dict[str, dict[str, Any]] = {}
        for target_alias, source, source_alias in conflicts:
            lines.append(
                f"mountAccessor: {target_alias.mount_accessor}, toEntity ID: {target.id}, fromEntity ID: {source.id}, "
                f"conflicting toEntity alias ID: {target_alias.id}, conflicting fromEntity alias ID: {source_alias.id}"
            )
            for alias, entity in ((target_alias, target), (source_alias, source)):
                mount = mounts.describe_mount(alias)
                details[alias.id] = {"alias": alias.name, "entity": entity.name, "entity_id": entity.id,
                                  "mount": mount["mount_type"], "mount_path": mount["mount_path"]}  # fmt: skip
        error = MultipleErrors(*lines)
        return Response(status=400, data={"errors": error.messages, "data": list(details.values())}, bare=True)


AliasConflict = tuple[Alias, Entity, Alias]
"""An alias of the target entity, a source entity, and the source's alias on the same mount."""


def _find_conflicts(target: Entity, sources: Iterable[Entity]) -> list[AliasConflict]:
    """Return the pairs of aliases that the target and a source entity have on the same mount."""
    by_mount = {alias.mount_accessor: alias for alias in target.aliases}
    return [
        (by_mount[alias.mount_accessor], source, alias)
        for source in sources
        for alias in source.aliases
        if alias.mount_accessor in by_mount
    ]


def _alias_to_drop(target_alias: Alias, source_alias: Alias, keep_ids: frozenset[str]) -> Alias:
    """Return the conflicting alias that is not in ``keep_ids``. Raises InvalidRequest unless exactly one of the two is
    kept.
    """
    if target_alias.id not in keep_ids and source_alias.id not in keep_ids:
        raise InvalidRequest(
            "conflicting mount accessors in following alias IDs and neither were present in "
            f"conflicting_alias_ids_to_keep: {source_alias.id}, {target_alias.id}"
        )
    if target_alias.id in keep_ids and source_alias.id in keep_ids:
        raise InvalidRequest(f"only one of the conflicting alias IDs can be kept: {source_alias.id}, {target_alias.id}")
    return source_alias if target_alias.id in keep_ids else target_alias
