"""The storage layout of login MFA in a namespace:

    identity/mfa/method/<id>               a Method
    identity/mfa/enforcement/<name>        an Enforcement
    identity/mfa/totp/<method>/<entity>    a Secret

A namespace can use the methods of its parents. The secret of an entity is always in the entity's namespace.
"""

from __future__ import annotations

from ....framework.folder import Folder
from ....framework.storage import View
from .records import Enforcement, Method, Secret


class MfaStore:
    """The MFA methods, enforcements and TOTP keys of one namespace, whose storage prefix is ``prefix``."""

    def __init__(self, prefix: str) -> None:
        self.methods = Folder(f"{prefix}identity/mfa/method/", Method)
        self.enforcements = Folder(f"{prefix}identity/mfa/enforcement/", Enforcement)
        self._secrets = f"{prefix}identity/mfa/totp/"

    def secrets(self, method_id: str) -> Folder[Secret]:
        """Return the collection of users' keys for a TOTP method, keyed by entity ID."""
        return Folder(f"{self._secrets}{method_id}/", Secret)

    async def move_secrets(self, view: View, entity_id: str, target_id: str = "") -> None:
        """Delete an entity's TOTP keys. If ``target_id`` is given, that entity receives the keys for the methods for
        which it has none.
        """
        for folder in await view.list(self._secrets):
            old, new = f"{self._secrets}{folder}{entity_id}", f"{self._secrets}{folder}{target_id}"
            if (raw := await view.get(old)) is not None:
                view.delete(old)
                if target_id and await view.get(new) is None:
                    view.put(new, raw)
