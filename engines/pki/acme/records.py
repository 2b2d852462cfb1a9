"""Accounts, orders and authorizations as they are stored.

acme/accounts/<account>                            an Account
acme/keys/<thumbprint>/<directory>                 id of the account with this key in the directory
acme/eab/<id>                                      an unused key for external account binding
acme/orders/<account>/<order>                      an Order
acme/authorizations/<account>/<authorization>      an Authorization
acme/certificates/<serial>                         a Certificate: its account, and the order that replaces it
"""

import secrets
import uuid
from typing import Any, Self, override

import orjson

from ....common.records import record_class
from ....framework.storage import ReadView, View
from ....framework.stored_record import from_stored, later_field, to_stored

PENDING, PROCESSING, READY, VALID, INVALID = "pending", "processing", "ready", "valid", "invalid"
DEACTIVATED, REVOKED = "deactivated", "revoked"


class Record:
    """A stored ACME object. ``prefix`` is the storage key prefix for its type."""

    prefix = ""

    @property
    def key(self) -> str:
        raise NotImplementedError

    @classmethod
    async def find(cls, storage: ReadView, *ids: str) -> Self | None:
        """Load the record whose storage key is this type's prefix followed by ``ids``, joined with slashes. Returns
        None if it does not exist.
        """
        raw = await storage.get(f"{cls.prefix}{'/'.join(ids)}")
        return None if raw is None else from_stored(cls, orjson.loads(raw))

    def save(self, storage: View) -> None:
        storage.put(self.key, to_stored(self))

    def remove(self, storage: View) -> None:
        storage.delete(self.key)


@record_class(slots=True)
class EabKey(Record):
    """A single-use key for external account binding (RFC 8555 section 7.3.4).

    ``directory`` is the path of the ACME directory that it is valid for, and ``secret`` is the key as given to the
    client.
    """

    prefix = "acme/eab/"
    id: str
    secret: str
    directory: str
    created_on: str
    key_type: str = "hs"

    @property
    @override
    def key(self) -> str:
        return self.prefix + self.id

    def describe(self) -> dict[str, str]:
        """Return the key's metadata, which the account keeps after the key has been used and deleted."""
        directory = self.directory.removesuffix("directory")
        return {
            "eab_id": self.id, "created_time": self.created_on, "directory": directory, "key_type": self.key_type
        }  # fmt: skip


@record_class(slots=True)
class Account(Record):
    """An ACME account in the directory at the path ``directory``.

    ``binding`` is the external account binding as the client sent it, and ``eab`` is the metadata of its key. ``seen``
    is when the account last had an order or certificate. Times are in seconds since the epoch, or 0 if unknown or not
    applicable.
    """

    prefix = "acme/accounts/"
    id: str
    jwk: dict[str, str]
    directory: str
    contact: list[str]
    terms_agreed: bool
    seen: float
    status: str = VALID
    binding: dict[str, Any] | None = None
    eab: dict[str, str] | None = later_field(None, ignorable=True)
    created: float = later_field(0.0, ignorable=True)
    revoked: float = later_field(0.0, ignorable=True)

    @property
    @override
    def key(self) -> str:
        return self.prefix + self.id

    def revoke(self, now: float) -> None:
        self.status, self.seen, self.revoked = REVOKED, now, now


@record_class(slots=True)
class Order(Record):
    """An ACME order, which is deleted at ``expires`` (seconds since the epoch).

    ``not_after`` is the client's original string, and ``certificate`` is the issued chain in PEM.
    """

    prefix = "acme/orders/"
    account: str
    id: str
    expires: float
    identifiers: list[dict[str, str]]
    authorizations: list[str]
    not_after: str = ""
    replaces: str = ""
    certificate: str = ""
    serial: str = ""

    @property
    @override
    def key(self) -> str:
        return f"{self.prefix}{self.account}/{self.id}"


@record_class(slots=True)
class Challenge:
    """An ACME challenge. ``validated`` is an RFC 3339 time, and ``error`` is the problem document of the last
    attempt.
    """

    type: str
    token: str
    status: str = PENDING
    validated: str = ""
    error: dict[str, Any] | None = None


@record_class(slots=True)
class Authorization(Record):
    """An ACME authorization for one identifier. ``attempts`` counts the failed validations."""

    prefix = "acme/authorizations/"
    account: str
    id: str
    expires: float
    identifier: dict[str, str]
    challenges: list[Challenge]
    wildcard: bool = False
    status: str = PENDING
    attempts: int = 0

    def __post_init__(self) -> None:
        self.challenges = [
            challenge if isinstance(challenge, Challenge) else from_stored(Challenge, challenge)
            for challenge in self.challenges
        ]

    @property
    def active_challenge(self) -> Challenge | None:
        """The challenge that is being validated."""
        if self.status != PENDING:  # such as deactivated during the validation
            return None
        return next((challenge for challenge in self.challenges if challenge.status == PROCESSING), None)

    @property
    @override
    def key(self) -> str:
        return f"{self.prefix}{self.account}/{self.id}"


@record_class(slots=True)
class Certificate(Record):
    """Links an issued certificate to the account that ordered it and to the order that replaces it (RFC 9773)."""

    prefix = "acme/certificates/"
    serial: str
    account: str
    names: list[str]
    replaced_by: str = ""

    @property
    @override
    def key(self) -> str:
        return self.prefix + self.serial


def new_id() -> str:
    return str(uuid.uuid4())


def new_token() -> str:
    """Return a token for a challenge, with at least 128 random bits (RFC 8555 section 8.1)."""
    return secrets.token_urlsafe(32)
