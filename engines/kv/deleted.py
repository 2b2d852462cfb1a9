"""``deleted/`` and ``restore/``: secrets that were deleted with their history, but are retained for restoring.

A purge, the end of retention and the limit for one path remove them. See ``recycle_bin.py`` for their storage.

These routes expose secrets whose access is controlled by policies on ``data/`` and ``metadata/``, so they authorize the
caller through subrequests to those paths.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, override

from ...common.clock import rfc3339
from ...common.errors import Conflict, InvalidRequest, NotFound, PermissionDenied, existing
from ...framework.batches import Batcher
from ...framework.concurrency.tasks import NamedLocks
from ...framework.engine import Context
from ...framework.messages import Request, Response
from ...framework.routes import delete, list_, read, update
from ...framework.storage import ReadView, View
from ...framework.toolkit import secret_paths
from ...framework.toolkit.intact_reads import IntactView, is_stored
from ...framework.toolkit.kv_backend import ExportedSecret, noop_handler
from . import deleted_access, recycle_bin
from .deleted_access import predates_grant
from .deleted_moves import DeletedMoves
from .records import Secret, SecretWithHistory, mark_destroyed
from .recycle_bin import LATEST_PREFIX, Retained
from .secrets import FolderParams, SecretPath, metadata_key
from .transfer import SecretExists, SecretTransfer

_CHANGED = "another request changed the secret while it was being deleted"


class DeletedRoutes(SecretTransfer, DeletedMoves):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._copy_locks = NamedLocks()  # by path

    async def delete_with_history(self, req: Request, path: str) -> bool:
        """Delete a secret with its history, retaining a copy for the configured period. Return whether it existed."""
        secret = await self.load_for_removal(req.storage, path)
        if secret is None:
            return False
        if seconds := self.context.system.keep_deleted_for() if self.context.system else 0:
            await self._retain(req.storage, path, secret, int(self.clock.time() + seconds))
            is_protected = partial(predates_grant, caller=req.subrequests(), needed=deleted_access.PURGE)
            for retained in await recycle_bin.add_to_series(req.storage, path, is_protected):
                await self._remove(req.storage, retained)
        elif abandoned := await _partial_copy(req.storage, path):
            await self._remove(req.storage, abandoned)
        self.remove_secret(req.storage, path, secret)
        return True

    async def _retain(self, storage: View, path: str, secret: Secret, until: int) -> None:
        """Store the copy of a secret that is about to be deleted in the transaction of ``storage``.

        A history of more than one batch is copied in transactions of its own, before that one commits. If this is
        interrupted, the secret is intact, and has a partial copy, which the next attempt completes or replaces.
        """

        async def begin(view: View, *, is_partial: bool) -> Retained:
            if abandoned := await _partial_copy(view, path):
                await self._remove(view, abandoned)
            retained = Retained(path, secret, until, await recycle_bin.make_room(view, path), is_partial)
            if not is_partial:
                retained = retained.deleted(self.clock.time())
            recycle_bin.save_latest(view, retained)
            self.system.schedule(view, until, retained.task_id)
            return retained

        async def begin_or_resume(view: View) -> tuple[Retained, list[str]] | None:
            """Return the record and the versions to copy, or None if a concurrent request has deleted the secret."""
            if not await is_stored(view, metadata_key(path)):
                return None
            retained = await _partial_copy(view, path)
            if retained is None or retained.secret != secret:
                return await begin(view, is_partial=True), [*secret.versions]
            self.system.unschedule(view, retained.until, retained.task_id)
            self.system.schedule(view, until, retained.task_id)
            recycle_bin.save_latest(view, retained := retained._replace(until=until))
            copied = set(await recycle_bin.version_keys(view, path))
            return retained, [number for number in secret.versions if retained.version_key(number) not in copied]

        async def copy(retained: Retained, numbers: list[str], view: View) -> list[str] | None:
            """Copy a batch, and return the remaining versions, or None if the copy was purged or changed."""
            if await view.get(LATEST_PREFIX + path) != retained.encode():
                return None
            texts, remaining = await self._load_batch(view, path, numbers)
            await self.require_free_space(sum(len(text) for _, text in texts))  # The original is still stored.
            _put_versions(view, retained, texts)
            return remaining

        remaining: list[str] | None
        texts, remaining = await self._load_batch(storage, path, [*secret.versions])
        if not remaining:
            _put_versions(storage, await begin(storage, is_partial=False), texts)
            return
        async with self._copy_locks(path):
            if (begun := await self.system.transact(begin_or_resume)) is None:
                raise Conflict(_CHANGED)
            retained, remaining = begun
            while remaining:
                remaining = await self.system.transact(partial(copy, retained, remaining))
            # This read makes the deletion conflict with any later change of the copy.
            if remaining is None or await storage.get(LATEST_PREFIX + path) != retained.encode():
                raise Conflict(_CHANGED)
            recycle_bin.save_latest(storage, retained.deleted(self.clock.time()))

    async def _load_batch(
        self, storage: ReadView, path: str, numbers: list[str]
    ) -> tuple[list[tuple[str, bytes]], list[str]]:
        """Return the intact data of the first of the versions ``numbers``, and the numbers that did not fit."""
        batcher = Batcher[tuple[str, bytes]]()
        for count, number in enumerate(numbers, 1):
            text = await self.load_data(IntactView(storage), path, int(number))
            if text is not None and batcher.add((number, text), len(text)):
                return batcher.take(), numbers[count:]
        return batcher.take(), []

    @override
    async def has_restorable(self, storage: ReadView, path: str) -> bool:
        key = LATEST_PREFIX + path
        return bool(await storage.list(key, limit=1) if key.endswith("/") else await storage.get(key))

    async def destroy_retained_versions(self, req: Request, path: str, numbers: Sequence[int]) -> Secret | None:
        """Destroy versions of the secret that was deleted last, unless the numbers belong to a secret that exists.

        Returns the updated metadata, or None if nothing changed.
        """
        storage = req.storage
        if await is_stored(storage, metadata_key(path)):
            retained = await _partial_copy(storage, path)
        else:
            retained = await recycle_bin.latest(storage, path)
        if retained is None:
            return None
        if predates_grant(retained, req.subrequests(), deleted_access.DESTROY):
            raise deleted_access.denial(path)
        chosen, secret = set(map(str, numbers)), retained.secret
        versions = {
            number: mark_destroyed(version) if number in chosen else version
            for number, version in secret.versions.items()
        }
        if versions == secret.versions:
            return None
        for number in chosen:
            storage.delete(retained.version_key(number))
        changed = secret.copy_with(versions=versions)
        recycle_bin.save_latest(storage, retained._replace(secret=changed))
        return changed

    @list_("deleted[/{path:path}]", not_in_vault=True)
    async def list_deleted(self, req: Request, p: FolderParams) -> Any:
        """List the deleted secrets in a folder that can be restored.

        This also requires the list capability on the folder under metadata/.
        """
        caller, folder = req.subrequests(), secret_paths.folder_prefix(p.path)

        async def handle(req: Request, page: FolderParams) -> dict[str, Any]:
            keys = await deleted_access.visible_keys(req.storage, folder, page.after, max(page.limit, 0), caller)
            return {"keys": existing(keys)}

        page = {"after": p.after, "limit": p.limit}
        return (await caller.send("list", self.metadata_path(folder), page, handle)).data

    @read("deleted/{path:path}", not_in_vault=True)
    async def read_deleted(self, req: Request, p: SecretPath) -> Any:
        """Read the metadata of the secret that was deleted last at a path, and the time until which it can be restored.

        earlier_deletions is the number of other deleted secrets at that path. This also requires the read capability on
        the path under metadata/.
        """
        caller = req.subrequests()

        async def handle(req: Request, _: Any) -> dict[str, Any]:
            retained = await self._load_deleted(req.storage, p.path)
            if predates_grant(retained, caller, deleted_access.READ):
                raise _not_restorable(p.path)
            earlier = (await recycle_bin.all_at(req.storage, p.path))[:-1]
            count = sum(not predates_grant(each, caller, deleted_access.READ) for each in earlier)
            return retained.secret.describe() | {
                "restorable_until": rfc3339(retained.until),
                "earlier_deletions": count,
            }

        return (await caller.send("read", self.metadata_path(p.path), handler=handle)).data

    @update("restore/{path:path}", not_in_vault=True)
    async def restore_secret(self, req: Request, p: SecretPath) -> None:
        """Restore the secret that was deleted last at a path, with its history.

        This also requires the create capability on its path under data/, and under metadata/ if it has settings or
        custom metadata.
        """
        subrequests = req.subrequests()
        try:
            retained = await self._load_deleted(req.storage, p.path)
        except NotFound as error:  # Report this only to callers who would be allowed to restore it.
            await subrequests.send("update", self.data_path(p.path), {"data": {}}, noop_handler)
            cause = "" if self.system.keep_deleted_for() else ", because this server's keep_deleted_for is 0"
            raise NotFound(f"{error}{cause}; to undo `kv delete`, run `caveau kv undelete -versions=NUMBER`") from None
        if predates_grant(retained, subrequests, deleted_access.RESTORE):
            raise deleted_access.denial(p.path)
        secret = retained.secret
        texts = {number: await req.storage.get(retained.version_key(number)) for number in secret.versions}
        data = {number: text for number, text in texts.items() if text}
        # A version has no data if it was damaged when the secret was deleted, or if a repair has discarded it since.
        lost = {number: mark_destroyed(secret.versions[number]) for number in texts.keys() - data}
        restored = SecretWithHistory(secret.copy_with(versions={**secret.versions, **lost}), data)
        try:
            omitted = await self.import_secret(p.path, ExportedSecret(restored, 0), subrequests)
        except SecretExists as error:
            raise InvalidRequest(f"{error}: move it to another path with `caveau kv move`, and restore again") from None
        if omitted:
            required_path = f"{req.mount_point}{self.metadata_path(p.path)}"
            raise PermissionDenied(
                f"permission denied: this request requires the capability create for {required_path}"
            )
        await self._remove(req.storage, retained)
        req.notify("kv-v2/restore", lambda: secret.event_metadata(data_path=f"data/{p.path}"))

    @delete("deleted/{path:path}", not_in_vault=True)
    async def destroy_deleted(self, req: Request, p: SecretPath) -> Response | None:
        """Permanently remove all deleted secrets at a path, so that they can no longer be restored.

        This also requires the delete capability on the path under metadata/.
        """
        caller = req.subrequests()
        records = await recycle_bin.all_at(req.storage, p.path)
        covered = [each for each in records if not predates_grant(each, caller, deleted_access.PURGE)]
        if records and not covered:
            raise deleted_access.denial(p.path)

        async def purge(req: Request, _: Any) -> None:
            if covered == records:  # This also removes damaged ones.
                for retained in await recycle_bin.remove_all(req.storage, p.path):
                    self.system.unschedule(req.storage, retained.until, retained.task_id)
                return
            for retained in covered:
                await self._remove(req.storage, retained)

        await caller.send("delete", self.metadata_path(p.path), handler=purge)
        if not records and await deleted_access.is_visible_folder(
            req.storage, secret_paths.folder_prefix(p.path), caller
        ):
            raise InvalidRequest(f"{p.path} is a folder of deleted secrets: list it, and purge each secret in it")
        if covered == records:
            return None
        return Response(warnings=[f"What was deleted at {p.path} before you were granted access has not been purged."])

    @override
    async def due(self, storage: View, id: str) -> None:
        """Purge the deleted secret of the scheduled task ``id`` if its retention period has expired."""
        path, position = recycle_bin.parse_task_id(id)
        retained = await recycle_bin.earlier(storage, path, position) or await recycle_bin.latest(storage, path)
        if retained and retained.position == position and self.clock.is_due(retained.until):
            await self._remove(storage, retained)

    async def _load_deleted(self, storage: ReadView, path: str) -> Retained:
        """Return the secret that a restore would bring back. Raises NotFound if there is none."""
        retained = await recycle_bin.latest(storage, path)
        if retained and retained.until > self.clock.time():  # Otherwise it has expired, and its purge is still pending.
            return retained
        raise _not_restorable(path)

    async def _remove(self, storage: View, retained: Retained) -> None:
        await recycle_bin.remove(storage, retained)
        self.system.unschedule(storage, retained.until, retained.task_id)


def _not_restorable(path: str) -> NotFound:
    return NotFound(f"no deleted secret at {path} can be restored")


async def _partial_copy(storage: ReadView, path: str) -> Retained | None:
    retained = await recycle_bin.latest(IntactView(storage), path)
    return retained if retained and retained.is_partial else None


def _put_versions(storage: View, retained: Retained, texts: list[tuple[str, bytes]]) -> None:
    for number, text in texts:
        storage.put(retained.version_key(number), text)
