"""The listeners of a server process: their addresses, request handlers and certificates, and their reload."""

import asyncio
import logging
import socket
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING

from ...framework.concurrency import tasks
from ..config.acme import is_remote
from ..http.listeners import Listener
from .reload import reload, watch_certificate

if TYPE_CHECKING:
    from ..config import ListenerConfig
    from ..core import Core
    from ..http.connection import Handler
    from .certificates.renewer import CertificateRenewer
    from .workers.pool import WorkerPool

_log = logging.getLogger("caveau.server.process")


class Frontend:
    """Connects the listeners to a core, and keeps their certificates and settings up to date."""

    def __init__(self, configs: Sequence[ListenerConfig], workers: WorkerPool | None, group: tasks.Group) -> None:
        """Background tasks run in ``group``, which the caller must cancel at shutdown."""
        self.listeners = [Listener(config) for config in configs]
        self.is_serving = False
        self.reload_requested = asyncio.Event()
        self.middleware: list[Callable[[Handler], Handler]] = []  # wraps each listener's handler, innermost first
        self._workers, self._tasks = workers, group
        self._renewers: dict[Listener, CertificateRenewer] = {}
        self._reloaded = asyncio.Event()
        self._renewal_lock = asyncio.Lock()  # shared by the certificate renewers

    def bind(self, early_sockets: dict[str, socket.socket]) -> None:
        """Bind all addresses, using the sockets from ``bind_early`` where possible. Raises ConfigError on failure."""
        for listener in self.listeners:
            if listener.config.tls_acme_domains:
                _ensure_certificate(listener)
            listener.bind(early_sockets)

    @property
    def url(self) -> str:
        """The URL of the server for clients on this machine."""
        listener = min(self.listeners, key=lambda each: (each.config.role == "login", each.config.type != "tcp"))
        return listener.url.replace("://[::]:", "://127.0.0.1:").replace("://0.0.0.0:", "://127.0.0.1:")

    async def serve(self, core: Core) -> None:
        """Start the listeners, and the tasks for certificate renewal and reloads."""
        from .certificates import authorities

        self.is_serving = True
        for listener in self.listeners:
            await listener.serve(self._create_handler(core, listener))
        self._start_certificate_renewal(core)
        core.on_public_address = self._check_certificate_names
        tasks.essential(self._tasks.spawn(self._reload_on_request(core)))
        self._tasks.spawn(authorities.watch_expiry(core, self._reloaded))
        for listener in self.listeners:
            self._tasks.spawn(watch_certificate(listener, self._restart_workers))

    def _create_handler(self, core: Core, listener: Listener) -> Handler:
        """Build the request handler for a listener, wrapped by the middleware."""
        from ..http.edge.access_log import build_handler
        from ..http.edge.edge import Edge

        handler = build_handler(Edge(core, listener.config), listener.config, core.config, core.role.node)
        for wrap in self.middleware:
            handler = wrap(handler)
        return handler

    def _start_certificate_renewal(self, core: Core) -> None:
        """Start a renewer for each listener with an ACME certificate, and wake the existing ones. Call again after a
        reload.
        """
        for renewer in self._renewers.values():
            renewer.notify_reload()
        for listener in self.listeners:
            if listener.config.tls_acme_domains and listener not in self._renewers:
                from .certificates.renewer import CertificateRenewer

                renewer = self._renewers[listener] = CertificateRenewer(
                    core, listener, self._restart_workers, self._renewal_lock
                )
                tasks.essential(self._tasks.spawn(renewer.run()))

    def _check_certificate_names(self) -> None:
        """Wake the renewers whose certificates include the public address."""
        for listener, renewer in self._renewers.items():
            if not is_remote(listener.config):
                renewer.notify_reload()

    async def _reload_on_request(self, core: Core) -> None:
        """Reload the configuration after each SIGHUP, until cancelled."""
        while True:
            await self.reload_requested.wait()
            self.reload_requested.clear()
            with core.problems.job("reload").attempt("the reload did not complete (send SIGHUP again)"):
                await reload(core, self.listeners, partial(self._create_handler, core), self._restart_workers)
            self._start_certificate_renewal(core)
            self._reloaded.set()

    def _restart_workers(self) -> None:
        """Replace the worker processes, if there are any, after a change of settings or certificates."""
        if self._workers is not None:
            self._workers.restart_workers()


def _ensure_certificate(listener: Listener) -> None:
    """Create a temporary self-signed certificate if the listener has none yet. Raises ConfigError on failure."""
    from .certificates.pair import load_or_create_pair

    pair = load_or_create_pair(listener.config)
    if pair.is_temporary:
        _log.warning(
            "%s is serving a temporary self-signed certificate until one is issued; its SHA-256 fingerprint is %s",
            listener.url,
            pair.fingerprint,
        )
