"""KV version 1: one value per path, always read and written as a whole.

An entry at ``v1/<path>`` has the refresh hint in seconds on the first line (empty for the mount's default), followed by
the data as JSON text, which is copied into responses.

``upgraded`` holds the time when the mount was upgraded to version 2. From then on, this engine rejects writes.
"""

from collections.abc import Mapping
from functools import partial
from typing import Annotated, Any, override

import orjson

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, NotFound, Unavailable, existing
from ...framework.engine import Context
from ...framework.formats.jsontext import loads
from ...framework.messages import Caller, Request, Response
from ...framework.params import Field, Params
from ...framework.repair import RepairRules
from ...framework.routes import delete, list_, read, scan, update
from ...framework.storage import ReadView, View
from ...framework.toolkit import secret_paths
from ...framework.toolkit.intact_reads import get_intact, is_stored
from ...framework.toolkit.kv_backend import ExportedSecret, KvBackend
from ...framework.toolkit.large_responses import load_for_response
from ...framework.toolkit.secret_data import serialize_data
from ...framework.wire import parse_duration
from .records import Secret, SecretWithHistory, is_readable
from .search_cache import SearchTextCache

PREFIX, UPGRADED = "v1/", "upgraded"
_DEFAULT_TTL_SECONDS = 2764800  # seconds; 32 days, Vault's own default


class SecretPath(Params):
    path: Annotated[str, Field("Path of the secret.")]


class SecretData(SecretPath):
    open = True


class KvV1(KvBackend):
    """Store arbitrary secrets, encrypted, each at a path of your choice.

    A write replaces the whole secret. If you need earlier versions, or updates with check-and-set, use version 2.
    """

    family = "kv"
    deletes_automatically = False
    repair_rules = RepairRules(data=(PREFIX,))

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._search_cache = SearchTextCache()

    @override
    async def hand_over(self, storage: View, options: Mapping[str, str]) -> None:
        """Record the upgrade time if the mount's new ``options`` select version 2, which blocks further writes here."""
        if options.get("version") == "2":
            storage.put(UPGRADED, rfc3339(self.clock.time()).encode())

    @read("{path:path}")
    async def read_secret(self, req: Request, p: SecretPath) -> Response:
        """Read a secret.

        The lease duration in the response only suggests when to read the secret again. It is the secret's ttl (or
        lease) field, or the default of the mount. The secret does not expire.
        """
        load = partial(req.storage.get, PREFIX + p.path)
        entry = await load_for_response(req, load) if secret_paths.is_secret(p.path) else None
        if entry is None:
            raise NotFound
        hint, _, data = entry.partition(b"\n")
        return Response(data=orjson.Fragment(data), lease_duration=int(hint) if hint else self._default_ttl())

    @list_("{path:path}")
    async def list_secrets(self, req: Request, p: SecretPath) -> dict[str, Any]:
        """List the secrets and folders in a folder. Folders end in a slash."""
        return {"keys": existing(await req.storage.list(PREFIX + secret_paths.folder_prefix(p.path)))}

    @scan("{path:path}")
    async def scan_secrets(self, req: Request, p: SecretPath) -> dict[str, Any]:
        """List all secrets below a folder, at any depth."""
        keys = await secret_paths.scan(req.storage, PREFIX + secret_paths.folder_prefix(p.path))
        return {"keys": keys} if keys else {}

    @update("{path:path}", exists="secret_exists")
    async def write_secret(self, req: Request, p: SecretData) -> None:
        """Write a secret: the fields of the request replace the whole secret.

        The field ttl tells readers when to read the secret again.
        """
        if not p.path:
            raise InvalidRequest("missing path")
        secret_paths.check_writable(p.path)
        if not p.extra:
            raise InvalidRequest("missing data fields")
        await _check_not_upgraded(req.storage)
        entry = encode_entry(p.extra, await serialize_data(req, p.extra))
        await self.require_free_space(len(entry))
        req.storage.put(PREFIX + p.path, entry)
        req.notify("kv-v1/write")

    @delete("{path:path}")
    async def delete_secret(self, req: Request, p: SecretPath) -> None:
        """Delete a secret. It is not an error if the secret does not exist."""
        if secret_paths.is_secret(p.path):
            await _check_not_upgraded(req.storage)
            req.storage.delete(PREFIX + p.path)
            req.notify("kv-v1/delete")

    async def secret_exists(self, req: Request, p: SecretPath) -> bool:
        return await self.has_secret(req.storage, p.path)

    def _default_ttl(self) -> int:
        return self.context.system.default_ttl() if self.context.system else _DEFAULT_TTL_SECONDS

    # The KvBackend interface

    @override
    def data_path(self, name: str) -> str:
        return name

    metadata_path = data_path

    @override
    async def children(self, storage: ReadView, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        return await storage.list(PREFIX + prefix, after, limit)

    @override
    async def has_secret(self, storage: ReadView, name: str) -> bool:
        # A write replaces the whole secret, so it does not need the old value to be intact.
        return secret_paths.is_secret(name) and await is_stored(storage, PREFIX + name)

    @override
    async def searchable_logins(self, storage: ReadView, name: str) -> str:
        """Return the searchable usernames and addresses in a secret, using the cache."""
        entry = await get_intact(storage, PREFIX + name)
        if entry is None:
            return ""
        cached = self._search_cache.get(name, entry, 0)
        return await self._search_cache.add(name, entry, entry_data(entry)) if cached is None else cached

    @override
    async def export_secret(self, storage: ReadView, name: str, caller: Caller) -> ExportedSecret:
        """Export a secret as a history with a single version, after authorizing the caller to read it."""
        await caller.send("read", name)
        entry = await storage.get(PREFIX + name)
        assert entry is not None
        time = rfc3339(self.clock.time())  # Version 1 does not record when a secret was written.
        secret = Secret(created_time=time, updated_time=time, current_version=1, oldest_version=1, versions={"1": time})
        return ExportedSecret(SecretWithHistory(secret, {"1": entry_data(entry)}), len(entry))

    @override
    async def import_secret(self, name: str, kept: ExportedSecret, caller: Caller) -> tuple[str, ...]:
        """Import an exported secret as ``name``, and return descriptions of the parts that were left out.

        Raises InvalidRequest if ``name`` exists, or unless the secret has exactly one version, which is not deleted.
        """
        history: SecretWithHistory = kept.content
        number, versions = str(history.secret.current_version), history.secret.versions
        text = history.data.get(number)
        if text is None or len(versions) > 1 or not is_readable(versions[number], self.clock.time()):
            raise InvalidRequest(
                f"{self.context.mount_point}{name}: KV version 1 keeps only one version of a secret, and cannot store "
                "deleted versions"
            )

        async def store(req: Request, p: SecretData) -> None:
            if req.existing:
                raise InvalidRequest(f"a secret already exists at {req.mount_point}{name}")
            await self.write_secret(req, p)

        await caller.send("update", name, loads(text), store)
        return ("its custom metadata",) if history.secret.custom_metadata else ()

    @override
    async def delete_moved_secret(self, name: str, caller: Caller) -> None:
        """Delete the source of a move, through a subrequest with the caller's permissions."""
        await caller.send("delete", name)


async def _check_not_upgraded(storage: ReadView) -> None:
    """Raise Unavailable if the mount has been upgraded, because version 2 would not see this engine's writes."""
    if await storage.get(UPGRADED) is not None:
        raise Unavailable("the mount is being upgraded to version 2; send the request again")


def encode_entry(data: Mapping[str, Any], text: bytes) -> bytes:
    """Return the storage entry for a secret: its refresh hint and ``text``, which is ``data`` as JSON."""
    return _refresh_hint(data) + b"\n" + text


def entry_data(entry: bytes) -> bytes:
    """Return the JSON data in a storage entry."""
    return entry.partition(b"\n")[2]


def _refresh_hint(data: Mapping[str, Any]) -> bytes:
    """Return the seconds in the secret's ``ttl`` or ``lease`` field as ASCII digits; empty if missing or invalid."""
    key = "ttl" if "ttl" in data else "lease"
    if key not in data:
        return b""
    try:
        return b"%d" % int(parse_duration(data[key] or 0))
    except ValueError:
        return b""
