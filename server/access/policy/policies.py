"""Stores ACL policies, and compiles the ACLs of tokens."""

import asyncio
import logging
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from time import perf_counter
from typing import Any

import orjson

from ....common.clock import Clock
from ....common.errors import InvalidRequest
from ....framework.memo import Memo
from ....framework.metrics import Timing
from ....framework.recent_cache import IDLE_SECONDS, SHORT_IDLE_SECONDS, RecentCache
from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.store import Store, Transaction, Watch, unchanged
from ...mounts.layout import AMBIGUOUS_POLICIES, ROOT
from ...mounts.mounts import Router
from ..expiry.expiry_index import ExpiryIndex, is_due
from ..expiry.lease_index import escape, unescape
from . import ACL, Policy, builtin, parse_policy
from .intersection import IntersectionACL
from .kv_grants import Grantee, with_grants
from .restrictions import as_denials

_log = logging.getLogger("caveau.server.policy.policies")

RESERVED_POLICIES = ("response-wrapping", "control-group")
"""Policies for tokens that the server creates itself. They cannot be written or assigned."""

POLICY_KIND = "policy"
"""The kind of policy entries in the expiry index."""

_MAX_CACHED_ACLS = 10_000  # for tokens without an entity
_MAX_INLINE_PARSE_BYTES = 16 << 10
"""Texts longer than this are parsed in a thread. This takes about half a millisecond for each KiB."""
_MAX_INLINE_COMPILE_RULES = 1000
"""ACLs with more rules than this are compiled in a thread. This takes about 5 microseconds for each rule."""

_LEGACY_DEFAULTS = {"template_slashes": False, "template_wildcards": False, "expiration": None}
"""How fields that earlier releases omitted are read, whatever the API's defaults are. See also ``upgrade.py``."""

CachedAcl = tuple[ACL, list[tuple[str, bytes | None]], Watch]
"""An ACL, the stored policies from which it was compiled, and a watch that detects changes to them."""


@dataclass(frozen=True, slots=True)
class StoredPolicy:
    """The original text of a policy, and its parsed form.

    ``version`` counts the writes, and ``modified`` is the time of the last one in seconds since the epoch. Both are 0
    for built-in policies. With ``cas_required``, the next write must name the version that it replaces.
    """

    text: str
    policy: Policy
    version: int = 0
    modified: float = 0.0
    cas_required: bool = False


class PolicyStore:
    """The ACL policies of the namespace with the storage ``prefix``. ``gets`` measures the duration of reads."""

    def __init__(self, prefix: str, clock: Clock, gets: Timing, expiry_index: ExpiryIndex, router: Router) -> None:
        self._router = router
        self._namespace = prefix
        self._prefix = f"{prefix}sys/policy/"
        self._clock = clock
        self._gets = gets
        self._expiry_index = expiry_index
        self._parsed = Memo(_decode, idle_seconds=IDLE_SECONDS)
        self._parsed_large = Memo(_decode)  # kept for longer, because parsing one can take a second
        self._thread_lock = asyncio.Lock()  # held while a large policy is parsed or compiled
        self._compiled: RecentCache[tuple[str, ...], CachedAcl] = RecentCache(_MAX_CACHED_ACLS, SHORT_IDLE_SECONDS)
        self._builtin = {
            name: StoredPolicy(text, parse_policy(name, text))
            for name, text in (
                ("root", builtin.ROOT),
                ("response-wrapping", builtin.RESPONSE_WRAPPING),
                ("control-group", builtin.CONTROL_GROUP),
            )
        }
        if prefix != ROOT.prefix:  # the root policy covers all namespaces
            del self._builtin["root"]

    async def names(self, view: ReadView, prefix: str = "") -> list[str]:
        """List the policy names that start with ``prefix``. ``root``, which exists only in the root namespace, comes
        last.
        """
        names = [unescape(name) if "%" in name else name for name in await view.list(self._prefix)]
        names += self._builtin.keys() & {"root"}
        return [name for name in names if name.startswith(prefix)] if prefix else names

    async def get(self, view: ReadView, name: str) -> StoredPolicy | None:
        """Return a built-in or stored policy, or None if it does not exist or has expired."""
        if name in self._builtin:
            return self._builtin[name]
        began = perf_counter()
        stored = await self._read(view, name)
        self._gets.observe(perf_counter() - began)
        return None if stored is None or self._is_policy_expired(stored.policy) else stored

    async def _read(self, view: ReadView, name: str) -> StoredPolicy | None:
        """Read and parse a stored policy, even if it has expired."""
        raw = await view.get(self._key(name))
        return None if raw is None else await self._parse_cached(name, raw)

    async def _parse_cached(self, name: str, raw: bytes) -> StoredPolicy:
        """Parse a stored record, using the cache. Large policies are parsed in a thread."""
        if len(raw) <= _MAX_INLINE_PARSE_BYTES:
            return self._parsed(name, raw)
        async with self._thread_lock:  # only one request parses it, and the others wait for that
            if not self._parsed_large.is_cached(name, raw):
                self._parsed_large.prime(name, raw, await asyncio.to_thread(_decode, name, raw))
        return self._parsed_large(name, raw)

    def _is_policy_expired(self, policy: Policy) -> bool:
        return policy.expiration is not None and is_due(policy.expiration, self._clock.time())

    def _key(self, name: str) -> str:
        """Return the storage key of a policy, with slashes in its name escaped."""
        if "/" in name or "%" in name:
            name = escape(name)
        return self._prefix + name

    async def put(
        self,
        view: View,
        name: str,
        text: str,
        *,
        cas: int | None = None,
        cas_required: bool = False,
        **settings: Any,
    ) -> Policy:
        """Parse and store a policy. ``settings`` are passed to ``parse_policy``.

        Raises InvalidRequest if it is invalid or reserved, or if its current version is not ``cas`` (-1: it must not
        exist).
        """
        if name in ("root", *RESERVED_POLICIES):
            raise InvalidRequest(f'cannot update "{name}" policy')
        if len(text) <= _MAX_INLINE_PARSE_BYTES:
            policy = parse_policy(name, text, **settings)
        else:
            policy = await asyncio.to_thread(parse_policy, name, text, **settings)
        for rule in policy.rules:
            if rule.mfa_methods:  # policies of earlier versions can have it
                raise InvalidRequest(
                    f'path "{rule.path}" on line {rule.line}: mfa_methods cannot be enforced: remove it, '
                    "and require MFA at login instead (identity/mfa/login-enforcement)"
                )
        if self._is_policy_expired(policy):
            raise InvalidRequest("refusing to update policy as expiration time has already elapsed")
        old = await self._read(view, name)
        current = old if old is not None and not self._is_policy_expired(old.policy) else None
        _check_version(current, cas, cas_required)
        self._unschedule_expiry(view, name, old)
        await self._clear_ambiguity_marker(view, name)
        version = current.version + 1 if current is not None else 1
        self.save(view, StoredPolicy(text, policy, version, self._clock.time(), cas_required))
        return policy

    def save(self, view: View, stored: StoredPolicy) -> None:
        """Store a policy without validation. No policy with this name may exist yet, except for ``default``."""
        policy = stored.policy
        # Every field is stored, so that a change of a default cannot change the meaning of a stored policy.
        raw = orjson.dumps({
            "text": stored.text,
            "version": stored.version,
            "modified": stored.modified,
            "cas_required": stored.cas_required,
            "template_slashes": policy.template_slashes,
            "template_wildcards": policy.template_wildcards,
            "expiration": policy.expiration,
        })  # fmt: skip
        view.put(self._key(policy.name), raw)
        cache = self._parsed if len(raw) <= _MAX_INLINE_PARSE_BYTES else self._parsed_large
        cache.prime(policy.name, raw, stored)
        if policy.expiration is not None:
            self._expiry_index.add(view, self._namespace, policy.expiration, POLICY_KIND, escape(policy.name))

    async def delete(self, view: View, name: str) -> None:
        """Delete a policy and cancel its expiry. Raises InvalidRequest for default, root and reserved policies."""
        if name == "default":
            raise InvalidRequest("cannot delete default policy")
        if name in ("root", *RESERVED_POLICIES):
            raise InvalidRequest(f'cannot delete "{name}" policy')
        self._unschedule_expiry(view, name, await self._read(view, name))
        view.delete(self._key(name))
        await self._clear_ambiguity_marker(view, name)

    async def _clear_ambiguity_marker(self, view: View, name: str) -> None:
        """Remove the marker of an ambiguous policy (see ``upgrade.py``)."""
        marker = AMBIGUOUS_POLICIES + self._namespace.removeprefix("namespaces/") + escape(name)
        if await get_intact(view, marker) is not None:
            view.delete(marker)

    def _unschedule_expiry(self, view: View, name: str, stored: StoredPolicy | None) -> None:
        if stored is not None and stored.policy.expiration is not None:
            self._expiry_index.remove(view, self._namespace, stored.policy.expiration, POLICY_KIND, escape(name))

    async def expire(self, txn: Transaction, id_: str) -> None:
        """Delete a policy that is due, unless its expiration has changed."""
        name = unescape(id_)
        stored = await self._read(txn, name)
        expiration = None if stored is None else stored.policy.expiration
        if expiration is not None and self._clock.is_due(expiration):
            txn.delete(self._key(name))

    def cached_acl(self, token_policies: tuple[str, ...]) -> ACL | None:
        """Return the cached ACL of a token without an entity, or None. This is the synchronous fast path of ``acl``."""
        cached = self._compiled.get(token_policies)
        return cached[0] if cached is not None and self._is_current(cached) else None

    async def acl(
        self,
        store: Store,
        token_policies: tuple[str, ...],
        profile: Grantee | None = None,
        omitted: tuple[str, ...] = (),
    ) -> ACL:
        """Return the ACL for ``token_policies``, plus the policies and KV grants of the entity's ``profile``.

        For ``omitted``, see ``TokenEntry.ancestor_policies``. The ACL is cached until one of its policies changes. One
        that depends on a profile is discarded with that profile.
        """
        compiled: RecentCache[tuple[str, ...], CachedAcl] = self._compiled if profile is None else profile.compiled
        cache_key = (*token_policies, "", *omitted) if omitted else token_policies
        cached = compiled.get(cache_key)
        if cached is not None and self._is_current(cached):
            return cached[0]
        names = dict.fromkeys(token_policies if profile is None else token_policies + profile.policies)
        suspended = [name for name in profile.with_suspended_groups.policies if name not in names] if profile else []
        omitted = tuple(name for name in omitted if name not in names)
        began = perf_counter()
        # Built-in policies are not read, so that a root token also works on damaged storage.
        stored_names = [name for name in (*names, *suspended, *omitted) if name not in self._builtin]
        stored = [(key, await store.get(key)) for key in map(self._key, stored_names)]
        self._gets.observe(perf_counter() - began)
        if cached is not None and stored == cached[1] and not self._is_acl_expired(cached[0]):
            acl = cached[0]  # unchanged, although its entries were evicted from the storage cache
        else:
            records = {name: raw for name, (_, raw) in zip(stored_names, stored, strict=True) if raw}
            policies = await self._decode_all(names, records)
            former = await self._decode_all(suspended, records)
            limits = [as_denials(policy) for policy in await self._decode_all(omitted, records)]
            if sum(len(policy.rules) for policy in (*policies, *former, *limits)) <= _MAX_INLINE_COMPILE_RULES:
                acl = self._compile(policies, former, limits, profile)
            else:
                async with self._thread_lock:
                    cached = compiled.get(cache_key)
                    if cached is not None and self._is_current(cached):  # compiled by another request in the meantime
                        return cached[0]
                    acl = await asyncio.to_thread(self._compile, policies, former, limits, profile)
            for blocked in acl.blocked:
                _log.warning("%s", blocked.explain(f"entity {profile.id}" if profile else ""))
        compiled.put(cache_key, (acl, stored, store.watch(stored)))
        return acl

    async def _decode_all(self, names: Iterable[str], records: Mapping[str, bytes]) -> list[Policy]:
        """Return those of the policies that are built in, or are among the stored ``records``."""
        decoded = [
            await self._parse_cached(name, records[name]) if name in records else self._builtin.get(name)
            for name in names
        ]
        return [item.policy for item in decoded if item]

    def _compile(
        self, policies: list[Policy], suspended: list[Policy], limits: list[Policy], profile: Grantee | None
    ) -> ACL:
        """``suspended`` are the policies of suspended groups. The deny rules in ``limits`` apply only to grants."""
        now = self._clock.time()

        def compile_for(policies: list[Policy], profile: Grantee | None) -> ACL:
            acl = ACL(policies, profile, now=now)
            with_limits = ACL(policies + limits, profile, now=now) if any(each.rules for each in limits) else acl
            return with_grants(acl, profile, self._router, with_limits)

        acl, former = compile_for(policies, profile), profile and profile.with_suspended_groups
        return acl if former is profile else IntersectionACL(acl, compile_for(policies + suspended, former))

    def _is_current(self, cached: CachedAcl) -> bool:
        """Return whether a cached ACL is still valid: its policies are unchanged and none has expired."""
        return unchanged(cached[2]) and not self._is_acl_expired(cached[0])

    def _is_acl_expired(self, acl: ACL) -> bool:
        if acl.valid_from is not None and self._clock.time() < acl.valid_from:  # the clock has gone back
            return True
        return acl.expires_at is not None and acl.expires_at <= self._clock.time()


def _decode(name: str, raw: bytes) -> StoredPolicy:
    """Decode a stored ACL policy and parse its text. Settings that older records lack get their legacy defaults."""
    settings = _LEGACY_DEFAULTS | orjson.loads(raw)
    text = settings.pop("text")
    metadata = {key: settings.pop(key) for key in ("version", "modified", "cas_required") if key in settings}
    return StoredPolicy(text, parse_policy(name, text, **settings), **metadata)


def _check_version(stored: StoredPolicy | None, cas: int | None, cas_required: bool) -> None:
    """Enforce check-and-set for a policy write.

    Raises InvalidRequest if ``cas`` is required but missing, or does not match the stored version. A ``cas`` of -1
    requires that the policy does not exist.
    """
    if cas is None:
        if cas_required or (stored is not None and stored.cas_required):
            raise InvalidRequest("check-and-set parameter required for this call")
    elif cas == -1:
        if stored is not None:
            raise InvalidRequest("check-and-set parameter set to -1 on existing entry")
    elif cas != (version := 0 if stored is None else stored.version):
        raise InvalidRequest(f"check-and-set parameter {cas} did not match the current version {version}")


def normalize_policy_names(names: Iterable[str], *, default: bool) -> tuple[str, ...]:
    """Normalize policy names for a token: lower case, trimmed, sorted and unique.

    The ``default`` policy is added if ``default`` is set. If ``root`` is included, it replaces all others.
    """
    normalized = {name for raw in names if (name := raw.strip().lower())}
    if "root" in normalized:
        return ("root",)
    if default:
        normalized.add("default")
    return tuple(sorted(normalized))
