"""Reports the secrets whose ``expires`` date is near or has passed. ``reminders.py`` marks them."""

from collections.abc import AsyncIterator
from typing import override

from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.problems import AdvanceNotice
from ...framework.storage import ReadView, View
from ...framework.toolkit.expiry import ExpiringObjects, describe_expiry
from ...framework.toolkit.intact_reads import IntactView
from ...framework.toolkit.kv_backend import EXPIRES
from . import reminders
from .secrets import SecretStore


class SecretExpiry(SecretStore, ExpiringObjects):
    expiry_problem_kind = reminders.PROBLEM_KIND

    @override
    async def names_to_scan(self, storage: ReadView) -> AsyncIterator[str]:
        yielder = CooperativeYield()
        async for name in self.names(storage):
            await yielder.maybe_yield()
            if EXPIRES in await self.get_custom_metadata(storage, name):
                yield name

    @override
    async def watch_stored(self, storage: View, name: str) -> None:
        if secret := await self.load_secret(IntactView(storage), name):
            reminders.update_problem(self, storage, name, secret)
            reminders.schedule(self, storage, name, secret)

    @override
    async def on_unmarked(self, storage: View, name: str) -> None:
        await self.watch_stored(storage, name)

    @override
    async def expiry_cause(self, storage: ReadView, name: str) -> AdvanceNotice | None:
        secret, now = await self.load_secret(storage, name), self.clock.time()
        expires_at = reminders.reportable_expiry(secret, now) if secret else None
        if expires_at is None or secret is None or not secret.custom_metadata:
            return None
        if "T" not in (date := secret.custom_metadata[EXPIRES].strip()).upper():
            # Whether a date has passed depends on the reader's time zone.
            return AdvanceNotice(f"the secret's expiry date is {date}")
        return describe_expiry("the secret", expires_at, now)

    @override
    async def dismiss_expiry(self, storage: View, name: str) -> None:
        """The dismissal is part of the secret, so it follows a move or a restore, and covers only the current date."""
        if (secret := await self.load_secret(storage, name)) and secret.custom_metadata:
            self.save_secret(storage, name, secret.copy_with(dismissed_expiry=secret.custom_metadata[EXPIRES]))
