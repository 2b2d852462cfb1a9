"""Collects the audit data of a request on its way through the pipeline."""

from collections.abc import Awaitable, Mapping
from typing import TYPE_CHECKING, Final, Protocol

import orjson

from ...common.errors import (
    CaveauError,
    OutcomeUnknown,
    UnsupportedOperation,
    UnsupportedPath,
)
from ...common.records import record_class
from ...framework import Response

if TYPE_CHECKING:
    from ...common.clock import Clock
    from ..access.namespaces.routing import Routing
    from ..access.policy import Decision
    from ..access.requests.request import CoreRequest, LogicalRequest
    from ..access.tokens.tokens import TokenEntry
    from ..mounts.layout import Namespace
    from ..mounts.mounts import Mount
    from .channel import WriteGroup


_READ_OPERATIONS: Final = frozenset({"read", "list", "scan"})
_LARGE_DATA_BYTES: Final = 32 << 10  # bytes of JSON; hashing 2,000 values of 16 bytes takes 4 ms
Entries = tuple[bytes, bytes]
"""The request entry and the response entry. Each is empty if it is not due, or if the device filters it out."""


@record_class(frozen=True, slots=True)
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


def is_accountable(token: TokenEntry | None) -> bool:
    return token is not None and not token.is_wrapping


class Recorder(Protocol):
    """The part of the audit broker that a record uses to get its entries written."""

    @property
    def closed(self) -> bool: ...
    @property
    def headers(self) -> Mapping[str, bool]: ...
    def current_batch(self) -> object: ...
    def enqueue(self, record: Record) -> None: ...
    async def write_and_wait(self, record: Record) -> None: ...


@record_class(slots=True, eq=False)
class Record:
    """The audit data of one request. The pipeline fills it in, and the audit entries are formatted from it."""

    _broker: Recorder
    request: LogicalRequest
    _routing: Routing
    _clock: Clock
    op: str
    namespace: Namespace
    _mount_resolved: bool = False  # whether the mount and the namespace have been resolved
    mount: Mount | None = None
    token: TokenEntry | None = None
    decision: Decision | None = None
    started_at: float = 0.0  # when the handler started, in seconds since the epoch
    response: Response | None = None
    error: CaveauError | None = None  # instead of a response
    aborted: bool = False  # whether the request ended with neither a response nor an error
    issued_token: TokenEntry | None = None  # the token in the response
    data_json: bytes = b""  # the serialized response data, if it is small
    has_small_request: bool = False  # whether ``is_large`` has found the request data to be small
    request_fragments: dict[object, tuple[Frame, bytes]] | None = (
        None  # by formatter: the request's JSON, kept for the response entry
    )
    lines: dict[object, Entries] | None = None  # by formatter, if they were formatted in advance
    request_groups: list[WriteGroup] | None = None  # the write groups of the request entry, once it is queued
    response_groups: list[WriteGroup] | None = None  # the write groups of the response entry

    @classmethod
    def for_first_device(cls, broker: Recorder, req: CoreRequest, routing: Routing, clock: Clock) -> Record:
        """Create the record for the request that enables the first audit device.

        No device existed when the request arrived, so only its response is audited.
        """
        record = cls(broker, req.logical_request, routing, clock, req.op, req.namespace)
        record.set_routing(req, req.permissions.allow(req.op, req.acl_path))
        record.request_groups = []
        return record

    # Methods for the pipeline

    def set_routing(self, req: CoreRequest, decision: Decision | None) -> None:
        """Record the token, policy decision, operation, mount and namespace of a routed request."""
        self.token, self.decision, self.op, self.mount = req.token, decision, req.op, req.mount
        self.namespace, self._mount_resolved = req.namespace, True

    def set_user(self, token: TokenEntry, decision: Decision) -> None:
        """Name a user whom the handler has identified without a token, in the entries that are not yet written."""
        self.token, self.decision, self.request_fragments = token, decision, None

    def begin_handler(self, req: CoreRequest, decision: Decision | None, *, changes: bool) -> bool:
        """Mark the start of the handler. Returns whether the caller must first await ``write_and_wait``.

        That is required if the request ``changes`` state. For a read, both entries are written together with the
        response.
        """
        self.set_routing(req, decision)
        if self.request_groups is not None:  # the handler is being retried
            return False
        self.started_at = self._clock.time()
        changes = changes and self.request.path != "sys/seal"  # sealing must work even if all devices fail
        if not changes and self.op not in _READ_OPERATIONS:
            if self.request.large:  # its entry is formatted in a thread, by ``write_and_wait``
                return True
            self._enqueue()
        return changes

    def write_and_wait(self) -> Awaitable[None]:
        """Write the outstanding entries and wait until a device has recorded them. Raises AuditFailed if none could."""
        return self._broker.write_and_wait(self)

    def mark_aborted(self) -> None:
        """Queue the next entry of a request that ended without a response.

        That is its request entry, unless the request could change state. Then a response entry says that the outcome
        is unknown, because a cancellation does not stop a commit that has begun.
        """
        if not self.ended and not self._broker.closed:
            if self.request_groups is None:
                self.aborted = True
            else:
                self.error, self.lines = OutcomeUnknown("the request was interrupted"), None
            self._enqueue()

    def _enqueue(self) -> None:
        """Queue the outstanding entries and schedule a flush, without waiting for it."""
        self._broker.current_batch()
        self._broker.enqueue(self)

    def resolve_mount(self) -> None:
        """Resolve the mount and the namespace of a request that failed before it was routed."""
        if self._mount_resolved:
            return
        request, routing = self.request, self._routing
        match = None if request.namespace else routing.router.match(request.path)
        self.mount = match[0] if match else None
        self.namespace = routing.tree.by_path(request.namespace) or routing.namespace

    # Data for the entries

    def is_large(self) -> bool:
        """Return whether the next entry has so much data that hashing it would block the event loop.

        Small response data is cached in ``data_json`` as a side effect.
        """
        if self.request.large:
            return True
        if self.response is None and self.request_groups is not None:
            return False
        data = self.request.data if self.response is None else self.response.data
        try:
            text = orjson.dumps(data)  # negligible compared with hashing
        except TypeError:  # such as a very long number
            return False
        if len(text) > _LARGE_DATA_BYTES:
            return True
        if self.response is None:
            self.has_small_request = True
        else:
            self.data_json = text
        return False

    @property
    def is_anonymous(self) -> bool:
        """Whether no policies were applied to the request, or only those of a wrapping token, which anyone can get.

        The server's own requests need no token.
        """
        has_policies = self.decision is not None and self.request.token and is_accountable(self.token)
        return not (has_policies or self.request.from_config)

    @property
    def ended(self) -> bool:
        """Whether the request has a response or an error."""
        return self.response is not None or self.error is not None

    @property
    def rejection(self) -> CaveauError | None:
        """The error that prevented the handler from running, which the request entry shows."""
        # Vault detects these later
        if self.started_at or isinstance(self.error, UnsupportedPath | UnsupportedOperation):
            return None
        return self.error

    @property
    def awaits_approval(self) -> bool:
        """Whether the response is the wrapping token of a control group, for which no handler has run."""
        return self.response is not None and self.response.wrap_info is not None and not self.started_at

    @property
    def headers(self) -> Mapping[str, bool]:
        """The names of the request headers to audit, each mapped to whether its values are hashed."""
        return self._broker.headers

    @property
    def is_login(self) -> bool:
        """Whether a token in the response belongs to the caller."""
        return self.decision is None
