"""Enforces that at least one audit device records each request.

A request is answered as soon as one device has recorded its entries. The others get the entries too, but requests do
not wait for them. A slow device may lose entries, which is counted and logged.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from time import perf_counter
from typing import TYPE_CHECKING

from ...framework import Response
from ...framework.clock import Clock, rfc3339
from ...framework.errors import CaveauError, Conflict, Sealed
from ...framework.metrics import Metrics, Timing
from .channel import Group
from .device import Unusable
from .devices import Devices
from .record import Record

if TYPE_CHECKING:
    from ...storage.store import Store
    from ..config import ServerConfig
    from ..namespaces.tenant import Tenant
    from ..requests.request import Incoming
    from .record import Entries


FAILURES = "audit.log_request_failure", "audit.log_response_failure"
"""Counters of requests that failed because no device recorded them, or their responses."""
_GATHERED = 32  # requests whose entries are written without waiting for more


class AuditFailed(CaveauError):
    """No device could record the request. The message has the devices and their errors."""


class Turn:
    """Requests that have arrived at about the same time, and whose entries are written together."""

    __slots__ = ("answered", "asked", "began", "records")

    def __init__(self) -> None:
        self.records: list[tuple[Record, asyncio.Future[None]]] = []
        self.began = 0.0  # perf_counter when the entries were written, until the time is observed
        self.asked = self.answered = 0  # number of entries for requests, and for responses

    def observe(self, requests: Timing, responses: Timing) -> None:
        spent, self.began = perf_counter() - self.began, 0.0
        requests.observe_equal(spent, self.asked)
        responses.observe_equal(spent, self.answered)


class Broker(Devices):
    """Records the requests to an unsealed server. Without devices, requests skip the broker."""

    elsewhere: tuple[type[Exception], ...] = ()
    """After these exceptions, another process answers the request, and records it on the same devices."""

    def __init__(
        self, config: ServerConfig, clock: Clock, metrics: Metrics, on_answered: Callable[[Record], None] | None
    ) -> None:
        super().__init__(config, clock, metrics)
        self._requests = metrics.timing("audit.log_request")
        self._responses = metrics.timing("audit.log_response")
        self._failures = [metrics.counter(name) for name in FAILURES]  # 0 at first, so that the first one is noticed
        self._turn: Turn | None = None
        self._loop: asyncio.AbstractEventLoop
        self.on_answered = on_answered
        """Called for each recorded request, after its response entry was passed to the devices. Must not fail."""
        self.closed = True  # nothing is recorded any more, so requests that require it fail

    async def record(
        self, handle: Callable[[Incoming], Awaitable[Response]], tenant: Tenant, incoming: Incoming
    ) -> Response:
        """Call ``handle``, and return its response after it is recorded. Also raises AuditFailed."""
        incoming.outcome.audit = record = Record(self, incoming, tenant, incoming.op, tenant.namespace)
        try:
            record.response = response = await handle(incoming)
        except (AuditFailed, Conflict):  # after a conflict, the request that has made this one runs again
            raise
        except self.elsewhere:
            raise
        except CaveauError as error:
            if incoming.outcome.audit is not None:  # set to None for errors that must not be recorded
                record.error = error
                await self.recorded(record)
            raise
        except BaseException:
            record.broken_off()
            raise
        finally:
            incoming.outcome.audit = None  # the record may be needed for longer, and refers to the request
        await self.recorded(record)
        return response

    async def recorded(self, record: Record) -> None:
        """Wait until the entries that a request needs are recorded. Raises AuditFailed, and Sealed if the devices were
        closed meanwhile, except for the request that sealed the server."""
        record.lines = None  # an earlier call may have been cancelled before they were used
        if record.is_large():  # hashing its values takes long
            record.place()
            record.lines = await asyncio.to_thread(self._format, record, self._now())
        if self.closed:
            if record.error is not None or record.incoming.path == "sys/seal":
                return
            raise Sealed
        turn = self.turn()
        waiter: asyncio.Future[None] = self._loop.create_future()
        turn.records.append((record, waiter))
        await waiter
        if turn.began:  # the first request that continues
            turn.observe(self._requests, self._responses)
        try:
            while waiting := _waiting(record.asked) or (record.answered != record.asked and _waiting(record.answered)):
                waiter = self._loop.create_future()
                for group in waiting:
                    group.waiters.append(waiter)
                await waiter
        except AuditFailed:
            self._failures[record.ended].add()
            raise

    def passed_on(self, tenant: Tenant, incoming: Incoming) -> None:
        """Record a request that another node answers. Nothing waits for this, because that node records it too."""
        Record(self, incoming, tenant, incoming.op, tenant.namespace).broken_off()

    def relayed(self, path: str, salt: str, entries: bytes, recorded: Callable[[str], None]) -> None:
        """Write entries from another process of this server to a device. Then ``recorded`` is called with the reason if
        that fails, else with an empty string."""
        device = self.devices.get(path)
        if device is None or device.entry.salt != salt:  # another device may have this path now
            recorded("it was disabled")
            return
        group = device.channel.post(entries, b"", counts=False)  # the other process counts them
        device.channel.start(may_wait=self._has_one_device)
        if group.done:
            recorded(group.error)
        else:
            waiter: asyncio.Future[None] = self._loop.create_future()
            waiter.add_done_callback(lambda _: recorded(group.error))
            group.waiters.append(waiter)

    def turn(self) -> Turn:
        """The turn whose entries are written next."""
        if self._turn is None:
            self._turn = Turn()
            self._loop.call_soon(self._gather, 1)
        return self._turn

    def _gather(self, before: int) -> None:
        """End the turn, unless further requests have joined it since it had ``before`` of them.

        Otherwise busy clients stay in several small groups, each at another step, and get a tenth fewer answers.
        """
        if self._turn is not None and before < len(self._turn.records) < _GATHERED:
            self._loop.call_soon(self._gather, len(self._turn.records))
        else:
            self._end_turn()

    def _end_turn(self) -> None:
        """Write the entries of its requests. This takes half the time of writing them between the requests."""
        if (turn := self._turn) is None:
            return
        self._turn = None
        turn.began = perf_counter()
        now = self._now()
        for record, waiter in turn.records:
            try:
                turn.asked += record.asked is None
                self.post(record, now)
                turn.answered += record.answered is not None
            except Exception as error:
                if not waiter.done():
                    waiter.set_exception(error)
                record.response = None  # it is not sent, but the request must still be in the log
                with suppress(Exception):
                    self.post(record, now)
        for device in self.devices.values():
            device.channel.start(may_wait=self._has_one_device)
        for record, waiter in turn.records:
            waits = False
            for group in record.answered or record.asked or ():
                if not group.done:
                    group.waiters.append(waiter)
                    waits = True
            if not waits and not waiter.done():
                waiter.set_result(None)
            if record.answered is not None and self.on_answered is not None:
                self.on_answered(record)

    @property
    def _has_one_device(self) -> bool:
        """Whether requests have to wait for the device anyway. With several, none of them may hold up the others."""
        return len(self.devices) == 1

    def _now(self) -> bytes:
        return rfc3339(self._clock.time()).encode()

    def _format(self, record: Record, now: bytes) -> dict[object, Entries]:
        return {each.formatter: each.formatter.entries(record, now) for each in tuple(self.devices.values())}

    def post(self, record: Record, now: bytes = b"") -> None:
        """Pass the entries that are due to all devices that record them."""
        record.place()
        asked, answered = [], []
        for device in self.devices.values():
            formatted = record.lines and record.lines.get(device.formatter)
            request, response = formatted or device.formatter.entries(record, now or self._now())
            if request or response:
                group = device.channel.post(request, response)
                if request:
                    asked.append(group)
                if response:
                    answered.append(group)
        record.lines = None
        if record.asked is None:
            record.asked = asked
        if record.ended:
            record.answered = answered

    async def open(self, store: Store, *, active: bool) -> None:
        """Activate the stored devices and those in the configuration, even if they do not work now. Raises AuditFailed
        if none can be created."""
        self._loop = asyncio.get_running_loop()
        self.closed = False
        await self.follow(store, active=active)
        if self.devices and all(isinstance(each.channel.device, Unusable) for each in self.devices.values()):
            raise AuditFailed("; ".join(f"audit device {path}: {why}" for path, why in self.failures().items()))

    async def close(self) -> None:
        self.closed = True
        self._end_turn()
        devices, self.devices = self.devices, {}
        await asyncio.gather(*(each.channel.close() for each in devices.values()))


def _waiting(groups: Sequence[Group] | None) -> list[Group]:
    """The groups that are still being written; empty if one of them has succeeded. Raises AuditFailed if all have
    failed."""
    waiting: list[Group] = []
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
