"""Random concurrent transactions have the same result as running them serially."""

import asyncio
from collections.abc import Coroutine
from typing import Any

from caveau.common.errors import StoreError
from caveau.storage.inmem import InmemStore
from caveau.storage.transactions.cache import MISSING
from caveau.storage.transactions.store import Store, Transaction
from caveau.tests.storage.transactions.held import HeldStore, ReversingCipher
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

KEYS = ["a", "b", "d/x", "d/y"]
STEP = st.one_of(
    st.tuples(st.just("get"), st.sampled_from(KEYS)),
    st.tuples(st.just("list"), st.sampled_from(["", "d/"]), st.sampled_from(["", "a"]), st.sampled_from([0, 1])),
    st.tuples(st.just("put"), st.sampled_from(KEYS)),
    st.tuples(st.just("delete"), st.sampled_from(KEYS)),
    st.tuples(st.just("pause"), st.integers(0, 2)),
)
Program = list[tuple[Any, ...]]
"""The steps of a transaction. What it puts depends on everything that it has read before."""


class Programs:
    """Runs programs concurrently, each in a transaction on the same store."""

    def __init__(self, store: Store, programs: list[Program]) -> None:
        self._store = store
        self._programs = programs
        self.committed: list[tuple[int, list[object]]] = []
        """The numbers of programs, in the order in which they became visible, and what they had read."""

    async def run(self, number: int) -> None:
        async def handler(txn: Transaction) -> None:
            seen: list[object] = []
            for kind, *args in self._programs[number]:
                if kind == "put":
                    txn.put(args[0], f"{number} {seen}".encode())
                elif kind == "delete":
                    txn.delete(args[0])
                elif kind == "pause":
                    for _ in range(args[0]):
                        await asyncio.sleep(0)
                else:
                    seen.append(await getattr(txn, kind)(*args))
            txn.on_commit(lambda: self.committed.append((number, seen)))

        await self._store.run(handler)

    async def replay_serially(self) -> InmemStore:
        """Replay the committed programs serially on a plain store, and assert that they read the same values."""
        model = InmemStore()
        for number, seen in self.committed:
            replayed: list[object] = []
            for kind, *args in self._programs[number]:
                if kind == "put":
                    await model.commit({args[0]: f"{number} {replayed}".encode()})
                elif kind == "delete":
                    await model.commit({args[0]: None})
                elif kind != "pause":
                    replayed.append(await getattr(model, kind)(*args))
            assert replayed == seen
        return model


@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    programs=st.lists(st.lists(STEP, min_size=1, max_size=6), min_size=2, max_size=5),
    physical=st.sampled_from(["", "early", "slow", "early slow"]),
    cache=st.sampled_from([0, 1 << 20]),
    disk=st.lists(st.sampled_from(["land", "wait", "fail"]), max_size=30),
)
def test_serializable(programs: list[Program], physical: str, cache: int, disk: list[str]) -> None:
    """The result matches the commit order, even if commits fail, and readers see exactly the durable transactions.

    ``disk`` specifies what happens to pending commits in each iteration of the event loop.
    """
    asyncio.run(_check_serializable(programs, HeldStore("early" in physical, "slow" in physical), cache, disk))


async def _check_serializable(programs: list[Program], held: HeldStore, cache: int, disk: list[str]) -> None:
    store = Store(held, ReversingCipher(), cache)
    running = Programs(store, programs)
    tasks = [asyncio.ensure_future(running.run(number)) for number in range(len(programs))]
    events = iter(disk)
    for _ in range(3000):
        if all(task.done() for task in tasks):
            break
        event = next(events, "land")
        if event == "land" and held.held:
            held.complete_oldest()
        elif event == "fail" and not held.early:
            held.fail_all()
        await asyncio.sleep(0)
        if not held.slow:
            await _check_readers(store, await running.replay_serially())
    outcomes = await asyncio.gather(*tasks, return_exceptions=True)
    committed = {number for number, _ in running.committed}
    for number, outcome in enumerate(outcomes):
        assert outcome is None or isinstance(outcome, StoreError), outcome
        assert (outcome is None) == (number in committed)
    final = await running.replay_serially()
    for key in KEYS:
        assert await store.get(key) == await final.get(key)
    assert await store.list() == await final.list("")
    assert not any((store._pending, store._loads, store._scans, store._active, store._history))


async def _check_readers(store: Store, durable: InmemStore) -> None:
    """Assert that each read returns what is in ``durable``, unless it waits for a commit with a blind write."""
    for key in KEYS:
        if (value := _result_without_waiting(store.get(key))) is not MISSING:
            assert value == await durable.get(key)
    for prefix in ("", "d/"):
        if (names := _result_without_waiting(store.list(prefix))) is not MISSING:
            assert names == await durable.list(prefix)


def _result_without_waiting(read: Coroutine[Any, Any, object]) -> object:
    """Return the result of a read, or MISSING if it would suspend."""
    try:
        read.send(None)
    except StopIteration as end:
        return end.value
    read.close()
    return MISSING
