"""The database secrets engine: dynamic credentials, static roles and root credential rotation.

``servers`` has one plugin class for each kind of database. ``connection`` defines a stored connection, and
``connection_routes`` manages them. ``roles`` defines which users may be created. ``credentials`` creates those users,
and drops them when their leases expire or are revoked. ``static_roles`` rotates the passwords of existing users, and
``root_users`` that of a connection's own user. ``credential_types`` generates passwords, keys and certificates.
"""

from .database import Database

__all__ = ["Database"]
