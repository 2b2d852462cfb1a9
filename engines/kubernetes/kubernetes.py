"""Combines the routes of the other modules into the kubernetes engine."""

from collections.abc import Mapping
from typing import Any, override

from .credentials import CredentialRoutes


class Kubernetes(CredentialRoutes):
    """Generate Kubernetes service account tokens, and optionally the service accounts, roles and role bindings.

    Generated objects are deleted when their lease expires or is revoked.
    """

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert a token lease migrated from Vault to a lease kind and the paths of the Kubernetes objects to delete
        on revocation. Returns None for other secret types.
        """
        from .adoption import created_object_paths

        return ("creds", {"objects": created_object_paths(internal)}) if secret_type == "kube_token" else None
