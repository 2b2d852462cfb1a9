"""Rotates the cluster's CA in two steps: a new CA replaces it, and later the old one is removed.

Both steps are ordinary commits, which every node applies when it receives them. The old CA stays trusted as long as
certificates that it issued may be valid, and until every member has been healthy with the new one for a while. A node
that was offline during the rotation must still be trusted when it comes back.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Any

from ...framework.clock import is_from_future, rfc3339
from ...framework.errors import InvalidRequest, Sealed
from . import certificates
from .autopilot import Autopilot
from .certificates import CA_KEY, ClusterCa
from .local_node import LocalNode

_log = logging.getLogger(__name__)

_MIN_HEALTHY_SECONDS = 60.0


class CaRotation:
    """Holds and rotates the cluster's CA. ``period`` is the automatic rotation interval in seconds, or 0 for never."""

    def __init__(self, cluster: LocalNode, autopilot: Autopilot, period: float) -> None:
        self._cluster, self._autopilot, self._period = cluster, autopilot, period
        self._ca: ClusterCa | None = None
        self._loaded_index = 0  # the last log index when this node loaded the CA
        self._warned: set[str] = set()
        self._derived = False  # whether no CA is stored, so all nodes derive the same one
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

    async def reload_if_changed(self) -> bool:
        """Reload the CA if another node has changed it, and return whether it is different now. Raises StoreError."""
        if not self.changed:
            return False
        self.changed = False
        try:
            raw = await self._cluster.read(CA_KEY)
        except BaseException:
            self.changed = True
            raise
        if raw is None or raw == self.ca.dump():
            return False
        self._set_ca(ClusterCa.load(raw))
        _log.info("the cluster CA is now %s", self.ca.describe()["fingerprint"])
        return True

    async def rotate(self) -> None:
        """Rotate the CA. Call this on the leader. Raises InvalidRequest while the previous CA is still trusted."""
        self._cluster.require_leader()
        if self.ca.has_previous:
            raise InvalidRequest("the previous CA rotation is still in progress: try again when it is complete")
        await self._replace_ca()

    async def _replace_ca(self) -> None:
        """Store a successor to the current CA and renew this node's certificate."""
        await self._store_ca(await asyncio.to_thread(self.ca.create_successor, self._cluster.clock.time()))
        _log.warning("rotating the cluster CA: %s", self.ca.describe())
        await self._cluster.renew_certificate()

    async def run_maintenance(self) -> None:
        """Rotate the CA or remove the previous one, if either is due. Call this on the leader. Raises StoreError."""
        if self._derived:
            await self._replace_ca()
        elif not self.ca.has_previous:
            if self._period and self._is_older_than(self._period):
                await self.rotate()
        elif self._is_older_than(certificates.CA_OVERLAP_SECONDS) and await self._all_members_healthy():
            await self._store_ca(self.ca.without_previous())
            _log.warning("the previous cluster CA is no longer trusted: %s", self.ca.describe())
            await self._cluster.renew_certificate()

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
        self._ca, self._loaded_index, self._warned = ca, self._cluster.engine.status.last_index, set()
        self._derived = False
