"""The password hashes that a user can bring from another system: bcrypt, and Argon2id in the PHC string format."""

from __future__ import annotations

import re
from typing import Final

_MAX_BCRYPT_COST: Final = 16  # At this cost a hash takes several seconds, and each increment doubles the time.
_BCRYPT: Final = re.compile(r"\$2[aby]\$(0[4-9]|[12][0-9]|3[01])\$[./A-Za-z0-9]{53}")
_ARGON2ID: Final = re.compile(
    r"\$argon2id\$v=19\$m=(?P<kib>[1-9]\d{0,9}),t=(?P<iterations>[1-9]\d{0,9}),p=(?P<lanes>[1-9]\d?)"
    r"\$(?P<salt>[A-Za-z0-9+/]{11,172})\$(?P<key>[A-Za-z0-9+/]{22,172})",
    re.ASCII,
)
_MAX_ARGON2_KIB: Final = 128 << 10
_MAX_ARGON2_ITERATIONS: Final = 10


def hash_problem(hashed: str) -> str:
    """Return the end of a sentence about why the server cannot verify passwords against a hash, or ""."""
    if match := _BCRYPT.fullmatch(hashed):
        is_too_slow = int(match[1]) > _MAX_BCRYPT_COST
        return f"has a cost over {_MAX_BCRYPT_COST}: every login would take minutes" if is_too_slow else ""
    match = _ARGON2ID.fullmatch(hashed)
    is_base64 = match and all(len(match[part]) % 4 != 1 for part in ("salt", "key"))
    if not (match and is_base64 and int(match["kib"]) >= 8 * int(match["lanes"])):
        return "is not a valid bcrypt hash, or an Argon2id hash"
    if int(match["kib"]) > _MAX_ARGON2_KIB or int(match["iterations"]) > _MAX_ARGON2_ITERATIONS:
        return f"needs more than {_MAX_ARGON2_KIB >> 10} MiB or {_MAX_ARGON2_ITERATIONS} iterations for each login"
    return ""
