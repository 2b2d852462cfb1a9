"""Crash-safe password rotation for accounts in external systems, on demand or on schedule.

    class RolePasswords(PasswordRotator[Role]):
        kind = "static"
        ...  # how roles are stored, and which account each one manages

    await roles.rotate("app")               # in a route
    await roles.recover_rotation(intent)    # in the @recover("static") method

A new password is stored as pending before it is sent to the external system. After a crash at any step, storage
therefore contains a password that works. No rotation ends with a pending password from before a lockdown, or with one
that the current password policy forbids.
"""

import asyncio
import contextlib
import logging
import weakref
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, ClassVar, override

from ...common.errors import CaveauError, Conflict, InvalidRequest, Unavailable
from ...common.records import record_class
from ...framework import Context, Engine, Intent, System
from ...framework.concurrency.tasks import NamedLocks
from ...framework.storage import ReadView, View
from ...framework.toolkit.schedules import AutomatedRotation
from ..failures import notify_on_failure
from .pending import (
    Account,
    AccountError,
    ChangeRejected,
    PendingPasswords,
    UnverifiableRejection,
    complete_rotation,
    find_accepted_password,
)

_log = logging.getLogger(__name__)


@record_class(frozen=True, slots=True)
class RotationEvent:
    """The events that a rotation publishes: one for each of ``types``, with the suffix ``-fail`` if it fails."""

    types: Sequence[str]
    path: str
    details: Mapping[str, str]


class AccountEngine(Engine):
    """Base class of engines that rotate passwords in external systems."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.locks = NamedLocks()
        self.rotators: dict[str, PasswordRotator[Any]] = {}  # by kind

    @property
    @override
    def system(self) -> System:
        """The mount's interface to the server, which provides transactions, intents and timers."""
        assert self.context.system is not None
        return self.context.system

    @override
    async def due(self, storage: View, id: str) -> None:
        """Run the scheduled rotation ``id`` (``KIND/NAME``), and schedule a retry if it fails."""
        kind, _, name = id.partition("/")
        try:
            await self.rotators[kind].rotate_if_due(name)
        except CaveauError as error:
            self.context.job(id).fail(f"rotating the {kind} password of {name} failed and will be retried", error)
            self.retry_later(storage, id)


class PasswordRotator[R: AutomatedRotation](ABC):
    """Rotates the passwords of one kind of account, whose records are stored in the mount of ``engine``."""

    kind: ClassVar[str]
    """The kind of the rotation intents, and the prefix of the IDs of scheduled rotations (``KIND/NAME``)."""

    engine: AccountEngine

    def __init__(self, engine: AccountEngine) -> None:
        self.engine = weakref.proxy(engine)  # A weak reference, so that the engine is freed together with its mount.
        engine.rotators[self.kind] = self
        self.pending = PendingPasswords(self.kind)

    @abstractmethod
    async def load_record(self, view: ReadView, name: str) -> R | None:
        """Return the stored record ``name``, or None if it does not exist."""

    @abstractmethod
    def put_record(self, view: View, name: str, record: R) -> None:
        """Write the record to storage, without changing its schedule."""

    @abstractmethod
    def get_password(self, record: R) -> str:
        """Return the password that is stored in the record."""

    @abstractmethod
    def with_password(self, record: R, password: str, now: float) -> R:
        """Return a copy of the record with the new password and the time of its next rotation."""

    @abstractmethod
    async def get_account(self, name: str, record: R) -> Account:
        """Return the external account that the record manages. Raises CaveauError if it is unavailable."""

    @abstractmethod
    async def check_rotatable(self, name: str, record: R) -> None:
        """Raise CaveauError if the password may not be rotated or the account does not exist."""

    @abstractmethod
    async def generate_password(self, name: str, record: R) -> str:
        """Generate a new password for the account."""

    @abstractmethod
    async def password_policy(self, record: R) -> str:
        """Return the name of the password policy that ``generate_password`` uses, or "" if it uses none."""

    @abstractmethod
    def rotation_event(self, name: str, record: R) -> RotationEvent:
        """Return the events to publish when this password is rotated."""

    def account_identity(self, record: R) -> Mapping[str, str]:
        """Return the values that identify the record's account, which are stored in the rotation intent.

        An interrupted rotation is discarded if they have changed by the time it is recovered.
        """
        return {}

    def is_new(self, record: R) -> bool:
        """Return whether the record is being created, and so is not stored until its first rotation succeeds."""
        return False

    async def is_configured(self, view: ReadView, record: R) -> bool:
        """Return whether the external system is still configured. If not, an interrupted rotation is discarded."""
        return True

    async def is_reset_by_root(self, record: R) -> bool:
        """Return whether another account sets this password, so that a rotation works without the current one."""
        return False

    @contextlib.contextmanager
    def rotation_guard(self, name: str) -> Iterator[None]:
        """Wrap a rotation so that subclasses can handle its failure.

        If the block raises, the external system may or may not have the new password.
        """
        yield

    def on_rotated(self, name: str, account: Account, record: R) -> None:  # noqa: B027 - optional
        """Handle a successful rotation. This hook runs after the new password has been stored in ``record``."""

    # Methods that engines call

    def store_and_schedule(self, view: View, name: str, old: R | None, new: R) -> None:
        """Store ``new`` in place of ``old``, and reschedule the next rotation."""
        self.unschedule(view, name, old)
        if new.due:
            self.engine.system.schedule(view, new.due, self._schedule_id(name))
        self.put_record(view, name, new)

    def unschedule(self, view: View, name: str, old: R | None) -> None:
        """Cancel the scheduled rotation of the record ``old``, if it has one."""
        if old is not None and old.due:
            self.engine.system.unschedule(view, old.due, self._schedule_id(name))

    def lock(self, name: str) -> asyncio.Lock:
        """Return the lock that serializes the rotations of one password.

        If rotations overlapped, it would be impossible to tell which password was set last.
        """
        return self.engine.locks(self._schedule_id(name))

    @contextlib.asynccontextmanager
    async def write_lock(self, view: View, name: str) -> AsyncIterator[None]:
        """Hold the rotation lock while a request writes the record.

        Raises Conflict, so that the request is retried, if the record has changed since ``view`` was opened.
        """
        async with self.lock(name):
            if await self.load_record(view, name) != await self.engine.system.transact(
                lambda latest_view: self.load_record(latest_view, name)
            ):
                raise Conflict("the password has changed while this request was waiting")
            yield

    async def current_password(self, name: str, record: R, pending: Sequence[str]) -> str:
        """Return the password that the external system accepts, even during a rotation or after an interrupted one.

        ``pending`` must have been read in the same transaction as ``record``. Returns an empty string if the password
        is unknown.
        """
        password = self.get_password(record)
        if pending:
            with contextlib.suppress(AccountError):  # If the external system is down, no password works anyway.
                password = await find_accepted_password(await self.get_account(name, record), pending) or password
        return password

    async def rotate_if_due(self, name: str) -> None:
        """Rotate the password if it is due, or reschedule it if the rotation window was missed.

        Raises CaveauError if the rotation fails.
        """

        def is_not_due(record: R) -> bool:
            return not (record.due and self.engine.clock.is_due(record.due))

        async def check_schedule(view: View) -> bool:
            record, now = await self.load_record(view, name), self.engine.clock.time()
            if record is None or is_not_due(record):
                return False
            if record.missed_window(record.due, now):
                self.store_and_schedule(view, name, record, replace(record, due=record.next_rotation(now)))
                self.engine.context.job(self._schedule_id(name), "rotation_missed").fail(
                    f"the window to rotate the {self.kind} password of {name} was missed"
                )
                return False
            return True

        if await self.engine.system.transact(check_schedule):
            # A request may have rotated it in the meantime.
            await self.rotate(name, unless=is_not_due, is_scheduled=True)
            _log.info("the %s password of %s was rotated on schedule", self.kind, name)

    async def rotate(
        self, name: str, new: R | None = None, unless: Callable[[R], bool] | None = None, *, is_scheduled: bool = False
    ) -> None:
        """Give the account a password that has not been handed out, and store it in the record.

        ``new`` is a record that has not been stored yet; it is stored together with the password. Does nothing if the
        record has been deleted, or if ``unless`` returns True for it.
        """
        system = self.engine.system
        async with self.lock(name):
            record = new or await system.transact(lambda view: self.load_record(view, name))
            if record is None or (unless is not None and unless(record)):
                return
            event = self.rotation_event(name, record)
            with notify_on_failure(system, event.types, event.path, event.details), self.rotation_guard(name):
                is_outdated = await self._is_pending_outdated(name, record)
                record = await self._store_accepted_password(name, record)
                if record is None:
                    return
                # Storing a password completes a check-in, after which another client may have the account.
                if unless is not None and not (is_scheduled or is_outdated) and unless(record):
                    return
                await self.check_rotatable(name, record)
                if is_outdated or not await self._reuse_pending_password(name, record, is_scheduled=is_scheduled):
                    await self._set_new_password(name, record)

    async def _is_pending_outdated(self, name: str, record: R) -> bool:
        """Return whether the newest pending password has leaked, or violates the password policy."""
        if not (pending := await self._pending_passwords(name, record)):
            return False
        system, lockdown = self.engine.system, await self.engine.system.last_lockdown()
        has_leaked = await system.transact(lambda view: self.pending.has_leaked(view, name, pending[-1], lockdown))
        return has_leaked or not await self._follows_policy(record, pending[-1])

    async def _follows_policy(self, record: R, password: str) -> bool:
        return await self.engine.system.follows_password_policy(await self.password_policy(record), password)

    async def _pending_passwords(self, name: str, record: R) -> list[str]:
        if self.is_new(record):  # An earlier attempt to create a record of this name may have been for another account.
            return []
        return await self.engine.system.transact(lambda view: self.pending.passwords(view, name))

    async def _store_accepted_password(self, name: str, record: R) -> R | None:
        """If the account accepts a pending password, store it. Return the record, or None if it has been deleted."""
        if not (pending := await self._pending_passwords(name, record)):
            return record
        password = await find_accepted_password(await self.get_account(name, record), pending)
        if password is None:
            return record
        return await self.engine.system.transact(
            partial(self._store_password, name=name, old=record, password=password)
        )

    async def _reuse_pending_password(self, name: str, record: R, *, is_scheduled: bool) -> bool:
        """Set and store the password of an interrupted rotation. Returns False if a new password is needed.

        The statement of that rotation may still arrive, for example from the previous active node, and would replace
        any other password. Its intent still exists, so this attempt needs none.
        """
        if not (pending := await self._pending_passwords(name, record)):
            return False
        system, password = self.engine.system, pending[-1]
        try:
            is_set = await complete_rotation(await self.get_account(name, record), password, self.get_password(record))
        except (AccountError, InvalidRequest) as error:
            if not is_scheduled:
                return False  # The system may object to this very password, which must not block all rotations.
            # Each retry would add another pending password, so a schedule goes on only if this one can be discarded.
            # The account accepts neither it nor the stored one, which is normal after skip_import_rotation.
            if not (isinstance(error, ChangeRejected) and await self.is_reset_by_root(record)):
                raise
            is_set = False
        if is_set:
            await system.transact(partial(self._store_password, name=name, old=record, password=password))
        else:
            await system.transact(lambda view: self.pending.remove(view, name, password))
        return is_set

    async def _set_new_password(self, name: str, record: R) -> None:
        system, account = self.engine.system, await self.get_account(name, record)
        lockdown, password = await system.last_lockdown(), await self.generate_password(name, record)
        details = {"name": name, "password": password, "lockdown": lockdown, **self.account_identity(record)}
        async with system.intend(self.kind, details) as intent:
            await system.transact(lambda view: self.pending.add(view, name, password, lockdown))
            try:
                await account.set_password(password)
            except UnverifiableRejection:
                await system.transact(lambda view: self.pending.remove(view, name, password))
                raise
            store = partial(self._store_password, name=name, old=record, password=password)
            stored = await system.transact(store, settles=intent)
            if stored is not None:
                self.on_rotated(name, account, stored)

    async def recover_rotation(self, intent: Intent) -> None:
        """Recover an interrupted rotation, so that the record and the external system have the same password."""
        name, password = intent.details["name"], intent.details["password"]
        system = self.engine.system

        async def load_if_unchanged(view: View) -> R | None:
            record = await self.load_record(view, name)
            if record is None:
                return None
            same_account = all(
                intent.details.get(key) in (None, value) for key, value in self.account_identity(record).items()
            )
            return record if same_account and await self.is_configured(view, record) else None

        async with self.lock(name):
            record = await system.transact(load_if_unchanged)
            if record is not None and password in await system.transact(partial(self.pending.passwords, name=name)):
                with self.rotation_guard(name):
                    completed = await complete_rotation(
                        await self.get_account(name, record), password, self.get_password(record)
                    )
                if completed:
                    has_leaked = intent.details.get("lockdown", "") != await system.last_lockdown()
                    is_outdated = has_leaked or not await self._follows_policy(record, password)
                    store = partial(self._store_password, name=name, old=record, password=password)
                    if (record := await system.transact(store)) is not None and is_outdated:
                        with self.rotation_guard(name):
                            await self._set_new_password(name, record)
                    return
            elif record is not None and await self._has_arrived_late(name, record, password):
                await system.transact(lambda view: self.pending.add(view, name, password))
                # A later rotation was meant to invalidate this password, so it cannot stay.
                with self.rotation_guard(name):
                    if (record := await self._store_accepted_password(name, record)) is not None:
                        await self._set_new_password(name, record)
                return
            await system.transact(lambda view: self.pending.remove(view, name, password))

    async def _has_arrived_late(self, name: str, record: R, password: str) -> bool:
        """Return whether the ``password`` of an interrupted rotation has replaced that of a later one."""
        stored = self.get_password(record)
        if stored in ("", password):
            return False
        account = await self.get_account(name, record)
        return not await account.accepts_password(stored) and await account.accepts_password(password)

    async def _store_password(self, view: View, name: str, old: R, password: str) -> R | None:
        """Store the new password, publish the rotation events, and return the updated record.

        Returns None if the record has been deleted. Raises Unavailable if its password is no longer the one in ``old``.
        """
        record = await self.load_record(view, name) or (old if self.is_new(old) else None)
        if record is None:
            return None
        if self.get_password(record) != self.get_password(old):
            # Recovery finds out which password is valid.
            raise Unavailable("the password was changed by a concurrent request")
        stored = self.with_password(record, password, self.engine.clock.time())
        self.store_and_schedule(view, name, record, stored)
        await self.pending.remove(view, name, password)
        event = self.rotation_event(name, record)
        for event_type in event.types:
            self.engine.system.notify(event_type, event.path, lambda: event.details, storage=view)
        return stored

    def _schedule_id(self, name: str) -> str:
        return f"{self.kind}/{name}"
