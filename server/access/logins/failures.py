"""Consecutive failed logins, and when they amount to a lockout."""

from typing import Final

from ....common.clock import Clock, Moment
from ....common.records import record_class
from ....storage.transactions.store import Store
from ...config.model import UserLockoutConfig
from ...mounts.layout import Namespace
from ...mounts.mounts import Router

# The sizes of the tables of failures. The least recent entries are discarded first.
MAX_KNOWN_NAMES: Final = 100_000
MAX_UNKNOWN_NAMES: Final = 10_000


@record_class(slots=True, eq=False)
class LockoutSite:
    """An open namespace, with the mounts whose settings apply to its lockouts."""

    namespace: Namespace
    store: Store
    router: Router


@record_class(slots=True)
class Failures:
    """``key`` is the storage key of the lockout, if there is one."""

    site: LockoutSite
    last: Moment
    count: int = 0
    key: str = ""

    def current_count(self, rules: UserLockoutConfig, clock: Clock) -> int:
        """Return 0 once the counter reset interval has passed, or a lockout has expired."""
        is_lockout = self.count >= rules.lockout_threshold
        seconds = rules.lockout_duration if is_lockout else rules.lockout_counter_reset
        return self.count if clock.age_of(self.last) < seconds else 0

    def add(self, rules: UserLockoutConfig, clock: Clock) -> None:
        self.count, self.last = self.current_count(rules, clock) + 1, clock.moment()

    def is_locked(self, rules: UserLockoutConfig, clock: Clock) -> bool:
        return not rules.disable_lockout and 0 < rules.lockout_threshold <= self.current_count(rules, clock)
