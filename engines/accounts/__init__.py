"""Password rotation for accounts in external systems, such as database users and LDAP entries.

``pending`` stores new passwords until their rotation is complete. ``rotation`` rotates passwords on demand or on
schedule, and recovers interrupted rotations.
"""

from .changes import AccountEngine, Event, PasswordChanges
from .pending import Account, AccountFailed, Pending, Refused, accepted

__all__ = [
    "Account", "AccountEngine", "AccountFailed", "Event", "PasswordChanges", "Pending", "Refused", "accepted",
]  # fmt: skip
