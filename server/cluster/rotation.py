"""Rotates the cluster's CA in two steps: a new CA replaces it, and later the old one is removed.

Both steps are ordinary commits, which every node applies when it receives them. The old CA stays trusted as long as
certificates that it issued may be valid, and until every member has been healthy with the new one for a while. A node
that was offline during the rotation must still be trusted when it comes back.

A lockdown takes the same steps within seconds. It stores the new CA in the commit that replaces the keys, because the
leaked keys would decrypt any earlier one. The old CA then only lets the members learn of that commit. Without this
overlap, a crash could leave half of the voters with each CA, and the cluster without a quorum for good.
"""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import Any

from ...common.clock import is_from_future, rfc3339
from ...common.errors import CaveauError, InvalidRequest, Sealed
from ...storage.raft.interface import Server
from . import certificates
from .autopilot import Autopilot
from .certificates import CA_KEY, ClusterCa
from .local_node import LocalNode

_log = logging.getLogger(__name__)

_MIN_HEALTHY_SECONDS = 60.0
_LOCKDOWN_GRACE_SECONDS = 10.0  # for the members beyond a majority
_LOCKDOWN_TIMEOUT_SECONDS = 20.0
_LOCKDOWN_POLL_INTERVAL_SECONDS = 0.5
LEAKED_CA_WARNING = (
    "The cluster still trusts its CA from before the lockdown, until a majority of the voters is unsealed with the new "
    "keys. Keep the cluster port blocked until `caveau read sys/storage/raft/authority` shows that overlap is false."
)


async def is_from_leaked_ca(cluster: LocalNode, certificate: bytes) -> bool:
    """Return whether a lockdown has replaced the issuer of a DER certificate, even if TLS still trusts it."""
    raw = await cluster.read(CA_KEY)
    return raw is not None and (ca := ClusterCa.load(raw)).is_from_lockdown and not ca.has_issued(certificate)


class CaRotation:
    """Holds and rotates the cluster's CA. ``period`` is the automatic rotation interval in seconds, or 0 for never."""

    def __init__(self, cluster: LocalNode, autopilot: Autopilot, period: float) -> None:
        self._cluster, self._autopilot, self._period = cluster, autopilot, period
        self._ca: ClusterCa | None = None
        self._loaded_index = 0  # the last log index when this node loaded the CA
        self._warned: set[str] = set()
        self._derived = False  # whether no CA is stored, so all nodes derive the same one
        self._loaded_at = 0.0
        self._lock = asyncio.Lock()  # so that no change is based on a CA that a lockdown has replaced
        self.changed = False  # whether another node has changed the CA

    @property
    def ca(self) -> ClusterCa:
        """The current CA. Raises Sealed."""
        if self._ca is None:
            raise Sealed
        return self._ca

    async def open(self) -> None:
        """Load the CA, or create it if there is none. Raises StoreError.

        A cluster of several nodes has no CA after restoring a snapshot from another kind of storage. The nodes need a
        common CA before they can commit anything, so they derive one from the root key.
        """
        self.changed = False  # before reading, so that a change in the meantime is not missed
        cluster = self._cluster
        if (raw := await cluster.read(CA_KEY)) is not None:
            self._set_ca(ClusterCa.load(raw))
        elif len(cluster.engine.status.configuration.servers) == 1:
            await self._store_ca(await asyncio.to_thread(ClusterCa.generate, cluster.clock.time()))
        else:
            self._set_ca(await asyncio.to_thread(ClusterCa.derive, cluster.root_key, cluster.clock.time()))
            self._derived = True

    def close(self) -> None:
        self._ca = None

    async def _reload_if_changed(self) -> None:
        """Reload the CA if another node has changed it, and renew this node's certificate. Raises StoreError."""
        if not self.changed:
            return
        self.changed = False
        try:
            raw = await self._cluster.read(CA_KEY)
            if raw is None or raw == self.ca.dump():
                return
            self._set_ca(ClusterCa.load(raw))
        except BaseException:
            self.changed = True
            raise
        _log.info("the cluster CA is now %s", self.ca.describe()["fingerprint"])
        await self._cluster.renew_certificate()

    async def rotate(self) -> None:
        """Rotate the CA. Call this on the leader. Raises InvalidRequest while the previous CA is still trusted."""
        async with self._lock:
            self._cluster.require_leader()
            await self._reload_if_changed()
            if self.ca.has_previous:
                raise InvalidRequest("the previous CA rotation is still in progress: try again when it is complete")
            await self._replace_ca()

    @asynccontextmanager
    async def replacing_leaked_ca(self) -> AsyncIterator[dict[str, bytes]]:
        """Yield the entries with a new CA, which the block must commit under a new encryption key."""
        async with self._lock:
            await self._reload_if_changed()
            ca = await asyncio.to_thread(self.ca.create_successor, self._cluster.clock.time())
            try:
                yield {CA_KEY: replace(ca, is_from_lockdown=True).dump()}
            finally:
                self.changed = True

    async def retire_leaked_ca(self) -> list[str]:
        """Wait until the leaked CA is no longer trusted. Returns a warning if that is left to later maintenance."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _LOCKDOWN_TIMEOUT_SECONDS
        with suppress(CaveauError):
            while self._cluster.engine.is_leader and loop.time() < deadline:
                await self.run_maintenance()
                if not self.ca.has_previous:
                    return []
                await asyncio.sleep(_LOCKDOWN_POLL_INTERVAL_SECONDS)
        return [LEAKED_CA_WARNING]

    @property
    def is_lockdown_overdue(self) -> bool:
        return self.ca.is_from_lockdown and self.ca.has_previous and self._seconds_loaded > _LOCKDOWN_TIMEOUT_SECONDS

    @property
    def _seconds_loaded(self) -> float:
        return asyncio.get_running_loop().time() - self._loaded_at

    async def _replace_ca(self) -> None:
        """Store a successor to the current CA and renew this node's certificate."""
        await self._store_ca(await asyncio.to_thread(self.ca.create_successor, self._cluster.clock.time()))
        _log.warning("rotating the cluster CA: %s", self.ca.describe())
        await self._cluster.renew_certificate()

    async def run_maintenance(self) -> None:
        """Load a changed CA and, on the leader, take the next step of a rotation if it is due. Raises StoreError."""
        async with self._lock:
            await self._reload_if_changed()
            if self._cluster.engine.is_leader:
                await self._advance()

    async def _advance(self) -> None:
        if self._derived:
            await self._replace_ca()
        elif not self.ca.has_previous:
            if self._period and self._is_older_than(self._period):
                await self._replace_ca()
        elif await self._may_end_overlap():
            await self._store_ca(self.ca.without_previous())
            _log.warning("the previous cluster CA is no longer trusted: %s", self.ca.describe())
            await self._cluster.renew_certificate()

    async def _may_end_overlap(self) -> bool:
        if not self.ca.is_from_lockdown:
            return self._is_older_than(certificates.CA_OVERLAP_SECONDS) and await self._all_members_healthy()
        members = self._cluster.engine.status.configuration
        switched = await asyncio.gather(*map(self._uses_current_ca, members.servers))
        missing = [server for server, has_switched in zip(members.servers, switched, strict=True) if not has_switched]
        has_majority = 2 * sum(server.voter for server in missing) < len(members.voters)
        if missing and not (has_majority and self._seconds_loaded > _LOCKDOWN_GRACE_SECONDS):
            return False
        for server in missing:
            _log.warning(
                "node %s has missed the lockdown: unless the new keys unseal it, empty its data directory and join it "
                "again",
                server.id,
            )
        return True

    async def _uses_current_ca(self, server: Server) -> bool:
        with suppress(OSError):
            return server.id == self._cluster.node or self.ca.has_issued(await self._cluster.fetch_certificate(server))
        return False

    def _is_older_than(self, seconds: float) -> bool:
        """Return whether the CA certainly has this age, or was created by a clock that was ahead."""
        clock, created_at = self._cluster.clock, self.ca.created_at
        return not clock.is_in_doubt and (
            created_at + seconds <= clock.time() or is_from_future(created_at, clock.time())
        )

    async def _all_members_healthy(self) -> bool:
        """Return whether every other member has replicated the new CA and been healthy for a minute. Warn once about
        each that has not.
        """
        now = self._cluster.clock.monotonic()
        missing = {
            member.server.id
            for member in self._autopilot.check_health(await self._autopilot.settings())
            if member.server.id != self._cluster.node
            and (
                not member.healthy
                or now - member.stable_since < _MIN_HEALTHY_SECONDS
                or member.last_index < self._loaded_index
            )
        }
        for node in sorted(missing - self._warned):
            _log.warning(
                "the previous cluster CA remains trusted until node %s has been healthy for a minute; if "
                "the node is permanently lost, remove it",
                node,
            )
        self._warned = missing
        return not missing

    def describe(self) -> dict[str, Any]:
        """Return the CA's fingerprints and its rotation status, for the API."""
        return {
            **self.ca.describe(),
            "since": rfc3339(self.ca.created_at),
            "overlap": self.ca.has_previous,
            "period": int(self._period),
        }

    async def _store_ca(self, ca: ClusterCa) -> None:
        """Store a CA and make it the current one."""
        await self._cluster.write({CA_KEY: ca.dump()})
        self._set_ca(ca)

    def _set_ca(self, ca: ClusterCa) -> None:
        """Make ``ca`` the current CA in memory, and record the Raft log index at which this node loaded it."""
        self._loaded_at = asyncio.get_running_loop().time()
        self._ca, self._loaded_index, self._warned = ca, self._cluster.engine.status.last_index, set()
        self._derived = False
