"""``data/`` and ``subkeys/``: reading, writing, patching and deleting the data of secrets."""

from collections.abc import Mapping
from sys import intern
from typing import Annotated, Any

import orjson

from ...common.clock import rfc3339
from ...common.errors import CaveauError, DamagedEntry, InvalidRequest, NotFound, PermissionDenied
from ...framework.formats.jsontext import MAX_DEPTH, loads
from ...framework.leniency import is_compared_with_vault, vault_would_reject
from ...framework.messages import NOT_ASKED, Request, Response
from ...framework.params import Field
from ...framework.routes import delete, patch, read, update
from ...framework.toolkit.kv_backend import noop_handler
from ...framework.toolkit.large_responses import SMALL_RESPONSE_BYTES
from ...framework.toolkit.secret_data import serialize_data
from ...framework.toolkit.secret_paths import check_writable
from ...framework.vault_types import integer_problem
from ...framework.wire import INT, MAP, Wire
from .authors import author, prune_authors
from .records import Config, Secret, is_readable, make_version, with_deletion_time
from .secrets import SecretPath, SecretStore, version_key

NULLABLE_MAP = Wire("map", MAP.schema, MAP.parse, lambda: None)
_REBUILT_WARNING = (
    "The metadata of this secret was damaged, so its settings and custom metadata were reset. Its earlier versions "
    "are marked as deleted, and can be undeleted."
)


class ReadVersion(SecretPath):
    version: Annotated[int, Field("The version to read; 0 is the latest.", response_type="null")] = 0


class ReadSubkeys(ReadVersion):
    depth: Annotated[int, Field("How many levels to show; 0 shows all.")] = 0


class WriteData(ReadVersion):
    may_repeat_name = False  # a ``name`` next to ``data`` is a misplaced field of the secret, and is not stored

    data: Annotated[dict[str, Any] | None, Field("The fields of the secret.", NULLABLE_MAP, sensitive=True)] = None
    options: Annotated[dict[str, Any] | None, Field(
        "With cas, write only if this is the current version; 0 means that the secret must not exist.",
        NULLABLE_MAP, response_type="null",
    )] = None  # fmt: skip


class DataRoutes(SecretStore):
    @read("data/{path:path}")
    async def read_data(self, req: Request, p: ReadVersion) -> Response | dict[str, Any]:
        """Read a version of a secret, by default the latest.

        A deleted or destroyed version returns 404 with its metadata.
        """
        metadata, data = await self._read_version(req, p)
        if data is None:
            return Response(status=404, data={"data": None, "metadata": metadata}, has_no_secret=True)
        return {"data": orjson.Fragment(data), "metadata": metadata}

    @read("subkeys/{path:path}")
    async def read_subkeys(self, req: Request, p: ReadSubkeys) -> Response | dict[str, Any]:
        """Read the names of a secret's fields, including nested ones, without their values."""
        metadata, text = await self._read_version(req, p)
        if text is None:
            return Response(status=404, data={"metadata": metadata, "subkeys": None}, has_no_secret=True)
        data = loads(text)
        return {"metadata": metadata, "subkeys": data and _subkeys(data, p.depth or MAX_DEPTH)}

    @update("data/{path:path}", exists="existing")
    async def write_data(self, req: Request, p: WriteData) -> dict[str, Any] | Response:
        """Write a new version of a secret.

        Versions beyond the limit of the secret or of the mount (10 by default) are removed, oldest first.
        """
        check_writable(p.path)
        if "data" not in p.given:
            raise InvalidRequest("no data provided")
        config = await self.config(req.storage)
        if isinstance(req.existing, DamagedEntry):
            return await self._overwrite_damaged(req, p, config, req.existing)
        secret: Secret | None = req.existing
        if req.existing is NOT_ASKED or self._upgrade_time:
            secret = await self.load_for_update(req.storage, p.path)
        if secret is None:
            secret = Secret(created_time=rfc3339(self.clock.time()))
        _check_cas(p.options, secret, config)
        return await self._add_version(req, p.path, secret, config, await serialize_data(req, p.data))

    async def _overwrite_damaged(self, req: Request, p: WriteData, config: Config, error: DamagedEntry) -> Response:
        """Write a new version of a secret whose metadata is damaged.

        This drops the secret's settings, such as ``cas_required``. The caller must therefore be allowed to delete the
        secret with its metadata, which has the same effect.
        """
        try:
            await req.subrequests().send("delete", self.metadata_path(p.path), handler=noop_handler)
        except PermissionDenied:
            raise error from None
        secret = await self.rebuild_secret(req.storage, p.path)
        _check_cas(p.options, secret, config)
        version = await self._add_version(req, p.path, secret, config, await serialize_data(req, p.data))
        return Response(data=version, warnings=[_REBUILT_WARNING])

    @patch("data/{path:path}")
    async def patch_data(self, req: Request, p: WriteData) -> Response | dict[str, Any]:
        """Create a new version by applying a JSON merge patch (RFC 7386) to the latest one.

        Null removes a field. The latest version must not be deleted or destroyed.
        """
        check_writable(p.path)
        if "data" not in p.given:
            raise InvalidRequest("no data provided")
        config = await self.config(req.storage)
        secret = await self.load_for_update(req.storage, p.path)
        if secret is None:
            return Response(status=404, body=b"")
        _check_cas(p.options, secret, config)
        latest = secret.current_version
        if not latest:
            return Response(status=404, body=b"")
        if not is_readable(secret.versions[str(latest)], self.clock.time()):
            return Response(status=404, data=secret.describe_version(latest), has_no_secret=True)
        data = await self.load_data(req.storage, p.path, latest)
        if data is None:
            raise CaveauError(f"the data of version {latest} is missing from storage")
        merged = merge_patch(loads(data), p.data)
        return await self._add_version(req, p.path, secret, config, await serialize_data(req, merged))

    @delete("data/{path:path}", loses="details")
    async def delete_data(self, req: Request, p: SecretPath) -> None:
        """Delete the latest version. Its data stays until it is destroyed or pruned, and can be undeleted."""
        vault_would_reject("the path of a secret must not end in a slash", when=p.path.endswith("/"))
        secret = await self.load_for_update(req.storage, p.path)
        version = secret and secret.get_version(secret.current_version)
        now = self.clock.time()
        if secret and version and is_readable(version, now):
            number, version_author = str(secret.current_version), author(req)
            deleted = secret.copy_with(
                versions={**secret.versions, number: with_deletion_time(version, rfc3339(now))},
                deleted_by={**secret.deleted_by, number: version_author},
                last_updated_by=version_author,
            )
            self.save_secret(req.storage, p.path, deleted)
            req.notify("kv-v2/data-delete", secret.event_metadata)

    async def _read_version(self, req: Request, p: ReadVersion) -> tuple[dict[str, Any], bytes | None]:
        """Return the metadata and JSON data of the requested version. The data is None if it is deleted or destroyed.

        Raises NotFound if the secret or the version does not exist.
        """
        secret = await self.load_secret(req.storage, p.path)
        while secret is not None:
            number = p.version if p.version > 0 else secret.current_version
            version = secret.get_version(number)
            if version is None:
                break
            if not is_readable(version, self.clock.time()):
                return secret.describe_version(number), None
            data = await self.load_data(req.storage, p.path, number)
            if data is None:
                # Reads are not transactional, so the version may have been destroyed or pruned between the two reads.
                # Reload the metadata and retry; if it is unchanged, the data is really missing.
                before, secret = secret, await self.load_secret(req.storage, p.path)
                if secret == before:
                    raise CaveauError(f"the data of version {number} is missing from storage")
            elif len(data) > SMALL_RESPONSE_BYTES and (waiting := req.reserve_memory(len(data))) is not None:
                del data  # waiting requests must not hold a copy each
                await waiting  # at most once for each request
                secret = await self.load_secret(req.storage, p.path)
            else:
                return secret.describe_version(number), data
        raise NotFound

    async def _add_version(
        self, req: Request, path: str, secret: Secret, config: Config, data: bytes
    ) -> dict[str, Any]:
        """Store ``data`` as a new version, prune the versions beyond the limit, and return the new version's
        metadata.
        """
        storage, now = req.storage, self.clock.time()
        created = rfc3339(now)
        number = secret.current_version + 1
        lifetime = secret.version_lifetime(config)
        max_versions = secret.effective_max_versions(config)
        oldest = secret.oldest_version
        versions = dict(secret.versions)
        if number >= max_versions:
            oldest = max(oldest, number - max_versions + 1)
            for pruned in range(secret.oldest_version, oldest):
                if versions.pop(str(pruned), None) is not None:
                    storage.delete(version_key(path, pruned))
        deletion = rfc3339(now + lifetime) if lifetime else ""
        name, version_author = intern(str(number)), author(req)  # share one string among all secrets
        versions[name] = make_version(created, deletion)
        updated = secret.copy_with(
            updated_time=created,
            current_version=number,
            oldest_version=oldest,
            versions=versions,
            created_by=prune_authors(versions, {**secret.created_by, name: version_author}),
            deleted_by=secret.deleted_by and prune_authors(versions, dict(secret.deleted_by)),
            last_updated_by=version_author,
        )
        await self.require_free_space(len(data))
        storage.put(version_key(path, number), data, new=True)
        self.save_secret(storage, path, updated)
        req.notify("kv-v2/data-patch" if req.op == "patch" else "kv-v2/data-write", updated.event_metadata)
        return updated.describe_version(number)


def merge_patch(target: Any, patch_document: Any) -> Any:
    """Apply a JSON merge patch (RFC 7386, section 2) to ``target``. Neither argument is modified."""
    if not isinstance(patch_document, Mapping):
        return patch_document
    merged = dict(target) if isinstance(target, Mapping) else {}
    for key, value in patch_document.items():
        if value is None:
            merged.pop(key, None)
        else:
            merged[key] = merge_patch(merged.get(key), value)
    return merged


def _check_cas(options: Mapping[str, Any] | None, secret: Secret, config: Config) -> None:
    """Raise InvalidRequest if the ``cas`` option is required but missing, or differs from the current version."""
    if not options or "cas" not in options:
        if config.cas_required or secret.cas_required:
            raise InvalidRequest("check-and-set parameter required for this call")
        return
    try:
        expected = 0 if options["cas"] is None else INT.parse(options["cas"])
    except ValueError:
        raise InvalidRequest("error parsing check-and-set parameter") from None
    if is_compared_with_vault() and (problem := integer_problem(options["cas"])):
        vault_would_reject(f"options.cas {problem}")
    if expected != secret.current_version:
        raise InvalidRequest("check-and-set parameter did not match the current version")


def _subkeys(data: dict[str, Any], depth: int) -> dict[str, Any]:
    """Return the key structure of ``data`` down to ``depth`` levels, with None in place of values."""
    names: dict[str, Any] = {}
    for name, value in data.items():  # a comprehension would halve the possible depth of recursion
        names[name] = _subkeys(value, depth - 1) if depth > 1 and value and isinstance(value, dict) else None
    return names
