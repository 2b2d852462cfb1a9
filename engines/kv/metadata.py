"""``metadata/`` and ``detailed-metadata/``: the settings and version metadata of secrets, and folder listings."""

import json
from collections.abc import Mapping
from typing import Annotated, Any, override

import orjson

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, MultipleErrors, NotFound, existing
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.formats.jsontext import dumps
from ...framework.leniency import vault_would_reject
from ...framework.messages import Request, Response
from ...framework.params import Field
from ...framework.routes import delete, list_, patch, read, scan, update
from ...framework.storage import View
from ...framework.toolkit import secret_paths
from ...framework.toolkit.large_responses import SMALL_RESPONSE_BYTES
from ...framework.vault_types import no_problem
from ...framework.wire import STRING
from . import reminders
from .data import NULLABLE_MAP, merge_patch
from .deleted import DeletedRoutes
from .records import Config, Secret, is_deleted
from .secrets import FolderParams, SecretPath

_MAX_KEYS, _MAX_KEY_BYTES, _MAX_VALUE_BYTES = 64, 128, 512
_KEY_INFO_BYTES = 512  # about the size of the metadata of a secret with one version


class SecretSettings(SecretPath, fields_of=Secret):
    null_resets = True
    custom_metadata: Annotated[dict[str, Any] | None, Field(
        "Up to 64 custom key-value pairs. Do not store secrets here: anyone who can read the metadata "
        "sees them.", NULLABLE_MAP,
    )] = None  # fmt: skip
    metadata_cas: Annotated[int, Field(
        "Write only if this is the current version of the metadata; 0 means that none may exist.",
        vault_check=no_problem,
    )] = 0  # fmt: skip


class ListParams(FolderParams):
    exclude_deleted: Annotated[bool, Field("Leave out secrets whose latest version is deleted.")] = False


_SETTINGS = SecretSettings.specs.keys() - {"path", "metadata_cas"}


class MetadataRoutes(DeletedRoutes):
    @read("metadata/{path:path}")
    async def read_metadata(self, req: Request, p: SecretPath) -> dict[str, Any]:
        """Read the settings of a secret and the metadata of its versions."""
        secret = existing(await self.load_secret(req.storage, p.path))
        return secret.describe()

    @update("metadata/{path:path}", exists="existing")
    async def write_metadata(self, req: Request, p: SecretSettings) -> Response | None:
        """Update the settings of a secret, which need not have any data yet. Omitted settings keep their values."""
        secret_paths.check_writable(p.path)
        return await self._apply_settings(req, p, await self.load_for_update(req.storage, p.path))

    @patch("metadata/{path:path}")
    async def patch_metadata(self, req: Request, p: SecretSettings) -> Response | None:
        """Update the settings of a secret with a JSON merge patch.

        Null resets a setting, or removes a key from custom_metadata.
        """
        secret_paths.check_writable(p.path)
        secret = await self.load_for_update(req.storage, p.path)
        if secret is None:
            return Response(status=404, body=b"")
        if not p.given & _SETTINGS:
            return None
        if p.custom_metadata is not None:
            has_other_type = any(not isinstance(value, str | None) for value in p.custom_metadata.values())
            vault_would_reject("the values of custom_metadata must be strings in a patch", when=has_other_type)
            p.custom_metadata = merge_patch(secret.custom_metadata, p.custom_metadata)
        return await self._apply_settings(req, p, secret)

    @delete("metadata/{path:path}")
    async def delete_metadata(self, req: Request, p: SecretPath) -> None:
        """Delete a secret with all its versions and metadata.

        It can be restored for the server's keep_deleted_for, which is 30 days by default, and 0 on a dev server.
        """
        if await self.delete_with_history(req, p.path):
            req.notify("kv-v2/metadata-delete")

    @list_("metadata[/{path:path}]")
    async def list_secrets(self, req: Request, p: ListParams) -> dict[str, Any]:
        """List the secrets and folders in a folder. Folders end in a slash."""
        return {"keys": await self._list(req, p)}

    @scan("metadata[/{path:path}]")
    async def scan_secrets(self, req: Request, p: ListParams) -> dict[str, Any]:
        """List all secrets below a folder, at any depth. The parameters after and limit have no effect."""
        keys = await self._scan(req, p)
        return {"keys": keys} if keys else {}

    @list_("detailed-metadata[/{path:path}]", not_in_vault=True)
    async def list_metadata(self, req: Request, p: ListParams) -> dict[str, Any]:
        """List the secrets and folders in a folder with the metadata of each secret."""
        keys = await self._list(req, p)
        return {"key_info": await self._key_info(req, p, keys), "keys": keys}

    @scan("detailed-metadata[/{path:path}]")
    async def scan_metadata(self, req: Request, p: ListParams) -> dict[str, Any]:
        """List all secrets below a folder, at any depth, with their metadata. The parameters after and limit have no
        effect."""
        keys = await self._scan(req, p)
        return {"key_info": await self._key_info(req, p, keys), "keys": keys} if keys else {}

    @override
    async def due(self, storage: View, id: str) -> None:
        """Run the scheduled task ``id``: publish an expiry reminder, or purge a deleted secret."""
        if not id.startswith(reminders.TASK_PREFIX):
            await super().due(storage, id)
            return
        _, until, path = id.split("/", 2)
        if secret := await self.load_secret(storage, path):
            reminders.send_reminder(self, storage, path, secret, until)

    async def _list(self, req: Request, p: ListParams) -> list[str]:
        """Return one page of the keys in a folder, applying ``exclude_deleted``. Raises NotFound if it is empty."""
        folder, after, limit = secret_paths.folder_prefix(p.path), p.after, max(p.limit, 0)
        keys = page = await self.children(req.storage, folder, after, limit)
        if p.exclude_deleted:
            keys = await self._exclude_deleted(req, folder, page)
            while limit and len(page) == limit and len(keys) < limit:
                page = await self.children(req.storage, folder, page[-1], limit)
                keys += await self._exclude_deleted(req, folder, page)
            keys = keys[:limit] if limit else keys
        if not keys:
            raise NotFound
        return keys

    async def _scan(self, req: Request, p: ListParams) -> list[str]:
        """Return the paths of all secrets below a folder, recursively, applying ``exclude_deleted``."""
        folder = secret_paths.folder_prefix(p.path)
        keys = await secret_paths.scan(req.storage, *self.folder_keys(folder))
        return await self._exclude_deleted(req, folder, keys) if p.exclude_deleted else keys

    async def _exclude_deleted(self, req: Request, folder: str, keys: list[str]) -> list[str]:
        """Return ``keys`` without the secrets whose latest version is deleted."""
        now, remaining, yielder = self.clock.time(), list[str](), CooperativeYield()
        for key in keys:
            secret = None if key.endswith("/") else await self.load_secret(req.storage, folder + key)
            latest = secret and secret.get_version(secret.current_version)
            if not latest or not is_deleted(latest, now):
                remaining.append(key)
            await yielder.maybe_yield()
        return remaining

    async def _key_info(self, req: Request, p: FolderParams, keys: list[str]) -> dict[str, Any]:
        """Return the ``key_info`` of a detailed listing: the metadata of each key, or an empty dict for a folder."""
        size = len(keys) * _KEY_INFO_BYTES
        if size > SMALL_RESPONSE_BYTES and (waiting := req.reserve_memory(size)) is not None:
            await waiting
        details, yielder = dict[str, Any](), CooperativeYield()
        for key in keys:
            secret = await self.load_secret(req.storage, secret_paths.folder_prefix(p.path) + key)
            # Encode each entry now, because encoding them all in one orjson call would block the event loop. Copy the
            # result, which holds a buffer of 4 KiB.
            details[key] = orjson.Fragment(bytes(memoryview(dumps(secret.describe())))) if secret else {}
            await yielder.maybe_yield()  # A hundred thousand secrets take seconds.
        return details

    async def _apply_settings(self, req: Request, p: SecretSettings, secret: Secret | None) -> Response | None:
        """Apply the request's settings to ``secret``, or to a new secret if it is None, and store the result.

        Returns a response only if there are warnings.
        """
        changes = {name: getattr(p, name) for name in p.given & _SETTINGS}
        if not changes:
            return None
        if "custom_metadata" in changes:
            changes["custom_metadata"] = _validate_custom_metadata(p.custom_metadata)
        config = await self.config(req.storage)
        _check_metadata_cas(p, secret, config)
        now = rfc3339(self.clock.time())
        secret = secret or Secret(created_time=now)
        changes["current_metadata_version"] = secret.current_metadata_version + 1
        updated = secret.copy_with(updated_time=now, **changes)
        self.save_secret(req.storage, p.path, updated)
        req.notify("kv-v2/metadata-patch" if req.op == "patch" else "kv-v2/metadata-write")
        warnings = [
            f'"{name}" set to false, but is mandated by backend config. This value will be ignored.'
            for name in ("cas_required", "metadata_cas_required")
            if name in changes and getattr(config, name) and not changes[name]
        ]
        if "custom_metadata" in changes:
            reminders.schedule(self, req.storage, p.path, updated)
            warnings += reminders.expiry_warnings(updated)
        return Response(warnings=warnings) if warnings else None


def _check_metadata_cas(p: SecretSettings, secret: Secret | None, config: Config) -> None:
    """Raise InvalidRequest if ``metadata_cas`` is required but missing, or differs from the metadata version."""
    if "metadata_cas" not in p.given:
        if config.metadata_cas_required or (secret and secret.metadata_cas_required):
            raise InvalidRequest("metadata check-and-set parameter required for this call")
    elif secret is None:
        if p.metadata_cas != 0:
            raise InvalidRequest("metadata_cas must be 0 when creating new metadata")
    elif p.metadata_cas != secret.current_metadata_version:
        raise InvalidRequest("metadata check-and-set parameter does not match the current version")


def _validate_custom_metadata(raw: Mapping[str, Any] | None) -> dict[str, str] | None:
    """Validate custom metadata against the limits, and return it with string values, or None if it is empty."""
    if not raw:
        return None
    error_prefix = "custom_metadata validation failed: "
    if len(raw) > _MAX_KEYS:
        raise MultipleErrors(f"{error_prefix}payload must contain at most {_MAX_KEYS} keys, provided {len(raw)}")
    try:
        values = {key: STRING.zero() if value is None else STRING.parse(value) for key, value in raw.items()}
    except ValueError as error:
        raise InvalidRequest(f"{error_prefix}{error}") from None
    errors: list[str] = []
    for key, value in values.items():
        name = json.dumps(key[: _MAX_KEY_BYTES + 1], ensure_ascii=False)
        if not 0 < (size := len(key.encode())) <= _MAX_KEY_BYTES:
            errors.append(f"{error_prefix}length of key {name} is {size} but must be 0 < len(key) <= {_MAX_KEY_BYTES}")
        if not 0 < (size := len(value.encode())) <= _MAX_VALUE_BYTES:
            errors.append(
                f"{error_prefix}length of value for key {name} is {size} but must be 0 < len(value) <= "
                f"{_MAX_VALUE_BYTES}"
            )
        if not key.isprintable():
            errors.append(f"{error_prefix}key {name} contains unprintable characters")
        if not value.isprintable():
            errors.append(f"{error_prefix}value for key {name} contains unprintable characters")
    if errors:
        raise MultipleErrors(*errors)
    return values
