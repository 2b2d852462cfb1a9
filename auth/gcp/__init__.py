"""The ``gcp`` auth method, for Google Cloud service accounts (``iam``) and Compute Engine instances (``gce``).

``config`` stores the connection settings, and ``roles`` defines who may log in. ``tokens`` verifies login JWTs, and
``instances`` looks up instances.
"""

from .login import GcpLogins

__all__ = ["GcpLogins"]
