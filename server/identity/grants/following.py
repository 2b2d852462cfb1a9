"""Decides whether grants may follow their secrets to other API paths: in a move, a remount or an upgrade of KV.

Policy rules name API paths and stay behind, so a grant that followed unchecked would shed their restrictions.
"""

from collections.abc import Iterable

from ....common.errors import InvalidRequest
from ...access.policy.kv_grants import MountGrants, endpoints_of, parent_folders
from ...access.requests.request import CoreRequest
from ...mounts.mounts import Mount, MountEntry
from .comparison import Comparison, Place, TooComplex, Transition
from .holders import Holder, Holders, may_see


async def lost_restriction(comparison: Comparison, holder: Holder, changes: Iterable[Transition]) -> str:
    """Return why the changes would give a user of the holder's grants more access, or an empty string."""
    try:
        for change in changes:
            if difference := await comparison.difference(holder, change):
                policy = comparison.describe_policy(difference.policy)
                return f"{policy} restricts {change.old.mount.point}{change.old.path}"
    except TooComplex as error:
        return str(error)
    return ""


def outermost(paths: Iterable[str]) -> list[str]:
    all_paths = set(paths)
    return sorted(path for path in all_paths if all_paths.isdisjoint(parent_folders(path)))


async def check_mount_change(holders: Holders, req: CoreRequest, mount: Mount, entry: MountEntry) -> None:
    """Raise InvalidRequest if a grant in a mount would allow more once the mount has the settings ``entry``.

    A grant refers to the mount's UUID and cannot stay behind. Deleting it would lose data, so the change is rejected.
    """
    if not endpoints_of(mount):
        return
    changed = await holders.preview_mount(req, entry)
    if changed.point == mount.point and endpoints_of(changed) is endpoints_of(mount):
        return
    comparison, no_grants = Comparison(holders, req), MountGrants((), entry.uuid)
    async for holder in holders.in_mount(req, mount):
        grants = MountGrants(holder.record.grants, entry.uuid)
        changes = [
            Transition(Place(mount, path, grants), Place(changed, path, grants), no_grants)
            for path in outermost(grants.levels)
        ]
        if reason := await lost_restriction(comparison, holder, changes):
            details = f"of {holder.label} cannot follow {mount.point}, because {reason}"
            if not may_see(req, holder):
                details = f"in {mount.point} cannot follow it, because they could then allow more"
            raise InvalidRequest(
                f"the grants {details}. Restrict the new paths in the same way first, or remove these grants"
            )
