"""The ``okta`` auth method: users log in with their Okta username and password, and with MFA if Okta requires it.

``config`` stores the Okta organization, and ``api`` is the client for Okta's Authentication API. ``members`` maps users
and groups to policies, and ``login`` has the login endpoint.
"""

from .login import OktaLogins

__all__ = ["OktaLogins"]
