"""``tidy``, ``tidy-status``, ``tidy-cancel`` and ``config/auto-tidy``: removing data that is no longer needed.

Tidying runs in the background on the active node, in small transactions. The result of the last run is kept in memory
until the server is sealed.
"""

import asyncio
import base64
import logging
from collections.abc import Iterable
from dataclasses import field
from secrets import SystemRandom
from typing import Annotated, Any, override

import orjson

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.concurrency import tasks
from ...framework.engine import Context
from ...framework.messages import Request, Response, tidying
from ...framework.metrics import Value, value
from ...framework.params import Field, NoParams, Params
from ...framework.routes import read, update
from ...framework.storage import ReadView, View
from ...framework.wire import DURATION_TEXT, SECONDS, parse_duration
from .crl_store import CrlStore
from .lenient_der import PARSE_ERRORS, read_certificate
from .revocation_store import delete_revocations, parse_certificate, read_revocations
from .store import CERTIFICATES, REVOKED

SETTINGS = "config/auto-tidy"
AUTO_TIDY_TASK_ID = "tidy"
"""Id under which automatic tidying is scheduled."""

_BATCH_SIZE = 50  # Certificates per transaction.
_log = logging.getLogger(__name__)


class TidyFields(Params):
    tidy_cert_store: Annotated[bool, Field("Remove expired certificates, except revoked ones.")] = False
    tidy_revoked_certs: Annotated[bool, Field(
        "Remove expired revoked certificates, also from CRLs.", aliases=("tidy_revocation_list",),
    )] = False  # fmt: skip
    tidy_invalid_certs: Annotated[bool, Field("Remove stored certificates that cannot be read.")] = False
    tidy_expired_issuers: Annotated[bool, Field("Remove expired issuers, except the default issuer.")] = False
    tidy_acme: Annotated[bool, Field("Remove unused ACME accounts. Expired orders are always removed.")] = False
    tidy_revoked_cert_issuer_associations: Annotated[bool, Field(
        "Accepted for Vault's clients; ignored. The issuer of a revoked certificate is always known.",
    )] = False  # fmt: skip
    tidy_move_legacy_ca_bundle: Annotated[bool, Field("Accepted for Vault's clients; ignored.")] = False
    tidy_revocation_queue: Annotated[bool, Field("Accepted for Vault's clients; ignored.")] = False
    tidy_cross_cluster_revoked_certs: Annotated[bool, Field("Accepted for Vault's clients; ignored.")] = False
    revocation_queue_safety_buffer: Annotated[int, Field("Accepted for Vault's clients; ignored.", SECONDS)] = 172800
    safety_buffer: Annotated[int, Field("How long to keep certificates after they expire.", SECONDS)] = 259200
    revoked_safety_buffer: Annotated[
        int, Field("How long to keep revoked certificates after they expire. 0 means safety_buffer.", SECONDS)
    ] = 0
    issuer_safety_buffer: Annotated[int, Field("How long to keep issuers after they expire.", SECONDS)] = 31536000
    acme_account_safety_buffer: Annotated[
        int, Field("How long to keep ACME accounts after their last order or certificate has expired.", SECONDS)
    ] = 2592000
    page_size: Annotated[int, Field("Number of certificates to check before each pause.")] = 1000
    pause_duration: Annotated[str, Field("Length of each pause, such as 1s.", DURATION_TEXT)] = "0s"


class AutoTidyFields(TidyFields):
    min_startup_backoff_duration: Annotated[int, Field(
        "If a run was due while the server was down, wait at least this long after the start.", SECONDS,
    )] = 300  # fmt: skip
    max_startup_backoff_duration: Annotated[int, Field(
        "Maximum delay of an overdue run after startup. Each mount waits a random time, so that mounts "
        "do not tidy concurrently.", SECONDS,
    )] = 900  # fmt: skip
    enabled: Annotated[bool, Field("Tidy automatically.")] = False
    interval_duration: Annotated[int, Field("Time between automatic runs, at least one minute.", SECONDS)] = 43200
    maintain_stored_certificate_counts: Annotated[
        bool, Field("Show the number of stored certificates in tidy-status.")
    ] = False
    publish_stored_certificate_count_metrics: Annotated[
        bool, Field("Add these numbers to the metrics. Requires maintain_stored_certificate_counts.")
    ] = False


_OPERATION_FLAGS = (
    "tidy_cert_store", "tidy_revoked_certs", "tidy_invalid_certs", "tidy_revoked_cert_issuer_associations",
    "tidy_expired_issuers", "tidy_move_legacy_ca_bundle", "tidy_acme",
)  # fmt: skip
_ACCEPTED_FLAGS = (*_OPERATION_FLAGS, "tidy_revocation_queue", "tidy_cross_cluster_revoked_certs")
_STATUS_SETTINGS = (
    *_ACCEPTED_FLAGS, "acme_account_safety_buffer", "issuer_safety_buffer", "page_size", "pause_duration",
    "revocation_queue_safety_buffer", "revoked_safety_buffer", "safety_buffer",
)  # fmt: skip
_COUNTS = (
    "acme_account_deleted_count", "acme_account_revoked_count", "acme_orders_deleted_count", "cert_store_deleted_count",
    "missing_issuer_cert_count", "revoked_cert_deleted_count", "total_acme_account_count",
)  # fmt: skip


@record_class(slots=True)
class TidyRun:
    """One run of the tidy operation. ``state`` is the value in ``tidy-status``. Times are in seconds since the
    epoch.
    """

    settings: dict[str, Any]
    started: float
    state: str = "Running"
    finished: float = 0.0
    message: str | None = None
    error: str | None = None
    counts: dict[str, int] = field(default_factory=lambda: dict.fromkeys(_COUNTS, 0))


class TidyRoutes(CrlStore):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._run: TidyRun | None = None
        self._task: asyncio.Task[None] | None = None
        self._last_auto_tidy_time = 0.0
        self._loaded_at = self.clock.monotonic()

    @update("tidy")
    async def tidy(self, req: Request, p: TidyFields) -> Response:
        """Remove expired data of the selected kinds in the background."""
        settings = _validate_settings({name: getattr(p, name) for name in _STATUS_SETTINGS})
        response = tidying(self._start_tidy(settings))
        if response.status and not any(settings[name] for name in _OPERATION_FLAGS):
            response.warnings = [
                "Manual tidy requested but no tidy operations were set. Enable at least one tidy operation to be run"
                f" ({' / '.join(_OPERATION_FLAGS)})."
            ]
        return response

    @read("tidy-status", writes=True)  # on the active node, where tidying runs
    async def tidy_status(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the current or last tidy run."""
        return await self._describe_status(req.storage)

    @update("tidy-cancel")
    async def cancel_tidy(self, req: Request, p: NoParams) -> Response:
        """Stop the current tidy run. Data that it has removed is not restored."""
        if self._task is None or self._task.done() or self._run is None:
            return Response(warnings=["Tidy operation cannot be cancelled as none is currently running."])
        self._run.state = "Cancelling"
        self._task.cancel()
        return Response(data=await self._describe_status(req.storage))

    @read("config/auto-tidy")
    async def read_auto_tidy(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the settings of automatic tidying."""
        return _validate_settings(await self._auto_tidy_settings(req.storage))

    @update("config/auto-tidy")
    async def write_auto_tidy(self, req: Request, p: AutoTidyFields) -> Response | dict[str, Any]:
        """Update the auto-tidy settings. Omitted settings keep their values."""
        old = await self._auto_tidy_settings(req.storage)
        settings = old | {name: getattr(p, name) for name in p.given}
        effective = _validate_settings(settings)
        if settings["enabled"] and not any(settings[name] for name in _ACCEPTED_FLAGS):
            raise InvalidRequest(
                "Auto-tidy enabled but no tidy operations were requested. Enable at least one tidy operation to be run"
                f" ({' / '.join(_OPERATION_FLAGS)})."
            )
        if settings["publish_stored_certificate_count_metrics"] and not settings["maintain_stored_certificate_counts"]:
            raise InvalidRequest(
                "Can not publish a running storage metrics count to metrics without first maintaining that count. "
                " Enable `maintain_stored_certificate_counts` to enable `publish_stored_certificate_count_metrics`."
            )
        # Only a write is checked, so that automatic tidying continues with stored values outside this range.
        if not 1 <= effective["min_startup_backoff_duration"] <= effective["max_startup_backoff_duration"]:
            raise InvalidRequest(
                "min_startup_backoff_duration must be at least one second, and at most max_startup_backoff_duration"
            )
        next_time = (await self.settings(req.storage, SETTINGS)).get("next", 0.0)
        if settings != old or not next_time:  # a script that repeats its writes must not postpone the tidy forever
            self.schedule_tidying(req.storage, settings, next_time)
        return effective

    @override
    async def usage(self, storage: ReadView) -> Iterable[Value]:
        """Return the counts of stored and revoked certificates as metrics, if the auto-tidy settings enable that."""
        if not (await self._auto_tidy_settings(storage))["publish_stored_certificate_count_metrics"]:
            return ()
        name = f"secrets.pki.{self.context.uuid}.total_"
        return (
            value(f"{name}certificates_stored", await _count_entries(storage, CERTIFICATES)),
            value(f"{name}revoked_certificates_stored", await _count_entries(storage, REVOKED)),
        )

    @override
    async def due(self, storage: View, id: str) -> None:
        """Start a scheduled auto-tidy and schedule the next one.

        A run that became due before the mount was loaded is first delayed by a random startup backoff.
        """
        stored = await self.settings(storage, SETTINGS)
        if id != AUTO_TIDY_TASK_ID or not stored.get("enabled") or not self.clock.is_due(stored["next"]):
            await super().due(storage, id)
            return
        settings = _validate_settings(await self._auto_tidy_settings(storage))
        if stored["next"] < (loaded_at := self.clock.time_at(self._loaded_at)):
            backoff_range = settings["min_startup_backoff_duration"], settings["max_startup_backoff_duration"]
            wait = SystemRandom().uniform(*backoff_range)
            if (when := loaded_at + wait) > self.clock.time():
                self._save_schedule(storage, stored, when)
                return
        self._start_tidy(settings, auto=True)
        self.schedule_tidying(storage, stored, 0.0)

    @override
    async def cleanup(self) -> None:
        """Cancel a running tidy operation and wait for it to stop, and then release the mount's other resources."""
        await tasks.cancel_and_wait(self._task)
        await super().cleanup()

    async def tidy_acme(self, run: TidyRun) -> None:
        """Remove unused ACME data, and count it in ``run``. Overridden in ``acme.cleanup``."""

    async def _auto_tidy_settings(self, storage: ReadView) -> dict[str, Any]:
        """Return the ``config/auto-tidy`` settings, with defaults for those that are not stored."""
        stored = await self.settings(storage, SETTINGS)
        defaults = AutoTidyFields()
        return {name: stored.get(name, getattr(defaults, name)) for name in AutoTidyFields.specs}

    def schedule_tidying(self, storage: View, settings: dict[str, Any], previous_time: float) -> None:
        """Store the auto-tidy settings and schedule the next run, cancelling the one at ``previous_time`` (0 for
        none).
        """
        system = self.context.system
        assert system is not None
        if previous_time:
            system.unschedule(storage, previous_time, AUTO_TIDY_TASK_ID)
        when = self.clock.time() + max(settings["interval_duration"], 60) if settings["enabled"] else 0.0
        self._save_schedule(storage, settings, when)

    def _save_schedule(self, storage: View, settings: dict[str, Any], when: float) -> None:
        """Store the settings and schedule the next auto-tidy at ``when``, unless that is 0."""
        if when:
            assert self.context.system is not None
            self.context.system.schedule(storage, when, AUTO_TIDY_TASK_ID)
        storage.put(SETTINGS, orjson.dumps({**settings, "next": when}))

    def _start_tidy(self, settings: dict[str, Any], *, auto: bool = False) -> bool:
        """Start tidying in the background; return False if it is running already."""
        if self._task is not None and not self._task.done():
            return False
        self._run = run = TidyRun(settings, self.clock.time())
        self._task = asyncio.create_task(self._run_tidy(run, auto=auto), name=f"tidy {self.context.mount_point}")
        return True

    async def _run_tidy(self, run: TidyRun, *, auto: bool) -> None:
        """Perform the tidy operations enabled in ``run.settings``, and record the outcome in ``run``."""
        settings, job = run.settings, self.context.job("tidy", "cleanup")
        try:
            if settings["tidy_cert_store"] or settings["tidy_invalid_certs"]:
                await self._tidy_prefix(run, CERTIFICATES, self._tidy_certificate)
            if settings["tidy_revoked_certs"]:
                await self._tidy_prefix(run, REVOKED, self._tidy_revoked)
            if settings["tidy_expired_issuers"]:
                await self.transact(lambda storage: self._tidy_issuers(storage, run))
            if settings["tidy_acme"]:
                await self.tidy_acme(run)
            run.state = "Finished"
            job.clear()
        except asyncio.CancelledError:
            run.state = "Cancelled"
        except Exception as error:
            run.state, run.error = "Error", str(error)
            job.fail(f"failed to complete the tidy of {self.context.mount_point}", error, severe=True)
        run.message, run.finished = None, self.clock.time()
        if auto:
            self._last_auto_tidy_time = run.finished
        _log.info("tidied %s: %s", self.context.mount_point, {name: n for name, n in run.counts.items() if n})

    async def _tidy_prefix(self, run: TidyRun, prefix: str, tidy: Any) -> None:
        """Call ``tidy`` for every entry below ``prefix``, one batch per transaction, with the configured pauses."""
        after, seen, pause = "", 0, parse_duration(run.settings["pause_duration"])

        async def step(storage: View) -> tuple[str, int, int]:
            names = await storage.list(prefix, after, _BATCH_SIZE)
            removed = 0
            for name in names:
                removed += await tidy(storage, run, name)
            return (names[-1] if len(names) == _BATCH_SIZE else ""), len(names), removed

        counter_name = "revoked_cert_deleted_count" if prefix == REVOKED else "cert_store_deleted_count"
        while True:
            after, checked, removed = await self.transact(step)
            run.counts[counter_name] += removed
            if not after:
                return
            previous_page, seen = seen // run.settings["page_size"], seen + checked
            run.message = f"Tidying {prefix}: {seen} entries checked"
            await asyncio.sleep(pause if seen // run.settings["page_size"] > previous_page else 0)

    async def _tidy_certificate(self, storage: View, run: TidyRun, name: str) -> bool:
        """Remove an expired or unreadable certificate, unless it was revoked; return whether it was removed."""
        der, settings = await storage.get(CERTIFICATES + name), run.settings
        remove = (settings["tidy_invalid_certs"] and parse_certificate(der) is None) or (
            settings["tidy_cert_store"] and self._is_expired(der, settings["safety_buffer"])
        )
        if not remove or await storage.get(REVOKED + name) is not None:
            return False
        await self.delete_certificate(storage, name)
        return True

    async def _tidy_revoked(self, storage: View, run: TidyRun, name: str) -> bool:
        """Remove the revocations of a serial number if all its certificates have expired; return whether they had."""
        revocations = await read_revocations(storage, name)
        own_certificates = [base64.b64decode(each.certificate) for each in revocations if each.certificate]
        certificates = [await storage.get(CERTIFICATES + name), *own_certificates]
        if not all(self._is_expired(der, run.settings["revoked_safety_buffer"]) for der in certificates):
            return False
        await delete_revocations(storage, name, revocations)
        await self.delete_certificate(storage, name)
        return True

    def _is_expired(self, der: bytes | None, buffer: int) -> bool:
        """Return whether a certificate can be read, and expired more than ``buffer`` seconds ago."""
        try:
            not_after = read_certificate(der or b"", lambda certificate: certificate.not_valid_after_utc)
        except PARSE_ERRORS:
            return False
        return not_after.timestamp() < self.clock.earliest() - buffer

    async def _tidy_issuers(self, storage: View, run: TidyRun) -> None:
        """Remove issuers that expired more than ``issuer_safety_buffer`` ago, except the default and the setup's."""
        authorities = before = await self.authorities(storage)
        cutoff = self.clock.earliest() - run.settings["issuer_safety_buffer"]
        setup_issuer = await self.setup_issuer(storage)
        for issuer in list(authorities.issuers.values()):
            if issuer.expires_at < cutoff and issuer.id != authorities.default_issuer and issuer != setup_issuer:
                authorities = authorities.without_issuer(issuer)
                await self.remember_deleted(storage, [issuer])
                _log.warning("removed the issuer %s of %s, which has expired:\n%s", issuer.id, self.context.mount_point,
                             issuer.pem)  # fmt: skip
        if authorities is not before:
            self.save_authorities(storage, authorities)

    async def _describe_status(self, storage: ReadView) -> dict[str, Any]:
        """Return the response data of ``tidy-status``."""
        run, auto = self._run, await self._auto_tidy_settings(storage)
        status: dict[str, Any] = dict.fromkeys(
            (*_STATUS_SETTINGS, *_COUNTS, "current_cert_store_count", "current_revoked_cert_count", "error", "message",
             "time_finished", "time_started")
        )  # fmt: skip
        status |= {"state": "Inactive", "internal_backend_uuid": self.context.uuid}
        if run is not None:
            status |= {name: run.settings[name] for name in _STATUS_SETTINGS} | run.counts
            status |= {
                "state": run.state, "message": run.message, "error": run.error, "time_started": rfc3339(run.started),
                "time_finished": rfc3339(run.finished) if run.finished else None,
            }  # fmt: skip
        status["last_auto_tidy_finished"] = rfc3339(self._last_auto_tidy_time) if self._last_auto_tidy_time else None
        if auto["maintain_stored_certificate_counts"]:
            status["current_cert_store_count"] = await _count_entries(storage, CERTIFICATES)
            status["current_revoked_cert_count"] = await _count_entries(storage, REVOKED)
        return status


async def _count_entries(storage: ReadView, prefix: str) -> int:
    """Count the names directly under ``prefix`` in storage, listing them one page at a time."""
    count, after = 0, ""
    while names := await storage.list(prefix, after, 1000):
        count, after = count + len(names), names[-1]
    return count


def _validate_settings(settings: dict[str, Any]) -> dict[str, Any]:
    """Check the settings, and return them with ``revoked_safety_buffer`` filled in; raises InvalidRequest."""
    for name in ("safety_buffer", "issuer_safety_buffer"):
        if settings[name] < 1:
            raise InvalidRequest(f"given {name} must be at least one second; got: {settings[name]}")
    if settings["page_size"] < 1:
        raise InvalidRequest("page_size must be greater than zero")
    try:
        if parse_duration(settings["pause_duration"]) < 0:
            raise ValueError("it is negative")
    except ValueError as error:
        raise InvalidRequest(f"unable to parse given pause_duration: {error}") from None
    return {**settings, "revoked_safety_buffer": settings["revoked_safety_buffer"] or settings["safety_buffer"]}
