"""Records the cluster's ID in a ConfigMap, so that the loss of all volumes cannot pass for a new installation.

The chart does not render this ConfigMap, because a forced update would reset it, and pruning could delete it.
"""

import asyncio

from ....framework.concurrency import tasks
from ...core import Core
from .api import KubernetesObject

POLL_SECONDS = 1.0
RETRY_SECONDS = 1.0, 60.0  # initial and maximum backoff


def is_active(core: Core) -> bool:
    return core.namespaces is not None and core.namespaces.active


class InitializationRecord:
    def __init__(self, core: Core, name: str) -> None:
        self._core, self.config_map = core, KubernetesObject("ConfigMap", name)
        self._recorded_id = ""
        # Only the first data of a server that initializes itself regardless of the record can hide a loss. Any other
        # data is from a peer, or from an operator's request.
        self._needs_comparison = bool(core.config.first_requests) and not core.config.chart_keys

    async def run(self) -> None:
        """Compare the data with the record, and keep that up to date, until cancelled."""
        job = self._core.problems.job("maintenance", "initialization record")
        while True:
            await tasks.retry_until_success(
                self._update, f"failed to update the ConfigMap {self.config_map.name}", *RETRY_SECONDS, job=job
            )
            await asyncio.sleep(POLL_SECONDS)

    @property
    def _cluster_id(self) -> str:
        return self._core.current.cluster["cluster_id"] if is_active(self._core) else ""

    async def _update(self) -> None:
        core, cluster_id = self._core, self._cluster_id
        if cluster_id in ("", self._recorded_id):
            return
        # The record stays until the alarm is acknowledged, because a server without a volume cannot store an alarm.
        if core.seal.barrier.health.has("lost_writes"):
            self._needs_comparison = False
            return
        fields, existing = {"data": {"cluster_id": cluster_id}}, await self.config_map.read()
        if existing is None:
            await self.config_map.create(fields)
        elif existing.get("data", {}).get("cluster_id") != cluster_id:
            if self._needs_comparison:
                self._needs_comparison = False
                await core.lost_writes.raise_alarm(
                    core.clock.time(),
                    f"The ConfigMap {self.config_map.name} is from an earlier server, so its volume or database was "
                    "lost or replaced. Unless that was on purpose, restore a snapshot, as described in "
                    "docs/helm-recovery.md.",
                )
                return
            await self.config_map.patch(fields)
        self._recorded_id, self._needs_comparison = cluster_id, False
