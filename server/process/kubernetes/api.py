"""Requests to the Kubernetes API server, with the service account of this pod."""

import asyncio
import os
import socket
from collections.abc import Collection, Mapping
from typing import Any
from urllib.parse import quote

import orjson

from ....common.errors import Unavailable
from ....common.host.pod import SERVICE_ACCOUNT_DIRECTORY, pod_file
from ....framework.clients.http_client import TransportError
from ....framework.clients.stdlib_http_client import StdlibHttpClient
from ....framework.formats.jsontext import parse_object
from ...config import join_address

_REQUEST_TIMEOUT_SECONDS = 15.0


class KubernetesObject:
    """An object of the core API group, by default in the pod's namespace. All methods raise Unavailable."""

    def __init__(self, kind: str, name: str, namespace: str = "") -> None:
        self.kind, self.name, self._namespace = kind, name, namespace

    async def read(self) -> dict[str, Any] | None:
        """Return the object, or None if it does not exist."""
        return await self._request("GET", tolerated=(404,))

    async def patch(self, changes: Mapping[str, Any]) -> None:
        await self._request("PATCH", "application/merge-patch+json", changes)

    async def create(self, fields: Mapping[str, Any]) -> None:
        """Create the object. This fails if another client has just created it with other values.

        It uses server-side apply, because a Role can limit that to a name, which it cannot do for a POST request.
        """
        metadata = {**fields.get("metadata", {}), "name": self.name}
        body = {**fields, "apiVersion": "v1", "kind": self.kind, "metadata": metadata}
        await self._request(
            "PATCH", "application/apply-patch+yaml", body, f"?fieldManager={quote(socket.gethostname())}"
        )

    async def _request(
        self, method: str, media_type: str = "application/json", body: object = None, query: str = "", *,
        tolerated: Collection[int] = (),
    ) -> dict[str, Any] | None:  # fmt: skip
        host, port = (os.environ.get(f"KUBERNETES_SERVICE_{name}", "") for name in ("HOST", "PORT"))
        if not host:
            raise Unavailable("KUBERNETES_SERVICE_HOST is not set: the server is not running in a pod")
        ca_pem, token = await pod_file("ca.crt"), await pod_file("token")  # each time, because Kubernetes rotates them
        if not (ca_pem and token):
            raise Unavailable(
                f"the service account token or CA certificate is missing from {SERVICE_ACCOUNT_DIRECTORY}: "
                "check that the pod mounts them"
            )
        namespace = self._namespace or (await pod_file("namespace")).strip()
        path = "/".join(quote(part, safe="") for part in (namespace, f"{self.kind.lower()}s", self.name))
        url = f"https://{join_address(host, int(port) if port.isdecimal() else 443)}/api/v1/namespaces/{path}{query}"
        headers = {"Authorization": f"Bearer {token.strip()}", "Content-Type": media_type}
        client = StdlibHttpClient(ca_pem, proxies=False, short_wildcards=True)
        content = None if body is None else orjson.dumps(body)
        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_SECONDS):
                response = await client.request(
                    method, url, headers=headers, body=content, timeout=_REQUEST_TIMEOUT_SECONDS, retries=None
                )
        except (TransportError, TimeoutError) as error:
            raise Unavailable(
                f"failed to connect to the Kubernetes API server: {str(error) or 'request timed out'}"
            ) from None
        if response.status in tolerated:
            return None
        document = parse_object(response.body) or {}
        if response.status >= 300:
            reason = str(document.get("message") or "no reason given")[:255]
            raise Unavailable(f"the Kubernetes API server returned {response.status}: {reason}")
        return document
