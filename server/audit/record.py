"""Collects the audit data of a request on its way through the pipeline."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from typing import TYPE_CHECKING, Final, Protocol

import orjson

from ...framework import Response
from ...framework.errors import (
    CaveauError,
    UnsupportedOperation,
    UnsupportedPath,
)
from ...framework.records import dataclass

if TYPE_CHECKING:
    from ..mounts.layout import Namespace
    from ..mounts.mounts import Mount
    from ..namespaces.tenant import Tenant
    from ..policy import Decision
    from ..requests.request import CoreRequest, Incoming
    from ..tokens.tokens import TokenEntry
    from .channel import Group


_READS: Final = frozenset({"read", "list", "scan"})
_LONG: Final = 32 << 10  # bytes of JSON; hashing 2,000 values of 16 bytes takes 4 ms
Entries = tuple[bytes, bytes]
"""The request entry and the response entry. Each is empty if it is not due, or if the device filters it out."""


@dataclass(frozen=True, slots=True)
class Frame:
    """The JSON fragments shared by all entries with the same token, policy decision, mount and operation.

    Frames are cached by the ``id`` of these objects, so ``keeps_alive`` holds references to them. For a mount it holds
    only the mount entry, because the mount itself would keep a whole deleted namespace in memory.
    """

    keeps_alive: tuple[object, ...]
    request_start: bytes  # the entry of a request, from its time to ``request``
    response_start: bytes  # the entry of a response, from its time to ``request``
    request_fields: bytes  # the part of ``request`` between its id and its path
    response_end: bytes  # the last fields of ``response``
    plain_request_keys: frozenset[str]  # fields that are not hashed
    plain_response_keys: frozenset[str]


class Recorder(Protocol):
    """The part of the audit broker that a record uses to get its entries written."""

    @property
    def closed(self) -> bool: ...
    @property
    def headers(self) -> Mapping[str, bool]: ...
    def turn(self) -> object: ...
    def post(self, record: Record) -> None: ...
    async def recorded(self, record: Record) -> None: ...


@dataclass(slots=True, eq=False)
class Record:
    """The audit data of one request. The pipeline fills it in, and the audit entries are formatted from it."""

    _broker: Recorder
    incoming: Incoming
    _tenant: Tenant
    op: str
    namespace: Namespace
    _placed: bool = False  # whether the mount and the namespace have been resolved
    mount: Mount | None = None
    token: TokenEntry | None = None
    decision: Decision | None = None
    began: float = 0.0  # when the handler started, in seconds since the epoch
    response: Response | None = None
    error: CaveauError | None = None  # instead of a response
    gone: bool = False  # whether the request ended with neither a response nor an error
    given: TokenEntry | None = None  # the token in the response
    data_json: bytes = b""  # the serialized response data, if it is small
    texts: dict[object, tuple[Frame, bytes]] | None = (
        None  # by formatter: the request's JSON, kept for the response entry
    )
    lines: dict[object, Entries] | None = None  # by formatter, if they were formatted in advance
    asked: list[Group] | None = None  # the write groups of the request entry, once it is queued
    answered: list[Group] | None = None  # the write groups of the response entry

    @classmethod
    def of_the_first_device(cls, broker: Recorder, req: CoreRequest) -> Record:
        """Create the record for the request that enables the first audit device.

        No device existed when the request arrived, so only its response is audited.
        """
        record = cls(broker, req.incoming, req.tenant, req.op, req.tenant.namespace)
        record.found(req, req.permissions.allow(req.op, req.acl_path))
        record.asked = []
        return record

    # Methods for the pipeline

    def found(self, req: CoreRequest, decision: Decision | None) -> None:
        """Record the token, policy decision, operation, mount and namespace of a routed request."""
        self.token, self.decision, self.op, self.mount = req.token, decision, req.op, req.mount
        self.namespace, self._placed = req.tenant.namespace, True

    def begins(self, req: CoreRequest, decision: Decision | None, *, changes: bool) -> bool:
        """Mark the start of the handler. Returns whether the caller must first await ``write_and_wait``.

        That is required if the request ``changes`` state. For a read, both entries are written together with the
        response.
        """
        self.found(req, decision)
        if self.asked is not None:  # the handler is being retried
            return False
        self.began = self._tenant.clock.time()
        changes = changes and self.incoming.path != "sys/seal"  # sealing must work even if all devices fail
        if not changes and self.op not in _READS:
            if self.incoming.large:  # its entry is formatted in a thread, by ``write_and_wait``
                return True
            self._post()
        return changes

    def recorded(self) -> Awaitable[None]:
        """Write the outstanding entries and wait until a device has recorded them. Raises AuditFailed if none could."""
        return self._broker.recorded(self)

    def broken_off(self) -> None:
        """Queue the request entry of a request that ended without a response, unless it is already queued."""
        if self.asked is None and not self.ended and not self._broker.closed:
            self.gone = True
            self._post()

    def _post(self) -> None:
        """Queue the outstanding entries and schedule a flush, without waiting for it."""
        self._broker.turn()
        self._broker.post(self)

    def place(self) -> None:
        """Resolve the mount and the namespace of a request that failed before it was routed."""
        if self._placed:
            return
        incoming, tenant = self.incoming, self._tenant
        match = None if incoming.namespace else tenant.router.match(incoming.path)
        self.mount = match[0] if match else None
        self.namespace = tenant.namespaces.at(incoming.namespace) or tenant.namespace

    # Data for the entries

    def is_large(self) -> bool:
        """Return whether the next entry has so much data that hashing it would block the event loop.

        Small response data is cached in ``data_json`` as a side effect.
        """
        if self.incoming.large:
            return True
        data = self.response.data if self.response is not None else self.incoming.data if self.asked is None else None
        try:
            text = orjson.dumps(data)  # negligible compared with hashing
        except TypeError:  # such as a very long number
            return False
        if len(text) <= _LONG and self.response is not None:
            self.data_json = text
        return len(text) > _LONG

    @property
    def ended(self) -> bool:
        """Whether the request has a response or an error."""
        return self.response is not None or self.error is not None

    @property
    def refusal(self) -> CaveauError | None:
        """The error that prevented the handler from running, which the request entry shows."""
        if self.began or isinstance(self.error, UnsupportedPath | UnsupportedOperation):  # Vault detects these later
            return None
        return self.error

    @property
    def headers(self) -> Mapping[str, bool]:
        """The names of the request headers to audit, each mapped to whether its values are hashed."""
        return self._broker.headers

    @property
    def is_login(self) -> bool:
        """Whether a token in the response belongs to the caller."""
        return self.decision is None
