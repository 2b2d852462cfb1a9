"""The ``azure`` auth method: managed identities and service principals log in with an access token from their tenant.

``config`` stores the Azure connection settings, and ``roles`` defines who may log in. During a login, ``tokens``
verifies the token and ``machines`` verifies the identity's machine. ``resources`` queries Azure Resource Manager.
"""

from .login import AzureLogins

__all__ = ["AzureLogins"]
