"""Obtains credentials for the workload identity or managed identity of this pod or machine."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ...common.errors import InvalidRequest
from ...common.host.optional_packages import extra

METADATA_URL = "http://169.254.169.254"
"""The metadata service of a virtual machine."""

_MSAL_VARIABLES = ("IDENTITY_ENDPOINT", "MSI_ENDPOINT")
"""Variables set by App Service, Service Fabric, Machine Learning and Azure Arc, which each have their own protocol."""
_ARC_AGENT_PATH = Path("/opt/azcmagent/bin/himds")  # Exists on Azure Arc machines, regardless of their environment.


def client_assertion() -> dict[str, str]:
    """Return the client assertion parameters for the pod's Azure Workload Identity.

    Raises InvalidRequest if the federated token file cannot be read.
    """
    try:
        token = Path(os.environ.get("AZURE_FEDERATED_TOKEN_FILE", "")).read_text()
    except OSError, UnicodeDecodeError:
        raise InvalidRequest("AZURE_FEDERATED_TOKEN_FILE does not point to a file with the token of this pod") from None
    return {
        "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer",
        "client_assertion": token.strip(),
    }


def needs_msal(metadata: str) -> bool:
    """Return whether this host's managed identity can only be used through MSAL. See AzureClient for ``metadata``."""
    return any(map(os.environ.get, _MSAL_VARIABLES)) or bool(metadata and _ARC_AGENT_PATH.exists())


def request_msal_token(audience: str, client_id: str) -> Mapping[str, Any]:
    """Request a managed identity token with MSAL. ``client_id`` selects a user-assigned identity.

    Raises InvalidRequest on failure.
    """
    with extra("azurekeyvault", "the managed identity of this machine"):
        import msal
        from requests import Session
    identity = {"ManagedIdentityIdType": "ClientId" if client_id else "SystemAssigned", "Id": client_id or None}
    try:
        with Session() as session:
            client = msal.ManagedIdentityClient(identity, http_client=session)
            response: Mapping[str, Any] = client.acquire_token_for_client(resource=audience)
    except (OSError, ValueError) as error:
        raise InvalidRequest(f"failed to authenticate to Azure with the server's managed identity: {error}") from None
    if "error" in response:
        raise InvalidRequest(
            f"failed to authenticate to Azure with the server's managed identity: {response.get('error_description')}"
        )
    return response
