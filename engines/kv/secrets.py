"""The storage layout of KV version 2, and the base class of its routes.

    config                      settings of the mount
    metadata/<path>             a Secret: the settings of a secret, and the metadata of its versions
    versions/<path>/<number>    the data of one version, as JSON text that is copied into responses
    upgraded                    the time when the mount was upgraded from version 1
    v1/<path>                   a version 1 secret that has not been changed since
    deleted/, deleted-*/        secrets that can be restored, see recycle_bin.py
    expiry/                     the secrets that expire soon, see framework/toolkit/expiry.py

The paths of secrets are readable in the storage keys. The data of secrets is not.

**Upgrading from version 1** needs no migration. A secret under ``v1/`` appears as a secret with a single version,
created at the time in ``upgraded``. The first request that changes its data, versions or metadata moves it, in the
transaction of that request. So a path is either under ``v1/`` or under ``metadata/``, never both, even after a crash.
An upgrade is therefore instant for a mount of any size, and adds no overhead if there is nothing under ``v1/``.
"""

from collections.abc import Mapping
from math import inf
from typing import Annotated, override

from ...common.clock import parse_rfc3339, rfc3339
from ...common.errors import DamagedEntry
from ...framework.engine import Context
from ...framework.memo import Memo
from ...framework.messages import Request
from ...framework.params import Field, PageParams, Params
from ...framework.recent_cache import IDLE_SECONDS
from ...framework.storage import ReadView, View, merge_listings
from ...framework.toolkit.expiry import EXPIRY_PREFIX
from ...framework.toolkit.intact_reads import IntactView, get_intact
from ...framework.toolkit.kv_backend import KvBackend
from . import reminders, v1
from .lost_metadata import SecretRepairRules, rebuild_metadata
from .records import (
    Config,
    Secret,
    SecretWithHistory,
    Version,
    decode_custom_metadata,
    is_readable,
    unpack_version,
)
from .search_cache import SearchTextCache

CONFIG = "config"
_DEFAULT_CONFIG = Config()
_CACHE_SIZE = 1024  # Decoded metadata records. An entry takes up to 4 KB.


class SecretPath(Params):
    path: Annotated[str, Field("Path of the secret.")]


class FolderParams(PageParams):
    path: Annotated[str, Field("Path of the folder. Empty means the top level.")] = ""


def metadata_key(path: str) -> str:
    return "metadata/" + path


def version_key(path: str, number: int) -> str:
    return f"versions/{path}/{number}"


class SecretStore(KvBackend):
    """Loads, lists and stores the secrets of a KV version 2 mount."""

    family = "kv"
    repair_rules = SecretRepairRules(
        data=("v1/", "metadata/", "versions/", "deleted/", "deleted-earlier/", "deleted-versions/", EXPIRY_PREFIX)
    )
    replaces_damaged_entries = False  # see ``rebuild_secret``

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._metadata_cache = Memo(lambda _, raw: Secret.decode(raw), _CACHE_SIZE, idle_seconds=IDLE_SECONDS)
        self._search_cache = SearchTextCache()
        self._upgrade_time = ""  # the time in ``upgraded``, if there may be version 1 secrets

    @override
    async def setup(self, storage: View) -> None:
        """Detect remaining version 1 secrets, and load or record the time of the upgrade if there are any."""
        if not await storage.list(v1.PREFIX, limit=1):
            return
        time = await storage.get(v1.UPGRADED)
        if time is None:
            time = rfc3339(self.clock.time()).encode()
            storage.put(v1.UPGRADED, time)
        self._upgrade_time = time.decode()

    async def config(self, storage: ReadView) -> Config:
        """Return the settings of the mount, or the defaults if none are stored."""
        raw = await storage.get(CONFIG)
        return _DEFAULT_CONFIG if raw is None else Config.load(raw)

    async def load_secret(self, storage: ReadView, path: str) -> Secret | None:
        """Return the metadata of a secret, or None. A version 1 secret is presented as having a single version."""
        raw = await storage.get(metadata_key(path))
        if raw is None and self._upgrade_time:
            if await storage.get(v1.PREFIX + path) is not None:
                time = self._upgrade_time
                versions: dict[str, Version] = {"1": time}
                return Secret(
                    created_time=time, updated_time=time, current_version=1, oldest_version=1, versions=versions
                )
            raw = await storage.get(metadata_key(path))  # it may have been moved between the two reads
        return None if raw is None else self._metadata_cache(path, raw)

    async def load_for_update(self, storage: View, path: str) -> Secret | None:
        """Return the metadata of a secret that is about to change, first converting a version 1 secret to version 2."""
        secret = await self.load_secret(storage, path)
        if self._upgrade_time and secret and (entry := await storage.get(v1.PREFIX + path)) is not None:
            storage.put(version_key(path, 1), v1.entry_data(entry))
            storage.delete(v1.PREFIX + path)
            self.save_secret(storage, path, secret)
        return secret

    def save_secret(self, storage: View, path: str, secret: Secret) -> None:
        """Store the metadata of a secret, and update the cache of decoded records."""
        raw = secret.encode()
        storage.put(metadata_key(path), raw)
        self._metadata_cache.prime(path, raw, secret)  # so that the next write need not decode it
        reminders.update_problem(self, storage, path, secret)

    async def load_data(self, storage: ReadView, path: str, number: int) -> bytes | None:
        """Return the data of a version as JSON text, or None if there is none."""
        key = version_key(path, number)
        raw = await storage.get(key)
        if raw is None and self._upgrade_time:
            if (entry := await storage.get(v1.PREFIX + path)) is not None:
                return v1.entry_data(entry)
            raw = await storage.get(key)  # it may have been moved between the two reads
        return raw

    def folder_keys(self, prefix: str) -> list[str]:
        """Return the storage prefixes of a folder. Reading them in this order misses no secret that is upgraded."""
        return [v1.PREFIX + prefix, metadata_key(prefix)] if self._upgrade_time else [metadata_key(prefix)]

    @override
    async def children(self, storage: ReadView, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        """Return the names of the secrets and subfolders in the folder ``prefix``, in byte order."""
        listings = [await storage.list(key, after, limit) for key in self.folder_keys(prefix)]
        return merge_listings(listings)[: limit or None]

    @override
    async def has_secret(self, storage: ReadView, name: str) -> bool:
        return await self.load_secret(storage, name) is not None

    async def existing(self, req: Request, p: SecretPath) -> Secret | DamagedEntry | None:
        """Return the secret at the request's path, or None. This is the existence check of the write routes.

        A damaged secret exists too, so that ``create`` does not allow overwriting it. The error is returned for it.
        """
        try:
            return await self.load_secret(req.storage, p.path)
        except DamagedEntry as error:
            return error

    async def rebuild_secret(self, storage: View, path: str) -> Secret:
        """Return new metadata for a secret whose metadata, or whose entry from version 1, is damaged.

        It lists the versions whose data is still stored. They are all marked as deleted, because some may have been.
        """
        storage.delete(v1.PREFIX + path)
        return await rebuild_metadata(storage, path, self.clock.time())

    async def load_for_removal(self, storage: View, path: str) -> Secret | None:
        """Like ``load_for_update``, but rebuild damaged metadata."""
        try:
            return await self.load_for_update(storage, path)
        except DamagedEntry:
            return await self.rebuild_secret(storage, path)

    def remove_secret(self, storage: View, path: str, secret: Secret) -> None:
        """Delete a secret with its history, without reading its data."""
        for number in secret.versions:
            storage.delete(version_key(path, int(number)))
        storage.delete(metadata_key(path))
        reminders.update_problem(self, storage, path, None)

    def put_with_history(self, storage: View, path: str, history: SecretWithHistory) -> None:
        """Store a secret with its history at a path that has no secret, and schedule its expiry reminder."""
        for number, text in history.data.items():
            storage.put(version_key(path, int(number)), text)
        self.save_secret(storage, path, history.secret)
        reminders.schedule(self, storage, path, history.secret)

    # The KvBackend interface

    @override
    def data_path(self, name: str) -> str:
        return f"data/{name}"

    @override
    def metadata_path(self, name: str) -> str:
        return f"metadata/{name}"

    @override
    async def get_custom_metadata(self, storage: ReadView, name: str) -> Mapping[str, str]:
        """Return the custom metadata of a secret, for searching."""
        raw = await get_intact(storage, metadata_key(name))
        return {} if raw is None else decode_custom_metadata(raw)  # a version 1 secret has none

    @override
    async def version_times(self, storage: ReadView, name: str) -> Mapping[int, str]:
        secret = await self.load_secret(storage, name) or Secret()
        latest = secret.get_version(secret.current_version)
        if latest is None or not is_readable(latest, self.clock.time()):
            return {}
        return {int(number): unpack_version(version)[0] for number, version in secret.versions.items()}

    @override
    async def searchable_logins(self, storage: ReadView, name: str) -> str:
        """Return the searchable usernames and addresses in the latest version of a secret, using the cache."""
        storage = IntactView(storage)
        state = await storage.get(metadata_key(name)) or b""  # a version 1 secret has none, and does not change
        now = self.clock.time()
        if (text := self._search_cache.get(name, state, now)) is not None:
            return text
        secret = await self.load_secret(storage, name)
        version = secret and secret.get_version(secret.current_version)
        if not secret or not version or not is_readable(version, now):
            return ""
        data = await self.load_data(storage, name, secret.current_version)
        if data is None:  # it has just been deleted
            return ""
        deletion_time = unpack_version(version)[1]
        return await self._search_cache.add(name, state, data, parse_rfc3339(deletion_time) if deletion_time else inf)
