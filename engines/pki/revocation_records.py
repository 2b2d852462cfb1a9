"""The stored form of a revocation. See ``store.py`` for the keys."""

from collections.abc import Sequence
from typing import Any

import orjson

from ...common.records import record_class
from ...framework.stored_record import from_stored, later_field, stored_fields, to_stored
from .store import REVOKED_BY

COPY = b"copy"
"""The value of an index entry that repeats a revocation for another key identifier of its CA."""

_NO_CERTIFICATE = b"-"
_SHARED = "shared_serial_number"
"""The field of a record that lists several revocations, or one with its own certificate. Its presence makes a
reader without support for it reject the record, instead of applying it to the wrong certificate."""


@record_class(frozen=True, slots=True)
class Revocation:
    """The revocation of one certificate. ``time`` is in seconds since the epoch, and ``reason`` is a reason code.

    ``authority`` is the folder of its index entry. ``certificate`` is the revoked certificate as DER in base64, or
    empty if the stored certificate is sufficient (see ``certificate_for_record``). ``is_expiry`` means that nobody has
    asked for the revocation: the certificate had a lease, whose token expired.
    """

    time: float
    authority: str
    reason: int = 0
    certificate: str = later_field("")
    is_expiry: bool = later_field(False, ignorable=True)

    @classmethod
    def decode_record(cls, raw: bytes | None) -> list[Revocation]:
        """Return the revocations in the record of a serial number, or none if ``raw`` is None."""
        if raw is None:
            return []
        stored: list[Any] = orjson.loads(raw)
        shared = stored[-1].get(_SHARED) if isinstance(stored[-1], dict) else None
        return [from_stored(cls, fields) for fields in shared or [stored]]

    @staticmethod
    def encode_record(revocations: Sequence[Revocation]) -> bytes:
        first = revocations[0]
        later = stored_fields(first)
        required = [later.pop(name) for name in ("time", "authority", "reason")]
        if len(revocations) > 1 or first.certificate:
            later = {_SHARED: revocations}
        return to_stored([*required, later] if later else required)

    def index_key(self, serial: str, authority: str = "") -> str:
        """Return the key that lists ``serial`` in the CRL of ``authority``, by default the revocation's own."""
        reason = f".{self.reason}" if self.reason else ""
        return f"{REVOKED_BY}{authority or self.authority}/{serial}.{int(self.time)}{reason}"

    @property
    def index_value(self) -> bytes:
        return self.certificate.encode() or _NO_CERTIFICATE


def serial_of(key: str) -> str:
    """Return the serial number in the key of a record or an index entry, or in the last segment of such a key."""
    return key.rpartition("/")[2].partition(".")[0]
