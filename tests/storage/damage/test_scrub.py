"""The scrub's use of memory. ``tests/server/damage/`` tests what it finds."""

import tracemalloc

from caveau.storage.damage.scrub import Scrub
from caveau.storage.encryption.barrier import Barrier

from ..encryption.test_barrier import NOW, ROOT_KEY
from ..sqlite.test_store import open_store

ENTRY_BYTES = 2 << 20


async def test_large_entries_are_not_in_memory_together(tmp_path):
    async with open_store(tmp_path / "data") as store:
        barrier = Barrier(store)
        await barrier.initialize(ROOT_KEY, NOW)
        own_keys = await store.keys("", "", 100)
        await store.commit(barrier.encrypt_batch({f"large/{number}": bytes(ENTRY_BYTES) for number in range(16)}))
        await store.commit({"large/damaged": bytes(ENTRY_BYTES)})
        tracemalloc.start()
        try:
            await Scrub(barrier, own_keys, throttled=False).run()
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
        assert [finding.subject for finding in barrier.health.findings("entry")] == ["large/damaged"]
        assert peak < 8 * ENTRY_BYTES
