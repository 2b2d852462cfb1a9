from __future__ import annotations

import base64

import pytest
from caveau.engines.transit import Transit
from caveau.storage.prefix import PrefixView


class System:
    """What a server offers an engine, on a store without one."""

    def __init__(self, store):
        self.store = store
        self.scheduled = set()

    def schedule(self, storage, when, id):
        self.scheduled.add((when, id))

    def unschedule(self, storage, when, id):
        self.scheduled.discard((when, id))

    async def transact(self, work):
        return await self.store.run(lambda txn: work(PrefixView(txn, "m/")))


class Keys:
    """A mounted transit engine, and what tests ask it for again and again."""

    def __init__(self, mount):
        self.mount = mount
        mount.engine.context.system = System(mount.store)

    def __getattr__(self, name):
        return getattr(self.mount, name)

    async def __call__(self, *args, **more):
        return await self.mount(*args, **more)

    @property
    def scheduled(self):
        """``(seconds since the epoch, name)`` of the keys that the engine wants to see to."""
        return self.engine.context.system.scheduled

    async def due(self, name="k"):
        await self.store.run(lambda txn: self.engine.due(PrefixView(txn, "m/"), name))

    async def key(self, name="k"):
        return await self.engine.find(self.view, name)

    async def encrypt(self, plaintext: bytes = b"secret", name="k", **more):
        answer = await self("update", f"encrypt/{name}", plaintext=b64(plaintext), **more)
        return answer.data["ciphertext"]

    async def decrypt(self, ciphertext: str, name="k", **more):
        answer = await self("update", f"decrypt/{name}", ciphertext=ciphertext, **more)
        return base64.b64decode(answer.data["plaintext"])


def b64(raw: bytes) -> str:
    return base64.b64encode(raw).decode()


@pytest.fixture
def transit(mount):
    return Keys(mount(Transit))
