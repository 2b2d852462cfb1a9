"""Nonces, which prevent replayed requests (RFC 8555 section 6.5). Unused ones take no memory."""

import heapq
import hmac
import itertools
import secrets

from ....framework.formats.base64text import encode_urlsafe
from .jws import decode
from .problems import BadNonce, Problem

_MAX_USED_NONCES = 65_536  # Nonces older than the tracked ones are rejected.
_COUNTER_BYTES = 8


class Nonces:
    """Issues and checks nonces, each a counter value with its HMAC.

    The HMAC key exists only in memory, so sealing the server invalidates all nonces.
    """

    def __init__(self, max_used: int = _MAX_USED_NONCES) -> None:
        self._key = secrets.token_bytes(32)
        self._counter = itertools.count(1)
        self._max_used = max_used
        self._used: dict[int, str] = {}
        self._order: list[int] = []  # a heap of the used numbers
        self._oldest = 0

    def issue(self) -> str:
        """Return a new nonce: the next counter value and its HMAC, in URL-safe base64."""
        number = next(self._counter).to_bytes(_COUNTER_BYTES)
        return encode_urlsafe(number + self._mac(number))

    def consume(self, nonce: object, request: str) -> None:
        """Mark ``nonce`` as used. Raises BadNonce if it was not issued here, is too old, or was used by another
        request.

        ``request`` is the request ID. The same request may present the nonce again, because its transaction can be
        retried.
        """
        try:
            raw = decode(nonce)
        except Problem:
            raw = b""
        number = int.from_bytes(raw[:_COUNTER_BYTES])
        if not hmac.compare_digest(raw[_COUNTER_BYTES:], self._mac(raw[:_COUNTER_BYTES])) or number < self._oldest:
            raise BadNonce("the nonce is invalid or has expired; retry with the nonce in this response")
        if number not in self._used:
            self._used[number] = request
            heapq.heappush(self._order, number)
            if len(self._order) > self._max_used:
                self._oldest = heapq.heappop(self._order) + 1
                del self._used[self._oldest - 1]
        elif self._used[number] != request or not request:
            raise BadNonce("the nonce has already been used; retry with the nonce in this response")

    def _mac(self, number: bytes) -> bytes:
        return hmac.digest(self._key, number, "sha256")[:16]
