"""Repeats the cleanup of recently created cloud objects.

Cloud APIs are eventually consistent: a new object can stay invisible for a minute or more. An object that is deleted
soon after its creation may therefore appear only after the attempt, so a second attempt is scheduled.
"""

import logging
from typing import override

import orjson

from ..common.errors import CaveauError
from ..framework.engine import Engine
from ..framework.messages import Intent, Lease, Request
from ..framework.storage import View
from ..framework.stored_record import from_stored

_log = logging.getLogger("caveau.framework.second_look")  # Users may have configured this logger name.

_RECHECK_PREFIX = "look/"
_PROPAGATION_SECONDS = 180.0  # All new objects are assumed to be visible after this time.
_MAX_RETRY_SECONDS = 86400.0


class EventuallyConsistent(Engine):
    """Repeats the ``@revoke`` and ``@recover`` handlers later for objects that may not have been visible yet."""

    @override
    async def revoke(self, req: Request, lease: Lease) -> None:
        """Revoke the lease, and schedule a second cleanup if its cloud object is so new that it may not have been
        visible yet.
        """
        await super().revoke(req, lease)
        self.schedule_recheck(req.storage, Intent(lease.kind, lease.internal, lease.id, lease.issue_time))

    @override
    async def recover(self, req: Request, intent: Intent) -> None:
        """Clean up after the interrupted operation ``intent``, and schedule a second cleanup if its cloud object may
        not have been visible yet.
        """
        await super().recover(req, intent)
        self.schedule_recheck(req.storage, intent)

    def schedule_recheck(self, storage: View, intent: Intent) -> None:
        """Schedule a second cleanup if the object that ``intent`` describes may not be visible yet.

        Engines call this directly for objects that they delete without a lease.
        """
        visible_at = intent.time + _PROPAGATION_SECONDS
        if self.clock.time() < visible_at:
            key = _RECHECK_PREFIX + intent.id.replace("/", ".")
            storage.put(key, orjson.dumps([intent.kind, intent.details, intent.id, intent.time]))
            self.system.schedule(storage, visible_at, key)

    @override
    async def due(self, storage: View, id: str) -> None:
        """Run a scheduled second cleanup, retrying failures for up to a day. Other timers go to the base class."""
        if not id.startswith(_RECHECK_PREFIX):
            await super().due(storage, id)
            return
        raw = await storage.get(id)
        if raw is None:
            return
        intent = from_stored(Intent, orjson.loads(raw))
        try:
            await super().recover(Request("recover", "", storage, id=intent.id), intent)
        except CaveauError as error:
            if self.clock.time() < intent.time + _MAX_RETRY_SECONDS:
                self.context.job(id).fail(
                    f"{self.context.mount_point} failed to clean up after an interrupted request and will retry", error
                )
                self.retry_later(storage, id)
                return
            _log.error("%s gave up cleaning up after an interrupted request: %s", self.context.mount_point, error)
        storage.delete(id)
