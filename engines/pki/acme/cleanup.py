"""Removes accounts that are no longer used. Orders are removed on their own when they expire."""

from collections import Counter
from functools import partial

from ....framework.storage import View
from ..tidy import TidyRun
from .exchange import AcmeBase, account_index_key
from .records import Account, Order

_BATCH_SIZE = 100  # Accounts per transaction.


class AcmeTidy(AcmeBase):
    """The step of the tidy operation that removes unused ACME accounts."""

    async def tidy_acme(self, run: TidyRun) -> None:
        """Delete accounts that have had no orders or certificates for longer than the safety buffer.

        Vault revokes such accounts first. That would also lock out clients such as Caddy, which register a new account
        if theirs no longer exists.
        """
        after, buffer = "", run.settings["acme_account_safety_buffer"]
        while True:
            ids, counts = await self.transact(partial(self._tidy_accounts, after=after, buffer=buffer))
            for name, number in counts.items():
                run.counts[name] += number
            if len(ids) < _BATCH_SIZE:
                return
            after = ids[-1]

    async def _tidy_accounts(self, storage: View, after: str, buffer: int) -> tuple[list[str], Counter[str]]:
        """Tidy one page of accounts; return their ids, and the counts for ``TidyRun``."""
        ids, now = await storage.list(Account.prefix, after, _BATCH_SIZE), self.clock.earliest()
        counts = Counter(total_acme_account_count=len(ids))
        for id_ in ids:
            account = await Account.find(storage, id_)
            if account is None or now - account.seen <= buffer or await storage.list(f"{Order.prefix}{id_}/", limit=1):
                continue
            account.remove(storage)
            storage.delete(account_index_key(account.directory, account.jwk))
            counts["acme_account_deleted_count"] += 1
        return ids, counts
