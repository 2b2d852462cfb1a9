"""Renews the root CA of ``caveau setup``, and runs the checks for CAs, certificates and secrets that expire soon."""

import asyncio
import logging
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from ....common.clock import Clock, rfc3339
from ....common.errors import CaveauError
from ....framework.concurrency.cooperative_yield import CooperativeYield
from ....framework.concurrency.tasks import wait_at_most
from ....framework.problems import AdvanceNotice
from ...access.requests.request import LogicalRequest, new_request_id
from ...wiring.problems import expiry_notice

if TYPE_CHECKING:
    from cryptography import x509

    from ...core import Core
    from ...mounts.mounts import Mount
    from ...namespaces.tenant import Tenant

_log = logging.getLogger("caveau.server.certificates.authorities")

_DAY_SECONDS: Final = 86400
_YEAR_SECONDS: Final = 365 * _DAY_SECONDS
_MIN_LIFETIME_SECONDS: Final = 5 * _YEAR_SECONDS  # a CA with a shorter life is meant to expire
_RENEWED_LIFETIME_SECONDS: Final = 10 * _YEAR_SECONDS
_RENEW_BEFORE_SECONDS: Final = 3 * _YEAR_SECONDS  # so that most devices get the new certificate when they are replaced
_NOTICE_SECONDS: Final = 180 * _DAY_SECONDS
_CHECK_INTERVAL_SECONDS: Final = 60.0
_TOKEN_TTL_SECONDS: Final = 60


async def renew_root_if_due(tenant: Tenant | None, path: str) -> None:
    """Renew the setup's CA if it is in the mount at ``path``, and expires soon or has expired."""
    from .setup_ca import setup_issuer

    point = f"{path.strip('/')}/"
    if tenant is None or not tenant.namespaces.active or (mount := tenant.router.get(point)) is None:
        return
    with tenant.store.problems.job("scheduled_job", f"{point}root/renew").attempt(f"failed to renew the CA at {point}"):
        root = await setup_issuer(tenant, mount)
        if root is None or not root.self_signed:
            return
        if not (expiry := _new_expiry(*_validity(root.certificate), tenant.clock)):
            return
        token = await tenant.create_internal_token("certificate", _TOKEN_TTL_SECONDS)
        data = {"issuer_ref": root.id, "not_after": rfc3339(int(expiry))}
        await tenant.hooks.handle(
            LogicalRequest(
                new_request_id(), "update", f"{point}root/renew", token=token, data=data, remote_address="127.0.0.1"
            )
        )
        _log.info("the CA at %s was renewed until %s", point, data["not_after"])


def _new_expiry(not_before: float, not_after: float, clock: Clock) -> float:
    """Return when the renewed certificate should expire, or 0 if no renewal is due."""
    now = clock.time()
    if not_after - not_before < _MIN_LIFETIME_SECONDS or not_after - now > _RENEW_BEFORE_SECONDS:
        return 0.0
    if not clock.is_in_doubt:
        return now + _RENEWED_LIFETIME_SECONDS
    # Wait until the time is confirmed, unless the CA has expired: then nobody could connect to confirm it. Even so, a
    # clock that is decades ahead must not extend the CA by decades.
    expiry = not_after + _RENEWED_LIFETIME_SECONDS
    return expiry if not_after <= now < expiry - _RENEW_BEFORE_SECONDS else 0.0


async def watch_expiry(core: Core, wakeup: asyncio.Event) -> None:
    """Check what expires, periodically and whenever ``wakeup`` is set, until cancelled."""
    while True:
        await wait_at_most(_CHECK_INTERVAL_SECONDS, wakeup)
        wakeup.clear()
        job = core.problems.job("maintenance", "CA certificates")
        with job.running("the check of the CAs"), job.attempt("failed to check when the CAs expire"):
            await report_expiry(core)
        with core.problems.job("maintenance", "expiry dates").attempt("failed to check what expires"):
            await report_expiring_objects(core)


async def report_expiring_objects(core: Core) -> None:
    """Report expiring secrets and issued certificates. The mount of the setup's CA is watched by default."""
    from .setup_ca import setup_mount_point

    if (namespaces := core.namespaces) is None or not namespaces.active:
        return
    if (mount := namespaces.root.router.get(setup_mount_point(namespaces.root))) and mount.entry.type == "pki":
        from ....engines.pki.expiry import ExpiryRoutes  # a server without a PKI mount does not load it

        if isinstance(mount.engine, ExpiryRoutes):
            await mount.engine.system.transact(mount.engine.watch_by_default)
    await namespaces.disk_space.check()
    await core.expiry_watcher.check(partial(_listener_certificates, namespaces.root))


async def _listener_certificates(tenant: Tenant) -> tuple[str, ...]:
    from .mount import shared_certificates  # a server without a PKI mount does not load it

    return await shared_certificates(tenant)


async def report_expiry(core: Core) -> None:
    """Report the PKI mounts whose default issuer expires soon, or whose root has an earlier certificate that does."""
    if (namespaces := core.namespaces) is None or not namespaces.active:
        return
    expiring, superseded, yielder, now = {}, {}, CooperativeYield(), core.clock.time()
    mounts = [(tenant, mount) for tenant in namespaces.tenants() for mount in tenant.router]
    for tenant, mount in mounts:
        await yielder.maybe_yield()
        if mount.entry.type != "pki" or (issuer := await _read_certificate(tenant, mount, "ca/pem")) is None:
            continue
        path = tenant.namespace.path + mount.point
        not_before, not_after = _validity(issuer)
        if notice := expiry_notice(not_before, not_after, now, _NOTICE_SECONDS):
            cause = f"the default issuer of {path} {notice}, and with it all of its certificates"
            expiring[path] = AdvanceNotice(cause) if now < not_after else cause
        roots = {
            await _read_certificate(tenant, mount, "listener/ca/pem") or issuer: "listener/ca/pem",
            issuer: "ca/pem",
        }
        for root, source in roots.items():
            for id_, earlier in (await _earlier_certificates(tenant, mount, root)).items():
                not_before, not_after = _validity(earlier)
                notice = expiry_notice(not_before, not_after, now, _NOTICE_SECONDS)
                if notice and now < not_after + _NOTICE_SECONDS:
                    superseded[f"{path}issuer/{id_}"] = AdvanceNotice(
                        f"the CA at {path} has been renewed, but devices may still have its earlier certificate, "
                        f"which {notice}. The new one is at /v1/{path}{source}"
                    )
    if core.namespaces is namespaces:
        core.problems.replace("ca_expiry", expiring)
        core.problems.replace("ca_trust", superseded)


async def _earlier_certificates(tenant: Tenant, mount: Mount, root: x509.Certificate) -> dict[str, x509.Certificate]:
    """Return the self-issued certificates with the name and the key of ``root`` that expire before it, by issuer ID."""
    earlier = {}
    with suppress(CaveauError):
        issuers = (await mount.call_engine(tenant.store, "list", "issuers")).data["key_info"]
        serials = {id_: int(info["serial_number"].replace(":", ""), 16) for id_, info in issuers.items()}
        key_ids = {info["key_id"] for id_, info in issuers.items() if serials[id_] == root.serial_number}
        for id_ in [id_ for id_, info in issuers.items() if info["key_id"] in key_ids]:
            other = await _read_certificate(tenant, mount, f"issuer/{id_}/pem")
            if other and other.issuer == other.subject == root.subject and _validity(other)[1] < _validity(root)[1]:
                earlier[id_] = other
    return earlier


async def _read_certificate(tenant: Tenant, mount: Mount, path: str) -> x509.Certificate | None:
    from ....engines.pki import pem  # a server without a PKI mount does not load it

    try:
        return pem.certificate(((await mount.call_engine(tenant.store, "read", path)).body or b"").decode())
    except CaveauError:  # there is no issuer, or the storage has reported why it cannot be read
        return None


def _validity(certificate: x509.Certificate) -> tuple[float, float]:
    return certificate.not_valid_before_utc.timestamp(), certificate.not_valid_after_utc.timestamp()
