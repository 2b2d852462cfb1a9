"""Moves and copies secrets with their history; see ``KvBackend``.

Every version is read and written through a subrequest with the caller's token, so a caller cannot see or change
anything that they could not through the regular API.
"""

from collections.abc import Mapping
from typing import Any, Final, override

from orjson import Fragment

from ...common.clock import parse_rfc3339, rfc3339
from ...common.errors import InvalidRequest, NotFound
from ...framework.formats import jsonpieces
from ...framework.messages import Caller, Request
from ...framework.storage import ReadView
from ...framework.toolkit.kv_backend import ExportedSecret, noop_handler
from .records import Config, Secret, SecretWithHistory, is_readable, make_version, unpack_version, with_deletion_time
from .secrets import SecretStore

_DEFAULTS: Final[Mapping[str, Any]] = {
    name: getattr(Secret(), name)
    for name in ("cas_required", "delete_version_after", "max_versions", "metadata_cas_required")
}


class SecretExists(InvalidRequest):
    """The destination of an import already has a secret."""


class SecretTransfer(SecretStore):
    """Implements the export and import of secrets for moves and copies in KV version 2."""

    @override
    async def export_secret(self, storage: ReadView, name: str, caller: Caller) -> ExportedSecret:
        """Export a secret with its history, leaving out the versions and settings that the caller may not read."""
        metadata_path = self.metadata_path(name)
        try:
            await caller.send("read", self.data_path(name))
        except NotFound:  # The secret may have metadata but no data.
            await caller.send("read", metadata_path)
        secret = await self.load_secret(storage, name)
        assert secret is not None
        omitted = list[str]()
        settings = _non_default_settings(secret)
        if settings or secret.created_by:
            if caller.may("read", metadata_path):
                await caller.send("read", metadata_path)
            else:
                secret = secret.copy_with(**_DEFAULTS, created_by={}, deleted_by={}, last_updated_by="")
                omitted += ["its settings"] if settings else []
        versions, data = dict(secret.versions), dict[str, bytes]()
        for number, version in secret.versions.items():
            if unpack_version(version)[2]:
                continue
            text = await self._export_version(storage, name, secret, number, caller)
            if text is None:
                omitted.append(f"version {number}")
                versions[number] = make_version(*unpack_version(version)[:2], True)
            else:
                data[number] = text
        history = SecretWithHistory(secret.copy_with(versions=versions), data)
        expires = secret.delete_version_after > 0 or any(unpack_version(versions[number])[1] for number in data)
        return ExportedSecret(history, sum(map(len, data.values())), tuple(omitted), expires)

    async def _export_version(
        self, storage: ReadView, name: str, secret: Secret, number: str, caller: Caller
    ) -> bytes | None:
        """Return the data of a version after authorizing the read, or None if the caller may not read it.

        Reading a deleted version also requires the permission to undelete it.
        """
        text = await self.load_data(storage, name, int(number))
        path, read_params = self.data_path(name), {"version": number}
        deleted = not is_readable(secret.versions[number], self.clock.time())
        if text is not None and not deleted and number == str(secret.current_version):
            return text  # The caller's subrequest for the latest version has already covered it.
        undelete_path, undelete_params = f"undelete/{name}", {"versions": [int(number)]}
        if text is None or not caller.may("read", path, read_params):
            return None
        if deleted:
            if not caller.may("update", undelete_path, undelete_params):
                return None
            await caller.send("update", undelete_path, undelete_params, noop_handler)
        response_data = {"data": Fragment(text), "metadata": secret.describe_version(int(number))}

        async def handle_read(req: Request, p: Any) -> dict[str, Any]:
            return response_data

        await caller.send("read", path, read_params, handle_read)
        return text

    @override
    async def import_secret(self, name: str, kept: ExportedSecret, caller: Caller) -> tuple[str, ...]:
        """Import an exported secret as ``name``, and return descriptions of the parts that the caller may not write.

        Each version is authorized by its own subrequest, and the last one stores the whole secret. Raises
        SecretExists if a secret already exists at ``name``.
        """
        history: SecretWithHistory = kept.content
        secret, omitted = history.secret, list[str]()
        metadata_path, settings = self.metadata_path(name), _non_default_settings(secret)
        if secret.custom_metadata:
            settings["custom_metadata"] = secret.custom_metadata

        async def check_absent(req: Request, p: Any) -> None:
            if await self.load_secret(req.storage, name) is not None:
                raise SecretExists(f"a secret already exists at {req.mount_point}{name}")

        async def store(req: Request, p: Any) -> None:
            await check_absent(req, p)
            limited = _limit_version_lifetimes(secret, await self.config(req.storage), self.clock.time())
            self.put_with_history(req.storage, name, SecretWithHistory(limited, history.data))
            req.notify("kv-v2/data-write", secret.event_metadata)

        texts = list(history.data.values())
        if not texts:
            await caller.send("update", metadata_path, settings, store)
        elif settings and caller.may("create", metadata_path, settings):
            await caller.send("update", metadata_path, settings, check_absent)
        elif settings:
            secret = secret.copy_with(custom_metadata=None, **_DEFAULTS)
            omitted.append("its custom metadata and settings")
        for remaining, text in zip(reversed(range(len(texts))), texts, strict=True):
            data = {"data": await jsonpieces.loads_stored(text)}
            large = len(text) > jsonpieces.MAX_PIECE_BYTES
            await caller.send("update", self.data_path(name), data, check_absent if remaining else store, large=large)
        return tuple(omitted)

    @override
    async def delete_moved_secret(self, name: str, caller: Caller) -> None:
        """Delete the source of a move with its history, without retaining a copy for restoring."""

        async def remove(req: Request, p: Any) -> None:
            if (secret := await self.load_for_removal(req.storage, name)) is not None:
                self.remove_secret(req.storage, name, secret)
            req.notify("kv-v2/metadata-delete")

        await caller.send("delete", self.metadata_path(name), handler=remove)


def _limit_version_lifetimes(secret: Secret, config: Config, now: float) -> Secret:
    """Return an imported secret with its versions set to be deleted no later than a new version in this mount."""
    lifetime = secret.version_lifetime(config)
    if not lifetime:
        return secret
    latest_deletion, versions = now + lifetime, dict(secret.versions)
    for number, version in versions.items():
        _, deletion_time, is_destroyed = unpack_version(version)
        if not is_destroyed and not (deletion_time and parse_rfc3339(deletion_time) <= latest_deletion):
            versions[number] = with_deletion_time(version, rfc3339(latest_deletion))
    return secret.copy_with(versions=versions)


def _non_default_settings(secret: Secret) -> dict[str, Any]:
    """Return the settings of a secret that differ from the defaults."""
    return {name: value for name, default in _DEFAULTS.items() if (value := getattr(secret, name)) != default}
