"""Checks whether the storage backend is accessible, and measures its latency."""

import asyncio
import os
import shutil
import stat
import tempfile
import time
from contextlib import closing, suppress
from pathlib import Path
from statistics import median

from ....common.errors import CaveauError, InvalidRequest, StoreInUse
from ....common.host.files import sync
from ....common.host.paths import exists, is_directory, list_directory
from ....framework.storage import Physical
from ....storage.sqlite.store import SqliteStore
from ....storage.sqlite_file.table import RAFT_STATE_PATTERN, Table
from ...access.expiry.lease_index import unescape
from ...access.policy.upgrade import ADVICE, ambiguous_policies
from ...config import ConfigError, ServerConfig
from ...damage.offline import verify_directory
from ...process.parts import make_seal, make_store
from ...snapshots.reader import SnapshotReader
from .report import ERROR, OK, SKIPPED, WARNING, Check

_PROBE_KEY = "diagnose/probe"
_SLOW_SECONDS = 0.1
_ROUNDS = 5
_MAX_LISTED_PROBLEMS = 10
_WRONG_USER_ADVICE = "Run this command as the same user as the server."
_MIN_FREE_FRACTION, _MIN_FREE_BYTES = 0.05, 1 << 30


def check(result: Check, config: ServerConfig, *, use_seal: bool = True) -> None:
    """Check the configured storage backend, and add the findings to ``result``.

    With ``use_seal`` and auto-unseal, the stored entries are decrypted too.
    """
    try:
        physical = make_store(config.storage, waits=False)
    except (ConfigError, CaveauError) as error:
        result.add("Create Storage Backend", ERROR, str(error))
        return
    assert config.storage is not None
    result.add("Create Storage Backend", message=f"The storage backend is {config.storage.type}.")
    path = config.storage.options.get("path")
    file = physical.file if isinstance(physical, SqliteStore) else None
    try:
        if path and not _check_directory(result, Path(path), file, config if use_seal else None):
            return
    except PermissionError as error:
        result.add("Check Storage Directory", ERROR, f"{error.filename}: {error.strerror}", _WRONG_USER_ADVICE)
        return
    try:
        seconds, ambiguous = asyncio.run(_probe_store(physical))
    except CaveauError as error:
        advice = "The server is running: stop it, or use -skip=storage." if isinstance(error, StoreInUse) else ""
        result.add("Check Storage Access", ERROR, str(error), advice)
    else:
        result.add("Check Storage Access", *_rate_latency(seconds, "A commit"))
        _report_policies(result, ambiguous)


def _report_policies(result: Check, ambiguous: list[tuple[str, str]]) -> None:
    if ambiguous:
        names = ", ".join(f"{unescape(name)} (namespace ID {namespace})" for namespace, name in ambiguous)
        result.add("Check Stored Policies", WARNING, f"These policies are ambiguous: {names}.", ADVICE)


def _check_raft_state(result: Check, state: Path) -> None:
    """Read the applied state of a Raft node without changing it. SQLite allows that while the server is running."""
    try:
        with closing(Table.open(state)) as table:
            _report_policies(result, asyncio.run(ambiguous_policies(table.list)))
    except CaveauError as error:
        result.add("Check Stored Policies", WARNING, str(error))


def _check_directory(result: Check, path: Path, file: Path | None, seal_config: ServerConfig | None) -> bool:
    """Check the permissions, free space and latency of a storage path, and return whether to open the store.

    A missing store is not opened, because that would create it. Neither is another user's, because the server could not
    use the files that this leaves behind.
    """
    directory = file.parent if file else path
    if not is_directory(directory):
        advice = "The server creates the directory if it has permission to do so."
        result.add("Check Storage Directory", WARNING, f"{directory} does not exist yet.", advice)
        return False
    owner = directory.stat().st_uid
    if exists(path):  # a file's parent directory may be shared with other applications
        mode, owner = path.stat().st_mode, path.stat().st_uid
        if mode & (stat.S_IRWXG | stat.S_IRWXO):
            message = f"too many permissions: perms are {stat.filemode(mode)}"
            advice = f"Run: chmod {700 if is_directory(path) else 600} {path}"
            result.add("Check Storage Directory", WARNING, message, advice)
        else:
            result.add("Check Storage Directory", message=f"perms are {stat.filemode(mode)}")
    check_disk_usage(result, "Check Storage Disk Usage", directory)
    try:
        result.add("Check Storage Latency", *_rate_latency(_measure_fsync(directory), "Writing to disk"))
    except OSError as error:
        result.add("Check Storage Latency", ERROR, f"{directory} cannot be written: {error.strerror}")
        return False
    if owner != os.geteuid():
        message = f"{path} belongs to user {owner}, so the store was not opened."
        result.add("Check Storage Access", WARNING, message, _WRONG_USER_ADVICE)
        return False
    has_data = (
        any(list_directory(directory, RAFT_STATE_PATTERN))
        or any(list_directory(directory, "*.wal"))
        or (file and exists(file))
    )
    if has_data and not _check_integrity(result, file or directory, seal_config):
        return False
    if state := max(list_directory(directory, RAFT_STATE_PATTERN), default=None):
        result.add(
            "Check Storage Access",
            message="The directory contains Raft data, and only the server can open the Raft log.",
        )
        _check_raft_state(result, state)
        return False
    if file is None or not exists(file):
        result.add("Check Storage Access", message="The store does not exist yet. The server will create it.")
        return False
    return True


def _check_integrity(result: Check, path: Path, seal_config: ServerConfig | None) -> bool:
    """Verify the stored data as ``operator verify`` does. Return False if it is damaged, so that it is not opened."""
    name = "Check Storage Integrity"

    async def unseal(state: SnapshotReader) -> None:
        assert seal_config is not None
        with suppress(ConfigError, InvalidRequest):  # the check of the seal reports why it does not work
            await state.unseal(await asyncio.to_thread(make_seal, seal_config), [])

    has_seal = seal_config is not None and bool(seal_config.seals)
    try:
        verification = asyncio.run(verify_directory(path, unseal if has_seal else None, lambda *_: None))
    except StoreInUse:
        result.add(name, SKIPPED, "The server is running. To verify its storage, run `caveau operator verify`.")
        return True
    except CaveauError as error:
        result.add(name, WARNING, str(error))
        return True
    if verification.problems:
        names = [
            f"{problem['name']} is damaged" if problem["kind"] == "entry" else problem["detail"]
            for problem in verification.problems[:_MAX_LISTED_PROBLEMS]
        ]
        result.add(name, ERROR, "; ".join(names), "Run `caveau operator repair`.")
    elif verification.notes:
        result.add(name, WARNING, f"Data that is no longer needed is damaged: {'; '.join(verification.notes)}")
    elif verification.decrypted:
        result.add(name, message=f"The files and all {verification.entries:,} entries are intact.")
    else:
        result.add(name, message="The files are intact. `caveau operator verify` also decrypts the entries.")
    return not verification.problems


def _measure_fsync(directory: Path) -> float:
    """Return the median time of several small synced writes in ``directory``, in seconds."""
    times = []
    with tempfile.TemporaryFile(dir=directory) as file:
        for _ in range(_ROUNDS):
            started = time.perf_counter()
            file.write(b"\0" * 4096)
            file.flush()
            sync(file.fileno())
            times.append(time.perf_counter() - started)
    return median(times)


async def _probe_store(physical: Physical) -> tuple[float, list[tuple[str, str]]]:
    """Return the median time of several commits in seconds, and the ambiguous policies. Raises StoreError."""
    times = []
    await physical.open()
    try:
        for _ in range(_ROUNDS):
            started = time.perf_counter()
            await physical.commit({_PROBE_KEY: b"\0" * 64})
            times.append(time.perf_counter() - started)
        await physical.get(_PROBE_KEY)
        await physical.commit({_PROBE_KEY: None})
        return median(times), await ambiguous_policies(physical.list)
    finally:
        await physical.close()


def _rate_latency(seconds: float, operation: str) -> tuple[str, str, str]:
    """Return the status, message and advice for a measured latency."""
    message = f"{operation} took {seconds * 1000:.1f} ms (median of {_ROUNDS})."
    if seconds > _SLOW_SECONDS:
        return WARNING, message, "This latency is added to every write. Use a faster disk."
    return OK, message, ""


def check_disk_usage(parent: Check, name: str, path: Path) -> None:
    """Add a check to ``parent`` that warns if the disk that holds ``path`` is nearly full."""
    usage = shutil.disk_usage(path)
    if usage.free < _MIN_FREE_BYTES or usage.free < usage.total * _MIN_FREE_FRACTION:
        advice = "If the disk is full, the server rejects all writes. Free up disk space."
        message = f"{path} has {usage.free >> 20} MB left, {usage.free / usage.total:.0%} of the disk."
        parent.add(name, WARNING, message, advice)
    else:
        parent.add(name, message=f"{path} usage ok.")
