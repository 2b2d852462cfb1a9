"""Reloads the listeners' certificates when an external tool, such as cert-manager or certbot, replaces their files."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from ..config import ConfigError

if TYPE_CHECKING:
    from ..http.listeners import Listener

_log = logging.getLogger("caveau.server.process")
_MIN_INTERVAL_SECONDS = 1.0


async def watch(listener: Listener, on_reloaded: Callable[[], None]) -> None:
    """Poll the listener's certificate files until cancelled, and call ``on_reloaded`` after loading new ones."""
    while listener.config.tls_auto_reload and listener.config.scheme == "https":
        await asyncio.sleep(max(listener.config.tls_auto_reload_interval, _MIN_INTERVAL_SECONDS))
        if not await asyncio.to_thread(listener.has_new_files):
            continue
        try:
            await listener.reload()
        except (ConfigError, OSError) as error:  # perhaps only one of the files has been replaced so far
            _log.error("%s failed to reload its certificate and keeps the old one: %s", listener.url, error)
        else:
            _log.info("%s loaded a new certificate", listener.url)
            on_reloaded()
