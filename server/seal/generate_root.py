"""Generates a root token from a quorum of key shares: ``sys/generate-root/*`` and ``sys/decode-token``.

Also implements OpenBao's ``sys/generate-root-token/*``, whose responses have fewer fields (``to_openbao_format``).
"""

import base64
import secrets
import string
from collections.abc import Mapping
from dataclasses import field
from typing import Any
from uuid import uuid4

from ...common.errors import CaveauError, InvalidRequest
from ...common.records import record_class
from ...framework.formats.base64text import decode_unpadded
from ...storage.encryption.pgp import PgpKey, check_cost
from .shares import ShareCollector, check_nonce, decode_share
from .unseal import SealCore

OTP_LENGTH = 28
"""Length of a one-time password (OTP), and of a root token (``hvs.`` and 24 more characters)."""

_ABORTED_MESSAGE = "root generation aborted"
_OTP_ALPHABET = string.ascii_letters + string.digits


@record_class(slots=True)
class _Attempt:
    nonce: str
    otp: str = field(repr=False)
    pgp_key: PgpKey | None
    collector: ShareCollector = field(default_factory=ShareCollector)


class GenerateRoot:
    """Generation of root tokens. There is at most one attempt at a time. It is kept in memory, and sealing cancels
    it."""

    def __init__(self, core: SealCore) -> None:
        self._core = core
        self._attempt: _Attempt | None = None
        core.call_on_seal(self.cancel)

    async def status(self) -> dict[str, Any]:
        """Handle ``GET .../attempt``: return the status."""
        return _status(self._attempt, (await self._core.required_config()).threshold)

    async def init(self, otp: str = "", pgp_key: str = "") -> dict[str, Any]:
        """Handle ``PUT .../attempt``: start an attempt.

        The token will be XORed with ``otp``, or encrypted with ``pgp_key``. If neither is given, an OTP is generated,
        which only this response contains.
        """
        if otp and len(otp.encode()) != OTP_LENGTH:
            raise InvalidRequest("OTP string has incorrect length")
        key, generated_otp = None, ""
        if not otp and pgp_key:
            try:
                await check_cost([pgp_key])
                key = PgpKey(pgp_key)
            except InvalidRequest as error:
                raise InvalidRequest(f"error parsing PGP key: {error}") from None
        elif not otp:
            otp = generated_otp = "".join(secrets.choice(_OTP_ALPHABET) for _ in range(OTP_LENGTH))
        if self._attempt is not None:
            raise InvalidRequest("root generation already in progress")
        self._attempt = _Attempt(str(uuid4()), otp, key)
        return await self.status() | {"otp": generated_otp}

    def cancel(self) -> None:
        """Cancel the attempt, if there is one: ``DELETE .../attempt``."""
        self._attempt = None

    async def update(self, key: str = "", nonce: str = "") -> dict[str, Any]:
        """Handle ``PUT .../update``: add a key share. After the last required one, the response has
        ``encoded_token``.
        """
        share = decode_share(key)
        async with self._core.unsealed():
            attempt = self._attempt
            if attempt is None:
                raise InvalidRequest("no root generation in progress")
            check_nonce(nonce, attempt.nonce, "this root generation operation")
            attempt.collector.add_new(share, "generation", "invalid key: ")
            required = (await self._core.required_config()).threshold
            if attempt.collector.progress < required:
                return await self.status()
            failure_message = (
                "unable to retrieve stored keys" if self._core.uses_shamir else "recovery key verification failed"
            )
            secret = attempt.collector.combine(f"{_ABORTED_MESSAGE}: failed to compute combined key")
            await self._core.authorize(secret, f"{_ABORTED_MESSAGE}: unable to authenticate: {failure_message}")
            encoded = await self._create_encoded_token(attempt)
            if self._attempt is attempt:  # a new attempt may have started meanwhile
                self._attempt = None
            return _status(attempt, required, encoded)

    async def _create_encoded_token(self, attempt: _Attempt) -> str:
        """Create a root token, and return it encoded with the attempt's PGP key or OTP. Revoke it if encoding fails."""
        hooks = self._core.hooks
        token = await hooks.create_root_token()
        try:
            if attempt.pgp_key:
                return base64.b64encode(attempt.pgp_key.encrypt(token.encode())).decode()
            return encode_token(token, attempt.otp)
        except CaveauError:
            await hooks.revoke_root_token(token)
            raise


def encode_token(token: str, otp: str) -> str:
    """Return ``token`` XOR ``otp`` in base64 without padding."""
    return base64.b64encode(_xor(token.encode(), otp.encode())).decode().rstrip("=")


def decode_token(encoded_token: str = "", otp: str = "") -> dict[str, str]:
    """Handle ``sys/decode-token``: decode a root token with its OTP. Raises InvalidRequest if either is invalid."""
    if not encoded_token or not otp:
        raise InvalidRequest("provided 'encoded_token' or 'otp' is empty")
    try:
        raw = decode_unpadded(encoded_token)
    except InvalidRequest as error:
        raise InvalidRequest(f"error decoding base64'd token: {error}") from None
    return {"token": _xor(raw, otp.encode()).decode(errors="replace")}


def to_openbao_format(status: Mapping[str, Any], *, update: bool) -> dict[str, Any]:
    """Convert a ``GenerateRoot`` response to the format of ``sys/generate-root-token/*``.

    The response to an ``update`` has no OTP fields, and the others have no token. Without an attempt, there is no nonce
    and no fingerprint.
    """
    dropped = {"encoded_root_token", *(("otp", "otp_length") if update else ("encoded_token",))}
    if not status["started"]:
        dropped |= {"nonce", "pgp_fingerprint"}
    return {name: value for name, value in status.items() if name not in dropped}


def _xor(left: bytes, right: bytes) -> bytes:
    """Return the bytewise XOR. Raises InvalidRequest if the lengths differ."""
    if len(left) != len(right):
        raise InvalidRequest(
            f"error xoring token: length of byte slices is not equivalent: {len(left)} != {len(right)}"
        )
    return bytes(a ^ b for a, b in zip(left, right, strict=True))


def _status(attempt: _Attempt | None, required: int, encoded: str = "") -> dict[str, Any]:
    """Build the status response for an attempt. ``encoded`` is the encoded token once the attempt is complete."""
    attempt = attempt or _Attempt("", "", None)
    return {
        "nonce": attempt.nonce,
        "started": bool(attempt.nonce),
        "progress": required if encoded else attempt.collector.progress,
        "required": required,
        "complete": bool(encoded),
        "encoded_token": encoded,
        "encoded_root_token": encoded,
        "pgp_fingerprint": attempt.pgp_key.fingerprint if attempt.pgp_key else "",
        "otp": "",
        "otp_length": OTP_LENGTH,
    }
