"""Runs ``operator adopt``: turns the storage of an old server into a store that a new server can start with.

The new store is built in a temporary directory and then copied to its destination, as in ``operator migrate``. So the
configured store is always empty, complete, or has a marker that prevents a server from starting.
"""

import asyncio
import os
from collections.abc import Collection, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from ....common.errors import CaveauError, InvalidRequest
from ....common.host.paths import is_directory
from ....framework.concurrency import tasks
from ....storage.vault_data import OldStore, OpensOldData, Unreadable, open_copy
from ...config import ServerConfig, StorageConfig
from ...core import Core
from ...process.parts import make_seal, make_store
from ...seal.init import ExistingKey, initialize
from .. import migrate as migration
from .migration import migrate_server
from .old_keys import DecryptedServer, ShareProvider, open_server
from .old_server import OldServer
from .report import ProgressCallback, Report
from .settings import migrate_key_rotation

_LARGE_TEMP_DIR = "/var/tmp"  # noqa: S108  # only the parent of a new private directory with a random name
_EARLY_KEY, _LATE_KEY = "core/cluster/local/info", "sys/token/salt"
"""Every server that has been unsealed has both entries. ``operator migrate`` copies in key order, so a store with only
the first one is an interrupted copy.
"""
_PLACEHOLDER_ADDRESS = "127.0.0.1:8201"  # a placeholder until the Raft node starts and stores its real address


def adopt(
    store: OldStore,
    config: ServerConfig,
    get_shares: ShareProvider,
    seals: Sequence[OpensOldData] = (),
    *,
    told: ProgressCallback,
    dry_run: bool = False,
) -> Report:
    """Migrate the data in an old server's ``store`` to the store of ``config``, which must be empty.

    ``seals`` are the old server's auto-unseal seals, if it had any. Raises Unreadable, WrongKeys or CaveauError. After
    an error, or a ``dry_run``, the destination is still empty.
    """
    destination = config.storage
    if destination is None or destination.type == "inmem":
        raise InvalidRequest('the configuration needs a persistent storage backend, such as storage "raft"')
    destination_dir = Path(destination.options.get("path") or "/dev/null")
    existing_files = set(destination_dir.rglob("*"))
    if not dry_run:
        asyncio.run(migration.prepare(destination, _PLACEHOLDER_ADDRESS))
    with TemporaryDirectory(dir=_temp_parent_dir(), prefix="caveau-") as temp_dir:
        staging = StorageConfig(type="sqlite", options={"path": temp_dir})
        with open_copy((), Path(temp_dir)) as copy:
            store.fill(copy, lambda count: told("reading the old data", count))
            opened = open_server(copy, get_shares, seals)
            if copy.get(_EARLY_KEY) is not None and copy.get(_LATE_KEY) is None:
                raise Unreadable(
                    'the old data is incomplete (it has no tokens): "operator migrate" was interrupted '
                    "while writing this copy. Use the source storage of that migration instead"
                )
            old = OldServer(copy, opened.barrier)
            report = asyncio.run(_build_store(old, opened.existing, replace(config, storage=staging), get_shares, told))
            report.last_write = store.last_write()
            if (nodes := store.node_count()) > 1:
                report.warn(
                    "sys/storage/raft",
                    f"this data directory belongs to one of {nodes} nodes. Unless that node was the last "
                    "leader, recent changes may be missing: compare the time of the last write with that "
                    "of the other nodes",
                )
            report.unseal_summary = _describe_unsealing(opened, config)
        if not dry_run:
            _copy_to_destination(migration.Plan(staging, destination, _PLACEHOLDER_ADDRESS, adoption=True), told)
            _chown_new_files(destination_dir, existing_files)
    return report


def _describe_unsealing(opened: DecryptedServer, config: ServerConfig) -> str:
    seal_types = [seal.type for seal in config.seals if seal.is_auto_unseal and not seal.disabled]
    if not seal_types:
        return f"Unseal the new server with the {opened.shares_label} of the old server."
    auto_unseal = f"The new server auto-unseals with seal {' or '.join(seal_types)}."
    if opened.existing is None:
        return f"{auto_unseal} There are no recovery keys."
    return f"{auto_unseal} Its recovery keys are the {opened.shares_label} of the old server."


def _chown_new_files(directory: Path, existing_files: Collection[Path]) -> None:
    """When running as root, change the owner of the new files to the owner of the store's directory.

    Often only root can read the old server's data, but the new server runs as another user.
    """
    if os.geteuid() == 0 and is_directory(directory):
        owner = directory.stat()
        for path in directory.rglob("*"):
            if path not in existing_files:
                os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)


def _temp_parent_dir() -> str | None:
    """Return the directory for temporary copies, or None for the default.

    The copies can be large, so ``/tmp``, which is often in memory, is avoided unless the user chose it.
    """
    is_configured = any(os.environ.get(name) for name in ("TMPDIR", "TEMP", "TMP"))
    return _LARGE_TEMP_DIR if not is_configured and os.access(_LARGE_TEMP_DIR, os.W_OK) else None


async def _build_store(
    old: OldServer,
    existing: ExistingKey | None,
    config: ServerConfig,
    get_shares: ShareProvider,
    progress: ProgressCallback,
) -> Report:
    """Create a new store with the data of the old server, using the seal that ``config`` specifies."""
    physical, seal = await asyncio.to_thread(make_store, config.storage), make_seal(config)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(seal.close)
        stack.push_async_callback(physical.close)
        await physical.open()
        core = Core(replace(config, audits=()), physical, seal)
        if existing is None and core.seal.uses_shamir:
            raise InvalidRequest(
                "the old server has no unseal or recovery keys, so the new server must also use "
                "auto-unseal: add a seal block to its configuration"
            )
        stack.push_async_callback(core.stop)
        await initialize(core.seal, existing=existing, with_token=False, stay_open=True)
        assert core.namespaces is not None
        await tasks.cancel_and_wait(core.namespaces.reaper.task)  # nothing may expire before the new server starts
        report = await migrate_server(old, core.unsealed(), progress, get_shares)
        await migrate_key_rotation(old, core.seal, report)
        return report


def _copy_to_destination(plan: migration.Plan, progress: ProgressCallback) -> None:
    """Copy the staged store to its destination. On failure, try to empty the destination again."""
    try:
        asyncio.run(migration.run(plan, on_progress=lambda count, _: progress("writing the new store", count)))
    except BaseException:
        with suppress(CaveauError):  # for example, a full disk; the marker then remains
            asyncio.run(migration.reset(plan))
        raise
