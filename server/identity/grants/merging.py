"""Gives the grants of an entity that is merged into another one to that target, in the transaction of the merge."""

from collections.abc import Iterator
from dataclasses import replace

from ....common.errors import InvalidRequest
from ...access.policy.kv_grants import EDITOR, KvGrant, MountGrants
from ...access.policy.restrictions import restricts
from ...access.requests.request import CoreRequest
from ..store.records import Entity
from .holders import MAX_GRANTS, Holder, Holders, authorize_granting


async def merged_grants(holders: Holders, req: CoreRequest, target: Holder, source: Entity) -> tuple[KvGrant, ...]:
    """Return the grants that the target has after the merge.

    Raises PermissionDenied if the caller may not change its grants, and InvalidRequest if the result would allow more
    than the grants of the two entities did.
    """
    old = target.record.grants
    if not source.grants:
        return old
    await authorize_granting(req, target)
    # The source's policies are deleted with it, so its grants would shed their restrictions.
    for name in sorted({*source.policies} - {*target.record.policies}):
        if (stored := await holders.policy(req, name)) and any(map(restricts, stored.policy.rules)):
            raise InvalidRequest(
                f"the policy {name} may restrict the grants of entity {source.name}. Attach it to {target.label} "
                "first, or remove these grants"
            )
    uuids = sorted({grant.mount for grant in (*old, *source.grants)})
    new = tuple(grant for uuid in uuids for grant in _union(MountGrants(old, uuid), MountGrants(source.grants, uuid)))
    if len(new) > MAX_GRANTS:
        raise InvalidRequest(f"an entity can have at most {MAX_GRANTS} grants: remove some before the merge")
    return new


def _union(first: MountGrants, second: MountGrants) -> Iterator[KvGrant]:
    """Yield the grants that allow what either holder could do. A narrow grant of one must not restrict the other."""
    for path in sorted({*first.levels, *second.levels}):
        deciding = [
            grants.by_path[outer] for grants in (first, second) if (outer := grants.deciding_path(path)) is not None
        ]
        strongest = [grant for grant in deciding if grant.level == EDITOR] or deciding
        if len({grant.level for grant in strongest}) > 1:
            raise InvalidRequest(
                "one entity is reader and the other is writer of the same secrets, and no level combines the two. "
                "Change one of these grants first, which may be in a disabled mount"
            )
        yield replace(min(strongest, key=lambda grant: grant.since), path=path)
