"""Reloads the listeners' certificates when an external tool, such as cert-manager or certbot, replaces their files."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from ..config import ConfigError

if TYPE_CHECKING:
    from ..http.listeners import Listener

_log = logging.getLogger("caveau.server.process")
_POLL_INTERVAL_SECONDS = 30.0


async def watch(listeners: Sequence[Listener], on_reloaded: Callable[[], None]) -> None:
    """Poll the listeners' certificate files and reload those that changed, calling ``on_reloaded`` after each."""
    while True:
        await asyncio.sleep(_POLL_INTERVAL_SECONDS)
        for listener in listeners:
            if not await asyncio.to_thread(listener.has_new_files):
                continue
            try:
                await listener.reload()
            except ConfigError as error:  # perhaps only one of the files has been replaced so far
                _log.error("%s failed to reload its certificate and keeps the old one: %s", listener.url, error)
            else:
                _log.info("%s loaded a new certificate", listener.url)
                on_reloaded()
