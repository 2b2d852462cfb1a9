"""A cache of static secrets, which lets applications survive a server outage.

While the server responds, every request goes to it, so clients never get stale values. An entry is served only to the
token that read the secret. It is refreshed periodically with that token, so it stays current and is evicted when the
token loses access. Entries refresh and expire independently: one that fails or hangs delays no other.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import field, replace
from urllib.parse import unquote

from ...common.logs.logs import values
from ...common.records import record_class
from ...framework.concurrency import tasks
from ..lifetimes import SuspendAwareClock, is_namespace_locked, is_temporary
from .upstream import Reply, Unreachable, json_object, static_cache_key

_log = logging.getLogger("caveau.agent.cache")

MAX_CACHED_BODY_BYTES = 64 << 10  # larger responses are not cached
_MAX_ENTRIES = 1_000
"""When the cache is full, the least recently used entry is evicted."""
_TICKS_PER_INTERVAL = 10
_CONCURRENT_REFRESHES = 16
_REFRESH_TIMEOUT_SECONDS = 10.0
_READ_METHODS = ("GET", "LIST")
_WRITE_METHODS = ("POST", "PUT", "PATCH", "DELETE")
_KV_V2_SEGMENTS = frozenset({"data", "metadata", "subkeys", "delete", "undelete", "destroy"})
_MOUNT_LOOKUP_PATH = "/v1/sys/internal/ui/mounts/"
"""The ``kv`` commands query this path for the mount's version before they read the secret."""

Send = Callable[[str, str, Mapping[str, str], str, bytes], Awaitable[Reply]]


@record_class(slots=True, eq=False)
class _Entry:
    """A cached static secret. ``headers`` are the request headers that affect the response. ``reply`` is None until the
    secret has been read again, after a write or with the agent's new token.
    """

    method: str
    target: str
    headers: Mapping[str, str]
    token: str = field(repr=False)
    reply: Reply | None = field(repr=False)
    read_at: float
    needs_recheck: bool = False  # whether a token was revoked since it was read, which may have been its own
    refreshing: bool = False
    failed: bool = False  # whether its last refresh failed


class StaticSecretCache:
    """The static secret cache.

    ``send`` sends a request without retries. Each secret is refreshed after ``interval`` seconds, and 0 disables the
    cache. If a refresh fails because of an outage, the entry is kept only if ``optimistic`` is set.
    """

    def __init__(self, send: Send, interval: float, optimistic: bool) -> None:
        self._send, self._interval, self._optimistic = send, interval, optimistic
        self._clock = SuspendAwareClock()
        self._entries: dict[bytes, _Entry] = {}  # in LRU order, most recently used last
        # Entries whose last refresh failed may hang again, so they have a separate semaphore.
        self._semaphores = {failed: asyncio.Semaphore(_CONCURRENT_REFRESHES) for failed in (False, True)}

    def get(self, key: bytes) -> Reply | None:
        """Return the cached response, or None if there is none. A stale one is returned only in optimistic mode."""
        entry = self._entries.get(key)
        if entry is None or entry.reply is None:
            return None
        age = self._clock() - entry.read_at
        return entry.reply.from_cache(age) if self._optimistic or age <= self._interval else None

    def handle_response(
        self, key: bytes, method: str, target: str, headers: Mapping[str, str], token: str, body: bytes, reply: Reply
    ) -> None:
        """Cache a response if it is a static secret. If the server denied the request, evict the entry."""
        if _is_invalid_token(reply):
            self.evict_token(token)
        if reply.status < 400:
            self.handle_write(method, target, headers, body)
        if not self._interval or method not in _READ_METHODS or body or _is_inconclusive(reply):
            return
        self._entries.pop(key, None)
        if _is_static(target, reply):
            if len(self._entries) >= _MAX_ENTRIES:
                del self._entries[next(iter(self._entries))]
            namespace = headers.get("X-Vault-Namespace", "")
            namespace_headers = {"X-Vault-Namespace": namespace} if namespace else {}
            self._entries[key] = _Entry(method, target, namespace_headers, token, reply, self._clock())

    def handle_write(self, method: str, target: str, headers: Mapping[str, str], body: bytes) -> None:
        """Discard all tokens' copies of a secret that a request has or may have changed, and read them again soon."""
        if method not in _WRITE_METHODS:
            return
        changed, due = _secret_name(target, headers), self._clock() - self._interval
        folder = _removed_folder(method, changed, body)
        for key, entry in self._entries.items():
            name = _secret_name(entry.target, entry.headers)
            if name == changed or (folder and name[: len(folder)] == folder):
                # A new object, so that a refresh which is in flight does not store the old value.
                self._entries[key] = replace(entry, reply=None, read_at=due, refreshing=False)

    def evict_token(self, token: str) -> None:
        """Evict all secrets that were read with ``token``."""
        self._retain(lambda entry: entry.token != token)

    def recheck(self) -> None:
        """Refresh all entries soon, because a revocation may have affected their tokens, for example as child
        tokens.
        """
        for entry in self._entries.values():
            entry.needs_recheck = True

    def clear(self, path: str = "", namespace: str = "") -> None:
        """Evict the secrets in ``namespace`` whose paths start with ``path``, or all secrets if ``path`` is empty."""
        self._retain(lambda entry: not (entry.target.startswith(path) and (not path or _namespace(entry) == namespace)))

    def _retain(self, predicate: Callable[[_Entry], bool]) -> None:
        self._entries = {key: entry for key, entry in self._entries.items() if predicate(entry)}

    def replace_token(self, old: str, new: str) -> None:
        """Transfer the entries of the previous auto-auth token to the new one, which must read them again before
        use.
        """
        for key, entry in list(self._entries.items()):
            if entry.token == old:
                del self._entries[key]
                key = static_cache_key(entry.method, entry.target, entry.headers, new, b"")
                due = self._clock() - self._interval
                self._entries.setdefault(key, _Entry(entry.method, entry.target, entry.headers, new, None, due))

    async def run(self) -> None:
        """Refresh the cache periodically until cancelled."""
        rounds = tasks.Group()
        try:
            while self._interval:
                await asyncio.sleep(self._interval / _TICKS_PER_INTERVAL)
                rounds.spawn(self.refresh())  # the next round does not wait for a request that hangs
        finally:
            await tasks.cancel_and_wait(*rounds)

    async def refresh(self) -> None:
        """Refresh the entries that are due, concurrently."""
        deadline = self._clock() - self._interval * (1 - 2 / _TICKS_PER_INTERVAL)
        due = {
            key: entry
            for key, entry in self._entries.items()
            if (entry.read_at <= deadline or entry.needs_recheck) and not entry.refreshing
        }
        for entry in due.values():
            entry.refreshing = True
        await asyncio.gather(*(self._refresh(key, entry) for key, entry in due.items()))

    async def _refresh(self, key: bytes, entry: _Entry) -> None:
        """Read one secret again, and update or evict its entry."""
        try:
            async with self._semaphores[entry.failed]:
                if self._entries.get(key) is not entry:
                    return
                entry.needs_recheck = False
                async with asyncio.timeout(_REFRESH_TIMEOUT_SECONDS):
                    reply = await self._send(entry.method, entry.target, entry.headers, entry.token, b"")
        except Unreachable, TimeoutError:
            reply = Reply(503, {}, b"")
        finally:
            entry.refreshing = False
        if self._entries.get(key) is not entry:  # a client has read it in the meantime
            return
        entry.failed = _is_inconclusive(reply)
        if _is_static(entry.target, reply):
            entry.reply, entry.read_at = reply, self._clock()
            return
        # Only an outage extends the life of an entry. A rate limit does not, because the holder of a revoked token
        # could keep the quota exhausted.
        if entry.failed and (
            (self._optimistic and is_outage(reply)) or self._clock() - entry.read_at <= self._interval
        ):
            return
        del self._entries[key]
        _log.info("evicted a secret from the cache", extra=values(path=entry.target, status=reply.status))
        if _is_invalid_token(reply):
            self.evict_token(entry.token)


def is_outage(reply: Reply) -> bool:
    """Return whether the server has failed, or an intermediary such as a load balancer has responded instead."""
    if reply.status >= 500:
        return not is_namespace_locked(reply.body.decode(errors="replace"))
    return reply.status >= 400 and not json_object(reply.body)


def _is_inconclusive(reply: Reply) -> bool:
    """Return whether a response does not show if the token may still read the secret."""
    return is_outage(reply) or (reply.status < 500 and is_temporary(reply.status))


def _is_invalid_token(reply: Reply) -> bool:
    """Return whether the server rejects the token as expired or revoked, rather than denying only this request."""
    return reply.status == 403 and any(
        "invalid token" in str(error) for error in json_object(reply.body).get("errors") or ()
    )


def _is_static(target: str, reply: Reply) -> bool:
    """Return whether a response is a cacheable KV secret or mount lookup."""
    if reply.status != 200 or reply.rest is not None or len(reply.body) > MAX_CACHED_BODY_BYTES:
        return False
    secret = json_object(reply.body)
    has_data = isinstance(secret.get("data"), dict) and not secret.get("wrap_info") and not secret.get("lease_id")
    return has_data and (secret.get("mount_type") == "kv" or target.startswith(_MOUNT_LOOKUP_PATH))


def _secret_name(target: str, headers: Mapping[str, str]) -> list[str]:
    """Return the segments that all requests for one secret share, however they name its namespace."""
    path = unquote(target.partition("?")[0]).removeprefix("/v1/")
    namespace = headers.get("X-Vault-Namespace", "").strip("/")
    return _segments(f"{'' if namespace == 'root' else namespace}/{path}")


def _segments(path: str) -> list[str]:
    return [segment for segment in path.split("/") if segment and segment not in _KV_V2_SEGMENTS]


def _removed_folder(method: str, name: list[str], body: bytes) -> list[str]:
    """Return the secret, folder, mount or namespace that a write to ``name`` moves away or deletes as a whole."""
    if "sys" not in name:
        return []
    start = name.index("sys")
    namespace, route = name[:start], name[start + 1 :]
    if method == "DELETE" and route[:1] in (["mounts"], ["namespaces"]):
        removed = route[1:]
    elif route in (["move"], ["remount"]) and not (params := json_object(body)).get("dry_run"):
        removed = _segments(str(params.get("from") or ""))
    else:
        return []
    return namespace + removed if removed else []


def _namespace(entry: _Entry) -> str:
    return entry.headers.get("X-Vault-Namespace", "").strip("/")
