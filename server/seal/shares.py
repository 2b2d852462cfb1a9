"""Splits a key into shares, encodes and decodes them, and combines them again."""

import binascii
import hmac
from base64 import b64encode
from collections.abc import Sequence

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.formats.base64text import decode
from ...storage.encryption import shamir
from ...storage.encryption.pgp import PgpKey, parse_keys

MIN_SIZE = 16
MAX_SIZE = 33
"""Size of a share in bytes: 32 if there is only one (the key itself), otherwise 33."""


@record_class(frozen=True, slots=True)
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


def validate_share_config(config: ShareConfig, pgp_keys: Sequence[str], label: str) -> list[PgpKey]:
    """Validate a share configuration, and return the parsed PGP keys that the new shares are to be encrypted with.

    Raises InvalidRequest, whose message calls the configuration ``label``.
    """
    try:
        config.check()
        if pgp_keys and len(pgp_keys) != config.shares:
            raise InvalidRequest("count mismatch between number of provided PGP keys and number of shares")
        return parse_keys(pgp_keys)
    except InvalidRequest as error:
        raise InvalidRequest(f"invalid {label} configuration: {error}") from None


def split_key(secret: bytes, config: ShareConfig, pgp_keys: Sequence[PgpKey] = ()) -> list[bytes]:
    """Split ``secret`` into shares, which are encrypted if there are PGP keys. A single share is the secret itself."""
    shares = shamir.split(secret, config.shares, config.threshold) if config.shares > 1 else [secret]
    return encrypt_shares(shares, pgp_keys)


def encrypt_shares(shares: list[bytes], pgp_keys: Sequence[PgpKey]) -> list[bytes]:
    """Encrypt each share for its holder, if there are PGP keys. A PGP message has the share in hex, as in Vault."""
    if not pgp_keys:
        return shares
    return [key.encrypt(share.hex().encode()) for key, share in zip(pgp_keys, shares, strict=True)]


def format_shares(shares: Sequence[bytes]) -> dict[str, list[str]]:
    """Return new shares in the API's format: hex and base64."""
    return {"keys": [share.hex() for share in shares], "keys_base64": [b64encode(share).decode() for share in shares]}


def decode_share(text: str) -> bytes:
    """Decode a share from hex or base64. Raises InvalidRequest if it is neither.

    Whitespace is ignored, because users copy shares from paper and from messages with wrapped lines.
    """
    if not text:
        raise InvalidRequest("'key' must be specified in request body as JSON")
    text = "".join(text.split())
    try:
        return binascii.unhexlify(text)
    except ValueError:
        return decode(text, "'key' must be a valid hex or base64 string")


class ShareCollector:
    def __init__(self) -> None:
        self._shares: list[bytes] = []

    @property
    def progress(self) -> int:
        return len(self._shares)

    def add(self, share: bytes, error_prefix: str = "") -> bool:
        """Add a share, and return False if it is a duplicate.

        Raises InvalidRequest, whose message begins with ``error_prefix``, if its length is invalid.
        """
        if len(share) < MIN_SIZE:
            raise InvalidRequest(f"{error_prefix}key is shorter than minimum {MIN_SIZE} bytes")
        if len(share) > MAX_SIZE:
            raise InvalidRequest(f"{error_prefix}key is longer than maximum {MAX_SIZE} bytes")
        if any(hmac.compare_digest(share, existing) for existing in self._shares):
            return False
        self._shares.append(share)
        return True

    def add_new(self, share: bytes, operation: str, error_prefix: str = "") -> None:
        """Add a share. Raises InvalidRequest if it is a duplicate or its length is invalid."""
        if not self.add(share, error_prefix):
            raise InvalidRequest(f"given key has already been provided during this {operation} operation")

    def clear(self) -> None:
        self._shares = []

    def combine(self, error_prefix: str) -> bytes:
        """Combine the shares and discard them. Raises InvalidRequest, whose message begins with ``error_prefix``."""
        shares, self._shares = self._shares, []
        try:
            return shares[0] if len(shares) == 1 else shamir.combine(shares)
        except InvalidRequest as error:
            raise error.during(error_prefix) from None


def check_nonce(nonce: str, expected: str, operation: str) -> None:
    """Raise InvalidRequest if the nonce is wrong.

    A nonce is not secret. It prevents shares from being submitted to an operation that someone else started.
    """
    if not hmac.compare_digest(nonce.encode(), expected.encode()):
        raise InvalidRequest(f'incorrect nonce supplied; nonce for {operation} is "{expected}"')
