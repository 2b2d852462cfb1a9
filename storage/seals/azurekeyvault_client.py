"""A client for Azure Key Vault and Managed HSM."""

import os
from collections.abc import Mapping

from ...clouds.azure.api import AzureClient
from ...clouds.azure.config import AzureAccess
from ...clouds.azure.identity import METADATA_URL
from ...clouds.azure_hosts import get_cloud
from ...clouds.server_credentials import Permission, check_recipients
from ...common.clock import SystemClock
from ...common.errors import InvalidRequest
from ...framework.formats.base64text import encode_urlsafe
from . import rest
from .kms import REQUEST_SECONDS

_API_VERSION_QUERY = {"api-version": "7.4"}


class KeyVault:
    """A blocking client for one Azure key vault, for use in worker threads."""

    def __init__(
        self, transport: rest.Transport, name: str, *, server_credentials: Permission, environment: str = "",
        domain: str = "", tenant: str = "", client: str = "", secret: str = "",
    ) -> None:  # fmt: skip
        """Configure the client. Without a ``secret``, the server's own Azure credentials are used.

        ``environment`` and ``domain`` are the settings ``environment`` and ``resource``. ``client`` selects one of
        several managed identities. Raises InvalidRequest if a setting is invalid.
        """
        azure_cloud = get_cloud(environment)
        if secret and not (tenant and client):
            raise InvalidRequest("client_secret needs client_id and tenant_id")
        self._audience = f"https://{domain or azure_cloud.key_vault}"
        self._url = f"https://{name}.{domain or azure_cloud.key_vault}"
        if not secret:
            check_recipients("Azure", self._url, allowed=server_credentials)
        access = AzureAccess(
            tenant_id=tenant or os.environ.get("AZURE_TENANT_ID", ""),
            client_id=client or os.environ.get("AZURE_CLIENT_ID", ""), client_secret=secret,
            login_endpoint=os.environ.get("AZURE_AUTHORITY_HOST", "").rstrip("/") or f"https://{azure_cloud.login}",
        )  # fmt: skip
        self._azure = AzureClient(
            access,
            SystemClock(),
            transport.create_client(*rest.CA_BUNDLE_VARIABLES),
            server_credentials=server_credentials,
            metadata=METADATA_URL,
            service="",
            explains=True,
        )
        self._transport = transport

    def request(self, path: str, body: Mapping[str, str] | None = None) -> rest.JsonResponse:
        """POST ``body`` to ``/keys/PATH``, or GET it if there is no body, and return the response.

        Raises KeyServiceError if the key vault returns an error, and StoreError if there is no valid response.
        """
        return self._transport.wait(
            self._azure.request(
                "GET" if body is None else "POST",
                self._url,
                f"/keys/{path}",
                _API_VERSION_QUERY,
                body,
                audience=self._audience,
                seconds=REQUEST_SECONDS,
                repeatable=False,
            )
        )

    def run_operation(self, key: str, operation: str, algorithm: str, value: bytes) -> bytes:
        """Run a cryptographic operation on ``value`` with ``key`` (NAME/VERSION), and return the result."""
        body = {"alg": algorithm, "value": encode_urlsafe(value)}
        return rest.bytes_field(self.request(f"{key}/{operation}", body), "value")
