"""The whole of ``operator adopt``, from the files of the old server to a store with which a new one can start.

The new store is first built in a temporary folder, and then copied to its place, like a store in ``operator migrate``.
So the configured store is empty or complete, or has a note with which no server starts.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Collection, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from ...framework import tasks
from ...framework.errors import CaveauError, InvalidRequest
from ...storage.vault_data import OldStore, OpensOldData, Unreadable, open_copy
from ..config import ServerConfig, StorageConfig
from ..core import Core
from ..process import migration
from ..process.parts import make_seal, make_store
from ..seal.init import ExistingKey, initialize
from .old_keys import AskShares, Opened, open_server
from .old_server import OldServer
from .report import Report, Told
from .settings import take_rotation
from .takeover import take_over

_LARGE = "/var/tmp"  # noqa: S108  # only for a new directory with a random name, which nobody else may read
_EARLY, _LATE = "core/cluster/local/info", "sys/token/salt"
"""Every server that was unsealed has both entries. ``operator migrate`` copies everything in the order of the names."""
_ADDRESS = "127.0.0.1:8201"  # until a node of a cluster starts, and gives its own


def adopt(
    store: OldStore, config: ServerConfig, ask: AskShares, seals: Sequence[OpensOldData] = (), *, told: Told,
    dry_run: bool = False,
) -> Report:  # fmt: skip
    """Take over the data in the ``store`` of an old server into that of ``config``, which must be empty. ``seals`` are
    those that have unsealed the old server, if it did that by itself.

    Raises Unreadable, WrongKeys and CaveauError. Then the store is still empty, as it is after a ``dry_run``.
    """
    destination = config.storage
    if destination is None or destination.type == "inmem":
        raise InvalidRequest('the configuration needs a storage block that keeps data, such as storage "raft"')
    place = Path(destination.options.get("path") or "/dev/null")
    present = set(place.rglob("*"))
    if not dry_run:
        asyncio.run(migration.prepare(destination, _ADDRESS))
    with TemporaryDirectory(dir=_temporary(), prefix="caveau-") as folder:
        built = StorageConfig(type="sqlite", options={"path": folder})
        with open_copy((), Path(folder)) as copy:
            store.fill(copy, lambda number: told("reading the old data", number))
            opened = open_server(copy, ask, seals)
            if copy.get(_EARLY) is not None and copy.get(_LATE) is None:
                raise Unreadable(
                    'the old data has no tokens, so it is not complete: "operator migrate" was interrupted while it '
                    "wrote this copy. Use the storage from which it copied"
                )
            old = OldServer(copy, opened.barrier)
            report = asyncio.run(_build(old, opened.existing, replace(config, storage=built), ask, told))
            report.last_write = store.last_write()
            if (nodes := store.nodes()) > 1:
                report.leave(
                    "sys/storage/raft",
                    f"this is the directory of one of {nodes} nodes. Unless that was the last leader, the latest "
                    "changes can be missing: compare the date of the last write with that of the other directories",
                )
            report.opened_by = _opened_by(opened, config)
        if not dry_run:
            _copy(migration.Plan(built, destination, _ADDRESS, adoption=True), told)
            _give_to_owner(place, present)
    return report


def _opened_by(opened: Opened, config: ServerConfig) -> str:
    kinds = [seal.type for seal in config.seals if seal.opens and not seal.disabled]
    if not kinds:
        return f"The {opened.shares} of the old server open the new one."
    itself = f"The new server opens by itself, with seal {' or '.join(kinds)}."
    if opened.existing is None:
        return f"{itself} There are no recovery keys."
    return f"{itself} The {opened.shares} of the old one are its recovery keys."


def _give_to_owner(folder: Path, present: Collection[Path]) -> None:
    """Let the owner of the store's directory own the new files in it. Only root can read the data of many old servers,
    but the new server runs as another user."""
    if os.geteuid() == 0 and folder.is_dir():
        owner = folder.stat()
        for each in folder.rglob("*"):
            if each not in present:
                os.chown(each, owner.st_uid, owner.st_gid, follow_symlinks=False)


def _temporary() -> str | None:
    """The place for temporary copies, which can be large. ``/tmp`` is often in memory."""
    chosen = any(os.environ.get(name) for name in ("TMPDIR", "TEMP", "TMP"))
    return _LARGE if not chosen and os.access(_LARGE, os.W_OK) else None


async def _build(
    old: OldServer, existing: ExistingKey | None, config: ServerConfig, ask: AskShares, told: Told
) -> Report:
    """Create a new store with the data of the old server. It is sealed as ``config`` says."""
    physical, seal = await asyncio.to_thread(make_store, config.storage), make_seal(config)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(seal.close)
        stack.push_async_callback(physical.close)
        await physical.open()
        core = Core(replace(config, audits=()), physical, seal)
        if existing is None and core.seal.by_shares:
            raise InvalidRequest(
                "nobody has keys of the old server, so the new one also needs a seal that opens by itself: add a seal "
                "block to its configuration"
            )
        stack.push_async_callback(core.stop)
        await initialize(core.seal, existing=existing, with_token=False, stay_open=True)
        assert core.namespaces is not None
        await tasks.end(core.namespaces.reaper.task)  # nothing expires before the new server has started
        report = await take_over(old, core.unsealed(), told, ask)
        await take_rotation(old, core.seal, report)
        return report


def _copy(plan: migration.Plan, told: Told) -> None:
    try:
        asyncio.run(migration.run(plan, told=lambda number, _: told("writing the new store", number)))
    except BaseException:
        with suppress(CaveauError):  # for example if the disk is full: then the note remains
            asyncio.run(migration.reset(plan))
        raise
