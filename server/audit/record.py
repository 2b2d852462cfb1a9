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
_LONG: Final = 32 << 10  # bytes of JSON; to hash 2,000 values of 16 bytes takes 4 ms
Entries = tuple[bytes, bytes]
"""The lines of a request and of its response. Each is empty if it is not due, or the device filters it out."""


@dataclass(frozen=True, slots=True)
class Frame:
    """The JSON that all entries with the same token, policy decision, mount and operation share.

    It is cached by the identity of these objects, so they must exist as long as it does (``keeps_alive``). Of a mount,
    this is only its entry: the mount itself would keep all of a deleted namespace in memory.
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
    """The data that is known about a request so far. The pipeline adds to it, and the entries are created from it."""

    _broker: Recorder
    incoming: Incoming
    _tenant: Tenant
    op: str
    namespace: Namespace
    _placed: bool = False  # whether mount and namespace are known
    mount: Mount | None = None
    token: TokenEntry | None = None
    decision: Decision | None = None
    began: float = 0.0  # when the handler started, in seconds since the epoch
    response: Response | None = None
    error: CaveauError | None = None  # instead of a response
    gone: bool = False  # whether there will be neither a response nor an error
    given: TokenEntry | None = None  # the token in the response
    data_json: bytes = b""  # of the response's data, if it is short
    texts: dict[object, tuple[Frame, bytes]] | None = (
        None  # by formatter: the request's part, until there is a response
    )
    lines: dict[object, Entries] | None = None  # by formatter, if they were created in advance
    asked: list[Group] | None = None  # the groups of the request's entry, after it is written
    answered: list[Group] | None = None  # the groups of the response's entry

    @classmethod
    def of_the_first_device(cls, broker: Recorder, req: CoreRequest) -> Record:
        """Create the record of the request that enables the first device. The request itself could not be recorded, but
        its response is."""
        record = cls(broker, req.incoming, req.tenant, req.op, req.tenant.namespace)
        record.found(req, req.permissions.allow(req.op, req.acl_path))
        record.asked = []
        return record

    # Methods for the pipeline

    def found(self, req: CoreRequest, decision: Decision | None) -> None:
        self.token, self.decision, self.op, self.mount = req.token, decision, req.op, req.mount
        self.namespace, self._placed = req.tenant.namespace, True

    def begins(self, req: CoreRequest, decision: Decision | None, *, changes: bool) -> bool:
        """Called before the handler runs. Returns whether it must first wait for ``recorded``, because it ``changes``
        something.

        For a request that only reads, both entries are written together with the response.
        """
        self.found(req, decision)
        if self.asked is not None:  # the handler runs again
            return False
        self.began = self._tenant.clock.time()
        changes = changes and self.incoming.path != "sys/seal"  # sealing must work even if no device does
        if not changes and self.op not in _READS:
            if self.incoming.large:  # its entry is created in ``recorded``, in another thread
                return True
            self._post()
        return changes

    def recorded(self) -> Awaitable[None]:
        """Wait until the entries that the request needs at this point are recorded. Raises AuditFailed."""
        return self._broker.recorded(self)

    def broken_off(self) -> None:
        """The request ended without an answer."""
        if self.asked is None and not self.ended and not self._broker.closed:
            self.gone = True
            self._post()

    def _post(self) -> None:
        self._broker.turn()
        self._broker.post(self)

    def place(self) -> None:
        """Find the mount and namespace of a request that failed before it was routed."""
        if self._placed:
            return
        incoming, tenant = self.incoming, self._tenant
        found = None if incoming.namespace else tenant.router.match(incoming.path)
        self.mount = found[0] if found else None
        self.namespace = tenant.namespaces.at(incoming.namespace) or tenant.namespace

    # Data for the entries

    def is_large(self) -> bool:
        """Whether the next entry has so much data that others would have to wait while it is hashed."""
        if self.incoming.large:
            return True
        data = self.response.data if self.response is not None else self.incoming.data if self.asked is None else None
        try:
            text = orjson.dumps(data)  # takes no time compared with hashing
        except TypeError:  # such as a very long number
            return False
        if len(text) <= _LONG and self.response is not None:
            self.data_json = text
        return len(text) > _LONG

    @property
    def ended(self) -> bool:
        return self.response is not None or self.error is not None

    @property
    def refusal(self) -> CaveauError | None:
        """The error because of which the handler did not run, for the entry of the request."""
        if self.began or isinstance(self.error, UnsupportedPath | UnsupportedOperation):  # Vault detects these later
            return None
        return self.error

    @property
    def headers(self) -> Mapping[str, bool]:
        """Names of the request headers to record, each with whether its values are hashed."""
        return self._broker.headers

    @property
    def is_login(self) -> bool:
        """Whether a token in the response belongs to the caller."""
        return self.decision is None
