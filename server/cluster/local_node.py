"""The interface through which admission, autopilot, joining, peer unseal and CA rotation use the local node."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Protocol

from cryptography.hazmat.primitives.asymmetric import ec

from ...common.clock import Clock
from ...common.records import record_class
from ...framework.stored_record import StoredRecord
from ...storage.raft.driver import Driver
from ...storage.raft.interface import Server
from .certificates import Credentials
from .port import ClusterPort, NodeInfo
from .store import ClusterStore

AuditUnseal = Callable[[str, tuple[str, int]], Awaitable[None]]


@record_class(frozen=True, slots=True)
class MemberRecord(StoredRecord):
    """What the cluster stores about each member, besides its address.

    ``non_voter`` keeps autopilot from promoting it. ``admission`` is a random ID that distinguishes the node from an
    earlier one with the same node ID. It is empty for the first node.
    """

    non_voter: bool = False
    admission: str = ""


class LocalNode(Protocol):
    """Implemented by ``Cluster``, which documents each member."""

    node: str
    disk_id: str
    address: str
    clock: Clock
    engine: Driver
    store: ClusterStore
    port: ClusterPort
    state_changed: asyncio.Event

    # Membership and leadership
    def require_leader(self) -> None: ...
    def find_member(self, transport: asyncio.BaseTransport) -> Server | None: ...
    async def read_member_record(self, node: str) -> MemberRecord: ...
    async def fetch_json(self, server: Server, name: str, seconds: float) -> Any: ...
    async def fetch_node_info(self, server: Server) -> NodeInfo | None: ...
    async def remove(self, node: str) -> None: ...
    async def load_disk_id(self) -> None: ...
    async def record_own_disk_id(self) -> None: ...

    # The cluster's own storage entries
    @property
    def root_key(self) -> bytes: ...
    async def read(self, key: str) -> bytes | None: ...
    async def write(self, entries: Mapping[str, bytes | None]) -> None: ...

    # TLS between nodes
    async def issue_certificate(
        self, node: str, key: ec.EllipticCurvePublicKey, ttl: float = ..., admission: str = ..., disk_id: str = ...
    ) -> tuple[bytes, bytes]: ...
    async def fetch_certificate(self, server: Server) -> bytes: ...
    async def set_credentials(self, credentials: Credentials) -> None: ...
    async def renew_certificate(self) -> None: ...
    async def start_networking(self) -> None: ...
