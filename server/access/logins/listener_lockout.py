"""Limits password guessing on login listeners, without letting a stranger lock a user out.

There are three counts: for a user at one address, for an address, and for a user at all addresses. They are only in
memory, so that a stranger causes no writes. As in ``lockout.py``, unknown names are counted like those of users.

Passwords are tried in turn. For userpass, all users share one queue, so a flood occupies one core and delays a login at
another listener by at most one hash. For a directory, each user has a queue, so that concurrent guesses cannot pass the
limits and trigger the directory's own lockout. Each user has another for the addresses from which they have logged in.
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from ipaddress import IPv6Network
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

from ....common.clock import Clock
from ....common.errors import InvalidRequest, PermissionDenied, RateLimited, ServiceFailed
from ...config.model import UserLockoutConfig
from .failures import MAX_KNOWN_NAMES, MAX_UNKNOWN_NAMES, Failures, LockoutSite

_ALL_NETWORKS: Final = "*"
_ACCOUNT_THRESHOLD_FACTOR: Final = 10
_ADDRESS_RULES: Final = UserLockoutConfig(lockout_threshold=20, lockout_duration=900, lockout_counter_reset=900)
_MAX_ADDRESSES: Final = 100_000
_MAX_QUEUED: Final = 24


class Claimant(NamedTuple):
    """The user that a client claims to be, as a ``lockout_name``, and its ``client_network``."""

    accessor: str
    name: str
    network: str

    @property
    def is_hashed_here(self) -> bool:
        return self.accessor.startswith("auth_userpass_")

    def rules(self, mount_rules: UserLockoutConfig) -> UserLockoutConfig:
        # A directory may have its own lockout, which would also block the user at other listeners.
        factor = _ACCOUNT_THRESHOLD_FACTOR if self.network == _ALL_NETWORKS and self.is_hashed_here else 1
        return replace(mount_rules, lockout_threshold=mount_rules.lockout_threshold * factor)


def client_network(address: str) -> str:
    """Return what is counted as one client: an IPv4 address, or the /64 that an IPv6 client usually has to itself."""
    return str(IPv6Network((address.partition("%")[0], 64), strict=False)) if ":" in address else address


class _Queue(asyncio.Lock):
    length = 0  # including the holder


class ListenerLockout:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.known: OrderedDict[Claimant, Failures] = OrderedDict()
        self.unknown: OrderedDict[Claimant, Failures] = OrderedDict()
        self._addresses: OrderedDict[str, Failures] = OrderedDict()
        self._in_progress = Counter[str]()
        self._turns: WeakValueDictionary[object, _Queue] = WeakValueDictionary()

    @asynccontextmanager
    async def wait_for_turn(self, claimant: Claimant, *, has_logged_in: bool) -> AsyncIterator[None]:
        """Raises RateLimited if the queue is full. ``has_logged_in``: the user, from this network."""
        is_shared = claimant.is_hashed_here and not has_logged_in
        queue = self._turns.setdefault(() if is_shared else (*claimant[:2], has_logged_in), _Queue())
        if queue.length >= _MAX_QUEUED:
            raise RateLimited("the server is busy with other logins: use a passkey, or try again in a minute")
        queue.length += 1
        try:
            async with queue:
                yield
        finally:
            queue.length -= 1

    @contextmanager
    def limit_address(self, site: LockoutSite, network: str) -> Iterator[None]:
        """Count a wrong password in the block against ``network``. Raises RateLimited if that has had too many.

        Attempts in progress count too, or a client could start any number of hashes before the first one fails. A
        success resets nothing, because the client may have an account of its own.
        """
        failures = self._addresses.get(network)
        count = failures.current_count(_ADDRESS_RULES, self._clock) if failures else 0
        if count + self._in_progress[network] >= _ADDRESS_RULES.lockout_threshold:
            raise RateLimited("too many failed logins from your address: use a passkey, or try again in 15 minutes")
        self._in_progress[network] += 1
        try:
            yield
        except ServiceFailed:
            raise
        except InvalidRequest:  # also for a missing password, because each attempt is logged
            self._count(self._addresses, _MAX_ADDRESSES, network, site, _ADDRESS_RULES)
            raise
        finally:
            self._in_progress[network] -= 1
            if not self._in_progress[network]:
                del self._in_progress[network]

    def check(self, claimant: Claimant, rules: UserLockoutConfig, *, has_logged_in: bool) -> None:
        """Raise PermissionDenied if passwords are blocked. ``has_logged_in``: the user, from this network."""
        for key in (claimant,) if has_logged_in else (claimant, claimant._replace(network=_ALL_NETWORKS)):
            failures = self.known.get(key) or self.unknown.get(key)
            if failures is not None and failures.is_locked(key.rules(rules), self._clock):
                raise PermissionDenied

    def record_failure(self, site: LockoutSite, claimant: Claimant, rules: UserLockoutConfig, *, known: bool) -> None:
        table, limit = (self.known, MAX_KNOWN_NAMES) if known else (self.unknown, MAX_UNKNOWN_NAMES)
        for key in (claimant, claimant._replace(network=_ALL_NETWORKS)):
            self._count(table, limit, key, site, key.rules(rules))

    def record_success(self, claimant: Claimant) -> None:
        """The count for all addresses stays, or each login of the user would give a stranger new guesses."""
        self.known.pop(claimant, None)

    def failures_of(self, accessor: str, name: str) -> list[Failures]:
        tables = self.known, self.unknown
        return [failures for table in tables for key, failures in table.items() if key[:2] == (accessor, name)]

    def reset(self, matches: Callable[[Claimant, Failures], bool]) -> None:
        """Forget the matching failures, and those of their addresses, which could otherwise still block the user."""
        for table in (self.known, self.unknown):
            for key in [key for key, failures in table.items() if matches(key, failures)]:
                del table[key]
                self._addresses.pop(key.network, None)

    def drop_namespace(self, site: LockoutSite) -> None:
        for table in (self.known, self.unknown):
            for key in [key for key, failures in table.items() if failures.site is site]:
                del table[key]

    def _count[Key](
        self, table: OrderedDict[Key, Failures], limit: int, key: Key, site: LockoutSite, rules: UserLockoutConfig
    ) -> None:
        table.setdefault(key, Failures(site, self._clock.moment())).add(rules, self._clock)
        table.move_to_end(key)
        if len(table) > limit:
            table.popitem(last=False)
