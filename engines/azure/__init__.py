"""The Azure secrets engine: dynamic service principals, and client secrets for existing applications.

``config`` stores the connection settings, and ``roles`` defines a service principal's permissions. ``grants`` resolves
Azure roles and groups, and ``creation`` creates and deletes service principals with the API calls in ``principals``.
``credentials`` leases them to clients. ``static_roles`` manages one secret of an application, which
``static_credentials`` returns and rotates.
"""

from .azure import Azure

__all__ = ["Azure"]
