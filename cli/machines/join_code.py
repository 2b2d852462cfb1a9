"""Decodes the join code of a machine, which ``server/identity/machines/join_codes.py`` encodes.

A code is ``caveau2_``, followed by a JSON array and its CRC-32 in unpadded base64url. The checksum only detects
mistakes in copying.

The last element says whether the host must accept only the server's own CA: ``always``, ``at-address`` (only at the
code's address, because another one may lead to a proxy), or empty.
"""

from __future__ import annotations

import json
import re
import zlib
from base64 import urlsafe_b64decode
from contextlib import suppress
from typing import NamedTuple

from ..errors import CommandError

MAX_CODE_LENGTH = 8192
_PREFIX = "caveau2_"


class JoinCode(NamedTuple):
    """``ca_mount`` and ``ca_fingerprint`` are empty unless the server issues its own certificate."""

    name: str
    address: str
    namespace: str
    ca_mount: str
    ca_fingerprint: str
    wrapping_token: str
    own_ca: str

    def requires_own_ca(self, *, is_same_address: bool) -> bool:
        return self.own_ca == "always" or (self.own_ca == "at-address" and is_same_address)


def decode_join_code(text: str) -> JoinCode:
    """Ignores white space, which terminals and mail clients insert. Raises CommandError, without quoting the code."""
    code = "".join(text.split())
    if not code.startswith(_PREFIX):
        if re.match(r"caveau\d+_", code):
            raise CommandError("This join code is from another release. Use the server's version of the client.", 1)
        raise CommandError(f'This is not a join code. "caveau machine add" prints one, which starts with {_PREFIX}.', 1)
    with suppress(ValueError, TypeError, RecursionError):
        raw = urlsafe_b64decode(code.removeprefix(_PREFIX) + "==")
        payload, checksum = raw[:-4], raw[-4:]
        if zlib.crc32(payload).to_bytes(4) == checksum:
            fields = json.loads(payload)
            if all(isinstance(value, str) and value.isprintable() for value in fields):
                return JoinCode(*fields)
    raise CommandError("The join code is incomplete or damaged. Copy all of it, and try again.", 1)
