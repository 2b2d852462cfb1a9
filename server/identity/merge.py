"""``entity/merge``: merge several entities into one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import Annotated, Any

from ...framework import Engine, Field, Params, Response, update
from ...framework.errors import InvalidRequest, MultipleErrors
from ..requests.request import CoreRequest
from .base import Mounts
from .records import Alias, Entity


class MergeParams(Params):
    from_entity_ids: Annotated[tuple[str, ...], Field("Entities to merge into the other one. They are deleted.")] = ()
    to_entity_id: Annotated[str, Field("The entity that remains.")] = ""
    force: Annotated[bool, Field("Accepted for older clients; ignored.", deprecated=True)] = False
    conflicting_alias_ids_to_keep: Annotated[
        tuple[str, ...], Field("Which alias to keep if both entities have one on the same mount.")
    ] = ()


class MergeRoutes(Engine):
    @update("entity/merge")
    async def merge_entities(self, req: CoreRequest, p: MergeParams) -> Response | None:
        """Merge entities into another one. It gets their aliases and groups, and keeps its own policies and metadata.

        Tokens of the merged entities then belong to the remaining one. If two entities have an alias on the same mount,
        you must choose one of the aliases, and can only merge two entities per request.
        """
        identity, view = req.tenant.identity, req.root
        if not p.to_entity_id:
            raise InvalidRequest("missing entity id to merge to")
        if not p.from_entity_ids:
            raise InvalidRequest("missing entity ids to merge from")
        if p.to_entity_id in p.from_entity_ids:
            raise InvalidRequest("to_entity_id should not be present in from_entity_ids")
        into = await identity.entities.get(view, p.to_entity_id)
        if into is None:
            raise InvalidRequest("entity id to merge to is invalid")
        others = []
        for id_ in dict.fromkeys(p.from_entity_ids):
            other = await identity.entities.get(view, id_)
            if other is None:
                raise InvalidRequest("entity id to merge from is invalid")
            others.append(other)
        for accessor, number in Counter(alias.mount_accessor for other in others for alias in other.aliases).items():
            if number > 1:
                raise InvalidRequest(
                    f"mount accessor {accessor} found in multiple fromEntities, merge should be done with one "
                    "fromEntity at a time"
                )
        clashes = _clashes(into, others)
        if clashes and not p.conflicting_alias_ids_to_keep:
            return _refusal(req, into, clashes)
        if clashes and len(others) > 1:
            raise InvalidRequest("to choose between aliases, merge one entity at a time")
        kept = frozenset(p.conflicting_alias_ids_to_keep)
        dropped = {_loser(mine, theirs, kept).id for mine, _, theirs in clashes}
        merged = replace(into, aliases=tuple(alias for alias in into.aliases if alias.id not in dropped))
        identity.entities.save(view, merged, into)
        for other in others:
            merged = await identity.merge(view, merged, other, [a for a in other.aliases if a.id not in dropped])
        return None


Clash = tuple[Alias, Entity, Alias]
"""An alias, and another entity with its alias on the same mount."""


def _clashes(into: Entity, others: Iterable[Entity]) -> list[Clash]:
    taken = {alias.mount_accessor: alias for alias in into.aliases}
    return [
        (taken[alias.mount_accessor], other, alias)
        for other in others
        for alias in other.aliases
        if alias.mount_accessor in taken
    ]


def _loser(mine: Alias, theirs: Alias, kept: frozenset[str]) -> Alias:
    if mine.id not in kept and theirs.id not in kept:
        raise InvalidRequest(
            "conflicting mount accessors in following alias IDs and neither were present in "
            f"conflicting_alias_ids_to_keep: {theirs.id}, {mine.id}"
        )
    if mine.id in kept and theirs.id in kept:
        raise InvalidRequest(f"only one of the conflicting alias IDs can be kept: {theirs.id}, {mine.id}")
    return theirs if mine.id in kept else mine


def _refusal(req: CoreRequest, into: Entity, clashes: list[Clash]) -> Response:
    """The answer with the conflicting aliases."""
    mounts = Mounts(req)
    lines = [
        "toEntity and at least one fromEntity have aliases with the same mount accessor, repeat the merge request "
        "specifying exactly one fromEntity, clashes: "
    ]
    told: dict[str, dict[str, Any]] = {}
    for mine, other, theirs in clashes:
        lines.append(
            f"mountAccessor: {mine.mount_accessor}, toEntity ID: {into.id}, fromEntity ID: {other.id}, "
            f"conflicting toEntity alias ID: {mine.id}, conflicting fromEntity alias ID: {theirs.id}"
        )
        for alias, entity in ((mine, into), (theirs, other)):
            place = mounts.describe(alias)
            told[alias.id] = {"alias": alias.name, "entity": entity.name, "entity_id": entity.id,
                              "mount": place["mount_type"], "mount_path": place["mount_path"]}  # fmt: skip
    error = MultipleErrors(*lines)
    return Response(status=400, data={"errors": error.messages, "data": list(told.values())}, bare=True)
