"""Rotation of the barrier's encryption key: ``sys/key-status``, ``sys/rotate`` and ``sys/rotate/config``."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Any

from ...common.clock import rfc3339
from ...common.durations import format_duration
from .unseal import SealCore

log = logging.getLogger(__name__)

_MAINTENANCE_INTERVAL_SECONDS = 60.0


def key_status(core: SealCore) -> dict[str, Any]:
    """Return the response for ``sys/key-status``: the active encryption key's term, installation time and number of
    encryptions.
    """
    barrier = core.barrier
    return {
        "term": barrier.keyring.active,
        "install_time": rfc3339(barrier.keyring.active_term.installed),
        "encryptions": barrier.encryptions,
    }


async def rotate(core: SealCore) -> None:
    """Install a new encryption key: ``sys/rotate`` and ``sys/rotate/keyring``."""
    term = await core.barrier.rotate(core.clock.time())
    log.info("installed encryption key term %d", term)


def rotation_config(core: SealCore) -> dict[str, Any]:
    """Return the configuration. ``interval`` is 0, or text such as ``24h0m0s``."""
    rotation = core.barrier.keyring.rotation
    return {
        "enabled": rotation.enabled,
        "interval": format_duration(rotation.interval) if rotation.interval else 0,
        "max_operations": rotation.max_operations,
    }


async def configure_rotation(core: SealCore, **settings: int | None) -> None:
    """Handle ``PUT sys/rotate/config``. Raises InvalidRequest if the result is invalid.

    ``settings`` are fields of ``RotationConfig``. Those that are None or missing keep their values.
    """
    changes: dict[str, Any] = {name: value for name, value in settings.items() if value is not None}
    await core.barrier.configure_rotation(replace(core.barrier.keyring.rotation, **changes))


async def maintain(core: SealCore) -> None:
    """Rotate the key if the configuration requires it, and store the count of encryptions. The active node must call
    this every few minutes while it is unsealed. After a crash, the encryptions since the last call are not counted."""
    await core.maintain()
    now = core.barrier.keyring.active_term.installed if core.clock.is_in_doubt else core.clock.time()
    if core.barrier.rotation_due(now):
        await rotate(core)
    else:
        await core.barrier.store_encryptions()


async def maintain_periodically(core: SealCore, *, active: bool) -> None:
    """Run periodic maintenance of the seal and, on the active node, of the encryption keys, until cancelled."""
    maintain_seal = partial(core.maintain, writes=active)
    work: Callable[[], Awaitable[None]] = maintain_seal  # immediately, to complete a seal migration
    job = core.problems.job("maintenance", "encryption keys")
    while True:
        with (
            job.running("seal and encryption key maintenance"),
            job.attempt("seal and encryption key maintenance failed and will be retried"),
        ):
            await work()
        await asyncio.sleep(_MAINTENANCE_INTERVAL_SECONDS)
        work = partial(maintain, core) if active else maintain_seal
