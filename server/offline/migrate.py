"""``operator migrate``: copies all entries from one storage backend to another. They stay encrypted.

Both stores are locked during the migration, so that no server can use them. Until it completes, each contains a marker
that prevents a server from starting on it, since a server on the source would change data that was already copied. The
destination's marker is updated with every batch, and records where to resume.
"""

import asyncio
import secrets
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from pathlib import Path

import orjson

from ...common.errors import InvalidRequest, StoreError
from ...common.formats.hcl import HclError, parse
from ...common.records import record_class
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text
from ...framework.storage import Physical
from ...storage.migration_marker import MARKER_KEY, read_marker
from ...storage.physical.walk import key_batches, row_batches
from ...storage.sqlite_file.data_file import HasDataFile
from ..config import ConfigError, StorageConfig, env_variable
from ..config.values import OPTIONS
from ..mounts.entry_names import kind_of
from ..process.parts import make_store

_BLOCKS = ("storage_source", "storage_destination")
_MAX_REPORTED_KEYS = 5  # listed in the error message


@record_class(frozen=True, slots=True)
class Plan:
    """The configuration of a migration. ``cluster_addr`` is the address of a new node, for a ``raft`` destination."""

    source: StorageConfig
    destination: StorageConfig
    cluster_addr: str = ""
    adoption: bool = False
    """Whether this is the last step of ``operator adopt``, whose source is temporary."""


def load(path: str, environ: Mapping[str, str]) -> Plan:
    """Read the configuration of a migration from a file. Raises ConfigError if it is unreadable or invalid."""
    try:
        root = parse(decode_file_text(Path(path).read_bytes()))
        blocks = {name: list(root.blocks(name, 1)) for name in _BLOCKS}
        address = [item.value for item in root.all("cluster_addr")]
    except OSError as error:
        raise ConfigError(f"{path}: cannot be read: {error.strerror}") from None
    except ValueError as error:  # HclError or UnicodeDecodeError
        raise ConfigError(f"{path}: {error if isinstance(error, HclError) else NOT_TEXT_MESSAGE}") from None
    if invalid_blocks := [name for name in _BLOCKS if len(blocks[name]) != 1]:
        raise ConfigError(*(f'{path}: requires one {name} block: {name} "TYPE" {{ ... }}' for name in invalid_blocks))
    stores = {}
    for name, [((type_,), block, line)] in blocks.items():
        options = dict(OPTIONS.parse(block))
        if type_ == "inmem":
            raise ConfigError(f'{path}:{line}: "inmem" does not store data permanently')
        if type_ == "postgresql" and "connection_url" not in options:
            options["connection_url"] = env_variable("PG_CONNECTION_URL", environ)
        stores[name] = StorageConfig(type=type_, options=options, origin=f"{path}:{line}")
    return Plan(stores[_BLOCKS[0]], stores[_BLOCKS[1]], str(address[-1]) if address else "")


async def run(
    plan: Plan,
    *,
    start: str | None = None,
    parallel: int = 10,
    on_progress: Callable[[int, str], None] = lambda *_: None,
) -> Counter[str]:
    """Copy all entries, resuming an interrupted migration, and verify that the destination has every key.

    Keys before ``start`` are skipped. ``parallel`` is the number of concurrent reads from a third-party store.
    ``on_progress`` is called after each batch, with the number of copied entries and the last key. Returns the number
    of entries of each kind. Raises StoreError on failure.
    """
    async with AsyncExitStack() as stack:
        source, destination = await _open_stores(plan, stack)
        source_marker, destination_marker = await read_marker(source), await read_marker(destination)
        if destination_marker is None:
            if source_marker is not None:
                raise StoreError(
                    "the source is part of another migration: finish that migration, or abandon it with -reset"
                )
            if await destination.list("", limit=1):
                raise StoreError("the destination is not empty: use an empty store")
            if not await source.list("", limit=1):
                raise StoreError("the source is empty: check its location in the configuration")
            destination_marker = {"id": secrets.token_hex(16), "after": ""} | (
                {"adoption": True} if plan.adoption else {}
            )
            await destination.commit({MARKER_KEY: orjson.dumps(destination_marker)})
        # also after an interruption between writing the two markers
        if source_marker is None and not destination_marker["after"]:
            await source.commit({MARKER_KEY: orjson.dumps({"id": destination_marker["id"]})})
        elif source_marker is None or source_marker["id"] != destination_marker["id"]:
            raise StoreError(
                "the destination is part of another migration: finish that migration, or abandon it with -reset"
            )
        copied = 0
        async for keys in _key_batches(source, start or "", destination_marker["after"]):
            async for rows in row_batches(source, keys, 1 if isinstance(source, HasDataFile) else parallel):
                if any(value is None for _, value in rows):
                    raise StoreError("a listed entry cannot be read from the source: the store may be corrupt")
                last = rows[-1][0]
                await destination.commit({**dict(rows), MARKER_KEY: orjson.dumps(destination_marker | {"after": last})})
                on_progress(copied := copied + len(rows), last)
        counts = await _verify_copy(source, destination, start or "")
        await destination.commit({MARKER_KEY: None})
        await source.commit({MARKER_KEY: None})
        return counts


async def _verify_copy(source: Physical, destination: Physical, start: str) -> Counter[str]:
    """Return the number of copied entries of each kind. Raises StoreError if the destination lacks any key of the
    source.
    """
    counts, missing, examples = Counter[str](), Counter[str](), list[str]()
    destination_keys = _keys(destination, start)
    present = await anext(destination_keys, None)
    async for key in _keys(source, start):
        while present is not None and present < key:
            present = await anext(destination_keys, None)
        (counts if present == key else missing)[kind_of(key)] += 1
        if present != key and len(examples) < _MAX_REPORTED_KEYS:
            examples.append(key)
    if missing:
        kinds = ", ".join(f"{number:,} of {number + counts[kind]:,} {kind}" for kind, number in missing.items())
        raise StoreError(
            f"the destination is missing {kinds}, such as {', '.join(examples)}: its disk may be "
            "damaged, or another process may have written to it. Start again with -reset"
        )
    return counts


async def reset(plan: Plan) -> int:
    """Abandon an unfinished migration: empty the destination, and release the source for use.

    A destination without a marker is not changed. Returns the number of removed entries. Raises StoreError on failure.
    """
    async with AsyncExitStack() as stack:
        source, destination = await _open_stores(plan, stack)
        removed = 0 if await read_marker(destination) is None else await _clear(destination)
        await source.commit({MARKER_KEY: None})
        return removed


async def prepare(destination: StorageConfig, cluster_addr: str) -> None:
    """Remove the leftovers of an interrupted ``operator adopt``. Raises StoreError if the store is still not empty."""
    async with AsyncExitStack() as stack:
        store = await _open_destination(destination, cluster_addr, stack)
        if (await read_marker(store) or {}).get("adoption"):
            await _clear(store)
        if await store.list("", limit=1):
            raise StoreError("the store of the new server is not empty: configure an empty one")


async def _clear(store: Physical) -> int:
    """Delete all entries, and the marker last. Returns the number of entries."""
    removed = 0
    async for keys in _key_batches(store, "", ""):
        await store.commit(dict.fromkeys(keys))
        removed += len(keys)
    await store.commit({MARKER_KEY: None})
    return removed


async def _open_stores(plan: Plan, stack: AsyncExitStack) -> tuple[Physical, Physical]:
    """Open the source and the destination, which stay locked until ``stack`` is closed."""
    source = await _open_store(plan.source, stack)
    return source, await _open_destination(plan.destination, plan.cluster_addr, stack)


async def _open_destination(config: StorageConfig, cluster_addr: str, stack: AsyncExitStack) -> Physical:
    """Open the destination store, and bootstrap it as a single-node cluster if it is a Raft store."""
    store = await _open_store(config, stack)
    bootstrap: Callable[[str], Awaitable[None]] | None = getattr(store, "bootstrap", None)
    if bootstrap is not None:
        if not cluster_addr:
            raise InvalidRequest(f'storage "{config.type}" as a destination requires cluster_addr')
        await bootstrap(cluster_addr.removeprefix("https://"))
    return store


async def _open_store(config: StorageConfig, stack: AsyncExitStack) -> Physical:
    """Create and open the storage backend for ``config``. It is closed when ``stack`` exits."""
    store = await asyncio.to_thread(make_store, config, waits=False)
    await store.open()
    stack.push_async_callback(store.close)
    return store


async def _key_batches(store: Physical, start: str, after: str) -> AsyncIterator[list[str]]:
    """Yield the store's keys in sorted batches, from ``start`` (inclusive) and ``after`` (exclusive), without the
    marker.
    """
    async for keys in key_batches(store, after=max(start[:-1], after)):
        if wanted := [key for key in keys if key >= start and key != MARKER_KEY]:
            yield wanted


def _keys(store: Physical, start: str) -> AsyncIterator[str]:
    return (key async for keys in _key_batches(store, start, "") for key in keys)
