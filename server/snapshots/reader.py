"""Reads a snapshot file offline: its size by storage area and, with the unseal keys, individual secrets."""

import asyncio
import heapq
import re
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import groupby, repeat
from pathlib import Path
from typing import Any

import orjson

from ... import VAULT_VERSION
from ...common.clock import SystemClock
from ...common.errors import InvalidRequest, NotFound
from ...common.records import record_class
from ...framework import Context, Engine
from ...framework.messages import NOTHING
from ...framework.storage import ReadView
from ...framework.toolkit.intact_reads import IntactView
from ...storage.damage.snapshot_survey import Survey, survey
from ...storage.encryption.barrier import Barrier
from ...storage.seals.group import ServerSeal
from ...storage.seals.shamir import ShamirSeal
from ...storage.snapshots import State, unpack
from ...storage.snapshots.scratch import temporary_directory
from ...storage.transactions.store import Store
from ..mounts import plugins
from ..mounts.entry_names import EntryNames
from ..mounts.layout import ROOT, Namespace, stored_namespaces
from ..mounts.mounts import Mount, MountEntry, stored_mounts
from ..seal.root_key import SEAL_CONFIG, UNENCRYPTED_KEYS
from ..seal.unseal import Hooks, SealCore

_AREA_PREFIX = re.compile(r"namespaces/[^/]+/(?:(?:logical|auth|sys)/)?[^/]+/|[^/]+/")


@record_class(frozen=True, slots=True)
class AreaSize:
    """The number of entries in a part of the store, and the size of their ciphertexts in bytes."""

    entries: int
    size: int


@record_class(frozen=True, slots=True)
class AreaChanges:
    """The number of entries in an area that are only in the newer snapshot, only in the older one, or changed."""

    added: int
    removed: int
    changed: int


class SecretDeleted(NotFound):
    """The newest version of a secret was deleted."""


class SnapshotReader:
    """An unpacked snapshot with its metadata (``meta``).

    Storage areas are identified by key prefix. After ``unseal``, the areas of mounts are identified by mount path.
    """

    def __init__(self, meta: Mapping[str, Any], state: State) -> None:
        self.meta = meta
        self.state = state
        self._barrier: Barrier | None = None
        self._mounts: list[tuple[Namespace, MountEntry]] = []
        self._area_names: dict[str, str] = {}

    async def threshold(self) -> int:
        """Return the number of key shares needed to unseal the snapshot, or 0 with auto-unseal."""
        config = orjson.loads(await self.state.get(SEAL_CONFIG) or b"{}")
        return int(config.get("threshold", 0)) if config.get("type") == ShamirSeal.type else 0

    async def unseal(self, seal: ServerSeal, shares: Sequence[str]) -> None:
        """Unseal the snapshot with key shares or with auto-unseal. Raises InvalidRequest if the shares are
        insufficient.
        """
        core = SealCore(
            self.state, seal, _HOOKS,
            clock=SystemClock(), version=VAULT_VERSION, build_date="", storage_type="",
        )  # fmt: skip
        if not await core.auto_unseal():
            for share in shares:
                await core.unseal(share)
        if core.sealed:
            config = await core.share_config()
            needed = config.threshold if config else 0
            raise InvalidRequest(f"{needed} unseal keys are needed to read the snapshot, but {len(shares)} were given")
        self._barrier = core.barrier
        await self._read_mounts(IntactView(Store(self.state, core.barrier)))

    @property
    def sealed(self) -> bool:
        return self._barrier is None

    @property
    def barrier(self) -> Barrier:
        """The barrier after ``unseal``."""
        assert self._barrier is not None
        return self._barrier

    async def find_damage(
        self, on_progress: Callable[[int, int], object] = lambda checked, total: None
    ) -> tuple[int, dict[str, str]]:
        """Decrypt all entries after ``unseal``. Return their number, and the names of the damaged ones by storage key.

        ``on_progress`` is called in another thread, with the number of entries checked so far and the total.
        """
        barrier = self.barrier

        def decrypt_all() -> Survey:
            total = sum(1 for _ in self.state.sizes())
            rows = ((key.encode(), entry) for key, entry in self.state.entries())
            return survey(rows, barrier.decrypt, UNENCRYPTED_KEYS, lambda checked: on_progress(checked, total))

        contents = await asyncio.to_thread(decrypt_all)
        names = EntryNames([namespace for namespace, _ in self._mounts], [entry for _, entry in self._mounts])
        real_keys = {stored.decode(errors="backslashreplace"): key for stored, (key, _) in contents.originals.items()}
        return contents.entries, {key: names.describe(real_keys.get(key, key)) for key in contents.damaged}

    async def _read_mounts(self, store: ReadView) -> None:
        """Load the mount tables of all namespaces, and map their storage prefixes to paths."""
        for namespace in (ROOT, *await stored_namespaces(store)):
            for entry in await stored_mounts(store, namespace.prefix):
                self._mounts.append((namespace, entry))
                if entry.storage_prefix.startswith(("logical/", "auth/")):
                    self._area_names[namespace.prefix + entry.storage_prefix] = namespace.path + entry.point
            if namespace.path:
                self._area_names[namespace.prefix] = namespace.path

    def area(self, key: str) -> str:
        """Return the storage area of a key: its mount path if known, otherwise its key prefix."""
        match = _AREA_PREFIX.match(key)
        area = match[0] if match else key
        return self._area_names.get(area, area)

    def areas(self, prefix: str = "", depth: int | None = None) -> dict[str, AreaSize]:
        """Return the size of each storage area by name, counting only keys or areas that begin with ``prefix``.

        With ``depth``, keys are grouped by their first ``depth`` segments instead. With 0, each key is its own area.
        """
        entries, sizes = Counter[str](), Counter[str]()
        for key, size in self.state.sizes():
            area = self.area(key) if depth is None else "/".join(key.split("/")[: depth or None])
            if not (key.startswith(prefix) or area.startswith(prefix)):
                continue
            entries[area] += 1
            sizes[area] += size
        return {area: AreaSize(entries[area], sizes[area]) for area in sorted(entries)}

    async def read(self, namespace: str, path: str, version: int = 0) -> tuple[str, str, dict[str, Any]]:
        """Read a version of a KV secret (0 for the newest), and return the KV version, the API path and the data.

        ``path`` has the same format as for ``kv get``. Raises NotFound if the secret does not exist or was deleted, and
        InvalidRequest if the path is not that of a KV secret.
        """
        full_path = namespace + path.strip("/")
        mount = await self._kv_mount(full_path)
        if f"{full_path}/" == mount.path:
            raise InvalidRequest(
                f"{full_path}/ is a mount: specify a secret in it, or add a trailing slash to select all secrets"
            )
        relative_path = full_path[len(mount.path) :]
        if mount.version == "2" and not relative_path.startswith("data/"):
            relative_path = f"data/{relative_path}"
        try:
            response_data = await mount.request("read", relative_path, {"version": version} if version else {})
        except NotFound:
            raise NotFound(f"there was no secret at {full_path} when the snapshot was taken") from None
        secret = response_data["data"] if mount.version == "2" else response_data
        if secret is None:
            raise SecretDeleted(
                f"the secret at {full_path} was already deleted when the snapshot was taken; use "
                "-version to read an earlier version"
            )
        return mount.version, (mount.path + relative_path).removeprefix(namespace), secret

    async def list_secrets(self, namespace: str, folder: str) -> list[str]:
        """Return the API paths of all KV secrets below ``folder``, which has the same format as for ``kv list``.

        Raises NotFound if there are none, and InvalidRequest if the mount is not a KV engine.
        """
        full_path = f"{namespace}{folder.strip('/')}/"
        mount = await self._kv_mount(full_path)
        relative_path, data, metadata = full_path[len(mount.path) :], "", ""
        if mount.version == "2":
            relative_path, data, metadata = relative_path.removeprefix("data/"), "data/", "metadata/"
        names = (await mount.request("scan", metadata + relative_path)).get("keys")
        if not names:
            raise NotFound(f"there were no secrets below {full_path} when the snapshot was taken")
        return [(mount.path + data + relative_path).removeprefix(namespace) + name for name in sorted(names)]

    async def _kv_mount(self, full_path: str) -> _KvMount:
        """Load the KV mount of a path that includes its namespace. Raises NotFound or InvalidRequest if there is
        none.
        """
        assert self._barrier is not None
        matching = [
            (namespace, entry)
            for namespace, entry in self._mounts
            if f"{full_path}/".startswith(namespace.path + entry.point)
        ]
        if not matching:
            raise NotFound(f"nothing was mounted at {full_path} when the snapshot was taken")
        mount_namespace, entry = max(matching, key=lambda pair: len(pair[0].path + pair[1].point))
        if entry.type != "kv":
            raise InvalidRequest(
                f"{mount_namespace.path}{entry.point} is a {entry.type} engine: only KV secrets can be read"
            )
        factory = await asyncio.to_thread(plugins.load, "secret", entry.type)
        engine: Engine = factory(Context(entry.point, options=entry.options or {}))
        mount = Mount(entry, engine, mount_namespace.prefix + entry.storage_prefix)
        version = (entry.options or {}).get("version") or "1"
        return _KvMount(mount_namespace.path + entry.point, version, mount, Store(self.state, self._barrier))


@record_class(frozen=True, slots=True)
class _KvMount:
    """A KV mount in a snapshot. ``path`` includes its namespace."""

    path: str
    version: str
    mount: Mount
    store: Store

    async def request(self, operation: str, relative_path: str, query: Mapping[str, Any] = NOTHING) -> dict[str, Any]:
        """Send a request to the engine, and return the response data as plain JSON values."""
        response = await self.mount.call_engine(self.store, operation, relative_path, query)
        data: dict[str, Any] = orjson.loads(orjson.dumps(response.data))
        return data


@asynccontextmanager
async def open_snapshot(file: Path, *, allow_vault: bool = False) -> AsyncIterator[SnapshotReader]:
    """Unpack and verify a snapshot file in a temporary directory that exists for the duration of the block.

    With ``allow_vault``, Vault and OpenBao snapshots are accepted too, although they cannot be unsealed. Raises
    InvalidRequest if the file is invalid.
    """
    directory = await asyncio.to_thread(temporary_directory, file)
    try:
        archive = await asyncio.to_thread(unpack, file, Path(directory.name), allow_vault=allow_vault)
        state = await asyncio.to_thread(State, archive.state)
        try:
            yield SnapshotReader(archive.meta, state)
        finally:
            await state.close()
    finally:
        await asyncio.to_thread(directory.cleanup)


def diff_snapshots(older: SnapshotReader, newer: SnapshotReader) -> dict[str, AreaChanges]:
    """Return the changes between two snapshots by storage area, omitting unchanged areas."""
    added, removed, changed = Counter[str](), Counter[str](), Counter[str]()
    entries = heapq.merge(
        *(zip(snapshot_reader.state.entries(), repeat(snapshot_reader)) for snapshot_reader in (older, newer)),
        key=_entry_key,
    )
    for key, versions in groupby(entries, _entry_key):
        values = {snapshot: entry for entry, snapshot in versions}
        if older not in values:
            added[newer.area(key)] += 1
        elif newer not in values:
            removed[older.area(key)] += 1
        elif values[older] != values[newer]:
            changed[newer.area(key)] += 1
    areas = sorted(added | removed | changed)
    return {area: AreaChanges(added[area], removed[area], changed[area]) for area in areas}


def _entry_key(item: tuple[tuple[str, bytes], SnapshotReader]) -> str:
    return item[0][0]


async def _noop(*_: object) -> None:
    """Do nothing: a snapshot needs no setup or teardown when it is unsealed or sealed."""


async def _reject_root_token() -> str:
    raise InvalidRequest("cannot create a token: a snapshot is read-only")


_HOOKS = Hooks(
    on_unseal=_noop, on_seal=_noop, create_root_token=_reject_root_token, revoke_root_token=_noop, cluster=dict
)
