"""Rotates the root credentials with which a mount calls a cloud, on request or on a schedule.

Clouds accept a new secret only after a delay, which is a minute or more at Google
(cloud.google.com/iam/docs/keys-create-delete). The old secret is therefore used until the new one works, and only then
deleted.
"""

import logging
from abc import abstractmethod
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, ClassVar, override

import orjson

from ..common.errors import CaveauError, InvalidRequest
from ..framework.messages import Intent, Request, Trial
from ..framework.storage import ReadView, View
from ..framework.toolkit.schedules import AutomatedRotation
from ..framework.toolkit.stored_config import KEY, StoredConfig
from ..framework.toolkit.unfinished_work import LeavesUnfinishedWork

_log = logging.getLogger(__name__)

_ROTATION_TIMER, _PENDING_KEY = "rotation", "pending"  # Timer IDs, which the server passes to ``due``.
_PROPAGATION_SECONDS = 60.0  # Delay before a new secret is first tried, and between attempts.


class RotatedSecret[S: AutomatedRotation](StoredConfig[S], LeavesUnfinishedWork):
    """Base class of mounts that rotate their cloud credentials.

    ``secret`` names the settings that hold the identity and, last, the secret to rotate. The ``pending`` parameters
    describe a rotation in progress, in a format that the subclass defines.
    """

    secret: ClassVar[tuple[str, ...]]
    finished_when = "the rotation of its root credentials had finished, so the old and the new secret are both valid"

    @abstractmethod
    async def rotate_secret(self) -> object:
        """Create a new secret for the configuration from ``config_for_rotation``, and pass it to ``store_pending``.

        Raises CaveauError on failure.
        """

    @abstractmethod
    async def prepare_rotation(self, config: S) -> object:
        """Look up what a rotation needs, without changing anything. Raises CaveauError if it cannot succeed."""

    @abstractmethod
    def rotation_addresses(self, config: S) -> tuple[str, ...]:
        """Return the URLs that ``prepare_rotation`` contacts. See ``Trial``."""

    @abstractmethod
    def with_new_secret(self, config: S, pending: Mapping[str, Any]) -> S | None:
        """Return the configuration with the new secret, or None if it no longer has either the old or the new one."""

    @abstractmethod
    async def delete_old_secret(self, config: S, pending: Mapping[str, Any]) -> None:
        """Delete the old secret if it still exists, authenticating with the new one in ``config``.

        Raises InvalidRequest on failure, including when the cloud does not accept the new secret yet.
        """

    async def delete_both_secrets(self, config: S, pending: Mapping[str, Any]) -> bool:
        """Delete the old and the new secret, because ``config`` was given a third one during the rotation.

        Returns False if that belongs to another identity. Raises InvalidRequest on failure.
        """
        return False

    async def config_for_rotation(self, view: View) -> S:
        """Return the configuration. Raises InvalidRequest if it has no secret or a rotation is already pending."""
        config = self._require_secret(await self.config(view))
        await self.check_no_rotation(view)
        return config

    def _require_secret(self, config: S | None) -> S:
        if config is None or not all(getattr(config, name) for name in self.secret):
            raise InvalidRequest(f"there is nothing to rotate: set {' and '.join(self.secret)} first")
        return config

    @override
    async def has_unfinished_work(self, storage: ReadView) -> bool:
        return await storage.get(_PENDING_KEY) is not None

    async def check_no_rotation(self, storage: ReadView) -> None:
        """Raise InvalidRequest if a rotation is still pending."""
        if await self.has_unfinished_work(storage):
            raise InvalidRequest(
                "the previous rotation is pending until the cloud provider accepts the new secret: try again later"
            )

    async def store_pending(self, old: S, pending: Mapping[str, Any], intent: Intent) -> None:
        """Store a newly created secret as pending, settle ``intent``, and schedule the switch to the new secret.

        Raises InvalidRequest if the credentials have changed since ``old`` was read.
        """

        async def store(view: View) -> None:
            config = await self.config_for_rotation(view)
            if any(getattr(config, name) != getattr(old, name) for name in self.secret):
                raise InvalidRequest(f"{self.secret[-1]} has changed during its rotation: try again")
            self.store_config(view, config, self._advance_schedule(config))
            view.put(_PENDING_KEY, orjson.dumps(pending))
            self.system.schedule(view, self.clock.time() + _PROPAGATION_SECONDS, _PENDING_KEY)

        await self.system.transact(store, settles=intent)

    def save_config(self, req: Request, old: S, new: S) -> None:
        """Store the configuration of a request, and test its credentials if their rotation is scheduled."""

        async def attempt() -> None:
            await self.prepare_rotation(self._require_secret(new))

        self.store_config(req.storage, old, new)
        # Any setting but the schedule may change where the stored secret is sent. The administrator must be able to
        # read the warning about that, and correct a mistyped address, before the secret leaves.
        keeps_secret = getattr(old, self.secret[-1]) and self.secret[-1] not in req.data
        if new.due and (not keeps_secret or req.data.keys() <= AutomatedRotation.specs().keys()):
            req.try_setting(Trial("the test of the scheduled rotation", attempt, self.rotation_addresses(new)))

    def store_config(self, storage: View, old: S, new: S) -> None:
        """Store a configuration, and reschedule the next rotation if its time has changed."""
        if new.due != old.due:
            if old.due:
                self.system.unschedule(storage, old.due, _ROTATION_TIMER)
            if new.due:
                self.system.schedule(storage, new.due, _ROTATION_TIMER)
        storage.put(KEY, new.dump())

    def _advance_schedule(self, config: S) -> S:
        """Return the configuration with its rotation time advanced to the next one, if rotation is scheduled."""
        return replace(config, due=config.next_rotation(self.clock.time())) if config.due else config

    @override
    async def due(self, storage: View, id: str) -> None:
        """Handle the timer ``id``: start the scheduled rotation of the root credentials, or complete the pending
        rotation stored under that ID.
        """
        if id == _ROTATION_TIMER:
            await self._rotate_if_due(storage)
        else:
            await self._complete_rotation(storage, id)

    async def _rotate_if_due(self, storage: View) -> None:
        """Rotate the root credentials if they are due. On failure, report it and schedule a retry."""
        try:
            if await self.system.transact(self._is_due):
                await self.rotate_secret()
        except CaveauError as error:
            self.context.job(_ROTATION_TIMER).fail(
                f"{self.context.mount_point} could not rotate its root credentials", error
            )
            self.retry_later(storage, _ROTATION_TIMER)

    async def _is_due(self, view: View) -> bool:
        """Return whether a scheduled rotation should run now. If its window was missed, schedule the next one
        instead.
        """
        config, now = await self.config(view), self.clock.time()
        if config is None or not config.due or not self.clock.is_due(config.due):
            return False
        if config.missed_window(config.due, now):
            self.store_config(view, config, self._advance_schedule(config))
            self.context.job(_ROTATION_TIMER, "rotation_missed").fail(
                f"{self.context.mount_point} missed the window to rotate its root credentials"
            )
            return False
        return True

    async def _complete_rotation(self, storage: View, id: str) -> None:
        """Complete the pending rotation stored at ``id``: delete the old secret and switch to the new one.

        Schedules a retry if the cloud does not accept the new secret yet. Credentials that an administrator has written
        in the meantime are kept.
        """
        raw, config = await storage.get(id), await self.config(storage)
        if raw is None:
            return
        pending = orjson.loads(raw)
        changed = None if config is None else self.with_new_secret(config, pending)
        try:
            if changed is None:
                await self._discard_rotation(config, pending)
            else:
                await self.delete_old_secret(changed, pending)
                storage.put(KEY, changed.dump())
        except InvalidRequest as error:
            state = "could not delete" if changed is None else "still uses"
            self.context.job(id).fail(f"{self.context.mount_point} {state} its old root credentials", error)
            # No backoff: the old secret may have leaked, and stays valid until this succeeds.
            self.system.schedule(storage, self.clock.time() + _PROPAGATION_SECONDS, id)
            return
        storage.delete(id)

    async def _discard_rotation(self, config: S | None, pending: Mapping[str, Any]) -> None:
        """Delete both secrets of a rotation that was superseded, or log that the configured credentials cannot."""
        has_secret = config is not None and all(getattr(config, name) for name in self.secret)
        if config is None or not has_secret or not await self.delete_both_secrets(config, pending):
            _log.warning(
                "the root credentials of %s were changed during their rotation, so the old and the new secret may "
                "still be valid: delete them at the cloud provider", self.context.mount_point,
            )  # fmt: skip
