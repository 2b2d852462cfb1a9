"""The stored records of passkeys in a namespace:

    identity/passkey-config/current    the RelyingParty
    identity/passkey/<entity>          the entity's Passkeys

Binary values are in unpadded base64url, as in WebAuthn's JSON. Times are in seconds since the epoch.
"""

from dataclasses import field, replace
from typing import Any, Final, Self, override

import orjson

from ....common.clock import rfc3339
from ....common.records import record_class
from ....framework.storage import ReadView, View
from ....framework.stored_record import StoredRecord, from_stored, tuples
from ....framework.toolkit.folder import Folder
from ....framework.toolkit.intact_reads import is_stored

CONFIG_NAME: Final = "current"


@record_class(frozen=True, slots=True)
class RelyingParty(StoredRecord):
    """The domain for which authenticators create passkeys, and the origins of the web UI that may use them.

    A stored record without origins follows the server's public address.
    """

    rp_id: str
    origins: tuple[str, ...]


@record_class(frozen=True, slots=True)
class Passkey(StoredRecord):
    """A WebAuthn credential. ``public_key`` is a COSE key.

    ``mount_accessor`` is the auth mount through which the user had logged in. A passkey that can replace a password
    has the ``binding`` of its userpass account (see ``identity/accounts.py``). Any other passkey is only a second
    factor.
    """

    id: str
    rp_id: str
    public_key: str
    sign_count: int
    transports: tuple[str, ...]
    name: str
    creation_time: float
    last_use_time: float = 0.0
    mount_accessor: str = ""
    binding: str = field(default="", repr=False)

    def wire(self) -> dict[str, Any]:
        """Return the response data by which a user recognizes the passkey."""
        return {
            "creation_time": rfc3339(self.creation_time),
            "id": self.id,
            "last_use_time": rfc3339(self.last_use_time) if self.last_use_time else None,
            "name": self.name,
        }


@record_class(frozen=True, slots=True)
class Passkeys(StoredRecord):
    passkeys: tuple[Passkey, ...]

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        """Decode the stored record, including its nested passkeys."""
        values = orjson.loads(raw)
        passkeys = tuple(from_stored(Passkey, tuples(passkey)) for passkey in values["passkeys"])
        return from_stored(cls, values | {"passkeys": passkeys})


class PasskeyStore:
    """The passkey configuration and the passkeys of one namespace, whose storage prefix is ``prefix``."""

    def __init__(self, prefix: str) -> None:
        self.config = Folder(f"{prefix}identity/passkey-config/", RelyingParty)
        self._by_entity = Folder(f"{prefix}identity/passkey/", Passkeys)

    async def of(self, view: ReadView, entity_id: str) -> tuple[Passkey, ...]:
        """Return the passkeys of an entity, oldest first."""
        record = await self._by_entity.get(view, entity_id)
        return () if record is None else record.passkeys

    async def has_any(self, view: ReadView, entity_id: str) -> bool:
        """Return whether an entity has passkeys, even if their record is damaged."""
        return await is_stored(view, self._by_entity.path + entity_id)

    async def wire(self, view: ReadView, entity_id: str) -> dict[str, Any]:
        """Return the response field ``existing_passkeys``, or nothing if the entity has none."""
        passkeys = await self.of(view, entity_id)
        return {"existing_passkeys": [passkey.wire() for passkey in passkeys]} if passkeys else {}

    def replace_passkeys(self, view: View, entity_id: str, passkeys: tuple[Passkey, ...]) -> None:
        """Replace the passkeys of an entity. See ``mfa/changes.py``."""
        if passkeys:
            self._by_entity.put(view, entity_id, Passkeys(passkeys))
        else:
            self._by_entity.delete(view, entity_id)

    async def record_use(self, view: View, entity_id: str, used: Passkey, now: float) -> bool:
        """Store the signature counter of ``used`` and the time. Return False if the passkey has been removed."""
        passkeys = list(await self.of(view, entity_id))
        for index, stored in enumerate(passkeys):
            if (stored.id, stored.public_key) == (used.id, used.public_key):
                sign_count = max(stored.sign_count, used.sign_count)
                passkeys[index] = replace(stored, sign_count=sign_count, last_use_time=now)
                self.replace_passkeys(view, entity_id, tuple(passkeys))
                return True
        return False
