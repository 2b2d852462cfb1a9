"""The interface to whatever elects the leader and orders the commits: Raft, or a lease in PostgreSQL."""

from typing import Protocol

from ...storage.raft.interface import Listener, Server, Status


class ClusterEngine(Protocol):
    """Implemented by Raft's ``Driver`` and PostgreSQL's ``Coordinator``. An *index* is the number of a commit."""

    @property
    def status(self) -> Status:
        """This node's ID, its indexes and the members of the cluster."""

    @property
    def leader(self) -> Server | None:
        """The last known leader. It may be this node, and may be out of date."""

    @property
    def is_leader(self) -> bool:
        """Whether this node leads and can accept writes, as far as it knows."""

    @property
    def has_lease(self) -> bool:
        """Whether it is certain that no other node has acknowledged a write since this node became the leader."""

    @property
    def can_read_locally(self) -> bool:
        """Whether this node has a lease, and has applied every commit that any node can have read."""

    @property
    def last_applied(self) -> int:
        """The index of the last commit that this node has applied."""

    def subscribe(self, listener: Listener) -> None:
        """Send ``listener`` all future events of this node."""

    def leader_timed_out(self, leader_id: str) -> bool:
        """Return whether a former leader was replaced because it failed, rather than by a leadership transfer."""

    async def fetch_read_index(self) -> int:
        """Return an index that covers every write acknowledged before this call. Raises StoreError."""

    async def wait_until_applied(self, index: int) -> None:
        """Wait until this node has applied ``index``. Raises StoreError if it stops first."""

    async def read_index(self) -> int:
        """Fetch a read index, wait until it is applied here, and return it. Raises StoreError."""

    async def transfer_leadership(self) -> None:
        """Step down in favour of another node. Raises MembershipRefused if none takes over."""
