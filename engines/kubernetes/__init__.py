"""The Kubernetes secrets engine: service account tokens, optionally with generated accounts and RBAC objects.

``config`` stores the connection to the API server, and ``roles`` defines which tokens may be created. ``credentials``
creates them, and deletes the generated objects when the lease is revoked. ``manifests`` builds those objects.
"""

from .kubernetes import Kubernetes

__all__ = ["Kubernetes"]
