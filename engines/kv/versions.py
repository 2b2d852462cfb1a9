"""``delete/``, ``undelete/`` and ``destroy/``: operations on selected versions of a secret."""

import dataclasses
from collections.abc import Callable
from typing import Annotated

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...framework.messages import Request
from ...framework.params import Field
from ...framework.routes import update
from ...framework.toolkit.secret_paths import check_writable
from ...framework.wire import COMMA_INTS
from .authors import Author, author
from .deleted import DeletedRoutes
from .records import Secret, Version, is_readable, mark_destroyed, unpack_version, with_deletion_time
from .secrets import SecretPath, version_key


class VersionsParams(SecretPath):
    versions: Annotated[list[int], Field(
        "Numbers of the versions; those that do not exist are ignored.", COMMA_INTS,
    )] = dataclasses.field(default_factory=list)  # fmt: skip


class VersionRoutes(DeletedRoutes):
    @update("delete/{path:path}")
    async def delete_versions(self, req: Request, p: VersionsParams) -> None:
        """Delete versions of a secret. Their data stays until it is destroyed or pruned, and can be undeleted."""
        now = self.clock.time()
        deleted = rfc3339(now)
        await self._update_versions(
            req,
            p,
            "deleted_versions",
            lambda _, version: with_deletion_time(version, deleted) if is_readable(version, now) else version,
            author(req),
        )

    @update("undelete/{path:path}")
    async def undelete_versions(self, req: Request, p: VersionsParams) -> None:
        """Undelete versions of a secret.

        If versions are deleted automatically after some time, that time starts again.
        """
        config = await self.config(req.storage)
        now = self.clock.time()

        def restore(secret: Secret, version: Version) -> Version:
            lifetime = secret.version_lifetime(config)
            return with_deletion_time(version, rfc3339(now + lifetime) if lifetime else "")

        await self._update_versions(req, p, "undeleted_versions", restore, author(req, "undelete"))

    @update("destroy/{path:path}")
    async def destroy_versions(self, req: Request, p: VersionsParams) -> None:
        """Permanently destroy the data of the selected versions of a secret.

        If no secret exists at the path, this destroys the versions of the one that was deleted last.
        """
        if not p.versions:
            raise InvalidRequest("no version number provided")
        changed = await self._update_versions(req, p, "destroyed_versions", lambda _, version: mark_destroyed(version))
        for number in p.versions:
            req.storage.delete(version_key(p.path, number))
        retained = await self.destroy_retained_versions(req, p.path, p.versions)
        if retained is not None and not changed:
            _notify(req, p, "destroyed_versions", retained)

    async def _update_versions(
        self,
        req: Request,
        p: VersionsParams,
        event_field: str,
        change: Callable[[Secret, Version], Version],
        version_author: Author = "",
    ) -> bool:
        """Apply ``change`` to the selected versions that are not destroyed, and return whether any of them changed.

        ``event_field`` is the key under which the event lists the versions. ``version_author`` is recorded as having
        deleted or undeleted them.
        """
        check_writable(p.path)
        if not p.versions:
            raise InvalidRequest("No version number provided")
        secret = await self.load_for_update(req.storage, p.path)
        if secret is None:
            return False
        selected = set(map(str, p.versions))
        versions = {
            number: change(secret, version) if number in selected and not unpack_version(version)[2] else version
            for number, version in secret.versions.items()
        }
        if versions == secret.versions:
            return False
        if version_author:
            touched = [number for number, version in versions.items() if version != secret.versions[number]]
            deleted_by = version_author if event_field == "deleted_versions" else ""
            secret = secret.copy_with(
                deleted_by={**secret.deleted_by, **dict.fromkeys(touched, deleted_by)}, last_updated_by=version_author
            )
        secret = secret.copy_with(versions=versions)
        self.save_secret(req.storage, p.path, secret)
        _notify(req, p, event_field, secret)
        return True


def _notify(req: Request, p: VersionsParams, event_field: str, secret: Secret) -> None:
    """Publish the event for a delete, undelete or destroy request, with its version numbers under ``event_field``."""
    details = {"data_path": f"data/{p.path}", event_field: str(p.versions)}
    req.notify(f"kv-v2/{req.path.partition('/')[0]}", lambda: secret.event_metadata(**details))
