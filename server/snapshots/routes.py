"""``sys/storage/raft/snapshot``: save and restore the whole store as one file.

The path contains ``raft`` as in Vault, but works for every store that can be copied during operation.
"""

from typing import TYPE_CHECKING, Annotated

from ...common.errors import InvalidRequest
from ...framework import Field, NoParams, Params, Response, read, update
from ...framework.messages import Advice
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from .target import INCOMPLETE_SUFFIX

if TYPE_CHECKING:
    from .restore import SnapshotRestorer
    from .server_snapshots import ServerSnapshots


class RestoreParams(Params):
    allow_incomplete: Annotated[bool, Field("If true, a snapshot of damaged storage is accepted.")] = False


class SnapshotRoutes(RouteGroup):
    snapshots: ServerSnapshots
    restorer: SnapshotRestorer

    @read("storage/raft/snapshot", streams=True)
    async def save_snapshot(self, req: CoreRequest, p: NoParams) -> Response:
        """Save a snapshot, and return it as the response body.

        All secrets in it are encrypted. To verify and restore it, send it to the same path with POST.
        """
        meta, content = await self.snapshots.save()
        suffix = INCOMPLETE_SUFFIX if meta.get("incomplete") else ".snap"
        name = f"caveau-{meta['time'].replace(':', '').partition('.')[0].rstrip('Z')}Z{suffix}"
        headers = {"Content-Type": "application/gzip", "Content-Disposition": f'attachment; filename="{name}"'}
        return Response(stream=content, headers=headers)

    @update("storage/raft/snapshot", writes=False, streams=True)
    async def restore_snapshot(self, req: CoreRequest, p: RestoreParams) -> Response:
        """Restore a snapshot of this cluster from the request body. This resets all stored data to that time.

        The whole snapshot is checked before anything changes. The server must have the same keys as the one that saved
        it, and must not have had a lockdown since.
        """
        return await self._restore(req, p, force=False)

    @update("storage/raft/snapshot-force", writes=False, sealed=True, streams=True)
    async def force_snapshot(self, req: CoreRequest, p: RestoreParams) -> Response:
        """Restore a snapshot of another cluster. From then on, the unseal keys of that cluster apply here.

        An uninitialized server accepts a snapshot from anyone, just as anyone can initialize it.
        """
        if req.token is None:
            await self.restorer.check_uninitialized(req.logical_request.peer)
        return await self._restore(req, p, force=True)

    async def _restore(self, req: CoreRequest, p: RestoreParams, *, force: bool) -> Response:
        """Replace the whole store with the snapshot in the request body. ``force`` also accepts a snapshot from
        another cluster or with older unseal keys.
        """
        if (content := req.logical_request.content) is None:
            raise InvalidRequest("the request body must be a snapshot")
        authorize = None if req.token is None else req.authorize_again
        undone = await self.restorer.restore(content, authorize, force=force, allow_incomplete=p.allow_incomplete)
        return Response(warnings=[*map(Advice, undone)])
