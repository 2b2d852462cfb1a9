"""A token store without the rest of a server, for tests of what it stores."""

from caveau.common.clock import FakeClock
from caveau.framework.metrics import Metrics
from caveau.server.access.expiry.expiry_index import ExpiryIndex
from caveau.server.access.expiry.lease_index import LeaseIndexes
from caveau.server.access.tokens.tokens import TokenEntry, TokenStore
from caveau.server.clock.server_clock import ServerClock
from caveau.server.mounts.layout import Namespace
from caveau.storage.encryption.barrier import Barrier
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store
from caveau.tests.storage.doubles import PlainCipher

SALT = bytes(range(32))
TEAM = Namespace("team1X", "team/")


class BareTokens:
    def __init__(self, physical=None, cipher=None, *, notices_jumps=False):
        self.physical = physical or InmemStore()
        self.store = Store(self.physical, cipher or PlainCipher())
        self.barrier, self.clock, self.metrics = Barrier(InmemStore()), FakeClock(), Metrics()
        self.leases = LeaseIndexes(self.store)
        clock = ServerClock(self.clock) if notices_jumps else self.clock
        self.tokens = TokenStore(
            SALT, self.barrier, clock, {TEAM.id: TEAM}, self.leases, ExpiryIndex(clock), self.metrics
        )

    def entry(self, **fields):
        return TokenEntry("", ("default",), "auth/token/create", self.clock.time())._replace(**fields)

    async def create(self, *text, **fields):
        """Create a token and return its entry and its token string."""
        if fields.get("type") == "batch" and self.barrier.sealed:
            await self.barrier.initialize(bytes(32), 0.0)
        return await self.store.run(lambda txn: self.tokens.create(txn, self.entry(**fields), *text))

    async def write(self, function, *arguments, **keywords):
        """Call ``function`` with a transaction, commit the transaction, and return the result."""

        async def handler(txn):
            result = function(txn, *arguments, **keywords)
            return await result if hasattr(result, "__await__") else result

        return await self.store.run(handler)

    async def lookup(self, text):
        return await self.tokens.lookup(self.store, text)

    def stored(self, prefix=""):
        """Return the stored values under ``prefix``, keyed by the rest of the key."""
        values = self.physical._values
        return {key.removeprefix(prefix): value for key, value in values.items() if key.startswith(prefix)}
