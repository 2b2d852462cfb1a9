"""Ensures that at least one audit device records each request.

The response is sent as soon as one device has recorded the request's entries. The other devices receive the entries
too, but requests do not wait for them. A slow device may lose entries, which is counted and logged.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from time import perf_counter
from typing import TYPE_CHECKING

from ...common.clock import Clock, rfc3339
from ...common.errors import CaveauError, Conflict, Sealed
from ...framework import Response
from ...framework.metrics import Metrics, Timing
from .channel import WriteGroup
from .device import UnusableDevice
from .devices import Devices
from .record import Record, is_accountable
from .refusals import Refusals

if TYPE_CHECKING:
    from ...storage.transactions.store import Store
    from ..access.requests.request import LogicalRequest
    from ..config import ServerConfig
    from ..namespaces.tenant import Tenant
    from .record import Entries


FAILURE_METRICS = "audit.log_request_failure", "audit.log_response_failure"
"""The counters of requests that failed because no device recorded the request or its response."""
_MAX_BATCH_REQUESTS = 32  # a batch of this many requests is written without waiting for more


class AuditFailed(CaveauError):
    """No device could record the request. The message has the devices and their errors."""


class RecordBatch:
    """Requests that finished at about the same time, and whose audit entries are written together."""

    __slots__ = ("records", "request_count", "response_count", "started_at")

    def __init__(self) -> None:
        self.records: list[tuple[Record, asyncio.Future[None]]] = []
        self.started_at = 0.0  # perf_counter at the start of the write; reset once the duration is observed
        self.request_count = self.response_count = 0  # number of request entries and of response entries

    def observe(self, requests: Timing, responses: Timing) -> None:
        """Record the time since the write began in the latency metrics, once for each entry."""
        elapsed, self.started_at = perf_counter() - self.started_at, 0.0
        requests.observe_equal(elapsed, self.request_count)
        responses.observe_equal(elapsed, self.response_count)


class Broker(Devices):
    """Records the requests to an unsealed server. Without devices, requests skip the broker."""

    handoff_errors: tuple[type[Exception], ...] = ()
    """Exceptions after which another process handles the request, and audits it on the same devices."""

    def __init__(
        self, config: ServerConfig, clock: Clock, metrics: Metrics, on_completed: Callable[[Record], None] | None
    ) -> None:
        super().__init__(config, clock, metrics)
        self._requests = metrics.timing("audit.log_request")
        self._responses = metrics.timing("audit.log_response")
        # 0 at first, so that the first one is noticed
        self._failures = [metrics.counter(name) for name in FAILURE_METRICS]
        self._batch: RecordBatch | None = None
        self._refusals: Refusals | None = None
        self._loop: asyncio.AbstractEventLoop
        self.on_completed = on_completed
        """Called for each request, after its response entry was passed to the devices or summarized. Must not fail."""
        self.closed = True  # nothing is recorded any more, so requests that require it fail

    async def record(
        self, handle: Callable[[LogicalRequest], Awaitable[Response]], tenant: Tenant, request: LogicalRequest
    ) -> Response:
        """Call ``handle``, and return its response or raise its error only after that has been audited.

        Raises AuditFailed if no device could record the request.
        """
        request.outcome.audit = record = Record(
            self, request, tenant.routing, tenant.clock, request.op, tenant.namespace
        )
        try:
            record.response = response = await handle(request)
        except AuditFailed, Conflict:  # after a conflict, the parent request is retried
            raise
        except self.handoff_errors:
            raise
        except CaveauError as error:
            if request.outcome.audit is not None:  # set to None for errors that must not be recorded
                record.error = error
                await self._write_failure(record, tenant)
            raise
        except BaseException:
            record.mark_aborted()
            raise
        finally:
            request.outcome.audit = None  # the record may be needed for longer, and refers to the request
        await self.write_and_wait(record)
        return response

    async def _write_failure(self, record: Record, tenant: Tenant) -> None:
        token = record.token
        if token is None and record.request.token:  # The request may have failed before its token was looked up.
            with suppress(CaveauError):
                token = await tenant.tokens.lookup(tenant.store, record.request.token)
        if self._refusals is None and not self.closed:
            self._refusals = Refusals(partial(self.record_without_response, tenant))
        if is_accountable(token) or self._refusals is None or not self._refusals.summarizes(record):
            await self.write_and_wait(record)
        elif self.on_completed is not None:
            record.resolve_mount()
            self.on_completed(record)

    async def write_and_wait(self, record: Record) -> None:
        """Queue the record's outstanding entries, and wait until at least one device has written them.

        Raises AuditFailed if all devices fail. Raises Sealed if the devices were closed in the meantime, unless the
        request has already failed or is the one that sealed the server.
        """
        record.lines = None  # an earlier call may have been cancelled before they were used
        if record.is_large():  # hashing its values would block the event loop
            record.resolve_mount()
            record.lines = await asyncio.to_thread(self._format, record, self._now())
        if self.closed:
            if record.error is not None or record.request.path == "sys/seal":
                return
            raise Sealed
        batch = self.current_batch()
        waiter: asyncio.Future[None] = self._loop.create_future()
        batch.records.append((record, waiter))
        await waiter
        if batch.started_at:  # only the first request of the batch to resume observes the duration
            batch.observe(self._requests, self._responses)
        try:
            while waiting := _pending_groups(record.request_groups) or (
                record.response_groups != record.request_groups and _pending_groups(record.response_groups)
            ):
                waiter = self._loop.create_future()
                for group in waiting:
                    group.waiters.append(waiter)
                await waiter
        except AuditFailed:
            self._failures[record.ended].add()
            raise

    def record_without_response(self, tenant: Tenant, request: LogicalRequest) -> None:
        """Queue only a request entry, and do not wait for it, as for a request that another node handles and audits."""
        Record(self, request, tenant.routing, tenant.clock, request.op, tenant.namespace).mark_aborted()

    def write_relayed(self, path: str, salt: str, entries: bytes, on_written: Callable[[str], None]) -> None:
        """Write entries that a worker process formatted to the device at ``path``.

        ``on_written`` is then called with the error message, or with an empty string on success.
        """
        device = self.devices.get(path)
        if device is None or device.entry.salt != salt:  # another device may have this path now
            on_written("it was disabled")
            return
        group = device.channel.enqueue(entries, b"", counts=False)  # the other process counts them
        device.channel.flush()
        if group.done:
            on_written(group.error)
        else:
            waiter: asyncio.Future[None] = self._loop.create_future()
            waiter.add_done_callback(lambda _: on_written(group.error))
            group.waiters.append(waiter)

    def current_batch(self) -> RecordBatch:
        """Return the batch that is written next, creating and scheduling it if there is none."""
        if self._batch is None:
            self._batch = RecordBatch()
            self._loop.call_soon(self._flush_or_defer, 1)
        return self._batch

    def _flush_or_defer(self, previous_size: int) -> None:
        """Flush the batch, unless it has grown beyond ``previous_size``: then check again in the next loop iteration.

        Without this delay, busy clients stay split into several small batches, each with its own write.
        """
        if self._batch is not None and previous_size < len(self._batch.records) < _MAX_BATCH_REQUESTS:
            self._loop.call_soon(self._flush_or_defer, len(self._batch.records))
        else:
            self._flush_batch()

    def _flush_batch(self) -> None:
        """Format and write the entries of the current batch, and resume each request once its entries are written.

        This takes half as long as writing the entries of each request separately.
        """
        if (batch := self._batch) is None:
            return
        self._batch = None
        batch.started_at = perf_counter()
        now = self._now()
        for record, waiter in batch.records:
            try:
                batch.request_count += record.request_groups is None
                self.enqueue(record, now)
                batch.response_count += record.response_groups is not None
            except Exception as error:
                if not waiter.done():
                    waiter.set_exception(error)
                record.response = None  # it is not sent, but the request must still be in the log
                with suppress(Exception):
                    self.enqueue(record, now)
        for record, waiter in batch.records:
            must_wait = False
            for group in record.response_groups or record.request_groups or ():
                if not group.done:
                    group.waiters.append(waiter)
                    must_wait = True
            if not must_wait and not waiter.done():
                waiter.set_result(None)
            if record.response_groups is not None and self.on_completed is not None:
                self.on_completed(record)
        for device in self.devices.values():  # last, or the threads would wake up only to wait for the GIL
            device.channel.flush()

    def _now(self) -> bytes:
        """Return the current time as RFC 3339 bytes."""
        return rfc3339(self._clock.time()).encode()

    def _format(self, record: Record, now: bytes) -> dict[object, Entries]:
        """Format the record's entries for each device, keyed by the device's formatter."""
        return {
            device.formatter: device.formatter.format_entries(record, now) for device in tuple(self.devices.values())
        }

    def enqueue(self, record: Record, now: bytes = b"") -> None:
        """Queue the record's outstanding entries on every device whose filter accepts them, without waiting for the
        write.
        """
        record.resolve_mount()
        request_groups, response_groups = [], []
        for device in self.devices.values():
            formatted = record.lines and record.lines.get(device.formatter)
            request, response = formatted or device.formatter.format_entries(record, now or self._now())
            if request or response:
                group = device.channel.enqueue(request, response)
                if request:
                    request_groups.append(group)
                if response:
                    response_groups.append(group)
        record.lines = None
        if record.request_groups is None:
            record.request_groups = request_groups
        if record.ended:
            record.response_groups = response_groups

    async def open(self, store: Store, *, active: bool) -> None:
        """Activate the stored devices and those in the configuration, even if they are currently failing.

        Raises AuditFailed if there are devices but none of them can be created.
        """
        self._loop = asyncio.get_running_loop()
        self.closed = False
        await self.sync(store, active=active)
        if self.devices and all(isinstance(device.channel.device, UnusableDevice) for device in self.devices.values()):
            raise AuditFailed("; ".join(f"audit device {path}: {reason}" for path, reason in self.failures().items()))

    async def close(self) -> None:
        """Flush the pending entries and close all devices."""
        refusals, self._refusals = self._refusals, None
        if refusals is not None:
            refusals.flush()
        self.closed = True
        self._flush_batch()
        devices, self.devices = self.devices, {}
        await asyncio.gather(*(device.channel.close() for device in devices.values()))


def _pending_groups(groups: Sequence[WriteGroup] | None) -> list[WriteGroup]:
    """Return the groups that are still being written, or an empty list if one of them has succeeded.

    Raises AuditFailed if all of them have failed.
    """
    waiting: list[WriteGroup] = []
    if not groups:
        return waiting
    for group in groups:
        if not group.done:
            waiting.append(group)
        elif not group.error:
            return []
    if not waiting:
        causes = ", ".join(f"{group.path} ({group.error})" for group in groups)
        raise AuditFailed(f"no audit device could record the request: {causes}")
    return waiting
