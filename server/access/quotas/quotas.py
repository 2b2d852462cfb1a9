"""Quotas: limits for the rate of requests, and for the number of leases.

For each kind, only the most specific matching quota applies. The order is: login role, exact path, path prefix (longest
first), mount, namespace.
"""

import math
from bisect import insort
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Annotated, ClassVar, Final, override

import orjson

from ....common.errors import InvalidRequest
from ....common.records import record_class
from ....framework import Field, View
from ....framework.settings import Settings
from ....framework.storage import ReadView
from ....framework.stored_record import StoredRecord, later_field
from ....framework.toolkit.intact_reads import IntactView
from ....framework.wire import NUMBER, SECONDS
from ....storage.transactions.transaction import on_commit
from ...mounts.path_names import PathName, respell

FOLDER: Final = "core/quotas/"
CONFIG_KEY: Final = "core/quotas-config"
QUOTA_KEYS: Final = (FOLDER, CONFIG_KEY)
DEFAULT_EXEMPT_PATHS: Final = (
    "sys/generate-recovery-token/attempt", "sys/generate-recovery-token/update", "sys/generate-root/attempt",
    "sys/generate-root/update", "sys/health", "sys/seal-status", "sys/unseal",
)  # fmt: skip
"""Paths that are exempt from rate limits by default: those that are needed to unseal and monitor a server."""
GROUPS: Final = ("ip", "none", "entity_then_ip", "entity_then_none")
_MAX_CLIENTS = 32_768  # maximum number of tracked clients per quota


@record_class(frozen=True, slots=True, kw_only=True)
class Quota(Settings):
    """The scope of a quota. ``namespace`` is its path (``""`` for root), ``mount`` is a mount point in it, and
    ``suffix`` a path below the mount, which can end in ``*``."""

    kind: ClassVar[str]
    name: str = ""
    namespace: str = ""
    mount: str = ""
    suffix: str = ""
    role: Annotated[str, Field("Applies the quota only to logins with this role of the auth method at path.")] = ""
    inheritable: Annotated[
        bool, Field("If true, the quota also applies to child namespaces. Defaults to true if path is empty.")
    ] = False

    @property
    def path(self) -> str:
        return self.namespace + self.mount + self.suffix

    @property
    def scope(self) -> tuple[str, str, str, str]:
        """The scope, which must be unique among quotas of the same kind."""
        return self.namespace, self.mount, self.suffix, self.role

    @property
    def key(self) -> str:
        return f"{FOLDER}{self.kind}/{self.name}"

    def canonical_suffix(self, path: str, names: Sequence[PathName]) -> str:
        """Return ``suffix`` spelled like the canonical ``path`` of a request, which has ``names``."""
        glob = "*" if self.suffix.endswith("*") else ""
        names = [name for name in names if not name.case_sensitive]
        return respell(self.suffix.removesuffix("*"), path, names, is_prefix=bool(glob)) + glob


@record_class(frozen=True, slots=True, kw_only=True)
class RateLimit(Quota):
    kind = "rate-limit"
    rate: Annotated[float, Field("Allowed requests per interval.", NUMBER)] = 0.0
    interval: Annotated[int, Field("Length of an interval.", SECONDS)] = 1
    block_interval: Annotated[
        int, Field("How long a client that exceeds the limit is blocked. 0 means until the interval ends.", SECONDS)
    ] = 0
    group_by: Annotated[
        str,
        Field(
            "Which requests share a limit: those from one address (ip), or all (none). With entity_then_ip and "
            "entity_then_none, each entity has its own limit, and other requests are grouped as with ip or none."
        ),
    ] = "ip"
    secondary_rate: Annotated[float, Field("Rate for requests without an entity, if grouped by entity.", NUMBER)] = 0.0

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the rate, the grouping mode or the secondary rate is invalid."""
        if self.rate <= 0:
            raise InvalidRequest("'rate' is invalid")
        if self.group_by not in ("", *GROUPS):
            raise InvalidRequest(f'invalid grouping mode "{self.group_by[:64]}"; use one of: {", ".join(GROUPS)}')
        if self.secondary_rate < 0 or (self.secondary_rate and not self.group_by.startswith("entity")):
            raise InvalidRequest(
                "'secondary_rate' is invalid: it must be positive, and requires group_by=entity_then_..."
            )


@record_class(frozen=True, slots=True, kw_only=True)
class LeaseCount(Quota):
    kind = "lease-count"
    max_leases: Annotated[int, Field("Maximum number of leases and tokens.")] = 0

    @override
    def check(self) -> None:
        if self.max_leases <= 0:
            raise InvalidRequest("'max_leases' is invalid")

    @property
    def is_watched(self) -> bool:
        """Whether its metric needs the quota's own count. Otherwise that of its mount or namespace is used."""
        return bool(self.suffix or self.role)


KINDS: Final[Mapping[str, type[Quota]]] = {quota_class.kind: quota_class for quota_class in (RateLimit, LeaseCount)}


@record_class(frozen=True, slots=True)
class QuotaConfig(StoredRecord):
    exempt_paths: tuple[str, ...] = DEFAULT_EXEMPT_PATHS
    audit_logging: bool = False  # whether requests that exceed a rate limit are audited
    response_headers: bool = False
    absolute_exempt_paths: tuple[str, ...] = later_field((), ignorable=True)


class Exemptions:
    """Prefixes of paths without a rate limit. ``!`` at the beginning marks an exception."""

    def __init__(self, paths: Iterable[str]) -> None:
        exempt, limited = list[str](), list[str]()
        for path in paths:
            if prefix := path.removeprefix("!").lstrip("/"):
                (limited if path.startswith("!") else exempt).append(prefix.removesuffix("*"))
        self._groups = tuple(exempt), tuple(limited)

    def match_lengths(self, namespace: str, path: str, names: Sequence[PathName]) -> tuple[int, int]:
        """Return the lengths of the longest exempt prefix and the longest exception that match ``path``, or -1 for
        none.

        The lengths include that of ``namespace``.
        """
        groups: Iterable[tuple[str, ...]] = self._groups
        if names:
            groups = [tuple(respell(prefix, path, names, is_prefix=True) for prefix in group) for group in groups]
        exempt, limited = (
            len(namespace) + max(map(len, filter(path.startswith, group))) if path.startswith(group) else -1
            for group in groups
        )
        return exempt, limited


class QuotaIndex[Q: Quota]:
    """The quotas of one kind, indexed to find the most specific one for a request."""

    def __init__(self) -> None:
        self._by_name: dict[str, Q] = {}
        self._by_scope: dict[tuple[str, str, str, str], Q] = {}
        self._globs: list[Q] = []  # the longest first
        self._exact: list[Q] = []  # with a suffix that is not a glob
        self._with_roles: set[tuple[str, str]] = set()

    def __len__(self) -> int:
        return len(self._by_name)

    def __iter__(self) -> Iterator[Q]:
        return iter(self._by_name.values())

    def get(self, name: str) -> Q | None:
        return self._by_name.get(name)

    def with_scope(self, scope: tuple[str, str, str, str]) -> Q | None:
        return self._by_scope.get(scope)

    def put(self, quota: Q) -> None:
        self.remove(quota.name)
        self._by_name[quota.name] = self._by_scope[quota.scope] = quota
        if quota.suffix.endswith("*"):
            insort(self._globs, quota, key=lambda glob: -len(glob.suffix))
        elif quota.suffix:
            self._exact.append(quota)
        if quota.role:
            self._with_roles.add((quota.namespace, quota.mount))

    def remove(self, name: str) -> None:
        if self._by_name.pop(name, None) is not None:
            others = list(self)
            self._by_name, self._by_scope, self._globs, self._exact, self._with_roles = {}, {}, [], [], set()
            for other in others:
                self.put(other)

    def has_role_quotas(self, namespace: str, mount: str) -> bool:
        """Return whether there is a quota for any role of this auth method."""
        return (namespace, mount) in self._with_roles

    def find(self, namespace: str, mount: str, path: str, role: str = "", names: Sequence[PathName] = ()) -> Q | None:
        """Return the most specific quota for a request to ``path`` in ``mount``. Both are empty if there is no
        mount.
        """
        by_scope = self._by_scope
        if role and (match := by_scope.get((namespace, mount, "", role))) is not None:
            return match
        if mount:
            path = path.rstrip("/")
            if path and (match := by_scope.get((namespace, mount, path, ""))) is not None:
                return match
            for quota in chain(self._exact, self._globs) if names else self._globs:
                if (quota.namespace, quota.mount) == (namespace, mount):
                    suffix = quota.canonical_suffix(path, names)
                    if path.startswith(suffix[:-1]) if suffix.endswith("*") else path == suffix:
                        return quota
            if (match := by_scope.get((namespace, mount, "", ""))) is not None:
                return match
        if (match := by_scope.get((namespace, "", "", ""))) is not None:
            return match
        while namespace:
            namespace = namespace[: namespace.rstrip("/").rfind("/") + 1]
            match = by_scope.get((namespace, "", "", ""))
            if match is not None and match.inheritable:
                return match
        return None


@record_class(slots=True)
class _Window:
    ends: float  # seconds since the epoch
    left: int  # remaining requests
    blocked_until: float = 0.0


@record_class(frozen=True, slots=True)
class RateLimitResult:
    """The result of a rate limit check. ``reset`` is the number of seconds until more requests are allowed."""

    admitted: bool
    limit: int
    left: int
    reset: float

    def headers(self) -> dict[str, str]:
        """Return the rate limit response headers, with times in whole seconds (RFC 9110, section 10.2.3)."""
        headers = {
            "X-Ratelimit-Limit": str(self.limit),
            "X-Ratelimit-Remaining": str(self.left),
            "X-Ratelimit-Reset": str(int(self.reset)),
        }
        if not self.admitted:
            headers["Retry-After"] = str(max(1, math.ceil(self.reset)))
        return headers


class RateLimiter:
    """A fixed-window rate limiter for one quota. Each client's window of ``interval`` seconds starts with its first
    request.

    If there are too many clients, the oldest ones are evicted.
    """

    def __init__(self, quota: RateLimit) -> None:
        self.quota = quota
        self._windows: dict[str, _Window] = {}
        self._swept = 0.0
        self.rejected = 0  # rejected requests since the quota was applied

    def take(self, client: str, now: float, *, secondary: bool = False) -> RateLimitResult:
        """Count a request of ``client`` at ``now``. ``secondary`` selects the secondary rate."""
        quota = self.quota
        limit = math.ceil(quota.secondary_rate if secondary and quota.secondary_rate else quota.rate)
        window = self._windows.get(client)
        if window is not None and now < window.blocked_until:
            self.rejected += 1
            return RateLimitResult(False, limit, 0, window.blocked_until - now)
        if window is None or now >= window.ends:
            self._windows.pop(client, None)  # so that it is added at the end again
            self._evict(now)
            window = self._windows[client] = _Window(now + quota.interval, limit)
        if not window.left:
            self.rejected += 1
            window.blocked_until = now + quota.block_interval
            return RateLimitResult(False, limit, 0, max(window.ends, window.blocked_until) - now)
        window.left -= 1
        return RateLimitResult(True, limit, window.left, window.ends - now)

    def would_reject(self, client: str, now: float) -> bool:
        """Return whether ``take`` would reject a request, without counting it."""
        window = self._windows.get(client)
        return window is not None and (now < window.blocked_until or (now < window.ends and not window.left))

    def _evict(self, now: float) -> None:
        """If too many clients are tracked, evict expired windows, and then the oldest one if necessary."""
        if len(self._windows) < _MAX_CLIENTS:
            return
        if now - self._swept >= self.quota.interval:
            self._swept = now
            self._windows = {
                client: window
                for client, window in self._windows.items()
                if now < max(window.ends, window.blocked_until)
            }
        if len(self._windows) >= _MAX_CLIENTS:
            del self._windows[next(iter(self._windows))]


class Quotas:
    """The active quotas of all namespaces, with their current counts."""

    def __init__(self) -> None:
        self.rates: QuotaIndex[RateLimit] = QuotaIndex()
        self.leases: QuotaIndex[LeaseCount] = QuotaIndex()
        self.configure(QuotaConfig())
        self.limits_rates = False  # whether there are any rate limits, for a quick check
        self.limits_leases = False
        self.rejected_leases: Counter[str] = Counter()  # by quota, since the unseal
        self.on_remove: Callable[[LeaseCount], None] = lambda quota: None
        self._meters: dict[str, RateLimiter] = {}

    @classmethod
    async def load(cls, view: ReadView, before: Quotas) -> Quotas:
        """Load the stored quotas. Unchanged ones keep their counts from ``before``."""
        quotas = cls()
        if raw := await view.get(CONFIG_KEY):
            quotas.configure(QuotaConfig.load(raw))
        for quota in await stored_quotas(view):
            quotas.put(quota)
        old_meters = before._meters.items()
        quotas.on_remove = before.on_remove
        quotas._meters |= {name: meter for name, meter in old_meters if quotas.rates.get(name) == meter.quota}
        return quotas

    def configure(self, config: QuotaConfig) -> None:
        """Apply the global quota configuration in memory, and rebuild the sets of paths that are exempt from rate
        limits.
        """
        self.config = config
        self._in_each_namespace = Exemptions(config.exempt_paths)
        self._absolute = Exemptions((*config.exempt_paths, *config.absolute_exempt_paths))

    def is_exempt(self, namespace: str, path: str, names: Sequence[PathName] = ()) -> bool:
        """Return whether a path in a namespace is exempt from rate limits. The longest matching prefix decides."""
        exempt, limited = self._absolute.match_lengths("", namespace + path, names)
        if namespace:
            exempt_here, limited_here = self._in_each_namespace.match_lengths(namespace, path, names)
            exempt, limited = max(exempt, exempt_here), max(limited, limited_here)
        return exempt > limited

    def put(self, quota: Quota) -> None:
        """Activate a new or changed quota. Its counts start again."""
        if isinstance(quota, RateLimit):
            self.rates.put(quota)
            self._meters[quota.name] = RateLimiter(quota)
            self.limits_rates = True
        elif isinstance(quota, LeaseCount):
            if (old := self.leases.get(quota.name)) is not None:
                self.on_remove(old)
            self.leases.put(quota)
            self.limits_leases = True

    def remove(self, kind: str, name: str) -> None:
        """Deactivate a rate limit or lease count quota in memory, and discard its counts. Storage is not changed."""
        if kind == RateLimit.kind:
            self.rates.remove(name)
            self._meters.pop(name, None)
            self.limits_rates = len(self.rates) > 0
        else:
            if (old := self.leases.get(name)) is not None:
                self.on_remove(old)
            self.leases.remove(name)
            self.limits_leases = len(self.leases) > 0

    async def move_mount(self, view: View, namespace: str, mount: str, to: str) -> None:
        """Move the quotas of a mount to the mount point ``to``, or delete them if that is empty.

        They are read in the caller's transaction, so that no concurrent change of a quota is lost.
        """
        for quota in await stored_quotas(view if to else IntactView(view)):  # damage must not keep a mount enabled
            if (quota.namespace, quota.mount) == (namespace, mount):
                if to:
                    moved = replace(quota, mount=to)
                    view.put(moved.key, moved.dump())
                    on_commit(view, partial(self.put, moved))
                else:
                    self._delete(view, quota)

    async def restore_mount(self, view: View, saved: str, mount: str, suffix: str) -> None:
        """Create the quotas from ``dump_mount_quotas`` at ``mount``. A name that is taken by now gets ``suffix``."""
        for kind, record in orjson.loads(saved or "[]"):
            quota = replace(KINDS[kind].load(record.encode()), mount=mount)
            if await view.get(quota.key) is not None:
                quota = replace(quota, name=f"{quota.name}-{suffix}")
            view.put(quota.key, quota.dump())
            on_commit(view, partial(self.put, quota))

    async def delete_for_namespace(self, view: View, namespace: str) -> None:
        """Delete the quotas of a namespace that is being deleted, reading them in the caller's transaction."""
        for quota in await stored_quotas(IntactView(view)):
            if quota.namespace == namespace:
                self._delete(view, quota)

    def _delete(self, view: View, quota: Quota) -> None:
        """Delete a quota from storage, and deactivate it when the transaction commits."""
        view.delete(quota.key)
        on_commit(view, partial(self.remove, quota.kind, quota.name))

    def meter(self, quota: RateLimit) -> RateLimiter:
        return self._meters[quota.name]


async def dump_mount_quotas(view: ReadView, namespace: str, mount: str) -> str:
    """Serialize the quotas of a mount. The result is empty if it has none."""
    stored = await stored_quotas(IntactView(view))
    quotas = [quota for quota in stored if (quota.namespace, quota.mount) == (namespace, mount)]
    return orjson.dumps([(quota.kind, quota.dump().decode()) for quota in quotas]).decode() if quotas else ""


async def stored_quotas(view: ReadView) -> list[Quota]:
    """Load the stored quotas. Each kind is sorted by name."""
    return [
        KINDS[kind].load(raw)
        for kind in KINDS
        for name in await view.list(f"{FOLDER}{kind}/")
        if (raw := await view.get(f"{FOLDER}{kind}/{name}")) is not None
    ]
