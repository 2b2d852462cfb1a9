"""Single-use recovery codes, which replace a TOTP code if the authenticator is lost.

A code has 80 random bits, so a fast hash without a salt is enough to make the stored form useless.
"""

import hashlib
import hmac
import secrets
from collections.abc import Iterable

_CODE_COUNT = 10
_ALPHABET = "abcdefghijkmnpqrstuvwxyz23456789"  # without l, o, 0 and 1, which look alike on paper


def generate() -> tuple[list[str], tuple[str, ...]]:
    """Return new codes and their hashes."""
    codes = [
        "-".join("".join(secrets.choice(_ALPHABET) for _ in range(4)) for _ in range(4)) for _ in range(_CODE_COUNT)
    ]
    return codes, tuple(map(_hash, codes))


def find(code: str, hashes: Iterable[str]) -> str | None:
    """Return the hash of ``code`` if it is one of ``hashes``. Letter case, hyphens and spaces are ignored."""
    code_hash = _hash(code)
    return code_hash if any(hmac.compare_digest(code_hash, stored) for stored in hashes) else None


def _hash(code: str) -> str:
    """Return the hex SHA-256 hash of a recovery code, ignoring case, hyphens and whitespace."""
    normalized = "".join(code.replace("-", "").lower().split())
    return hashlib.sha256(normalized.encode("utf-8", "surrogatepass")).hexdigest()
