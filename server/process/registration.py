"""Kubernetes service registration: labels the server's pod with its state, so that services can select the active
node.
"""

import asyncio
import logging
import socket
from collections.abc import Mapping
from contextlib import suppress

from ... import VAULT_VERSION
from ...common.errors import CaveauError
from ...framework.concurrency import tasks
from ..config import RegistrationConfig
from ..core import Core
from .kubernetes.api import KubernetesObject

_log = logging.getLogger("caveau.server.registration")

_POLL_INTERVAL_SECONDS = 0.25  # checking the server's state costs a few microseconds
_RETRY_SECONDS = 1.0, 10.0  # initial and maximum backoff
_OVERLAP_SECONDS = 0.5
"""How long a node that has stepped down keeps the active label, and forwards requests. The active service would refuse
connections while no pod has that label."""
_PROPAGATION_SECONDS = 2.0  # for the labels to change and for services to follow, which takes another half second
_DEREGISTER_TIMEOUT_SECONDS = 2.0  # how long shutdown waits for the API server


class Registration:
    """Keeps Vault's state labels on the pod up to date. Failures are logged and retried, and do not affect requests."""

    def __init__(self, core: Core, config: RegistrationConfig) -> None:
        self._core, self._config = core, config
        self._initialized = False
        self._applied_labels: Mapping[str, str] = {}  # the labels last applied to the pod

    async def run(self) -> None:
        """Poll the server's state and update the labels, until cancelled."""
        while True:
            await tasks.retry_until_success(
                self._update,
                "failed to update the pod labels",
                *_RETRY_SECONDS,
                job=self._core.problems.job("cluster", "pod labels"),
            )
            await asyncio.sleep(_POLL_INTERVAL_SECONDS)

    async def _update(self) -> None:
        """Apply the current labels if they changed, removing the active label only after a short overlap."""
        labels = await self._labels()
        if self._applied_labels.get("vault-active") == "true" and self._core.role.is_standby:
            await asyncio.sleep(_OVERLAP_SECONDS)
            labels = await self._labels()
        if labels != self._applied_labels:
            await self._patch_labels(labels)

    async def transfer_leadership(self) -> None:
        """Step down before shutdown if this is the active node of a cluster, and wait for Kubernetes to notice.

        Until the active service points to the new leader, requests still arrive here and are forwarded.
        """
        core = self._core
        if core.ha is None or core.sealed or core.role.is_standby or core.role.is_sole_writer:
            return
        with suppress(CaveauError):
            await core.role.step_down()
            await asyncio.sleep(_PROPAGATION_SECONDS)

    async def deregister(self) -> None:
        """Label the pod as inactive and sealed at shutdown. A failure or timeout is only logged."""
        if not self._applied_labels:
            return
        try:
            async with asyncio.timeout(_DEREGISTER_TIMEOUT_SECONDS):
                await self._patch_labels({**self._applied_labels, "vault-active": "false", "vault-sealed": "true"})
        except (CaveauError, TimeoutError) as error:
            _log.warning(
                "failed to update the pod labels at shutdown, so they still show a running server: %s",
                str(error) or "request timed out",
            )

    async def _labels(self) -> Mapping[str, str]:
        core, role = self._core, self._core.role
        self._initialized = self._initialized or not core.sealed or await core.seal.initialized()
        state = {
            "active": not core.sealed and not role.is_standby,
            "initialized": self._initialized,
            "perf-standby": role.is_standby and role.standby_reads,
            "sealed": core.sealed,
        }
        labels = {f"vault-{name}": str(value).lower() for name, value in state.items()}
        return {**labels, "vault-version": VAULT_VERSION}

    async def _patch_labels(self, labels: Mapping[str, str]) -> None:
        """Patch the pod's labels through the Kubernetes API. Raises Unavailable on failure."""
        pod = KubernetesObject("Pod", self._config.pod_name or socket.gethostname(), self._config.namespace)
        await pod.patch({"metadata": {"labels": labels}})
        self._applied_labels = labels
