"""Reads a snapshot file without its server: its contents and, with the unseal keys, single secrets."""

from __future__ import annotations

import asyncio
import heapq
import re
import shutil
import tempfile
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import groupby, repeat
from pathlib import Path
from typing import Any

import orjson

from ... import VAULT_VERSION
from ...framework import Context, Engine
from ...framework.clock import SystemClock
from ...framework.errors import InvalidRequest, NotFound
from ...framework.messages import NOTHING
from ...framework.records import dataclass
from ...storage.barrier import Barrier
from ...storage.seals.group import ServerSeal
from ...storage.seals.shamir import ShamirSeal
from ...storage.snapshots import State, unpack
from ...storage.store import Store
from ..mounts import plugins
from ..mounts.layout import ROOT, Namespace, stored_namespaces
from ..mounts.mounts import Mount, MountEntry, stored_mounts
from ..seal.root_key import SEAL_CONFIG
from ..seal.unseal import Hooks, SealCore

_FOLDER = re.compile(r"namespaces/[^/]+/(?:(?:logical|auth|sys)/)?[^/]+/|[^/]+/")


@dataclass(frozen=True, slots=True)
class Area:
    """The number of entries in a part of the store, and the size of their ciphertexts in bytes."""

    entries: int
    size: int


@dataclass(frozen=True, slots=True)
class Changes:
    """The number of entries in an area that are only in the newer snapshot, only in the older one, or changed."""

    added: int
    removed: int
    changed: int


class Deleted(NotFound):
    """The newest version of a secret was deleted."""


class Opened:
    """``meta`` is the metadata of the snapshot. Areas are identified by key prefixes. After ``unseal``, those of mounts
    are shown by path."""

    def __init__(self, meta: Mapping[str, Any], state: State) -> None:
        self.meta = meta
        self.state = state
        self._barrier: Barrier | None = None
        self._mounts: list[tuple[Namespace, MountEntry]] = []
        self._names: dict[str, str] = {}

    async def threshold(self) -> int:
        """How many key shares are needed; 0 with auto-unseal."""
        config = orjson.loads(await self.state.get(SEAL_CONFIG) or b"{}")
        return int(config.get("threshold", 0)) if config.get("type") == ShamirSeal.type else 0

    async def unseal(self, seal: ServerSeal, shares: Sequence[str]) -> None:
        """Unseal the snapshot with key shares, or without them if it has auto-unseal. Raises InvalidRequest."""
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
        await self._read_mounts(Store(self.state, core.barrier))

    async def _read_mounts(self, store: Store) -> None:
        for namespace in (ROOT, *await stored_namespaces(store)):
            for entry in await stored_mounts(store, namespace.prefix):
                self._mounts.append((namespace, entry))
                if entry.storage_prefix.startswith(("logical/", "auth/")):
                    self._names[namespace.prefix + entry.storage_prefix] = namespace.path + entry.point
            if namespace.path:
                self._names[namespace.prefix] = namespace.path

    def area(self, key: str) -> str:
        """The name of the area to which a key belongs: the path of its mount, if that is known."""
        found = _FOLDER.match(key)
        area = found[0] if found else key
        return self._names.get(area, area)

    def areas(self, prefix: str = "", depth: int | None = None) -> dict[str, Area]:
        """The size of each area, by name, for keys or names that begin with ``prefix``. With ``depth``, an area has all
        keys with the same first parts; 0: each key is one."""
        entries, sizes = Counter[str](), Counter[str]()
        for key, size in self.state.sizes():
            area = self.area(key) if depth is None else "/".join(key.split("/")[: depth or None])
            if not (key.startswith(prefix) or area.startswith(prefix)):
                continue
            entries[area] += 1
            sizes[area] += size
        return {area: Area(entries[area], sizes[area]) for area in sorted(entries)}

    async def read(self, namespace: str, path: str, version: int = 0) -> tuple[str, str, dict[str, Any]]:
        """Read a version of a key-value secret (0: the newest). Returns the version of its engine, its path in the API,
        and its data. ``path`` has the same format as for ``kv get``. Raises InvalidRequest and NotFound."""
        full = namespace + path.strip("/")
        mount = await self._mount(full)
        if f"{full}/" == mount.path:
            raise InvalidRequest(f"{full}/ is a mount: name a secret in it, or add the slash for all of them")
        below = full[len(mount.path) :]
        if mount.version == "2" and not below.startswith("data/"):
            below = f"data/{below}"
        try:
            found = await mount.ask("read", below, {"version": version} if version else {})
        except NotFound:
            raise NotFound(f"there was no secret at {full} when the snapshot was taken") from None
        secret = found["data"] if mount.version == "2" else found
        if secret is None:
            raise Deleted(f"the secret at {full} was deleted when the snapshot was taken; -version shows earlier ones")
        return mount.version, (mount.path + below).removeprefix(namespace), secret

    async def names(self, namespace: str, folder: str) -> list[str]:
        """The paths in the API of all key-value secrets below a folder. ``folder`` has the same format as for ``kv
        list``. Raises InvalidRequest and NotFound."""
        full = f"{namespace}{folder.strip('/')}/"
        mount = await self._mount(full)
        below, data, metadata = full[len(mount.path) :], "", ""
        if mount.version == "2":
            below, data, metadata = below.removeprefix("data/"), "data/", "metadata/"
        names = (await mount.ask("scan", metadata + below)).get("keys")
        if not names:
            raise NotFound(f"there were no secrets below {full} when the snapshot was taken")
        return [(mount.path + data + below).removeprefix(namespace) + name for name in sorted(names)]

    async def _mount(self, full: str) -> _KeyValue:
        """The mount of a path that begins with its namespace."""
        assert self._barrier is not None
        within = [(each, entry) for each, entry in self._mounts if f"{full}/".startswith(each.path + entry.point)]
        if not within:
            raise NotFound(f"nothing was mounted at {full} when the snapshot was taken")
        home, entry = max(within, key=lambda found: len(found[0].path + found[1].point))
        if entry.type != "kv":
            raise InvalidRequest(f"{home.path}{entry.point} is a {entry.type} engine: only secrets of kv can be read")
        factory = await asyncio.to_thread(plugins.load, "secret", entry.type)
        engine: Engine = factory(Context(entry.point, options=entry.options or {}))
        mount = Mount(entry, engine, home.prefix + entry.storage_prefix)
        version = (entry.options or {}).get("version") or "1"
        return _KeyValue(home.path + entry.point, version, mount, Store(self.state, self._barrier))


@dataclass(frozen=True, slots=True)
class _KeyValue:
    """A mount of the engine ``kv``. ``path`` begins with its namespace."""

    path: str
    version: str
    mount: Mount
    store: Store

    async def ask(self, operation: str, below: str, query: Mapping[str, Any] = NOTHING) -> dict[str, Any]:
        """The data of the answer to a request."""
        answer = await self.mount.ask(self.store, operation, below, query)
        found: dict[str, Any] = orjson.loads(orjson.dumps(answer.data))
        return found


@asynccontextmanager
async def opened(file: Path, *, of_vault: bool = False) -> AsyncIterator[Opened]:
    """Unpack and verify a snapshot file, in a temporary folder that exists during the block. ``of_vault``: it may also
    be one of Vault or OpenBao, which cannot be unsealed here. Raises InvalidRequest."""
    folder = Path(await asyncio.to_thread(tempfile.mkdtemp, prefix="caveau-snapshot-"))
    try:
        archive = await asyncio.to_thread(unpack, file, folder, of_vault=of_vault)
        state = await asyncio.to_thread(State, archive.state)
        try:
            yield Opened(archive.meta, state)
        finally:
            await state.close()
    finally:
        await asyncio.to_thread(shutil.rmtree, folder)


def difference(older: Opened, newer: Opened) -> dict[str, Changes]:
    """The changes between two snapshots, by area. Unchanged areas are omitted."""
    added, removed, changed = Counter[str](), Counter[str](), Counter[str]()
    entries = heapq.merge(*(zip(each.state.entries(), repeat(each)) for each in (older, newer)), key=_key)
    for key, found in groupby(entries, _key):
        values = {snapshot: entry for entry, snapshot in found}
        if older not in values:
            added[newer.area(key)] += 1
        elif newer not in values:
            removed[older.area(key)] += 1
        elif values[older] != values[newer]:
            changed[newer.area(key)] += 1
    areas = sorted(added | removed | changed)
    return {area: Changes(added[area], removed[area], changed[area]) for area in areas}


def _key(found: tuple[tuple[str, bytes], Opened]) -> str:
    return found[0][0]


async def _nothing(*_: object) -> None:
    """There is nothing to set up for a snapshot, and nothing to shut down."""


async def _no_token() -> str:
    raise InvalidRequest("a snapshot has no new tokens")


_HOOKS = Hooks(
    on_unseal=_nothing, on_seal=_nothing, create_root_token=_no_token, revoke_root_token=_nothing, cluster=dict
)
