"""The ``aws`` secrets engine: dynamic AWS credentials, and rotation of access keys.

``config`` stores the connection settings, and ``roles`` defines what may be requested. ``credentials`` issues IAM users
(``users``) or temporary STS credentials (``sessions``). ``static_roles`` rotates the access keys of existing users.
"""

from .aws import Aws

__all__ = ["Aws"]
