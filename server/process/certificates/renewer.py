"""Obtains the certificate of a listener, and renews it before it expires."""

import asyncio
import hashlib
import logging
import ssl
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from ....common.backoff import Backoff
from ....common.clock import rfc3339
from ....common.errors import CaveauError
from ....common.host.files import UNREADABLE_ERRNOS
from ....common.trust import client_context, read_certificates
from ....framework.clients.http_client import HttpClient
from ....framework.concurrency.tasks import wait_at_most
from ....framework.tls.certificates import key_pem, new_key
from ...config import ConfigError, ListenerConfig
from ...config.acme import is_remote
from ...core import Core
from ...http.listeners import Listener
from ...namespaces.tenant import Tenant
from . import mount
from .authorities import renew_root_if_due
from .errors import AcmeError, AcmeUnreachable
from .pair import CertificatePair, write

_log = logging.getLogger("caveau.server.certificates.renewer")
_ORDER_BACKOFF = Backoff(60.0, 6 * 3600.0, factor=5)
"""At most four orders in an hour. Let's Encrypt allows five failed validations (letsencrypt.org/docs/rate-limits)."""
_UNREACHABLE_BACKOFF = Backoff(5.0, 600.0)  # the network or the CA may still be starting
_MOUNT_BACKOFF = Backoff(5.0, 30.0)
_RECHECK_SECONDS = 5.0  # after a renewal
_CHECK_INTERVAL_SECONDS = 3600.0  # the file may have been replaced
_LOCAL_CHECK_INTERVAL_SECONDS = 60.0  # the mount may have revoked the certificate or replaced its issuer


class CertificateRenewer:
    """Renews the certificate of one listener.

    ``on_renewed`` is called after each change of the certificate. ``lock`` is held while a certificate is requested,
    because all listeners need the same port for http-01.
    """

    def __init__(self, server: Core, listener: Listener, on_renewed: Callable[[], None], lock: asyncio.Lock) -> None:
        self._server, self._listener, self._on_renewed, self._lock = server, listener, on_renewed, lock
        self._failures = Counter[Backoff]()
        self._challenge_kinds = ["http-01", "tls-alpn-01"]
        self._job = server.problems.job("certificate_renewal", listener.url)
        self._names_job = server.problems.job("certificate_renewal", f"names of {listener.url}")
        self._reloaded = asyncio.Event()

    async def run(self) -> None:
        """Renew the certificate whenever it is due, until cancelled."""
        while True:
            self._reloaded.clear()
            with self._job.running("the renewal of the TLS certificate"):
                delay = await self.renew_if_due()
            await wait_at_most(delay, self._reloaded)

    def notify_reload(self) -> None:
        """Reset the backoff and check immediately, because a configuration reload may have changed or fixed the
        names.
        """
        self._failures.clear()
        self._reloaded.set()

    async def renew_if_due(self) -> float:
        """Renew the certificate if necessary. Returns the seconds until the next check."""
        config = self._listener.config
        if not config.tls_acme_domains:  # since a reload, the operator supplies the certificate
            self._job.clear()
            self._names_job.clear()
            return _CHECK_INTERVAL_SECONDS
        pair = await asyncio.to_thread(CertificatePair.read_intact, config.tls_cert_file)
        remote, tenant, directory = is_remote(config), self._server.tenant, config.tls_acme_ca_directory
        if not remote:
            async with self._lock:  # several listeners may use the same CA
                await renew_root_if_due(tenant, directory)
        # An ACME order has only the configured names, because one failed challenge would fail all of it.
        public = () if tenant is None or remote else tenant.current.public_address.names
        wanted = tuple(dict.fromkeys((*config.tls_acme_domains, *public)))
        required = dict.fromkeys((*config.tls_acme_domains, *public[:1]))  # earlier hosts are kept only if possible
        names = wanted if remote else await mount.permitted_names(tenant, directory, wanted)
        self._warn_excluded_names(", ".join(name for name in required if name not in names), directory)
        seconds_until_renewal = 0.0 if pair is None else pair.renewal_time(names, directory) - self._server.clock.time()
        try:
            if (
                pair is not None
                and seconds_until_renewal > 0
                and (remote or not await mount.is_rejected_by_clients(tenant, directory, pair))
            ):
                self._job.clear()
                return min(seconds_until_renewal, _CHECK_INTERVAL_SECONDS if remote else _LOCAL_CHECK_INTERVAL_SECONDS)
            async with self._lock:
                pair = await _obtain_certificate(self._server.tenant, self._listener, names, self._challenge_kinds)
            await asyncio.to_thread(write, config.tls_cert_file, pair.pem)
            await self._listener.reload()
        except Exception as error:  # an unexpected error must not stop future renewals
            return self._record_failure(error)
        self._on_renewed()
        # back off, because ACME servers have rate limits
        if pair.renewal_time(names, directory) <= self._server.clock.time():
            return self._record_failure(
                ConfigError(
                    "the issued certificate does not cover all of tls_acme_domains, or the system clock is wrong"
                )
            )
        self._failures.clear()
        self._job.clear()
        expires_at = rfc3339(pair.certificate.not_valid_after_utc.timestamp())
        _log.info("%s has a certificate for %s until %s", self._listener.url, ", ".join(names), expires_at)
        return _RECHECK_SECONDS

    def _warn_excluded_names(self, names: str, directory: str) -> None:
        if names:
            self._names_job.fail(
                f"the certificate for {self._listener.url} will not include {names}: not permitted by the name "
                f"constraints of the issuer at {directory}"
            )
        else:
            self._names_job.clear()

    def _record_failure(self, error: Exception) -> float:
        """Report a failed attempt. Returns the retry delay."""
        failure = f"failed to obtain a new certificate for {self._listener.url}, will retry"
        self._job.fail(failure, CaveauError(str(error)) if isinstance(error, ConfigError) else error)
        backoff = _ORDER_BACKOFF if is_remote(self._listener.config) else _MOUNT_BACKOFF
        if isinstance(error, AcmeUnreachable):
            backoff = _UNREACHABLE_BACKOFF
        self._failures[backoff] += 1
        return backoff.delay(self._failures[backoff], error.retry_after if isinstance(error, AcmeError) else "")


async def _obtain_certificate(
    tenant: Tenant | None, listener: Listener, names: Sequence[str], challenge_kinds: list[str]
) -> CertificatePair:
    """Obtain a new certificate from the PKI mount or the ACME server. Raises CaveauError or OSError on failure.

    ``names`` applies only to a mount; an ACME order always has all the configured names.
    """
    config = listener.config
    if not is_remote(config):
        return await mount.obtain(tenant, config.tls_acme_ca_directory, names)
    from .challenges import ChallengeSolver
    from .client import AcmeClient

    key = await asyncio.to_thread(_load_account_key, config)
    http = HttpClient(await asyncio.to_thread(_create_acme_tls_context, config))
    try:
        async with ChallengeSolver.open(listener, challenge_kinds) as challenges:
            return await AcmeClient(http, config, key).obtain(challenges)
    finally:
        await http.close()


def _create_acme_tls_context(config: ListenerConfig) -> ssl.SSLContext:
    """Create the TLS context for connections to the ACME server. Raises ConfigError if the CA file is unusable."""
    try:
        return client_context(read_certificates(config.tls_acme_ca_root) if config.tls_acme_ca_root else "")
    except (OSError, ValueError) as error:  # includes ssl.SSLError
        raise ConfigError(f"tls_acme_ca_root: {config.tls_acme_ca_root} cannot be used: {error}") from None


def _load_account_key(config: ListenerConfig) -> EllipticCurvePrivateKey:
    """Load or create the ACME account key, which is stored next to the certificate. Raises OSError on failure."""
    server = hashlib.sha256(config.tls_acme_ca_directory.encode()).hexdigest()[:16]
    path = Path(config.tls_acme_cache_path, f"account-{server}.pem")
    try:
        key = load_pem_private_key(path.read_bytes(), None)
        if isinstance(key, EllipticCurvePrivateKey):
            return key
    except FileNotFoundError, ValueError, UnsupportedAlgorithm:
        pass
    except OSError as error:
        if error.errno not in UNREADABLE_ERRNOS:
            raise
    key = new_key()
    write(path, key_pem(key))
    return key
