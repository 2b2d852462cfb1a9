"""Caches responses that contain tokens or leases, and renews those until they expire.

Only tokens from logins through the agent's listeners are cached, along with the leases and tokens that were created
with one of those or with the auto-auth token.
"""

import json
import logging
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import field
from typing import Any
from urllib.parse import unquote

from ...common.backoff import Backoff
from ...common.logs.logs import values
from ...common.records import record_class
from ..lifetimes import (
    NOT_EXTENDED,
    PERMISSION_DENIED_MESSAGE,
    TOKEN_REPLACED,
    RenewalPlan,
    SuspendAwareClock,
    is_temporary,
    log_given_up,
    plan_renewal,
)
from ..persistence import Persistence
from .static_cache import MAX_CACHED_BODY_BYTES, StaticSecretCache
from .upstream import Reply, Unreachable, json_object

_log = logging.getLogger("caveau.agent.cache")

_REVOCATION = re.compile(
    r"/v1/(?:[^/]+/)*?((?:auth/token|sys/leases|sys)/revoke(?:-self|-accessor|-orphan|-prefix|-force)?(?:/.*)?)"
)
"""Matches the path of a revocation request. The group captures it without the namespace prefix."""
_BACKOFF = Backoff(5.0, 30.0)  # after a failed renewal
_TOKEN_CHECK_INTERVAL_SECONDS = 5.0  # minimum time between two checks whether a token still exists
_MAX_ENTRIES = 10_000
"""When the cache is full, further responses are forwarded without being cached."""

_REVOKED, _CLEARED = "it was revoked", "a client has cleared the cache"

_SAVED_KEY_PREFIX = "answer/"
_SAVED_FIELDS = "path", "namespace", "token", "first_ttl", "lease", "issued", "accessor"

Send = Callable[[str, str, Mapping[str, str], str, bytes], Awaitable[Reply]]


class InvalidClear(Exception):
    """A request to clear the cache is invalid."""


@record_class(slots=True, eq=False)
class _Entry:
    """A cached response. ``token`` made the request, which created either a ``lease`` or another token, ``issued``."""

    reply: Reply = field(repr=False)
    path: str
    namespace: str
    token: str = field(repr=False)
    plan: RenewalPlan
    first_ttl: float
    kept: float
    lease: str = ""
    issued: str = field(default="", repr=False)
    accessor: str = ""
    checked: float = float("-inf")
    failures: int = 0  # consecutive failed renewals


class LeaseCache:
    """The cache of responses with tokens and leases.

    ``send`` sends a request to the server. Entries are persisted in ``saved`` for the next agent run. Evicting a token
    also evicts its static secrets from ``static_cache``. If ``cache_dynamic`` is false, no responses are cached here.
    """

    def __init__(self, send: Send, saved: Persistence, static_cache: StaticSecretCache, cache_dynamic: bool) -> None:
        self._send, self._saved, self._static_cache, self._cache_dynamic, self.clock = (
            send,
            saved,
            static_cache,
            cache_dynamic,
            SuspendAwareClock(),
        )
        self._entries = {
            bytes.fromhex(name): _restore_entry(record, self.clock())
            for name, record in saved.restored_with_prefix(_SAVED_KEY_PREFIX)
        }
        self._auto_auth_token = str(saved.restored.get("token", {}).get("token") or "")

    def set_token(self, token: str) -> None:
        """Switch to a new auto-auth token, and evict everything that the previous one created."""
        if self._auto_auth_token and token != self._auto_auth_token:
            self._static_cache.replace_token(self._auto_auth_token, token)
            self._evict_token(self._auto_auth_token, TOKEN_REPLACED)
        self._auto_auth_token = token

    def get(self, key: bytes) -> Reply | None:
        """Return the cached response for ``key``, marked with its age, or None if there is none or its token or lease
        has expired.
        """
        entry = self._entries.get(key)
        if entry is None or self.clock() >= entry.plan.ends:  # ``renew`` may be waiting for another entry
            return None
        return entry.reply.from_cache(self.clock() - entry.kept)

    def handle_response(
        self,
        key: bytes,
        path: str,
        headers: Mapping[str, str],
        token: str,
        body: bytes,
        reply: Reply,
        elapsed: float = 0.0,
    ) -> None:
        """Cache a response if it has a renewable lease or token. If it confirms a revocation, evict what was
        revoked. ``elapsed`` is the duration of the request in seconds, which counts toward the TTL.
        """
        if reply.is_outcome_unknown:
            self.handle_revocation(path, token, body)
        if reply.status >= 300 or reply.rest is not None or len(reply.body) > MAX_CACHED_BODY_BYTES:
            return
        if self.handle_revocation(path, token, body) or not self._cache_dynamic:
            return
        secret = json_object(reply.body)
        auth = secret.get("auth") or {}
        issued, lease = str(auth.get("client_token") or ""), str(secret.get("lease_id") or "")
        ttl = float((auth if issued else secret).get("lease_duration") or 0)
        renewable = bool((auth if issued else secret).get("renewable"))
        is_managed = token == self._auto_auth_token != "" or any(
            token == cached.issued != "" for cached in self._entries.values()
        )
        orphan = bool(issued) and (bool(auth.get("orphan")) or not token)
        if (
            not (issued or lease)
            or not renewable
            or not ttl
            or not (is_managed or orphan)
            or len(self._entries) >= _MAX_ENTRIES
        ):
            return
        now = self.clock()
        namespace = headers.get("X-Vault-Namespace", "").strip("/")
        entry = self._entries[key] = _Entry(
            reply, path, namespace, token, plan_renewal(now - elapsed, ttl, ttl, True), ttl, now, lease, issued,
            str(auth.get("accessor") or ""),
        )  # fmt: skip
        self._saved.put(_SAVED_KEY_PREFIX + key.hex(), _serialize_entry(entry, now))
        _log.debug("cached a response", extra=values(path=path))

    def handle_revocation(self, path: str, token: str, body: bytes) -> bool:
        """If a request that may have taken effect is a revocation, evict what it revokes and return True."""
        if not (revocation := _REVOCATION.fullmatch(unquote(path))):
            return False
        self._evict_revoked(revocation[1], token, body)
        if revocation[1].startswith("auth/token/"):
            self._static_cache.recheck()
        return True

    async def check_token(self, token: str) -> None:
        """Check a token for which the server has denied a request.

        If it was revoked elsewhere, evict its login response, so that the application gets a new token when it logs in
        again.
        """
        for key, entry in list(self._entries.items()):
            if entry.issued != token or not token or self.clock() < entry.checked + _TOKEN_CHECK_INTERVAL_SECONDS:
                continue
            entry.checked = self.clock()
            try:
                reply = await self._send("GET", "/v1/auth/token/lookup-self", _namespace_headers(entry), token, b"")
            except Unreachable:
                continue
            if reply.status == 403 and PERMISSION_DENIED_MESSAGE not in _error_text(reply):
                self._evict([key], "it has expired or was revoked")

    @property
    def due(self) -> float:
        """The time at which the next entry must be renewed or evicted."""
        return min((entry.plan.due for entry in self._entries.values()), default=float("inf"))

    async def renew(self) -> None:
        """Renew the entries that are due, and evict those that can no longer be renewed."""
        now = self.clock()
        for key, entry in list(self._entries.items()):
            if entry.plan.due > now or self._entries.get(key) is not entry:
                continue
            if reason := await self._renew_entry(entry) if entry.plan.renews else NOT_EXTENDED:
                self._evict([key], reason)
            elif self._entries.get(key) is entry:
                # with its new expiration time
                self._saved.put(_SAVED_KEY_PREFIX + key.hex(), _serialize_entry(entry, self.clock()))

    async def _renew_entry(self, entry: _Entry) -> str:
        """Renew an entry's token or lease and update its plan. Returns the reason to evict the entry, if any."""
        headers = _namespace_headers(entry)
        if entry.issued:
            request = ("/v1/auth/token/renew-self", headers, entry.issued, b"{}")
        else:
            request = ("/v1/sys/leases/renew", headers, entry.token, json.dumps({"lease_id": entry.lease}).encode())
        requested = self.clock()
        try:
            reply = await self._send("PUT", *request)
        except Unreachable:
            reply = Reply(503, {}, b"")
        now = self.clock()
        if is_temporary(reply.status) and now < entry.plan.ends:
            entry.failures += 1
            delay = _BACKOFF.capped_delay(entry.failures, reply.headers.get("Retry-After", ""))
            delay = min(delay, max((entry.plan.ends - now) / 2, _BACKOFF.first))  # try again before it expires
            entry.plan = entry.plan._replace(due=min(now + delay, entry.plan.ends))
            return ""
        entry.failures = 0
        secret = json_object(reply.body)
        if reply.status >= 300:
            return f"the renewal failed with {reply.status}: {_error_text(reply)}"
        secret = (secret.get("auth") or {}) if entry.issued else secret
        ttl = float(secret.get("lease_duration") or 0)
        entry.plan = plan_renewal(requested, ttl, entry.first_ttl, bool(secret.get("renewable")))
        return "" if ttl > 0 else NOT_EXTENDED

    def _evict(self, keys: Iterable[bytes], reason: str, children: bool = True) -> None:
        """Evict entries and, if ``children`` is set, everything that their tokens created."""
        for key in list(keys):
            if entry := self._entries.pop(key, None):
                log_given_up(entry.lease, entry.accessor, reason)
                self._saved.remove(_SAVED_KEY_PREFIX + key.hex())
                if entry.issued and children:
                    self._evict_token(entry.issued, "the agent has given up the token that created it")

    def _evict_token(self, token: str, reason: str, children: bool = True) -> None:
        """Evict a token, its leases and its static secrets and, if ``children`` is set, its child tokens."""
        self._static_cache.evict_token(token)
        self._evict(self._matching_keys(lambda entry: entry.issued == token), reason, children)
        self._evict(self._matching_keys(lambda entry: entry.token == token and (children or bool(entry.lease))), reason)

    def _matching_keys(self, predicate: Callable[[_Entry], bool]) -> list[bytes]:
        """Return the keys of the entries that satisfy ``predicate``."""
        return [key for key, entry in self._entries.items() if predicate(entry)]

    def _evict_revoked(self, path: str, token: str, body: bytes) -> None:
        """Evict whatever a successful revocation request to ``path`` has revoked."""
        params = json_object(body)
        action = path.removeprefix("auth/").removeprefix("sys/").removeprefix("leases/")
        action, _, rest = action.removeprefix("token/").partition("/")
        if action == "revoke-self":
            self._evict_token(token, _REVOKED)
        elif action == "revoke-accessor":
            self._evict(self._matching_keys(lambda entry: entry.accessor == params.get("accessor") != ""), _REVOKED)
        elif path.startswith("auth/token/"):
            self._evict_token(str(params.get("token") or rest), _REVOKED, children=action != "revoke-orphan")
        elif action == "revoke":
            lease = rest or params.get("lease_id")
            self._evict(self._matching_keys(lambda entry: entry.lease == lease), _REVOKED)
        else:  # revoke-prefix and revoke-force
            self._evict(self._matching_keys(lambda entry: bool(entry.lease) and entry.lease.startswith(rest)), _REVOKED)

    def clear(self, body: bytes) -> None:
        """Evict the entries that a ``cache-clear`` request selects. Raises InvalidClear if the request is invalid."""
        params = json_object(body)
        kind, value = params.get("type"), params.get("value")
        if not kind:
            raise InvalidClear("failed to parse clear input: no type provided")
        namespace = str(params.get("namespace") or "").strip("/")
        if kind == "all":
            self._evict(self._entries, _CLEARED)
            self._static_cache.clear()
            return
        if not isinstance(value, str) or not value:
            raise InvalidClear("no value(s) provided to clear corresponding cache entries")
        match kind:
            case "request_path":
                self._evict(
                    self._matching_keys(lambda entry: entry.namespace == namespace and entry.path.startswith(value)),
                    _CLEARED,
                )
                self._static_cache.clear(value, namespace)
            case "lease":
                self._evict(self._matching_keys(lambda entry: entry.lease == value), _CLEARED)
            case "token":
                self._evict_token(value, _CLEARED)
            case "token_accessor":
                self._evict(self._matching_keys(lambda entry: entry.accessor == value), _CLEARED)
            case _:
                raise InvalidClear("type must be request_path, lease, token, token_accessor or all")


def _error_text(reply: Reply) -> str:
    return " ".join(map(str, json_object(reply.body).get("errors") or ()))


def _namespace_headers(entry: _Entry) -> dict[str, str]:
    return {"X-Vault-Namespace": entry.namespace} if entry.namespace else {}


def _serialize_entry(entry: _Entry, now: float) -> dict[str, Any]:
    """Convert an entry to a JSON object. Times are in seconds since the epoch."""
    status, headers, body, _ = entry.reply
    reply = {"status": status, "headers": dict(headers), "body": body.decode("latin-1")}
    offset = time.time() - now
    times = {"kept": entry.kept + offset, "expires": entry.plan.ends + offset}
    return {**{name: getattr(entry, name) for name in _SAVED_FIELDS}, "reply": reply, **times}


def _restore_entry(record: dict[str, Any], now: float) -> _Entry:
    """Restore a persisted entry. It is due for renewal immediately, and is evicted if the server rejects that."""
    age = time.time() - record["kept"]
    reply = record["reply"]
    response = Reply(reply["status"], reply["headers"], reply["body"].encode("latin-1"))
    fields = {name: record[name] for name in _SAVED_FIELDS if name in record}  # another version may have saved others
    # Older versions did not save the expiration time.
    remaining = record["expires"] - time.time() if "expires" in record else record["first_ttl"]
    immediate_plan = RenewalPlan(now, True, now + remaining)
    return _Entry(reply=response, plan=immediate_plan, kept=now - age, **fields)
