"""Rotates ``bindpass``, the password of the bind account, on request (``config/rotate-root``) or on a schedule."""

import asyncio
import logging
import secrets
from dataclasses import replace
from functools import partial
from typing import override

from ...common.errors import CaveauError, InvalidRequest, Unavailable
from ...framework import Context, Intent, NoParams, Request, recover, update
from ...framework.storage import View
from .config import ROTATION_TASK_ID, Config
from .login import LoginRoutes

_log = logging.getLogger(__name__)
_PASSWORD_BYTES = 32
_COMPLEXITY_SUFFIX = "-aA1"  # Satisfies Active Directory's complexity requirements.


class LdapLogins(LoginRoutes):
    """Log in with a username and password from an LDAP directory."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._rotation_lock = asyncio.Lock()  # Serializes rotations.

    @update("config/rotate-root", external=True)
    async def rotate(self, req: Request, p: NoParams) -> None:
        """Rotate bindpass to a random password that only this server knows."""
        await self._rotate()

    @override
    async def due(self, storage: View, id: str) -> None:
        """Rotate ``bindpass`` if it is due, and schedule a retry if that fails."""
        try:
            if await self.system.transact(self._is_due):
                await self._rotate()
                _log.info("%s: bindpass was rotated on schedule", self.context.mount_point)
        except CaveauError as error:
            self.context.job(id).fail(
                f"{self.context.mount_point}: rotating bindpass failed and will be retried", error
            )
            self.retry_later(storage, ROTATION_TASK_ID)

    async def _is_due(self, storage: View) -> bool:
        """Return whether a scheduled rotation should run now. If its window was missed, schedule the next one
        instead.
        """
        config, now = await self.config(storage), self.clock.time()
        if config is None or not config.due or not self.clock.is_due(config.due):
            return False
        if config.schedule.missed_window(config.due, now):
            self.store_config(storage, config, replace(config, due=config.schedule.next_rotation(now)))
            self.context.job(ROTATION_TASK_ID, "rotation_missed").fail(
                f"{self.context.mount_point}: the rotation window for bindpass was missed"
            )
            return False
        return True

    async def _rotate(self) -> None:
        """Replace the bind account's password in the directory and in the configuration, holding the rotation lock.
        Raises InvalidRequest if ``binddn`` or ``bindpass`` is not set.
        """
        async with self._rotation_lock:
            config = await self.system.transact(self.config)
            if config is None or not (config.binddn and config.bindpass):
                raise InvalidRequest("there is no password to rotate: set binddn and bindpass first")
            await self._replace_password(config)

    async def _replace_password(self, config: Config) -> None:
        """Generate a password, set it in the directory and store it, recording an intent for crash recovery."""
        target = config.for_rotation
        if target.schema == "ad" and not target.encrypted:
            raise InvalidRequest("Active Directory changes passwords only over TLS: use an ldaps:// URL or starttls")
        if config.password_policy:
            password = await self.system.generate_password(config.password_policy)
        else:
            password = secrets.token_urlsafe(_PASSWORD_BYTES) + _COMPLEXITY_SUFFIX

        async def announce(storage: View) -> None:
            """Store the pending password, so that logins can use it as soon as the directory does."""
            if (current := await self.config(storage)) is not None:
                self.store_config(storage, current, replace(current, next_bindpass=password))

        lockdown = await self.system.last_lockdown()
        details = {"binddn": config.binddn, "password": password, "old": config.bindpass, "lockdown": lockdown}
        async with self.system.intend("rotation", details) as intent:
            await self.system.transact(announce)
            await self.run_ldap(target, lambda directory: directory.replace_password(password))
            await self.system.transact(partial(self._store_password, old=config, password=password), settles=intent)

    @recover("rotation")
    async def settle_rotation(self, req: Request, intent: Intent) -> None:
        """Recover from an interrupted rotation: store the new password if the directory has it or accepts it on
        retry. Then replace it if it is from before a lockdown, or violates the current password policy.
        """
        password = intent.details["password"]
        async with self._rotation_lock:
            config = await self.system.transact(self.config)
            if config is None or config.binddn != intent.details["binddn"] or config.bindpass == password:
                return
            target, unchanged = config.for_rotation, config.bindpass == intent.details.get("old")
            changed = replace(target, bindpass=password)
            if await self.run_ldap(changed, lambda directory: directory.accepts_bind_credentials()) or (
                unchanged and await self.run_ldap(target, lambda directory: directory.retry_password_change(password))
            ):
                config = await self.system.transact(partial(self._store_password, old=config, password=password))
                has_leaked = intent.details.get("lockdown", "") != await self.system.last_lockdown()
                if has_leaked or not await self.system.follows_password_policy(config.password_policy, password):
                    await self._replace_password(config)

    async def _store_password(self, storage: View, old: Config, password: str) -> Config:
        """Store the rotated password, and return the new configuration. Raises Unavailable if the bind credentials
        have changed since ``old`` was read.
        """
        config, now = await self.config(storage), self.clock.time()
        if config is None or (config.binddn, config.bindpass) != (old.binddn, old.bindpass):
            # settle_rotation finds out which password is valid.
            raise Unavailable("bindpass was changed by a concurrent request")
        due = config.schedule.next_rotation(now) if config.due else 0.0
        changed = replace(config, bindpass=password, next_bindpass="", previous_bindpass=config.bindpass)
        changed = replace(changed, due=due, rotated=now)
        self.store_config(storage, config, changed)
        return changed
