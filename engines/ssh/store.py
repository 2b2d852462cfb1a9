"""The storage layout of a mount, and the base class of the engine's routes.

issuers         all issuers with their keys (``Issuers``)
role/<name>     the fields of a role
zero-address    the names of the roles whose one-time passwords are valid for any address
otp/<hash>      an unused one-time password: its user, address and role
old-salt        the salt in the hashes of one-time passwords that were migrated from Vault or OpenBao
"""

import orjson

from ...framework.engine import Context, Engine
from ...framework.memo import Memo
from ...framework.storage import ReadView, View
from ...framework.stored_record import from_stored
from .issuers import Issuers
from .role_fields import RoleFields

ISSUERS, ROLES, ZERO_ADDRESS, PASSWORDS = "issuers", "role/", "zero-address", "otp/"
OLD_SALT = "old-salt"

_NO_ISSUERS = Issuers()


class Store(Engine):
    """Base class that loads and saves the data of a mount."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._issuers = Memo(lambda _, raw: Issuers.decode(raw), 1)
        self._roles = Memo(lambda _, raw: from_stored(RoleFields, orjson.loads(raw)), 1000)

    async def issuers(self, storage: ReadView) -> Issuers:
        """Return all issuers of the mount, or an empty collection if none are stored."""
        raw = await storage.get(ISSUERS)
        return _NO_ISSUERS if raw is None else self._issuers("", raw)

    def save_issuers(self, storage: View, issuers: Issuers) -> None:
        storage.put(ISSUERS, issuers.encode())

    async def role(self, storage: ReadView, name: str) -> RoleFields | None:
        """Return the stored role ``name``, or None if it does not exist."""
        raw = await storage.get(ROLES + name)
        return None if raw is None else self._roles(name, raw)

    async def zero_address_roles(self, storage: ReadView) -> list[str]:
        """Return the names of the roles that may issue one-time passwords for any IP address."""
        raw = await storage.get(ZERO_ADDRESS)
        return [] if raw is None else list(orjson.loads(raw))
