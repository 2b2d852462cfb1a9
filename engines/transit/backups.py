"""``backup/`` and ``restore/``: a key as text, to keep or to move to another server."""

import re
from typing import Annotated, Any

from ...common.errors import InvalidRequest, NotFound
from ...framework.concurrency.offload import run_in_thread
from ...framework.messages import Request, Response
from ...framework.params import Field, Params
from ...framework.routes import read, update
from . import backup_format
from .keytypes import EXTERNAL
from .named_key import Key
from .store import KeyName, KeyStore

_KEY_NAME_PATTERN = re.compile(r"\w(?:[\w.-]*\w)?", re.ASCII)


def _lost_versions(key: Key, backup: Key) -> str:
    """Return the comma-separated version numbers of ``key`` that would be lost if ``backup`` replaced it."""
    kept = {number: (version.material, version.public_bytes) for number, version in backup.versions.items()}
    lost = [n for n, version in key.versions.items() if kept.get(n) != (version.material, version.public_bytes)]
    return ", ".join(map(str, sorted(lost)))


class Backup(Params):
    name: Annotated[str, Field("Name of the restored key; by default its original name.")] = ""
    backup: Annotated[str, Field("The backup, as the backup endpoint returned it.", sensitive=True)] = ""
    force: Annotated[
        bool, Field("Replace an existing key of this name. Its versions that are not in the backup are lost.")
    ] = False


class BackupRoutes(KeyStore):
    @read("backup/{name}", writes=True)
    async def back_up_key(self, req: Request, p: KeyName) -> dict[str, Any]:
        """Back up a key with all its versions, in plaintext.

        The key must be exportable and must allow plaintext backups.
        """
        key = await self.require_key(req.storage, p.name, f'key "{p.name}" not found', NotFound)
        key.check_usable()
        if not key.exportable:
            raise InvalidRequest("exporting is disallowed on the policy")
        if not key.allow_plaintext_backup:
            raise InvalidRequest("plaintext backup is disallowed on the policy")
        if key.type is EXTERNAL:
            raise InvalidRequest("an external key cannot be backed up, because it is outside the server")
        key = key.changed(backup_info=backup_format.make_info(self.clock.time(), key.latest_version))
        self.save(req.storage, key)
        return {"backup": await run_in_thread(backup_format.dump, key)}

    @update("restore[/{name:some}]")
    async def restore_key(self, req: Request, p: Backup) -> Response | None:
        """Restore a key from a backup, under its original name or a new one.

        Validating an RSA key takes up to 0.1 s for each version, so a key with hundreds of versions may need a longer
        max_request_duration.
        """
        if not p.backup:
            raise InvalidRequest("'backup' must be supplied")
        key = await backup_format.load(p.backup)
        name = p.name or key.name
        if "/" in name:
            raise InvalidRequest("key names cannot be paths")
        if not _KEY_NAME_PATTERN.fullmatch(name):
            raise InvalidRequest("a key name must consist of letters, digits, and _ - . between them")
        existing_key = await self.find(req.storage, name)
        if existing_key and not p.force:
            raise InvalidRequest(f'key "{name}" already exists')
        restored = backup_format.make_info(self.clock.time(), key.latest_version)
        self.save(req.storage, key.changed(name=name, restore_info=restored))
        if existing_key and (lost := _lost_versions(existing_key, key)):
            warning = f'the backup lacked versions of the key "{name}" that are now lost: {lost}'
            return Response(warnings=[warning])
        return None
