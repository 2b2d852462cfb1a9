"""A physical store whose commits are held back by the test, and other helpers for the tests of ``Store``."""

import asyncio
from collections import deque
from collections.abc import Awaitable

from caveau.common.errors import StoreError
from caveau.framework.storage import Batch
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.store import Store


class ReversingCipher:
    """A cipher that reverses bytes, so that tests can read the ciphertext. It rejects values stored under another
    key.
    """

    def __init__(self) -> None:
        self.decrypted: list[str] = []

    def encrypt_batch(self, writes: Batch) -> dict[str, bytes | None]:
        return {key: None if value is None else _reversed(key, value) for key, value in writes.items()}

    async def encrypt_large(self, key: str, value: bytes) -> bytes:
        await asyncio.sleep(0)
        return _reversed(key, value)

    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        self.decrypted.append(key)
        head, _, tail = ciphertext.partition(b"\0")
        assert head == key.encode()
        return tail[::-1]


def _reversed(key: str, value: bytes) -> bytes:
    return key.encode() + b"\0" + value[::-1]


class HeldStore(InmemStore):
    """A store whose commits stay in flight until the test completes or fails them.

    With ``early``, commits are readable before they are durable, as when another thread writes them. With ``slow``,
    reads suspend, as they do over a network.
    """

    def __init__(self, early: bool = False, slow: bool = False) -> None:
        super().__init__()
        self.early, self.slow = early, slow
        self.held: deque[tuple[Batch, asyncio.Future[None]]] = deque()
        self.gates: dict[str, asyncio.Event] = {}  # Reads of these keys or prefixes wait for the event.

    async def get(self, key: str) -> bytes | None:
        value = await super().get(key)
        if self.slow:
            await asyncio.sleep(0)
        if key in self.gates:
            await self.gates[key].wait()
        return value

    async def list(self, prefix: str, after: str = "", limit: int = 0) -> list[str]:
        names = await super().list(prefix, after, limit)
        if self.slow:
            await asyncio.sleep(0)
        if prefix in self.gates:
            await self.gates[prefix].wait()
        return names

    def commit(self, batch: Batch) -> Awaitable[None]:
        done = asyncio.get_running_loop().create_future()
        self.held.append((batch, done))
        if self.early:
            super().commit(batch)
        return done

    def complete_oldest(self) -> None:
        """Make the oldest commit durable."""
        batch, done = self.held.popleft()
        if not self.early:
            super().commit(batch)
        done.set_result(None)

    def fail_all(self) -> None:
        """Fail all commits in flight. Not supported with ``early``."""
        assert not self.early
        while self.held:
            self.held.popleft()[1].set_exception(StoreError("the disk is full"))

    async def complete(self, count: int = 1) -> None:
        """Make the oldest ``count`` commits durable, and let the waiting tasks run."""
        for _ in range(count):
            self.complete_oldest()
        await settle()

    async def fail(self) -> None:
        """Fail all commits in flight, and let the waiting tasks run."""
        self.fail_all()
        await settle()


async def settle() -> None:
    """Let all tasks run until they wait for a commit or for each other."""
    for _ in range(20):
        await asyncio.sleep(0)


async def write(store: Store, *, blindly: bool = False, **values: bytes | None) -> None:
    """Write ``values`` in one transaction. ``__`` in a key stands for ``/``, and None deletes the key.

    Each key is read first unless ``blindly`` is true.
    """
    txn = store.begin()
    for key, value in values.items():
        key = key.replace("__", "/")
        if not blindly:
            await txn.get(key)
        if value is None:
            txn.delete(key)
        else:
            txn.put(key, value)
    await store.commit(txn)


async def start_task[T](awaitable: Awaitable[T]) -> asyncio.Future[T]:
    """Start ``awaitable`` as a task, and let it run until it waits for a commit."""
    task = asyncio.ensure_future(awaitable)
    await settle()
    return task
