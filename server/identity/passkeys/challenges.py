"""WebAuthn challenges that cost the server nothing until a passkey has signed one.

Anyone can request a login challenge, so issued challenges are not stored. A challenge carries its own expiry time and a
MAC, and only used challenges are remembered. The MAC key exists only in the memory of the active node, next to the used
challenges. A restart or a change of leader therefore invalidates every challenge, and none can be used a second time.
"""

import hmac
import secrets
import struct
from typing import Final

from ....common.clock import Clock

CHALLENGE_TTL_SECONDS: Final = 300
_MAX_USED_CHALLENGES: Final = 10_000
_BODY: Final = struct.Struct(">d16s")  # the expiry time and a nonce


class Challenges:
    """The challenges of one namespace. A challenge is valid only for the ``purpose`` for which it was issued."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._key = secrets.token_bytes(32)
        self._used: dict[bytes, str] = {}  # the ID of the request that used each challenge, in order of use
        self._forgotten_until = 0.0  # the latest expiry time among the challenges that were dropped from _used

    def issue(self, purpose: str) -> bytes:
        body = _BODY.pack(self._clock.monotonic() + CHALLENGE_TTL_SECONDS, secrets.token_bytes(16))
        return body + self._mac(body, purpose)

    def is_valid(self, challenge: bytes, purpose: str) -> bool:
        """Return whether a challenge was issued for ``purpose`` and has not expired. It may have been used."""
        body, mac = challenge[: _BODY.size], challenge[_BODY.size :]
        if not hmac.compare_digest(mac, self._mac(body, purpose)):
            return False
        return _expire_time(challenge) > max(self._clock.monotonic(), self._forgotten_until)

    def use(self, challenge: bytes, purpose: str, request_id: str) -> bool:
        """Mark a challenge as used. Return False if it is not valid, or if another request has used it.

        The same request can use it again, because a request runs again after a transaction conflict.
        """
        if not self.is_valid(challenge, purpose) or self._used.setdefault(challenge, request_id) != request_id:
            return False
        # Dropping a challenge that has not expired would allow a replay, so all challenges up to its age are
        # invalidated with it. A flood of logins thus shortens the lifetime of challenges, but never blocks new ones.
        while self._used:
            oldest = next(iter(self._used))
            if len(self._used) <= _MAX_USED_CHALLENGES and _expire_time(oldest) > self._clock.monotonic():
                break
            self._forgotten_until = max(self._forgotten_until, _expire_time(oldest))
            del self._used[oldest]
        return True

    def _mac(self, body: bytes, purpose: str) -> bytes:
        return hmac.digest(self._key, body + purpose.encode(), "sha256")


def _expire_time(challenge: bytes) -> float:
    expire_time: float = _BODY.unpack_from(challenge)[0]
    return expire_time
