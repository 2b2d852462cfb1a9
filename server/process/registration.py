"""Registers the server at Kubernetes: labels on its pod say whether it is active, so that services can select it."""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from urllib.parse import quote

import orjson

from ... import VAULT_VERSION
from ...framework import tasks
from ...framework.errors import CaveauError, Unavailable
from ...framework.http_client import TransportError
from ...framework.jsontext import object_in
from ...framework.pod import FOLDER, pod_file
from ...framework.stdlib_http_client import StdlibHttpClient
from ..config import RegistrationConfig, join_address
from ..core import Core

_log = logging.getLogger("caveau.server.registration")

_LOOK_SECONDS = 0.25  # between two looks at the state of the server, which cost a few microseconds
_RETRY_SECONDS = 1.0, 10.0  # first and longest pause after a failure
_SECONDS = 15.0  # for an answer
_OVERLAP_SECONDS = 0.5
"""A node that hands over stays labelled as active for so long, because the service of the active node refuses clients
while no pod has this label. The node forwards their requests."""
_NOTICE_SECONDS = 2.0  # until other labels have changed where services lead, which takes another half a second
_LEAVE_SECONDS = 2.0  # the server does not wait longer for the API server when it ends


class Registration:
    """Has the labels and values of Vault. Failures are logged and tried again, while the server answers requests."""

    def __init__(self, core: Core, config: RegistrationConfig) -> None:
        self._core, self._config = core, config
        self._initialized = False
        self._told: Mapping[str, str] = {}  # the labels that the pod has

    async def keep(self) -> None:
        while True:
            await tasks.until_done(self._update, "the labels of the pod were not changed", *_RETRY_SECONDS)
            await asyncio.sleep(_LOOK_SECONDS)

    async def _update(self) -> None:
        labels = await self._labels()
        if self._told.get("vault-active") == "true" and self._core.role.follows:
            await asyncio.sleep(_OVERLAP_SECONDS)
            labels = await self._labels()
        if labels != self._told:
            await self._tell(labels)

    async def hand_over(self) -> None:
        """If this is the active node of a cluster, let another one take over before this one stops answering. Until
        Kubernetes has changed the service of the active node, requests still come here, and are forwarded."""
        core = self._core
        if core.raft is None or core.sealed or core.role.follows or core.role.alone:
            return
        with suppress(CaveauError):
            await core.role.step_down()
            await asyncio.sleep(_NOTICE_SECONDS)

    async def leave(self) -> None:
        """Say that the server ends, if the API server answers soon."""
        if not self._told:
            return
        try:
            async with asyncio.timeout(_LEAVE_SECONDS):
                await self._tell({**self._told, "vault-active": "false", "vault-sealed": "true"})
        except (CaveauError, TimeoutError) as error:
            _log.warning("the labels of the pod still say that the server runs: %s", str(error) or "no answer in time")

    async def _labels(self) -> Mapping[str, str]:
        core, role = self._core, self._core.role
        self._initialized = self._initialized or not core.sealed or await core.seal.initialized()
        state = {
            "active": not core.sealed and not role.follows,
            "initialized": self._initialized,
            "perf-standby": role.follows and role.reads_here,
            "sealed": core.sealed,
        }
        labels = {f"vault-{name}": str(value).lower() for name, value in state.items()}
        return {**labels, "vault-version": VAULT_VERSION}

    async def _tell(self, labels: Mapping[str, str]) -> None:
        """Set the labels. The pod's files are read each time, because Kubernetes replaces them. Raises Unavailable."""
        host, port = (os.environ.get(f"KUBERNETES_SERVICE_{name}", "") for name in ("HOST", "PORT"))
        place = join_address(host, int(port) if port.isdecimal() else 443)
        if not host:
            raise Unavailable("KUBERNETES_SERVICE_HOST is not set: the server does not run in a pod")
        trusted, token = await pod_file("ca.crt"), await pod_file("token")
        if not (trusted and token):
            raise Unavailable(f"{FOLDER} has no token and CA certificate: does the pod mount them?")
        namespace = self._config.namespace or (await pod_file("namespace")).strip()
        pod = self._config.pod_name or socket.gethostname()
        url = f"https://{place}/api/v1/namespaces/{quote(namespace, safe='')}/pods/{quote(pod, safe='')}"
        headers = {"Authorization": f"Bearer {token.strip()}", "Content-Type": "application/merge-patch+json"}
        body = orjson.dumps({"metadata": {"labels": labels}})
        client = StdlibHttpClient(trusted, proxies=False, short_wildcards=True)
        try:
            async with asyncio.timeout(_SECONDS):
                response = await client.request(
                    "PATCH", url, headers=headers, body=body, timeout=_SECONDS, retries=None
                )
        except (TransportError, TimeoutError) as error:
            raise Unavailable(f"the API server cannot be reached: {str(error) or 'no answer in time'}") from None
        if response.status >= 300:
            reason = str((object_in(response.body) or {}).get("message") or "no reason given")[:255]
            raise Unavailable(f"the API server answered {response.status}: {reason}")
        self._told = labels
