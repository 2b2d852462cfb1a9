"""User lockout: after several consecutive failed logins, a user name is denied for some time.

Failures are counted in memory. Active lockouts are also stored (``sys/lockout/<accessor>/<hash of the name>``), and
loaded after a restart. Unknown names are treated in the same way, so that a lockout does not reveal which users exist.
They are counted separately, so that a flood of them cannot displace the counts of real users.

Login listeners have counts of their own (``listener_lockout.py``), which listing and unlocking cover too.
"""

import hashlib
import logging
import unicodedata
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Any

import orjson

from ....common.clock import Clock, Moment
from ....common.errors import InvalidCredentials, PermissionDenied, StoreError, Unavailable
from ....framework import Auth, Response
from ....framework.storage import ReadView, View
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.store import Store
from ....storage.transactions.transaction import on_commit
from ...config.model import UserLockoutConfig
from ...mounts.layout import Namespace
from ...mounts.mounts import Mount
from . import login_networks
from .failures import MAX_KNOWN_NAMES, MAX_UNKNOWN_NAMES, Failures, LockoutSite
from .listener_lockout import Claimant, ListenerLockout, client_network

_log = logging.getLogger("caveau.server.lockout")
_MAX_NAME_BYTES = 256  # bytes; longer names are hashed


class Lockout:
    """Tracks failed logins and locks users out. ``config`` returns the server's settings for an auth method type."""

    def __init__(self, config: Callable[[str], UserLockoutConfig], clock: Clock) -> None:
        self._config = config
        self._clock = clock
        self._known: OrderedDict[tuple[str, str], Failures] = OrderedDict()  # by mount accessor and name
        self._unknown: OrderedDict[tuple[str, str], Failures] = OrderedDict()
        self._listeners = ListenerLockout(clock)

    async def attempt_at_login_listener[T](
        self, site: LockoutSite, mount: Mount, name: str, address: str, log_in: Callable[[], Awaitable[T]]
    ) -> T:
        """Call ``log_in`` to try a password, unless that is blocked. Raises PermissionDenied or RateLimited."""
        claimant, rules = _claimant(mount, name, address), self._rules(mount)
        with self._listeners.limit_address(site, claimant.network):
            has_logged_in = await login_networks.has_logged_in(site, claimant, self._clock.time())
            check = partial(self._listeners.check, rules=rules, has_logged_in=has_logged_in)
            check(claimant)
            async with self._listeners.wait_for_turn(claimant, has_logged_in=has_logged_in):
                check(claimant)  # The guesses ahead of it in the queue may have reached a limit.
                try:
                    result = await log_in()
                except InvalidCredentials as error:
                    if error.counts:
                        self._listeners.record_failure(site, claimant, rules, known=error.known)
                    raise
        check(_claimant(mount, full_name(name, result), address))
        self._listeners.record_success(claimant)
        return result

    async def remember_address(self, site: LockoutSite, mount: Mount, name: str, address: str) -> None:
        """Record a successful login at a login listener."""
        claimant = _claimant(mount, name, address)
        await _persist(site.store, await login_networks.changes_after_login(site, claimant, self._clock.time()))

    def check(self, mount: Mount, name: str) -> None:
        """Raise PermissionDenied if ``name`` is locked out."""
        key = mount.entry.accessor, lockout_name(name)
        failures = self._known.get(key) or self._unknown.get(key)
        if failures is not None and failures.is_locked(self._rules(mount), self._clock):
            raise PermissionDenied

    async def record_failure(self, site: LockoutSite, mount: Mount, name: str, *, known: bool) -> None:
        """Count a failed login, and store the lockout if it causes one. ``known`` is whether the user exists."""
        rules, key, now = self._rules(mount), (mount.entry.accessor, lockout_name(name)), self._clock.moment()
        if rules.disable_lockout:
            return
        table, limit = (self._known, MAX_KNOWN_NAMES) if known else (self._unknown, MAX_UNKNOWN_NAMES)
        failures = table.setdefault(key, Failures(site, now))
        table.move_to_end(key)
        changes: dict[str, bytes | None] = {table.popitem(last=False)[1].key: None} if len(table) > limit else {}
        failures.add(rules, self._clock)
        if failures.is_locked(rules, self._clock):
            if known:
                _log.warning("%r of %s is locked out after %d failed logins", name, mount.point, failures.count)
            failures.key, record = _build_record(site.namespace, *key, failures.count, now.time, known=known)
            changes[failures.key] = record
        await _persist(site.store, changes)

    async def import_lockout(self, site: LockoutSite, mount: Mount, name: str, last: float) -> None:
        """Store a lockout migrated from another server. It applies the next time that the namespace is opened.

        ``last`` is the time of the last failed login.
        """
        count = max(1, self._rules(mount).lockout_threshold)
        key, record = _build_record(site.namespace, mount.entry.accessor, lockout_name(name), count, last, known=True)
        await _persist(site.store, {key: record})

    async def record_success(self, site: LockoutSite, mount: Mount, name: str) -> None:
        """Reset a user's failure count after a successful login."""
        failures = self._known.pop((mount.entry.accessor, lockout_name(name)), None)
        if failures is not None:
            await _persist(site.store, {failures.key: None})

    def on_user_created(self, view: View, mount: Mount, name: str) -> None:
        """Clear the failures counted for a name before its user was created in the transaction of ``view``."""
        key = mount.entry.accessor, lockout_name(name)
        if self._listeners.failures_of(*key):
            on_commit(view, partial(self._listeners.reset, lambda claimant, _: claimant[:2] == key))
        if (failures := self._unknown.get(key)) is not None:
            if failures.key:
                view.delete(failures.key)
            on_commit(view, partial(self._unknown.pop, key, None))

    async def load(self, site: LockoutSite) -> None:
        """Load the lockouts of a namespace that is being opened, and delete expired ones."""
        mounts = {mount.entry.accessor: mount for mount in site.router}
        expired: dict[str, bytes | None] = dict.fromkeys(await login_networks.expired_keys(site, self._clock.time()))
        folder = _lockout_prefix(site.namespace)
        for accessor in await site.store.list(folder):
            for name in await site.store.list(folder + accessor):
                key = folder + accessor + name
                raw, mount = await get_intact(site.store, key), mounts.get(accessor.rstrip("/"))
                if raw is not None and mount is not None:
                    record = orjson.loads(raw)
                    last = Moment(record["last"], self._clock.monotonic() - max(self._clock.time() - record["last"], 0))
                    failures = Failures(site, last, record["count"], key)
                    if failures.is_locked(self._rules(mount), self._clock):
                        table = self._known if record["known"] else self._unknown
                        table.setdefault((mount.entry.accessor, record["name"]), failures)
                        continue
                expired[key] = None
        await _persist(site.store, expired)

    def drop_namespace(self, site: LockoutSite) -> None:
        self._listeners.drop_namespace(site)
        for table in (self._known, self._unknown):
            for key in [key for key, failures in table.items() if failures.site is site]:
                del table[key]

    def list_locked(self, namespace: Namespace, accessor: str = "") -> list[tuple[Namespace, dict[str, list[str]]]]:
        """Return the locked-out names by mount accessor, for this namespace and each descendant."""
        by_path: dict[str, tuple[Namespace, dict[str, list[str]]]] = {}
        for (mount_accessor, name), user_namespace in sorted(self._active_lockouts().items(), key=lambda item: item[0]):
            if accessor in ("", mount_accessor) and user_namespace.path.startswith(namespace.path):
                by_path.setdefault(user_namespace.path, (user_namespace, {}))[1].setdefault(mount_accessor, []).append(
                    name
                )
        return [by_path[path] for path in sorted(by_path)]

    @property
    def count(self) -> int:
        """The number of locked names in all loaded namespaces."""
        return len(self._active_lockouts())

    def _active_lockouts(self) -> dict[tuple[str, str], Namespace]:
        """Return the namespace of each locked (accessor, name), under the mount's current settings."""
        sites = {failures.site for table in (self._known, self._listeners.known) for failures in table.values()}
        rules = {mount.entry.accessor: self._rules(mount) for site in sites for mount in site.router}
        return {
            key: failures.site.namespace
            for key, failures in self._known.items()
            if key[0] in rules and failures.is_locked(rules[key[0]], self._clock)
        } | {
            key[:2]: failures.site.namespace
            for key, failures in self._listeners.known.items()
            if key.accessor in rules and failures.is_locked(key.rules(rules[key.accessor]), self._clock)
        }

    def namespaces_of(self, accessor: str, name: str) -> set[str]:
        """Return the paths of the namespaces in which failures of a name are counted."""
        key = accessor, lockout_name(name)
        counts = [table[key] for table in (self._known, self._unknown) if key in table]
        return {failures.site.namespace.path for failures in (*counts, *self._listeners.failures_of(*key))}

    async def unlock(self, site: LockoutSite, accessor: str, name: str) -> None:
        """Reset the failures of a name, for a mount in this namespace or below it."""
        key = accessor, lockout_name(name)
        self._listeners.reset(
            lambda claimant, failures: (
                claimant[:2] == key and failures.site.namespace.path.startswith(site.namespace.path)
            )
        )
        deletions: dict[str, bytes | None] = {}
        for table in (self._known, self._unknown):  # a user may have been created after the failed logins
            failures = table.get(key)
            if failures is not None and failures.site.namespace.path.startswith(site.namespace.path):
                del table[key]
                deletions[failures.key] = None
        await _persist(site.store, deletions)

    async def unlock_all(self) -> None:
        """Unlock all existing users and reset their failure counts."""
        self._listeners = ListenerLockout(self._clock)
        for (accessor, name), failures in list(self._known.items()):
            await self.unlock(failures.site, accessor, name)

    def _rules(self, mount: Mount) -> UserLockoutConfig:
        """Return the mount's lockout settings, falling back to the server's for those that are not tuned."""
        rules = self._config(mount.entry.type)
        tuned = mount.entry.config.user_lockout_config
        if not tuned:
            return rules
        return UserLockoutConfig(
            lockout_threshold=tuned.get("lockout_threshold") or rules.lockout_threshold,
            lockout_duration=tuned.get("lockout_duration") or rules.lockout_duration,
            lockout_counter_reset=tuned.get("lockout_counter_reset_duration") or rules.lockout_counter_reset,
            disable_lockout=rules.disable_lockout
            if rules.is_final
            else tuned.get("lockout_disable", rules.disable_lockout),
        )


def lockout_name(name: str) -> str:
    """Return the normalized name under which failures are counted. Long or unprintable names are hashed.

    All spellings that a user directory may treat as equal share one count, so case, accents and repeated spaces are
    ignored.
    """
    name = " ".join(name.split())
    if len(name) > _MAX_NAME_BYTES:  # no user has such a name, and normalizing it takes quadratic time
        return _hashed(name)
    if not name.isascii():
        name = "".join(char for char in unicodedata.normalize("NFKD", name) if unicodedata.category(char)[0] != "M")
    name = " ".join(name.casefold().split())
    return name if len(_encoded(name)) <= _MAX_NAME_BYTES and name.isprintable() else _hashed(name)


def full_name(name: str, result: Any) -> str:
    """Return the account's name with its domain, if the auth method has accepted ``name`` as the short form of that."""
    auth = result.auth if isinstance(result, Response) else None
    alias = auth.alias_name if isinstance(auth, Auth) else ""
    return alias if lockout_name(alias.rpartition("@")[0]) == lockout_name(name) else name


def _claimant(mount: Mount, name: str, address: str) -> Claimant:
    return Claimant(mount.entry.accessor, lockout_name(name), client_network(address))


def _hashed(name: str) -> str:
    return hashlib.sha256(_encoded(name)).hexdigest()


def _encoded(name: str) -> bytes:
    return name.encode("utf-8", "surrogatepass")


def _lockout_prefix(namespace: Namespace) -> str:
    return f"{namespace.prefix}sys/lockout/"


def _build_record(
    namespace: Namespace, accessor: str, name: str, count: int, last: float, *, known: bool
) -> tuple[str, bytes]:
    record = {"name": name, "count": count, "last": last, "known": known}
    return f"{_lockout_prefix(namespace)}{accessor}/{_hashed(name)}", orjson.dumps(record)


async def _persist(store: Store, changes: Mapping[str, bytes | None]) -> None:
    """Store lockout records, or delete those that are None. Empty keys (failures without a lockout) are skipped.

    Storage errors are only logged, because the lockouts in memory still apply.
    """
    try:
        if any(changes):
            await store.change({key: record for key, record in changes.items() if key})
    except (StoreError, Unavailable) as error:
        _log.error("lockouts could not be stored, and may be lost after a restart: %s", error)


async def namespaces_with_lockouts(view: ReadView, namespaces: Iterable[Namespace]) -> list[Namespace]:
    """Return the namespaces that have stored lockouts, which may have expired."""
    return [namespace for namespace in namespaces if await view.list(_lockout_prefix(namespace), limit=1)]
