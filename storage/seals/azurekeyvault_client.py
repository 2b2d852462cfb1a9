"""Requests to Azure Key Vaults and Managed HSMs."""

from __future__ import annotations

import os
from collections.abc import Mapping

from ...clouds.azure.api import AzureClient
from ...clouds.azure.config import AzureAccess
from ...clouds.azure.identity import METADATA
from ...clouds.azure_hosts import cloud
from ...clouds.own_credentials import Permission, check_recipients
from ...framework.base64text import for_url
from ...framework.clock import SystemClock
from ...framework.errors import InvalidRequest
from . import rest
from .keeper import REQUEST_SECONDS

_API = {"api-version": "7.4"}


class KeyVault:
    def __init__(
        self, transport: rest.Transport, name: str, *, server_credentials: Permission, environment: str = "",
        domain: str = "", tenant: str = "", client: str = "", secret: str = "",
    ) -> None:  # fmt: skip
        """``environment`` and ``domain``: the settings ``environment`` and ``resource``. Without a ``secret``, the
        server's own credentials are used. ``client`` selects one of several identities. Raises InvalidRequest."""
        place = cloud(environment)
        if secret and not (tenant and client):
            raise InvalidRequest("client_secret needs client_id and tenant_id")
        self._audience = f"https://{domain or place.key_vault}"
        self._url = f"https://{name}.{domain or place.key_vault}"
        if not secret:
            check_recipients("Azure", self._url, allowed=server_credentials)
        access = AzureAccess(
            tenant_id=tenant or os.environ.get("AZURE_TENANT_ID", ""),
            client_id=client or os.environ.get("AZURE_CLIENT_ID", ""), client_secret=secret,
            login_endpoint=os.environ.get("AZURE_AUTHORITY_HOST", "").rstrip("/") or f"https://{place.login}",
        )  # fmt: skip
        self._azure = AzureClient(
            access, SystemClock(), transport.connected(*rest.AUTHORITIES), server_credentials=server_credentials,
            metadata=METADATA, service="", explains=True,
        )  # fmt: skip
        self._transport = transport

    def ask(self, path: str, body: Mapping[str, str] | None = None) -> rest.Answer:
        """Return the answer of ``/keys/PATH``. Without a ``body``, it is read. Raises StoreError, and Refused if the
        key vault answers with an error."""
        return self._transport.wait(self._azure.ask(
            "GET" if body is None else "POST", self._url, f"/keys/{path}", _API, body, audience=self._audience,
            seconds=REQUEST_SECONDS, repeatable=False,
        ))  # fmt: skip

    def use(self, key: str, operation: str, algorithm: str, value: bytes) -> bytes:
        """Return the result of an operation with ``key``, which is NAME/VERSION."""
        body = {"alg": algorithm, "value": for_url(value)}
        return rest.data(self.ask(f"{key}/{operation}", body), "value")
