"""The ``radius`` auth method: users log in with a username and password that a RADIUS server verifies.

``config`` stores the connection settings, and ``client`` implements the protocol. ``login`` has the login endpoint and
the users' policy mappings.
"""

from .login import RadiusLogins

__all__ = ["RadiusLogins"]
