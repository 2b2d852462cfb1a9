import subprocess
import sys

import pytest

CODE = """
import ctypes, os
from caveau.common.host.memory import hide_memory

def is_readable():
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    try:
        open(f"/proc/{os.getppid()}/environ").close()
    except PermissionError:
        os._exit(1)
    os._exit(0)

if not os.getuid():
    os.setuid(65534)  # root may read everything
    ctypes.CDLL(None).prctl(4, 1, 0, 0, 0)  # which this has changed
print(is_readable())
hide_memory()
print(is_readable())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="other systems have no such setting")
def test_processes_of_the_same_user_cannot_read_the_memory_of_the_server():
    process = subprocess.run([sys.executable, "-c", CODE], capture_output=True, text=True, check=True)
    assert process.stdout.split() == ["True", "False"]
