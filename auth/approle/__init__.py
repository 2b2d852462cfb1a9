"""The ``approle`` auth method: machines log in with a role ID and a secret ID.

``roles`` manages roles, ``settings`` has the endpoints for individual role settings, ``secret_ids`` creates, looks up
and destroys secret IDs, and ``login`` handles logins. Each module's docstring describes the data that it stores.
"""

from .login import AppRole

__all__ = ["AppRole"]
