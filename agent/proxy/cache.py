"""Keeps answers with tokens and leases, and renews what they contain until it expires.

Only what the agent knows is kept: tokens of logins through its listeners, and leases and tokens that were created with
one of those or with the agent's own.
"""

from __future__ import annotations

import json
import logging
import re
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import field
from typing import Any
from urllib.parse import unquote

from ...framework.records import dataclass
from ...server.logs.logs import values
from ..lifetimes import DENIED, Elapsed, Plan, is_temporary, plan, spread
from ..saved import Saved
from .copies import LARGEST, Copies
from .upstream import Reply, Unreachable, json_object

_log = logging.getLogger("caveau.agent.cache")

_REVOCATION = re.compile(
    r"/v1/(?:[^/]+/)*?((?:auth/token|sys/leases|sys)/revoke(?:-self|-accessor|-orphan|-prefix|-force)?(?:/.*)?)"
)
"""Matches the path of a revocation. The group has it without the namespace that it may begin with."""
_RETRY = 5.0  # seconds after a renewal that failed
_CHECK = 5.0  # seconds between two checks whether a token still exists
_MOST = 10_000
"""Maximum number of answers. More are passed on without being kept."""

_SAVED = "answer/"
_SAVED_FIELDS = "path", "namespace", "token", "first_ttl", "lease", "issued", "accessor"

Send = Callable[[str, str, Mapping[str, str], str, bytes], Awaitable[Reply]]


class InvalidClear(Exception):
    """A request to clear the cache is invalid."""


@dataclass(slots=True, eq=False)
class _Entry:
    """``token`` has created what the answer contains: a ``lease``, or another token, ``issued``."""

    reply: Reply = field(repr=False)
    path: str
    namespace: str
    token: str = field(repr=False)
    plan: Plan
    first_ttl: float
    kept: float
    lease: str = ""
    issued: str = field(default="", repr=False)
    accessor: str = ""
    checked: float = float("-inf")


class LeaseCache:
    """``send`` sends a request to the server. Answers are ``saved`` for the next agent. When the cache forgets a
    token, it also forgets its ``copies`` of static secrets. If not ``keeps``, it has only these."""

    def __init__(self, send: Send, saved: Saved, copies: Copies, keeps: bool) -> None:
        self._send, self._saved, self._copies, self._keeps, self.clock = send, saved, copies, keeps, Elapsed()
        self._entries = {bytes.fromhex(name): _restored(found, self.clock()) for name, found in saved.named(_SAVED)}
        self._own = str(saved.restored.get("token", {}).get("token") or "")  # the agent's token

    def use(self, token: str) -> None:
        """The agent has a new token. What the old one has created ends with it."""
        if self._own and token != self._own:
            self._copies.replace_token(self._own, token)
            self._evict_token(self._own)
        self._own = token

    def get(self, key: bytes) -> Reply | None:
        entry = self._entries.get(key)
        if entry is None or self.clock() >= entry.plan.ends:  # ``renew`` may be waiting for another entry
            return None
        return entry.reply.from_cache(self.clock() - entry.kept)

    def offer(self, key: bytes, path: str, headers: Mapping[str, str], token: str, body: bytes, reply: Reply) -> None:
        """Keep an answer if it has a lease or a token. If it confirms a revocation, forget what was revoked."""
        if reply.status >= 300 or reply.rest is not None or len(reply.body) > LARGEST:
            return
        if revocation := _REVOCATION.fullmatch(unquote(path)):
            self._revoked(revocation[1], token, body)
            if revocation[1].startswith("auth/token/"):
                self._copies.recheck()
            return
        if not self._keeps:
            return
        secret = json_object(reply.body)
        auth = secret.get("auth") or {}
        issued, lease = str(auth.get("client_token") or ""), str(secret.get("lease_id") or "")
        ttl = float((auth if issued else secret).get("lease_duration") or 0)
        renewable = bool((auth if issued else secret).get("renewable"))
        known = token == self._own != "" or any(token == each.issued != "" for each in self._entries.values())
        orphan = bool(issued) and (bool(auth.get("orphan")) or not token)
        if not (issued or lease) or not renewable or not ttl or not (known or orphan) or len(self._entries) >= _MOST:
            return
        now = self.clock()
        namespace = headers.get("X-Vault-Namespace", "").strip("/")
        entry = self._entries[key] = _Entry(
            reply, path, namespace, token, plan(now, ttl, ttl, True), ttl, now, lease, issued,
            str(auth.get("accessor") or ""),
        )  # fmt: skip
        self._saved.put(_SAVED + key.hex(), _saved(entry, now))
        _log.debug("kept an answer", extra=values(path=path))

    async def doubt(self, token: str) -> None:
        """The server has refused a request with this token. If somebody else has revoked it, forget the answer with it,
        so that the application gets another one when it logs in again."""
        for key, entry in list(self._entries.items()):
            if entry.issued != token or not token or self.clock() < entry.checked + _CHECK:
                continue
            entry.checked = self.clock()
            try:
                reply = await self._send("GET", "/v1/auth/token/lookup-self", _namespace(entry), token, b"")
            except Unreachable:
                continue
            if reply.status == 403 and DENIED not in " ".join(map(str, json_object(reply.body).get("errors") or ())):
                self._evict([key])

    @property
    def due(self) -> float:
        return min((entry.plan.due for entry in self._entries.values()), default=float("inf"))

    async def renew(self) -> None:
        """Renew what is due, and forget what can no longer be renewed."""
        now = self.clock()
        for key, entry in list(self._entries.items()):
            if entry.plan.due > now or self._entries.get(key) is not entry:
                continue
            if not entry.plan.renews or not await self._renewed(entry):
                self._evict([key])
            elif self._entries.get(key) is entry:
                self._saved.put(_SAVED + key.hex(), _saved(entry, self.clock()))  # with its new expiration time

    async def _renewed(self, entry: _Entry) -> bool:
        headers = _namespace(entry)
        if entry.issued:
            request = ("/v1/auth/token/renew-self", headers, entry.issued, b"{}")
        else:
            request = ("/v1/sys/leases/renew", headers, entry.token, json.dumps({"lease_id": entry.lease}).encode())
        try:
            reply = await self._send("PUT", *request)
        except Unreachable:
            reply = Reply(503, {}, b"")
        now = self.clock()
        if is_temporary(reply.status) and now < entry.plan.ends:
            entry.plan = entry.plan._replace(due=min(now + spread(_RETRY), entry.plan.ends))
            return True
        secret = json_object(reply.body) if reply.status < 300 else {}
        secret = (secret.get("auth") or {}) if entry.issued else secret
        ttl = float(secret.get("lease_duration") or 0)
        entry.plan = plan(now, ttl, entry.first_ttl, bool(secret.get("renewable")))
        return ttl > 0

    def _evict(self, keys: Iterable[bytes], children: bool = True) -> None:
        """Forget answers, and those that the tokens in them have created."""
        for key in list(keys):
            if entry := self._entries.pop(key, None):
                self._saved.remove(_SAVED + key.hex())
                if entry.issued and children:
                    self._evict_token(entry.issued)

    def _evict_token(self, token: str, children: bool = True) -> None:
        self._copies.forget(token)
        self._evict([key for key, each in self._entries.items() if each.issued == token], children)
        self._evict([key for key, each in self._entries.items() if each.token == token and (children or each.lease)])

    def _matching(self, test: Callable[[_Entry], bool]) -> list[bytes]:
        return [key for key, entry in self._entries.items() if test(entry)]

    def _revoked(self, path: str, token: str, body: bytes) -> None:
        given = json_object(body)
        what = path.removeprefix("auth/").removeprefix("sys/").removeprefix("leases/")
        what, _, rest = what.removeprefix("token/").partition("/")
        if what == "revoke-self":
            self._evict_token(token)
        elif what == "revoke-accessor":
            self._evict(self._matching(lambda each: each.accessor == given.get("accessor") != ""))
        elif path.startswith("auth/token/"):
            self._evict_token(str(given.get("token") or rest), children=what != "revoke-orphan")
        elif what == "revoke":
            lease = rest or given.get("lease_id")
            self._evict(self._matching(lambda each: each.lease == lease))
        else:  # revoke-prefix and revoke-force
            self._evict(self._matching(lambda each: bool(each.lease) and each.lease.startswith(rest)))

    def clear(self, body: bytes) -> None:
        """Forget the answers that a request for ``cache-clear`` names. Raises InvalidClear."""
        given = json_object(body)
        kind, value = given.get("type"), given.get("value")
        if not kind:
            raise InvalidClear("failed to parse clear input: no type provided")
        namespace = str(given.get("namespace") or "").strip("/")
        if kind == "all":
            self._evict(self._entries)
            self._copies.clear()
            return
        if not isinstance(value, str) or not value:
            raise InvalidClear("no value(s) provided to clear corresponding cache entries")
        match kind:
            case "request_path":
                self._evict(self._matching(lambda each: each.namespace == namespace and each.path.startswith(value)))
                self._copies.clear(value, namespace)
            case "lease":
                self._evict(self._matching(lambda each: each.lease == value))
            case "token":
                self._evict_token(value)
            case "token_accessor":
                self._evict(self._matching(lambda each: each.accessor == value))
            case _:
                raise InvalidClear("type must be request_path, lease, token, token_accessor or all")


def _namespace(entry: _Entry) -> dict[str, str]:
    return {"X-Vault-Namespace": entry.namespace} if entry.namespace else {}


def _saved(entry: _Entry, now: float) -> dict[str, Any]:
    """An entry as JSON. Times are in seconds since the epoch."""
    status, headers, body, _ = entry.reply
    reply = {"status": status, "headers": dict(headers), "body": body.decode("latin-1")}
    offset = time.time() - now
    times = {"kept": entry.kept + offset, "expires": entry.plan.ends + offset}
    return {**{name: getattr(entry, name) for name in _SAVED_FIELDS}, "reply": reply, **times}


def _restored(found: dict[str, Any], now: float) -> _Entry:
    """The entry is renewed soon. If the server refuses that, it is forgotten."""
    age = time.time() - found["kept"]
    reply = found["reply"]
    answer = Reply(reply["status"], reply["headers"], reply["body"].encode("latin-1"))
    known = {name: found[name] for name in _SAVED_FIELDS if name in found}  # another version may have saved others
    # Older versions did not save the expiration time.
    remaining = found["expires"] - time.time() if "expires" in found else found["first_ttl"]
    soon = Plan(now, True, now + remaining)
    return _Entry(reply=answer, plan=soon, kept=now - age, **known)
