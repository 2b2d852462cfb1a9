"""The HTTP client with which a joining node calls the nodes that may be the leader."""

import asyncio
import socket
import ssl
from collections.abc import Mapping
from http.client import RemoteDisconnected
from typing import Any

import orjson

from ...common.errors import StoreError
from ...common.trust import client_context, load_certificate_chain
from ...framework.clients.http_client import TransportError
from ...framework.clients.stdlib_http_client import StdlibHttpClient
from ...framework.formats.jsontext import parse_object
from ..config import join_address
from .proof import JoinRejected
from .settings import JoinTarget

_MAX_RESPONSE_BYTES = 64 << 10
_REQUEST_TIMEOUT_SECONDS = 15.0


class JoinClient:
    """An API client for a node that may be the leader. ``name`` is the TLS server name, if it differs from the URL's
    host.
    """

    def __init__(self, url: str, target: JoinTarget, name: str = "") -> None:
        self.url = url.rstrip("/")
        self._target = target
        self._name = target.leader_tls_servername or name

    async def call(self, path: str, body: Mapping[str, Any]) -> Mapping[str, Any]:
        """POST to a path under ``sys/storage/raft/`` and return the response data. Raises StoreError that names the
        node.
        """
        try:
            async with asyncio.timeout(_REQUEST_TIMEOUT_SECONDS):
                tls = (
                    await asyncio.to_thread(_create_tls_context, self._target)
                    if self.url.startswith("https:")
                    else None
                )
                client = StdlibHttpClient(tls or "", server_name=self._name, proxies=False, short_wildcards=True)
                response = await client.request(
                    "POST",
                    f"{self.url}/v1/sys/storage/raft/{path}",
                    headers={"Content-Type": "application/json"},
                    body=orjson.dumps(body),
                    timeout=_REQUEST_TIMEOUT_SECONDS,
                    max_body_bytes=_MAX_RESPONSE_BYTES,
                    retries=None,
                )
        except TransportError as error:
            raise StoreError(f"{self.url}: {_describe_error(error.cause or error)}") from None
        except (OSError, ValueError) as error:
            raise StoreError(f"{self.url}: {_describe_error(error)}") from None
        payload = parse_object(response.body) or {}
        if response.status != 200:
            reasons = payload.get("errors") or [f"status {response.status}"]
            error_type = JoinRejected if response.status == JoinRejected.status else StoreError
            raise error_type(f"{self.url}: {'; '.join(map(str, reasons))}")
        data = payload.get("data")
        return data if isinstance(data, dict) else {}


def _describe_error(error: Exception) -> str:
    """Describe a connection error, with a hint about what may be wrong with the address."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"failed to verify its certificate ({error.verify_message}): check that leader_ca_cert is the issuing CA"
    if isinstance(error, ssl.SSLError):
        return f"no TLS connection ({error.reason or error}): if the server uses plain HTTP, use http://"
    if isinstance(error, TimeoutError) and not error.errno:
        return "timed out"
    if isinstance(error, RemoteDisconnected):
        return "no HTTP response: use the node's API address, not its cluster address"
    return getattr(error, "strerror", None) or str(error)


def _create_tls_context(target: JoinTarget) -> ssl.SSLContext:
    context = client_context(target.leader_ca_cert)
    if target.leader_client_cert:
        load_certificate_chain(context, f"{target.leader_client_cert}\n{target.leader_client_key}\n".encode())
    return context


async def resolve_target(target: JoinTarget) -> list[JoinClient]:
    """Return a client for the target's address, or one for each address of its DNS name."""
    if target.leader_api_addr:
        return [JoinClient(target.leader_api_addr, target)]
    loop = asyncio.get_running_loop()
    try:
        addresses = await loop.getaddrinfo(target.auto_join, target.auto_join_port, type=socket.SOCK_STREAM)
    except OSError as error:
        raise StoreError(f"auto_join: {target.auto_join}: {error.strerror}") from None
    hosts = dict.fromkeys(str(address[0]) for *_, address in addresses)
    return [
        JoinClient(f"{target.auto_join_scheme}://{join_address(host, target.auto_join_port)}", target, target.auto_join)
        for host in hosts
    ]
