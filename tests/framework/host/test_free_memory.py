"""Freed memory returns to the system."""

import platform
import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, psutil
from caveau.framework.host.memory import limit_free_memory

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
    assert int(subprocess.check_output([sys.executable, "-c", PROGRAM])) < 7 << 20
