"""Splits a key into shares, encodes and decodes them, and combines them again."""

from __future__ import annotations

import binascii
import hmac
from base64 import b64encode
from collections.abc import Sequence

from ...framework.base64text import decode
from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ...storage import shamir
from ...storage.pgp import PgpKey, parse_keys

MIN_SIZE = 16
MAX_SIZE = 33
"""Size of a share in bytes: 32 if there is only one (the key itself), otherwise 33."""


@dataclass(frozen=True, slots=True)
class ShareConfig:
    """The number of shares, and how many of them are required."""

    shares: int
    threshold: int

    def check(self) -> None:
        """Raise InvalidRequest, with Vault's message, if the numbers are invalid."""
        if self.shares < 1:
            raise InvalidRequest("shares must be at least one")
        if self.threshold < 1:
            raise InvalidRequest("threshold must be at least one")
        if self.threshold > self.shares:
            raise InvalidRequest("threshold cannot be larger than shares")
        if self.shares > 1 and self.threshold == 1:
            raise InvalidRequest("threshold must be greater than one for multiple shares")
        if self.shares > shamir.MAX_SHARES:
            raise InvalidRequest("shares must be less than 256")


def checked(config: ShareConfig, pgp_keys: Sequence[str], what: str) -> list[PgpKey]:
    """Parse the keys for which new shares are to be encrypted. Raises InvalidRequest, also if ``config`` is invalid."""
    try:
        config.check()
        if pgp_keys and len(pgp_keys) != config.shares:
            raise InvalidRequest("count mismatch between number of provided PGP keys and number of shares")
        return parse_keys(pgp_keys)
    except InvalidRequest as error:
        raise InvalidRequest(f"invalid {what} configuration: {error}") from None


def deal(secret: bytes, config: ShareConfig, pgp_keys: Sequence[PgpKey]) -> list[bytes]:
    """Split ``secret`` into shares, which are encrypted if there are PGP keys. A single share is the secret itself. PGP
    messages contain the share in hex, as in Vault."""
    parts = shamir.split(secret, config.shares, config.threshold) if config.shares > 1 else [secret]
    if pgp_keys:
        return [key.encrypt(part.hex().encode()) for key, part in zip(pgp_keys, parts, strict=True)]
    return parts


def shown(shares: Sequence[bytes]) -> dict[str, list[str]]:
    """New shares in the API's format."""
    return {"keys": [each.hex() for each in shares], "keys_base64": [b64encode(each).decode() for each in shares]}


def decode_share(text: str) -> bytes:
    """Decode a share in hex or base64. White space is ignored, since people copy shares from paper and from messages
    with broken lines. Raises InvalidRequest."""
    if not text:
        raise InvalidRequest("'key' must be specified in request body as JSON")
    text = "".join(text.split())
    try:
        return binascii.unhexlify(text)
    except ValueError:
        return decode(text, "'key' must be a valid hex or base64 string")


class Collector:
    """The shares given so far in one attempt."""

    def __init__(self) -> None:
        self._shares: list[bytes] = []

    @property
    def progress(self) -> int:
        return len(self._shares)

    def add(self, share: bytes, problem: str = "") -> bool:
        """Add a share. Returns False if it was already given. Raises InvalidRequest, whose message begins with
        ``problem``, if no share has this length."""
        if len(share) < MIN_SIZE:
            raise InvalidRequest(f"{problem}key is shorter than minimum {MIN_SIZE} bytes")
        if len(share) > MAX_SIZE:
            raise InvalidRequest(f"{problem}key is longer than maximum {MAX_SIZE} bytes")
        if any(hmac.compare_digest(share, known) for known in self._shares):
            return False
        self._shares.append(share)
        return True

    def add_new(self, share: bytes, operation: str, problem: str = "") -> None:
        """Add a share that was not given before. Raises InvalidRequest."""
        if not self.add(share, problem):
            raise InvalidRequest(f"given key has already been provided during this {operation} operation")

    def clear(self) -> None:
        self._shares = []

    def combine(self, problem: str) -> bytes:
        """Combine the shares, and discard them. Raises InvalidRequest, whose message begins with ``problem``."""
        shares, self._shares = self._shares, []
        try:
            return shares[0] if len(shares) == 1 else shamir.combine(shares)
        except InvalidRequest as error:
            raise error.during(problem) from None


def check_nonce(given: str, expected: str, operation: str) -> None:
    """Raise InvalidRequest if the nonce is wrong. A nonce is not secret. It prevents the use of shares for an operation
    that somebody else started."""
    if not hmac.compare_digest(given.encode(), expected.encode()):
        raise InvalidRequest(f'incorrect nonce supplied; nonce for {operation} is "{expected}"')
