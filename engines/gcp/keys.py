"""Service account keys. An intent is recorded before each key is created, so that none is ever orphaned."""

import contextlib
from collections.abc import AsyncIterator, Mapping
from typing import Any

from ...clouds.gcp.api import GoogleClient, account_path
from ...clouds.gcp.keys import (
    DEFAULT_KEY_ALGORITHM,
    DEFAULT_KEY_TYPE,
    create_key,
    delete_key,
    is_deleted,
    list_keys,
    list_keys_before_create,
)
from ...clouds.lost_keys import was_created_around
from ...common.records import record_class
from ...framework import Context, Intent, Request, recover
from ...framework.clients.json_api import ApiError, settle_if_rejected
from ...framework.concurrency.tasks import NamedLocks
from ...framework.storage import View
from .config import ConfigRoutes


@record_class(frozen=True, slots=True)
class NewKey:
    """A newly created key. ``response`` is Google's. Settle ``intent`` in the transaction that stores the key's
    owner.
    """

    id: str
    response: Mapping[str, Any]
    intent: Intent


class KeyRoutes(ConfigRoutes):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.lock = NamedLocks()

    @contextlib.asynccontextmanager
    async def new_key(
        self,
        google: GoogleClient,
        email: str,
        project: str,
        algorithm: str = DEFAULT_KEY_ALGORITHM,
        type: str = DEFAULT_KEY_TYPE,
    ) -> AsyncIterator[NewKey]:
        """Create a key. The ``with`` block must store its owner and call ``record_key`` in the same transaction."""
        async with self.lock(f"keys/{email}"):
            path = account_path(email, project)
            details = {"email": email, "project": project, "others": await list_keys_before_create(google, path)}
            async with self.system.intend("key", details) as intent:
                response = await settle_if_rejected(self.system, intent, create_key(google, path, algorithm, type))
                yield NewKey(response["name"].rpartition("/")[2], response, intent)

    async def current_google(self) -> GoogleClient:
        """Like ``google``, but outside the request's transaction, which would fail if the configuration changed."""
        return await self.system.transact(self.google)

    def record_key(self, storage: View, email: str, id: str) -> None:
        """Record that a key is in use, so that ``settle_key`` does not mistake it for an orphan."""
        storage.put(f"keys/{email}/{id}", b"{}")

    async def delete_key_records(self, storage: View, email: str, id: str = "") -> None:
        """Delete the record of the key ``id``, or of all of the account's keys if ``id`` is empty."""
        for key_id in [id] if id else await storage.list(f"keys/{email}/"):
            storage.delete(f"keys/{email}/{key_id}")

    @recover("key")
    async def settle_key(self, req: Request, intent: Intent) -> None:
        """Delete a key that was created, but whose id was not stored."""
        email, path = intent.details["email"], account_path(intent.details["email"], intent.details["project"])
        async with self.lock(f"keys/{email}"):
            google = await self.current_google()
            known_ids = {
                *intent.details["others"],
                *await self.system.transact(lambda view: view.list(f"keys/{email}/")),
            }
            try:
                created_by_id = await list_keys(google, path)
            except ApiError as error:
                if await is_deleted(google, path, error):
                    return
                raise
            for id, created in created_by_id.items():
                if id not in known_ids and was_created_around(created, intent.time):
                    await delete_key(google, path, id)
