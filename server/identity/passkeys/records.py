"""The stored records of passkeys in a namespace:

    identity/passkey-config/current    the RelyingParty
    identity/passkey/<entity>          the entity's Passkeys

Binary values are in unpadded base64url, as in WebAuthn's JSON. Times are in seconds since the epoch.
"""

from __future__ import annotations

from dataclasses import field, replace
from typing import Final, Self

import orjson

from ....framework.folder import Folder
from ....framework.records import dataclass
from ....framework.storage import ReadView, View
from ....framework.stored_record import StoredRecord, from_stored, tuples

CONFIG_NAME: Final = "current"


@dataclass(frozen=True, slots=True)
class RelyingParty(StoredRecord):
    """The domain for which authenticators create passkeys, and the origins of the web UI that may use them."""

    rp_id: str
    origins: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Passkey(StoredRecord):
    """A WebAuthn credential. ``public_key`` is a COSE key.

    ``mount_accessor`` is the auth mount through which the user had logged in. A passkey that can replace a password
    has the ``binding`` of its userpass account (see ``accounts.py``). Any other passkey is only a second factor.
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


@dataclass(frozen=True, slots=True)
class Passkeys(StoredRecord):
    """The passkeys of an entity."""

    passkeys: tuple[Passkey, ...]

    @classmethod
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

    def save(self, view: View, entity_id: str, passkeys: tuple[Passkey, ...]) -> None:
        """Replace the passkeys of an entity."""
        if passkeys:
            self._by_entity.put(view, entity_id, Passkeys(passkeys))
        else:
            self._by_entity.delete(view, entity_id)

    async def move(self, view: View, entity_id: str, target_id: str = "") -> None:
        """Delete the passkeys of an entity. If ``target_id`` is given, that entity receives them."""
        if passkeys := await self.of(view, entity_id):
            self.save(view, entity_id, ())
            if target_id:
                self.save(view, target_id, (*await self.of(view, target_id), *passkeys))

    async def remove_from_mount(self, view: View, entity_id: str, mount_accessor: str) -> None:
        """Delete the passkeys that an entity has added after logging in through an auth mount."""
        if passkeys := await self.of(view, entity_id):
            self.save(view, entity_id, tuple(other for other in passkeys if other.mount_accessor != mount_accessor))

    async def record_use(self, view: View, entity_id: str, used: Passkey, now: float) -> bool:
        """Store the signature counter of ``used`` and the time. Return False if the passkey has been removed."""
        passkeys = list(await self.of(view, entity_id))
        for index, stored in enumerate(passkeys):
            if (stored.id, stored.public_key) == (used.id, used.public_key):
                sign_count = max(stored.sign_count, used.sign_count)
                passkeys[index] = replace(stored, sign_count=sign_count, last_use_time=now)
                self.save(view, entity_id, tuple(passkeys))
                return True
        return False
