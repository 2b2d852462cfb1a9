"""Records the policies of a new token's ancestors, so that omitting one does not free an entity's grants from it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from ..policy.subject import Subjects
from ..requests.privileged import root_view
from ..requests.request import CoreRequest
from ..tokens.entry import ANCESTOR_POLICIES, OMITTED_POLICIES


async def inherited_policies(
    req: CoreRequest, entities: Subjects, entity_id: str, policies: Sequence[str]
) -> dict[str, Any]:
    """Return the extensions for a token that the caller creates with this entity, which may be none, and policies.

    Policies restrict only the entity whose token had them. A token with another entity still passes them on, because a
    token role can give its child the first entity again.
    """
    parent = req.caller
    if parent.namespace != req.namespace.token_id:  # No descendant can have an entity of the parent's namespace.
        return {}
    by_entity: dict[str, list[str]] = dict(parent.extensions.get(ANCESTOR_POLICIES, ()))
    if parent.entity_id:
        by_entity[parent.entity_id] = [*parent.policies, *parent.omitted_policies]
    own = set[str]()
    for id_ in list(by_entity):
        if entity_id and (id_ == entity_id or await _was_merged_into(req, entities, id_, entity_id)):
            own.update(by_entity.pop(id_))
    extensions = {OMITTED_POLICIES: sorted(own.difference(policies)), ANCESTOR_POLICIES: by_entity}
    return {name: value for name, value in extensions.items() if value}


async def _was_merged_into(req: CoreRequest, entities: Subjects, source_id: str, target_id: str) -> bool:
    profile = await entities.profile(root_view(req), source_id)
    return profile is not None and profile.id == target_id
