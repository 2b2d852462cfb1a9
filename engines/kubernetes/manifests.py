"""Builds the manifests that are sent to the API server, each with the path of its collection."""

from collections.abc import Mapping
from typing import Any

from ...framework.clients.kubernetes_api import path_of
from .rbac_rules import parse_rules
from .roles import Role

_CORE, _RBAC_GROUP = "/api/v1", "rbac.authorization.k8s.io"
_RBAC = f"{_RBAC_GROUP}/v1"
_LABELS = {"app.kubernetes.io/managed-by": "Caveau"}

Manifest = tuple[str, dict[str, Any]]
"""The path of an object's collection, and the object."""


def build_manifests(role: Role, namespace: str, name: str, *, cluster_wide: bool) -> list[Manifest]:
    """Build the objects to create for a role, all named ``name``.

    The first one owns the others, so Kubernetes deletes them with it. With ``cluster_wide``, the binding applies in all
    namespaces.
    """
    metadata = {"name": name, "labels": {**(role.extra_labels or {}), **_LABELS}}
    if role.extra_annotations:
        metadata["annotations"] = role.extra_annotations
    manifests = []
    if role.generated_role_rules:
        kind = role.kubernetes_role_type
        manifests.append(_rbac_manifest(kind, namespace, metadata, rules=parse_rules(role.generated_role_rules)))
    reference = {"apiGroup": _RBAC_GROUP, "kind": role.bound_kind, "name": role.kubernetes_role_name or name}
    subject = {"kind": "ServiceAccount", "name": name, "namespace": namespace}
    kind = "ClusterRoleBinding" if cluster_wide else "RoleBinding"
    manifests.append(_rbac_manifest(kind, namespace, metadata, roleRef=reference, subjects=[subject]))
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}
    return [*manifests, (service_accounts_path(namespace), account)]


def _rbac_manifest(kind: str, namespace: str, metadata: Mapping[str, Any], **contents: Any) -> Manifest:
    return rbac_path(kind, namespace), {"apiVersion": _RBAC, "kind": kind, "metadata": metadata, **contents}


def rbac_path(kind: str, namespace: str) -> str:
    """Return the collection path of an RBAC kind. It is cluster-scoped for kinds such as ``ClusterRole``."""
    names = (f"{kind.lower()}s",) if kind.startswith("Cluster") else ("namespaces", namespace, f"{kind.lower()}s")
    return path_of(f"/apis/{_RBAC}", *names)


def service_accounts_path(namespace: str) -> str:
    """Return the path of the service accounts in a namespace."""
    return path_of(f"{_CORE}/namespaces", namespace, "serviceaccounts")


def with_owner(manifest: dict[str, Any], owner: Mapping[str, Any]) -> dict[str, Any]:
    """Return the manifest with an owner reference, so that Kubernetes deletes the object together with ``owner``."""
    reference = {name: owner[name] for name in ("apiVersion", "kind")}
    reference |= {name: owner["metadata"][name] for name in ("name", "uid")}
    return {**manifest, "metadata": {**manifest["metadata"], "ownerReferences": [reference]}}
