"""Copies of static secrets, with which applications survive an outage of the server.

As long as the server answers, each request goes to it, so nobody gets an old value. A copy is only for the token that
has read the secret. At regular intervals, it is read again with this token. So it stays current, and it ends when the
token loses its permission. Each copy is refreshed and expires on its own: one that fails or hangs delays no other.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field

from ...framework import tasks
from ...framework.records import dataclass
from ...server.logs.logs import values
from ..lifetimes import Elapsed, is_temporary
from .upstream import Reply, Unreachable, json_object, key_of

_log = logging.getLogger("caveau.agent.cache")

LARGEST = 64 << 10  # bytes of an answer that is kept
_MOST = 1_000
"""Maximum number of copies. The one that nobody has asked for the longest is replaced."""
_TICKS = 10  # in each interval
_CONCURRENT_REFRESHES = 16
_REFRESH_TIMEOUT_SECONDS = 10.0
_NAMESPACE_LOCKED = b"API access to this namespace has been locked"
"""This error has the status 503, but an administrator has denied access. Vault has no error code for it."""
_READS = ("GET", "LIST")
_WHERE = "/v1/sys/internal/ui/mounts/"
"""``kv`` commands ask here for the version of the mount before they read the secret."""

Send = Callable[[str, str, Mapping[str, str], str, bytes], Awaitable[Reply]]


@dataclass(slots=True, eq=False)
class _Copy:
    """``headers``: those that make a difference. ``reply`` is None until the agent's new token has read the secret."""

    method: str
    target: str
    headers: Mapping[str, str]
    token: str = field(repr=False)
    reply: Reply | None = field(repr=False)
    read: float
    suspect: bool = False  # whether a token was revoked since it was read, which may have been its own
    refreshing: bool = False
    failed: bool = False  # whether its last refresh failed


class Copies:
    """``send`` sends a request to the server once. Each secret is read again after ``interval`` seconds; 0 keeps no
    copies. If that fails because of an outage, the copy remains if ``lasts``."""

    def __init__(self, send: Send, interval: float, lasts: bool) -> None:
        self._send, self._interval, self._lasts = send, interval, lasts
        self._clock = Elapsed()
        self._copies: dict[bytes, _Copy] = {}  # those that were asked for last are at the end
        # Copies that have failed before may hang again, so they wait in a queue of their own.
        self._slots = {failed: asyncio.Semaphore(_CONCURRENT_REFRESHES) for failed in (False, True)}

    def get(self, key: bytes) -> Reply | None:
        copy = self._copies.get(key)
        if copy is None or copy.reply is None:
            return None
        age = self._clock() - copy.read
        return copy.reply.from_cache(age) if self._lasts or age <= self._interval else None

    def offer(
        self, key: bytes, method: str, target: str, headers: Mapping[str, str], token: str, body: bytes, reply: Reply
    ) -> None:
        """Copy the answer to a request if it is a static secret. If it is a refusal, forget the copy."""
        if _is_invalid_token(reply):
            self.forget(token)
        if not self._interval or method not in _READS or body or _is_inconclusive(reply):
            return
        self._copies.pop(key, None)
        if _is_static(target, reply):
            if len(self._copies) >= _MOST:
                del self._copies[next(iter(self._copies))]
            namespace = headers.get("X-Vault-Namespace", "")
            sent = {"X-Vault-Namespace": namespace} if namespace else {}
            self._copies[key] = _Copy(method, target, sent, token, reply, self._clock())

    def forget(self, token: str) -> None:
        """Forget what this token has read."""
        self._keep(lambda copy: copy.token != token)

    def recheck(self) -> None:
        """Refresh all copies soon, because a revocation may have affected their tokens, for example as children."""
        for copy in self._copies.values():
            copy.suspect = True

    def clear(self, path: str = "", namespace: str = "") -> None:
        """Forget the secrets whose paths begin with ``path``."""
        self._keep(lambda copy: not (copy.target.startswith(path) and (not path or _namespace(copy) == namespace)))

    def _keep(self, test: Callable[[_Copy], bool]) -> None:
        self._copies = {key: copy for key, copy in self._copies.items() if test(copy)}

    def replace_token(self, old: str, new: str) -> None:
        """The agent has logged in again. Read with its new token what the old one has read."""
        for key, copy in list(self._copies.items()):
            if copy.token == old:
                del self._copies[key]
                key = key_of(copy.method, copy.target, copy.headers, new, b"")
                due = self._clock() - self._interval
                self._copies.setdefault(key, _Copy(copy.method, copy.target, copy.headers, new, None, due))

    async def run(self) -> None:
        """Keep the copies current, until cancelled."""
        rounds = tasks.Group()
        try:
            while self._interval:
                await asyncio.sleep(self._interval / _TICKS)
                rounds.begin(self.refresh())  # the next round does not wait for a request that hangs
        finally:
            await tasks.end(*rounds)

    async def refresh(self) -> None:
        """Read again the copies that are due, independently of each other."""
        deadline = self._clock() - self._interval * (1 - 2 / _TICKS)
        due = {
            key: copy
            for key, copy in self._copies.items()
            if (copy.read <= deadline or copy.suspect) and not copy.refreshing
        }
        for copy in due.values():
            copy.refreshing = True
        await asyncio.gather(*(self._refresh(key, copy) for key, copy in due.items()))

    async def _refresh(self, key: bytes, copy: _Copy) -> None:
        try:
            async with self._slots[copy.failed]:
                if self._copies.get(key) is not copy:
                    return
                copy.suspect = False
                async with asyncio.timeout(_REFRESH_TIMEOUT_SECONDS):
                    reply = await self._send(copy.method, copy.target, copy.headers, copy.token, b"")
        except (Unreachable, TimeoutError):
            reply = Reply(503, {}, b"")
        finally:
            copy.refreshing = False
        if self._copies.get(key) is not copy:  # a client has read it in the meantime
            return
        copy.failed = _is_inconclusive(reply)
        if _is_static(copy.target, reply):
            copy.reply, copy.read = reply, self._clock()
            return
        # Only an outage extends the life of a copy. A rate limit does not, because whoever has a revoked token could
        # keep it exhausted.
        if copy.failed and ((self._lasts and is_outage(reply)) or self._clock() - copy.read <= self._interval):
            return
        del self._copies[key]
        _log.info("forgot a secret", extra=values(path=copy.target, status=reply.status))
        if _is_invalid_token(reply):
            self.forget(copy.token)


def is_outage(reply: Reply) -> bool:
    """Whether the server has failed, or something else has answered in its place, such as a load balancer."""
    if reply.status >= 500:
        return _NAMESPACE_LOCKED not in reply.body
    return reply.status >= 400 and not json_object(reply.body)


def _is_inconclusive(reply: Reply) -> bool:
    """Whether a response leaves open if the token may still read the secret."""
    return is_outage(reply) or (reply.status < 500 and is_temporary(reply.status))


def _is_invalid_token(reply: Reply) -> bool:
    """Whether the server rejects the token itself, which has expired or was revoked, and not only this request."""
    return reply.status == 403 and any(
        "invalid token" in str(each) for each in json_object(reply.body).get("errors") or ()
    )


def _is_static(target: str, reply: Reply) -> bool:
    if reply.status != 200 or reply.rest is not None or len(reply.body) > LARGEST:
        return False
    secret = json_object(reply.body)
    has_data = isinstance(secret.get("data"), dict) and not secret.get("wrap_info") and not secret.get("lease_id")
    return has_data and (secret.get("mount_type") == "kv" or target.startswith(_WHERE))


def _namespace(copy: _Copy) -> str:
    return copy.headers.get("X-Vault-Namespace", "").strip("/")
