"""Decodes the join code of a machine, which ``server/identity/join_codes.py`` encodes.

A code is ``caveau1_``, followed by a JSON array and its CRC-32 in unpadded base64url. The checksum only detects
mistakes in copying.

A tab after the array means that the host must accept only the server's own CA. A space means the same for the code's
address, whereas another one may lead to a proxy. The client of 0.6.0 ignores white space, but rejects more elements.
"""

from __future__ import annotations

import json
import zlib
from base64 import urlsafe_b64decode
from contextlib import suppress
from typing import NamedTuple

from .errors import CommandError

MAX_CODE_LENGTH = 8192
_PREFIX = "caveau1_"


class JoinCode(NamedTuple):
    """``ca_mount`` and ``ca_fingerprint`` are empty unless the server issues its own certificate."""

    name: str
    address: str
    namespace: str
    ca_mount: str
    ca_fingerprint: str
    wrapping_token: str
    marker: bytes = b""

    def requires_own_ca(self, *, is_same_address: bool) -> bool:
        return self.marker == b"\t" or (self.marker == b" " and is_same_address)


def decode_join_code(text: str) -> JoinCode:
    """Ignores white space, which terminals and mail clients insert. Raises CommandError, without quoting the code."""
    code = "".join(text.split())
    if not code.startswith(_PREFIX):
        raise CommandError(f'This is not a join code. "caveau machine add" prints one, which starts with {_PREFIX}.', 1)
    with suppress(ValueError, TypeError, RecursionError):
        raw = urlsafe_b64decode(code.removeprefix(_PREFIX) + "==")
        payload, checksum = raw[:-4], raw[-4:]
        if zlib.crc32(payload).to_bytes(4) == checksum:
            name, address, namespace, ca_mount, fingerprint, token = fields = json.loads(payload)
            if all(isinstance(value, str) and value.isprintable() for value in fields):
                return JoinCode(
                    name, address, namespace, ca_mount, fingerprint, token, payload[len(payload.rstrip()) :]
                )
    raise CommandError("The join code is incomplete or damaged. Copy all of it, and try again.", 1)
