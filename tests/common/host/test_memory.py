import gc
import platform
import subprocess
import sys
import weakref

import pytest
from caveau.common.host import memory


@pytest.fixture(autouse=True)
def collector(monkeypatch):
    threshold = gc.get_threshold()
    monkeypatch.setattr(memory, "_last_owner", None)
    yield
    gc.unfreeze()
    gc.set_threshold(*threshold)


class Served:
    def __init__(self) -> None:
        self.itself = self


@pytest.mark.slow
def test_frozen_server_state_is_collected_once_it_is_replaced():
    state = Served()
    memory.tune_gc(state)
    reference = weakref.ref(state)
    del state
    gc.collect()
    assert reference() is not None  # The object is frozen, so the collector skips it.
    memory.tune_gc(None)
    assert reference() is None


READ_A_SEGMENT = """
import asyncio, psutil
from caveau.common.host.memory import limit_free_memory

def read_segment():
    segment = b"x" * (8 << 20)
    return len([segment[start : start + 2000] for start in range(0, 5 << 20, 2000)])

async def main():
    read_segment()  # as a node does when it starts
    await limit_free_memory()
    before = psutil.Process().memory_info().rss
    await asyncio.to_thread(read_segment)
    print(psutil.Process().memory_info().rss - before)

asyncio.run(main())
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc is tuned")
def test_a_thread_does_not_keep_the_memory_of_a_log_segment():
    assert int(subprocess.check_output([sys.executable, "-c", READ_A_SEGMENT])) < 7 << 20
