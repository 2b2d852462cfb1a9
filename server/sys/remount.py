"""``sys/remount``: moves a mount to another path."""

import uuid
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field, replace
from functools import partial
from typing import Annotated, Any

from ...common.errors import InvalidRequest, existing
from ...framework import Field, Params, Response, read, update
from ..access.leases.revocations import Revocations
from ..access.namespaces.routing import Routing
from ..access.quotas.quotas import Quotas
from ..access.requests.privileged import root_view
from ..access.requests.request import CoreRequest
from ..mounts.mounts import SINGLETONS, Mount, MountEntry, Router, clean_path
from ..mounts.route_groups import RouteGroup
from ..namespaces.mount_table import MountTable, has_leases
from .mounts import PROTECTED_PREFIXES

_MAX_MOVE_HISTORY = 1000


class RemountParams(Params):
    from_: Annotated[str, Field("Current path of the mount.")] = ""
    to: Annotated[str, Field("New path of the mount.")] = ""


class MoveId(Params):
    migration_id: Annotated[str, Field("Migration ID from the remount response.")]


class RemountRoutes(RouteGroup):
    router: Router
    routing: Routing
    mounts: MountTable
    revocations: Revocations
    quotas: Callable[[], Quotas]
    check_grants: Callable[[CoreRequest, Mount, MountEntry], Awaitable[None]]

    _moves: dict[str, dict[str, Any]] = field(default_factory=dict, init=False)

    @update("remount", sudo=True, in_namespaces=True)
    async def remount(self, req: CoreRequest, p: RemountParams) -> Response:
        """Move a mount and its data to another path."""
        source, target = _parse_paths(p)
        mount = await self._require_movable(req, source, target)
        entry = replace(await self.mounts.stored_entry(root_view(req), mount), path=target.removeprefix("auth/"))
        await self.check_grants(req, mount, entry)
        # Lease IDs contain the old path, which will become invalid. Tokens are revoked after this transaction, as when
        # a mount is disabled.
        if has_leases(mount):
            await self.revocations.revoke_prefix(source.rstrip("/"), tokens=False, persist=False)
        if mount.entry.table == "auth":
            req.after_commit.append(self.revocations.revoke_mount_tokens(root_view(req), source))
        # Also revoke the leases that were issued in the meantime.
        req.after_commit.append(partial(self.revocations.revoke_prefix_later, source.rstrip("/")))
        await self.mounts.replace(root_view(req), mount, entry)
        await self.quotas().move_mount(root_view(req), req.namespace.path, source, target)
        migration_id = str(uuid.uuid4())
        req.on_commit(lambda: self._record_move(migration_id, source, target))
        return Response(
            data={"migration_id": migration_id},
            warnings=[
                "Mount move has been queued. Progress will be reported in the server's log, "
                "tagged with the returned migration_id"
            ],
            flat=True,
        )

    def _record_move(self, migration_id: str, source: str, target: str) -> None:
        """Record a completed move in memory for ``remount/status``, evicting the oldest record at the limit."""
        if len(self._moves) >= _MAX_MOVE_HISTORY:
            del self._moves[next(iter(self._moves))]
        self._moves[migration_id] = {"source_mount": source, "target_mount": target, "status": "success"}

    @read("remount/status/{migration_id:segment}", in_namespaces=True)
    async def remount_status(self, req: CoreRequest, p: MoveId) -> Mapping[str, Any]:
        """Show the status of a move."""
        return {"migration_id": p.migration_id, "migration_info": existing(self._moves.get(p.migration_id))}

    async def _require_movable(self, req: CoreRequest, source: str, target: str) -> Mount:
        """Return the mount at ``source``. Raises InvalidRequest if it cannot be moved to ``target``."""
        if source.startswith(SINGLETONS) or source == "auth/token/":
            raise InvalidRequest(f'cannot remount "{source}"')
        current = req.namespace
        for path in (source, target):
            namespace, relative_path = self.routing.tree.find(current.path, path)
            if relative_path and namespace.id != current.id:
                raise InvalidRequest(
                    "a mount cannot be moved to another namespace. To move it within its namespace, send the "
                    "request there"
                )
        mount = self.router.get(source)
        if mount is None:
            raise InvalidRequest(f'no matching mount at "{source}"')
        relative = target.removeprefix("auth/")
        if mount.entry.table == "auth" and relative in ("", target):
            raise InvalidRequest(f'cannot remount auth mount to non-auth mount "{target}"')
        if mount.entry.table == "mounts" and (relative != target or target.startswith(PROTECTED_PREFIXES)):
            raise InvalidRequest(f"cannot remount to destination {target}")
        if (other_mount := await self.mounts.find_conflict(root_view(req), target)) is not None:
            raise InvalidRequest(f'path already in use at "{other_mount.point}"')
        if (child := await self.routing.tree.find_conflict(root_view(req), req.namespace, target)) is not None:
            raise InvalidRequest(f'path already in use at "{child.path}"')
        return mount


def _parse_paths(p: RemountParams) -> tuple[str, str]:
    """Return the normalized source and target paths. Raises InvalidRequest if one is missing or invalid."""
    if not p.from_ or not p.to:
        raise InvalidRequest("both 'from' and 'to' path must be specified as a string")
    for name, raw in (("from", p.from_), ("to", p.to)):
        if raw != raw.strip():
            raise InvalidRequest(f"'{name}' path cannot contain trailing whitespace")
    return clean_path(p.from_), clean_path(p.to)
