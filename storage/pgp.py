"""Encrypts key shares and root tokens with operators' OpenPGP keys (RFC 9580).

This uses pysequoia from the ``pgp`` extra, which is imported when the first key is used.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from ..framework.base64text import decode_input
from ..framework.errors import InvalidRequest
from ..framework.optional_packages import extra

if TYPE_CHECKING:
    from pysequoia import Cert

_MAX_KEY_BYTES = 1 << 20


class PgpKey:
    """A public key for encryption. ``fingerprint`` is the primary key's fingerprint, in lowercase hex."""

    def __init__(self, text: str) -> None:
        """Parse a key that is base64-encoded, as in Vault's API, or ASCII-armored.

        Raises InvalidRequest if it is not an OpenPGP key, or if it cannot encrypt because it is expired, revoked or
        only for signing. Accepting such a key could make a share unreadable.
        """
        if text.startswith("keybase:"):
            raise InvalidRequest(
                "keybase: names must be resolved by the client; send the PGP key itself, base64-encoded or "
                "ASCII-armored"
            )
        with extra("pgp", "a PGP key"):
            from pysequoia import Cert
        if len(text) > _MAX_KEY_BYTES:
            raise InvalidRequest("error parsing given PGP key: larger than 1 MiB")
        raw = text.encode() if "-----BEGIN PGP" in text else decode_input(text, "error decoding given PGP key")
        try:
            self._cert: Cert = Cert.from_bytes(raw)
        except Exception as error:  # pysequoia has no specific exception type
            raise InvalidRequest(f"error parsing given PGP key: {_reason(error)}") from None
        if self._cert.is_revoked:
            raise InvalidRequest("error setting up encryption for PGP message: the key is revoked")
        self.fingerprint: str = self._cert.fingerprint.lower()
        self.encrypt(b"")

    def encrypt(self, plaintext: bytes) -> bytes:
        """Encrypt ``plaintext`` to this key, and return the binary OpenPGP message."""
        import pysequoia

        try:
            message: bytes = pysequoia.encrypt(plaintext, recipients=[self._cert], armor=False)
        except Exception as error:
            raise InvalidRequest(f"error setting up encryption for PGP message: {_reason(error)}") from None
        return message


def _reason(error: Exception) -> str:
    """Return the first line of a pysequoia error. The rest is a Rust backtrace."""
    return (str(error).splitlines() or [type(error).__name__])[0]


def parse_keys(texts: Sequence[str]) -> list[PgpKey]:
    return [PgpKey(text) for text in texts]
