"""Password rotation for accounts in external systems, such as database users and LDAP entries.

``pending`` stores new passwords until their rotation is complete. ``rotation`` rotates passwords on demand or on
schedule, and recovers interrupted rotations. ``leftovers`` lists what a revocation has left as a problem.
"""

from .pending import Account, AccountError, ChangeRejected, PendingPasswords, find_accepted_password
from .rotation import AccountEngine, PasswordRotator, RotationEvent

__all__ = [
    "Account",
    "AccountEngine",
    "AccountError",
    "ChangeRejected",
    "PasswordRotator",
    "PendingPasswords",
    "RotationEvent",
    "find_accepted_password",
]  # fmt: skip
