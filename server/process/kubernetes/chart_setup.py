"""Initializes a server from the chart's value ``setup.enabled``, and applies later changes of the values.

All pods have the same configuration. Only the first one initializes, and only if there has never been a server.
"""

import asyncio
import hashlib
import logging
import os
from contextlib import suppress

import orjson

from ....common.errors import CaveauError
from ....framework.concurrency import tasks
from ....framework.toolkit.intact_reads import get_intact
from ...core import Core
from ..first_start import initialize_without_token, run_requests, wait_until_active
from .api import KubernetesObject
from .record import POLL_SECONDS, RETRY_SECONDS, is_active

_log = logging.getLogger("caveau.server.chart_setup")

_VALUES_BLOCK = "values"
"""The ``initialize`` block whose requests run again whenever they change."""
_APPLIED_KEY = "core/chart-values"


class ChartSetup:
    def __init__(self, core: Core, record: KubernetesObject) -> None:
        self._core, self._record = core, record
        self._pod = os.environ.get("VAULT_K8S_POD_NAME", "")
        self._pods = os.environ.get("CAVEAU_CHART_PODS", "").split()
        self._to_repeat = core.config.initialize_again
        self._digests = {
            request.path: hashlib.sha256(orjson.dumps(request.fields, option=orjson.OPT_SORT_KEYS)).hexdigest()
            for request in core.config.first_requests
            if request.block == _VALUES_BLOCK
        }
        core.seal.initializes_itself = True

    async def start(self) -> None:
        """Make the first attempt before the pod can become ready. ``run`` repeats it, and reports a failure."""
        with suppress(CaveauError):
            await self._step()

    async def run(self) -> None:
        """Run until cancelled, because an election or a restore can make requests due at any time."""
        job = self._core.problems.job("maintenance", "setup")
        while True:
            await tasks.retry_until_success(self._step, "the setup is incomplete", *RETRY_SECONDS, job=job)
            await asyncio.sleep(POLL_SECONDS)

    async def _step(self) -> None:
        core = self._core
        is_empty = core.sealed and self._pod in self._pods[:1] and not await core.seal.initialized()
        if is_empty and not await self._has_initialized_peer():
            if await self._record.read() is not None:
                self._report_loss()
                return
            self._clear_loss()
            await initialize_without_token(core)
            await wait_until_active(core)
        self._clear_loss()
        if is_active(core):
            await self._run_due_requests()

    async def _has_initialized_peer(self) -> bool:
        pods = [await KubernetesObject("Pod", name).read() for name in self._pods[1:]]
        return any(pod and pod["metadata"].get("labels", {}).get("vault-initialized") == "true" for pod in pods)

    def _report_loss(self) -> None:
        """Only now may a client restore without a token. On a pod that should join, that would split the cluster."""
        if not self._core.seal.accepts_snapshot:
            detail = f"this pod has no data, but the ConfigMap {self._record.name} shows that there was a server"
            advice = (
                "Restore a snapshot, as described in docs/helm-recovery.md. To start again without the data, run: "
                f"kubectl -n {os.environ.get('VAULT_K8S_NAMESPACE')} delete configmap {self._record.name}"
            )
            self._core.seal.barrier.health.report("lost_writes", self._pod, detail, advice=advice)
            _log.error("%s. %s", detail, advice)
            self._core.seal.accepts_snapshot = True

    def _clear_loss(self) -> None:
        self._core.seal.barrier.health.clear("lost_writes", self._pod)
        self._core.seal.accepts_snapshot = False

    async def _run_due_requests(self) -> None:
        """Settings that an administrator has changed through the API stay until their values change."""
        store = self._core.unsealed().store
        applied = orjson.loads(await get_intact(store, _APPLIED_KEY) or b"{}")
        changed = [path for path, digest in self._digests.items() if applied.get(path) != digest]
        if applied != self._digests or self._to_repeat:
            await run_requests(self._core, [*changed, *self._to_repeat])
            await store.change({_APPLIED_KEY: orjson.dumps(self._digests)})
            if self._to_repeat:
                await self._core.current.lockout.unlock_all()
            self._to_repeat = ()
