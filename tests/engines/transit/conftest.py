import base64

import pytest
from caveau.engines.transit import Transit
from caveau.storage.transactions.prefix import PrefixView


class System:
    """A fake of the services that the server provides to an engine."""

    def __init__(self, store):
        self.store = store
        self.scheduled = set()

    def schedule(self, storage, when, id):
        self.scheduled.add((when, id))

    def unschedule(self, storage, when, id):
        self.scheduled.discard((when, id))

    async def transact(self, work):
        return await self.store.run(lambda txn: work(PrefixView(txn, "m/")))


class TransitMount:
    """A mounted transit engine, with shortcuts for common requests."""

    def __init__(self, mount):
        self.mount = mount
        mount.engine.context.system = System(mount.store)

    def __getattr__(self, name):
        return getattr(self.mount, name)

    async def __call__(self, *args, **fields):
        return await self.mount(*args, **fields)

    @property
    def scheduled(self):
        """The scheduled automatic rotations, as pairs of Unix time and key name."""
        return self.engine.context.system.scheduled

    async def due(self, name="k"):
        """Run the scheduled work for a key, as the server does when it is due."""
        await self.store.run(lambda txn: self.engine.due(PrefixView(txn, "m/"), name))

    async def key(self, name="k"):
        return await self.engine.find(self.view, name)

    async def encrypt(self, plaintext: bytes = b"secret", name="k", **fields):
        response = await self("update", f"encrypt/{name}", plaintext=b64(plaintext), **fields)
        return response.data["ciphertext"]

    async def decrypt(self, ciphertext: str, name="k", **fields):
        response = await self("update", f"decrypt/{name}", ciphertext=ciphertext, **fields)
        return base64.b64decode(response.data["plaintext"])


def b64(raw: bytes) -> str:
    return base64.b64encode(raw).decode()


@pytest.fixture
def transit(mount):
    return TransitMount(mount(Transit))
