"""Applies changed files without a restart: all on SIGHUP, and certificates when a tool like certbot replaces them."""

import asyncio
import logging
import os
import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from ...common.host.systemd import notify_systemd
from ...common.logs import logs
from ...common.logs.log_levels import LEVELS
from ..config import ConfigError, ServerConfig, load
from ..config.directives import reloadable_settings
from ..config.ineffective import changes_that_need_a_restart, ineffective_directives
from ..core import Core
from ..http.connection import Handler
from ..http.listeners import Listener
from .os_integration import print_line
from .parts import check_audits

_log = logging.getLogger("caveau.server.process")

_RELOADED_ENV_SUFFIXES = ("_ENABLE_FILE_PERMISSIONS_CHECK", "_LOG_REQUESTS_LEVEL")
"""Suffixes of the environment variables that also apply when the files are reloaded."""
_MIN_INTERVAL_SECONDS = 1.0


async def reload(
    core: Core,
    listeners: Sequence[Listener],
    handler: Callable[[Listener], Handler],
    restart_workers: Callable[[], None],
) -> None:
    """Reload the configuration: apply the settings declared with ``reloads`` and the audit devices.

    This also reloads the TLS certificates and reopens the log files. Errors are logged, and leave the previous settings
    in place. ``handler`` creates a listener's handler for the new settings.
    """
    print_line("==> Caveau reload triggered")
    notify_systemd(f"RELOADING=1\nMONOTONIC_USEC={time.monotonic_ns() // 1000}")
    old = core.config
    try:
        new = await asyncio.to_thread(_reload_config_files, old)
    except ConfigError as error:
        for problem in error.problems:
            _log.error("reload: %s", problem)
        core.problems.report("reload", "configuration files", "; ".join(map(str, error.problems)), log=False)
        new = replace(old, listeners=tuple(listener.config for listener in listeners))
    else:
        core.problems.clear("reload", "configuration files")
        for level, text in (*new.notices, *ineffective_directives(new)):
            _log.log(LEVELS[level], "reload: %s", text)
        if names := changes_that_need_a_restart(old, new):
            _log.warning("reload: these changes take effect only after a restart: %s", ", ".join(names))
        if new.log_level:
            logs.set_level(new.log_level)
        else:
            new = replace(new, log_level=old.log_level)
    with core.problems.job("reload", "log file").attempt("reload: failed to open the log file"):
        await asyncio.to_thread(logs.reopen)
    core.config = replace(old, **reloadable_settings(new), audits=new.audits)
    for listener in listeners:
        endpoint = listener.config.type, listener.config.address
        changed = next(
            (candidate for candidate in new.listeners if (candidate.type, candidate.address) == endpoint),
            listener.config,
        )
        listener.update_config(changed)
        try:
            if changed.tls_acme_domains and not listener.config.tls_acme_domains:
                from .certificates.pair import load_or_create_pair

                await asyncio.to_thread(load_or_create_pair, changed)
            await listener.reload(changed)
        except ConfigError as error:
            _log.error("reload: the old certificates stay in use: %s", error)
        listener.set_handler(handler(listener))
    # A PKI mount that issues a listener's certificate from now on must know that, and protect the server's names.
    running = {listener.config.address: listener.config for listener in listeners}
    core.config = replace(core.config, listeners=tuple(running.get(each.address, each) for each in old.listeners))
    async with core.seal.lock:  # if the server is being unsealed, wait for its devices
        await core.audit.reload(new, core.tenant)
    restart_workers()
    _log.info("reloaded")
    notify_systemd("READY=1")


def _reload_config_files(config: ServerConfig) -> ServerConfig:
    """Load and validate the configuration files again. Raises ConfigError if they are invalid.

    As in Vault, the log level in the files now takes precedence over flags and the environment.
    """
    environ = {name: value for name, value in os.environ.items() if name.endswith(_RELOADED_ENV_SUFFIXES)}
    new = load(config.sources, environ)
    check_audits(new)
    return new


async def watch_certificate(listener: Listener, on_reloaded: Callable[[], None]) -> None:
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
