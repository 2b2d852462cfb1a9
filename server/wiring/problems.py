"""Derives problems from state that the server's components keep anyway, so that the two cannot disagree."""

from typing import TYPE_CHECKING

from ...common.clock import rfc3339
from ...common.logs import logs
from ...framework.problems import AdvanceNotice, Problems
from ...storage.seals.group import SealGroup

if TYPE_CHECKING:
    from ..audit import Broker
    from ..namespaces.namespaces import Namespaces
    from .components import Components

_CLOCK_JUMPED = "the server's clock has jumped, so purges and rotations are paused for up to an hour"
_CERTIFICATE_NOTICE_SECONDS = 14 * 86400
_MAX_NOTICE_FRACTION = 0.2  # of the lifetime; automatic renewals usually start when a third is left


def derive_problems(problems: Problems, server: Components) -> None:
    problems.derive("clock", lambda: {"": _CLOCK_JUMPED} if server.clock.is_in_doubt else {})
    problems.derive("clock_skew", server.timekeeper.skew_problems, log=True)
    problems.derive("disconnected", lambda: _disconnection(server))
    problems.derive("audit", server.audit.failures)
    problems.derive("webhook", lambda: {} if server.webhooks is None else server.webhooks.failures())
    problems.derive("apply", lambda: _apply_failures(server))
    problems.derive("irrevocable_leases", lambda: _irrevocable_leases(server.namespaces))
    problems.derive("log_rotation", lambda: _rotation_errors(server.audit))
    problems.derive("certificate_files", lambda: {s.url: s.reload_error for s in server.listeners if s.reload_error})
    problems.derive("certificate_expiry", lambda: _expiring_certificates(server), log=True)
    if isinstance(seal := server.seal.root_key.seal, SealGroup):
        problems.derive("seal_token", seal.renewal_errors)


def expiry_notice(not_before: float, not_after: float, now: float, notice_seconds: float) -> str:
    """Return "expires at ..." or "expired at ..." if it is time to warn about a certificate, and otherwise ""."""
    if not_after - now > min(notice_seconds, _MAX_NOTICE_FRACTION * (not_after - not_before)):
        return ""
    return f"{'expires' if now < not_after else 'expired'} at {rfc3339(not_after)}"


def _expiring_certificates(server: Components) -> dict[str, str]:
    causes, now = {}, server.clock.time()
    for listener in server.listeners:
        if listener.validity and (notice := expiry_notice(*listener.validity, now, _CERTIFICATE_NOTICE_SECONDS)):
            cause = f"the certificate in {listener.config.tls_cert_file} {notice}"
            causes[listener.url] = AdvanceNotice(cause) if now < listener.validity[1] else cause
    return causes


def _disconnection(server: Components) -> dict[str, str]:
    is_cut_off = server.namespaces is not None and server.role.is_cut_off and not server.role.failure
    return {"": "this node has lost contact with its database or its cluster"} if is_cut_off else {}


def _apply_failures(server: Components) -> dict[str, str]:
    if server.namespaces is None or not server.namespaces.active:
        return {}
    return {status.path: "; ".join(status.problems) for status in server.watched_directories if status.problems}


def _irrevocable_leases(namespaces: Namespaces | None) -> dict[str, str]:
    """These leases are retried only once a day, so after a restart nothing else would report them until then."""
    count = namespaces.leases.irrevocable if namespaces is not None and namespaces.active else 0
    return {"": f"leases whose revocation has failed repeatedly: {count}"} if count else {}


def _rotation_errors(audit: Broker) -> dict[str, str]:
    errors = {path: getattr(device.channel.device, "rotation_error", "") for path, device in audit.devices.items()}
    return {name: error for name, error in (errors | logs.rotation_errors()).items() if error}
