"""Obtains the certificate of a listener, and renews it before it expires."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from ...framework.certificates import key_pem, new_key
from ...framework.clock import Clock, rfc3339
from ...framework.errors import CaveauError
from ...framework.http_client import HttpClient
from ...framework.tasks import wait_at_most
from ...framework.trust import certificates, client_context
from ..config import ConfigError, ListenerConfig
from ..config.acme import is_remote
from ..http.listeners import Listener
from ..namespaces.tenant import Tenant
from . import mount
from .pair import Pair, write

_log = logging.getLogger(__name__)
_SOON, _LATE = 5.0, 6 * 3600.0  # bounds of the retry backoff
_LOCAL = 30.0  # for a local PKI mount
_LOOK = 3600.0  # the file may have been replaced
_LOOK_LOCAL = 60.0  # the mount may have revoked the certificate or replaced its issuer


class _Server(Protocol):
    clock: Clock
    tenant: Tenant | None  # of the root namespace; replaced when the node's role changes, and None while sealed


class Keeper:
    """Renews the certificate of one listener.

    ``on_renewed`` is called after each change of the certificate. ``lock`` is held while a certificate is requested,
    because all listeners need the same port for http-01.
    """

    def __init__(self, server: _Server, listener: Listener, renewed: Callable[[], None], lock: asyncio.Lock) -> None:
        self._server, self._listener, self._renewed, self._turn = server, listener, renewed, lock
        self._pause = _SOON
        self._told = self._missing = ""
        self._reloaded = asyncio.Event()

    async def run(self) -> None:
        """Renew the certificate whenever it is due, until cancelled."""
        while True:
            self._reloaded.clear()
            delay = await self.step()
            await wait_at_most(delay, self._reloaded)

    def reloaded(self) -> None:
        """Reset the backoff and check immediately, because a configuration reload may have changed or fixed the
        names.
        """
        self._pause = _SOON
        self._reloaded.set()

    async def step(self) -> float:
        """Renew the certificate if necessary. Returns the seconds until the next check."""
        config = self._listener.config
        if not config.tls_acme_domains:  # since a reload, the operator supplies the certificate
            return _LOOK
        pair = await asyncio.to_thread(Pair.read, config.tls_cert_file)
        remote, tenant, directory = is_remote(config), self._server.tenant, config.tls_acme_ca_directory
        names = config.tls_acme_domains if remote else await mount.possible(tenant, directory, config.tls_acme_domains)
        self._tell_missing(", ".join(name for name in config.tls_acme_domains if name not in names), directory)
        seconds_until_renewal = 0.0 if pair is None else pair.renewal(names, directory) - self._server.clock.time()
        try:
            if (
                pair is not None
                and seconds_until_renewal > 0
                and (remote or not await mount.is_refused(tenant, directory, pair))
            ):
                return min(seconds_until_renewal, _LOOK if remote else _LOOK_LOCAL)
            async with self._turn:
                pair = await _obtain(self._server.tenant, self._listener, names)
            await asyncio.to_thread(write, config.tls_cert_file, pair.pem)
            await self._listener.reload()
        except (CaveauError, ConfigError, OSError) as error:
            return self._failed(error)
        except Exception as error:  # an unexpected error must not stop future renewals
            _log.exception("unexpected error while getting a certificate for %s", self._listener.url)
            return self._failed(error)
        self._renewed()
        # back off, because ACME servers have rate limits
        if pair.renewal(names, directory) <= self._server.clock.time():
            return self._failed(ConfigError("the one it got lacks a name of tls_acme_domains, or this clock is wrong"))
        self._pause, self._told = _SOON, ""
        expires_at = rfc3339(pair.certificate.not_valid_after_utc.timestamp())
        _log.info("%s has a certificate for %s until %s", self._listener.url, ", ".join(names), expires_at)
        return _SOON

    def _tell_missing(self, names: str, directory: str) -> None:
        """Warn about names that the issuer's name constraints exclude, once per change."""
        if names and names != self._missing:
            _log.warning(
                "%s gets no certificate for %s: the name constraints of the issuer of %s do not allow it",
                self._listener.url, names, directory,
            )  # fmt: skip
        self._missing = names

    def _failed(self, error: Exception) -> float:
        """Log a failed attempt unless it repeats the last error. Returns the retry delay, and doubles the next one."""
        if str(error) != self._told:
            self._told = str(error)
            _log.warning("%s has no new certificate yet, and will try again: %s", self._listener.url, error)
        delay = self._pause
        self._pause = min(2 * delay, _LATE if is_remote(self._listener.config) else _LOCAL)
        return delay


async def _obtain(tenant: Tenant | None, listener: Listener, names: Sequence[str]) -> Pair:
    """Obtain a new certificate from the PKI mount or the ACME server. Raises CaveauError or OSError on failure.

    ``names`` applies only to a mount; an ACME order always has all the configured names.
    """
    config = listener.config
    if not is_remote(config):
        return await mount.obtain(tenant, config.tls_acme_ca_directory, names)
    from .challenges import Challenges
    from .client import Client

    key = await asyncio.to_thread(_account_key, config)
    http = HttpClient(await asyncio.to_thread(_trust, config))
    try:
        async with Challenges.open(listener) as challenges:
            return await Client(http, config, key).obtain(challenges)
    finally:
        await http.close()


def _trust(config: ListenerConfig) -> ssl.SSLContext:
    """Create the TLS context for connections to the ACME server. Raises ConfigError if the CA file is unusable."""
    try:
        return client_context(certificates(config.tls_acme_ca_root) if config.tls_acme_ca_root else "")
    except (OSError, ValueError) as error:  # includes ssl.SSLError
        raise ConfigError(f"tls_acme_ca_root: {config.tls_acme_ca_root} cannot be used: {error}") from None


def _account_key(config: ListenerConfig) -> EllipticCurvePrivateKey:
    """Load or create the ACME account key, which is stored next to the certificate. Raises OSError on failure."""
    server = hashlib.sha256(config.tls_acme_ca_directory.encode()).hexdigest()[:16]
    path = Path(config.tls_acme_cache_path, f"account-{server}.pem")
    try:
        key = load_pem_private_key(path.read_bytes(), None)
        if isinstance(key, EllipticCurvePrivateKey):
            return key
    except (FileNotFoundError, ValueError):
        pass
    key = new_key()
    write(path, key_pem(key))
    return key
