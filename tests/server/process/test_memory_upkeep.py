"""A server keeps its keys out of swap, and returns free memory to the system."""

import os
import platform
import subprocess
import sys

import hvac
import psutil
import pytest
from caveau.common.host import swap
from caveau.server.http import listeners
from caveau.tests.support.peers import CAVEAU_CONFIG, caveau_server, server_at
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root may lock all its memory")

HEADER = "Filename Type Size Used Priority\n"
SWAP_FILE = HEADER + "/var/swap file 524284 0 -2\n"
ZRAM = HEADER + "/dev/zram0 partition 524284 0 100\n"
CONFIG = CAVEAU_CONFIG.replace("disable_mlock = true", "")

# Real swap would affect the whole machine, so the server reads the kernel's files from the test's directory.
SERVER = """
import os, sys
from pathlib import Path
from caveau.cli.main import main
from caveau.common.host import swap
machine = Path(sys.argv.pop(1))
swap._SWAPS, swap._CGROUP_ROOT = machine / "swaps", machine
(machine / "pid").write_text(str(os.getpid()))
sys.exit(main(sys.argv[1:]))
"""
LIMITED = (
    "prlimit", "--memlock=65536",
    *(("setpriv", "--bounding-set=-ipc_lock", "--inh-caps=-all") if os.geteuid() == 0 else ()),
)  # fmt: skip


@pytest.fixture
def program(tmp_path):
    (tmp_path / "swaps").write_text(SWAP_FILE)
    return [sys.executable, "-c", SERVER, str(tmp_path)]


def locking(directory):
    """Return whether each process of the server has locked memory."""
    main = psutil.Process(int((directory / "pid").read_text()))
    statuses = (directory.joinpath(f"/proc/{each.pid}/status").read_text() for each in (main, *main.children(True)))
    # A helper that has just exited, such as the snapshot verifier, has no memory.
    return [int(status.partition("VmLck:")[2].split()[0]) > 0 for status in statuses if "VmLck:" in status]


def unsealed(server):
    client = hvac.Client(url=server.address)
    keys = client.sys.initialize(1, 1)
    client.token = keys["root_token"]
    client.sys.submit_unseal_key(keys["keys"][0])
    return client


def problems(client):
    return str(client.read("sys/problems")["data"])


@needs_root
def test_each_process_locks_its_memory_where_there_is_swap(program, tmp_path):
    with server_at(tmp_path, program, CONFIG + "worker_processes = 1") as server:
        client = unsealed(server)
        until(lambda: locking(tmp_path) == [True] * 3)  # with the fork server
        assert "swap" not in problems(client)


@needs_root
@pytest.mark.timing
def test_swap_that_is_turned_on_after_the_start_is_noticed(program, tmp_path):
    (tmp_path / "swaps").write_text(HEADER)
    with server_at(tmp_path, program, CONFIG + "worker_processes = 1") as server:
        unsealed(server)
        until(lambda: locking(tmp_path) == [False] * 3)
        (tmp_path / "swaps").write_text(SWAP_FILE)
        until(lambda: locking(tmp_path) == [True] * 3)


def test_under_a_finite_limit_nothing_is_locked_and_a_problem_says_what_to_do(program, tmp_path):
    with server_at(tmp_path, [*LIMITED, *program], CONFIG) as server:
        assert "swapoff" in problems(unsealed(server))
        assert locking(tmp_path) == [False]


@pytest.mark.parametrize("prefix", [(), LIMITED], ids=["unlimited", "limited"])
def test_disable_mlock_turns_off_the_locking_and_the_problem(program, tmp_path, prefix):
    with server_at(tmp_path, [*prefix, *program], CONFIG + "disable_mlock = true") as server:
        assert "swap" not in problems(unsealed(server))
        assert locking(tmp_path) == [False]


def test_a_dev_server_locks_nothing(program, tmp_path):
    with caveau_server(program=program):
        assert locking(tmp_path) == [False]


@pytest.mark.parametrize(("files", "is_exposed"), [
    ({"swaps": HEADER}, False),
    ({"swaps": SWAP_FILE}, True),
    ({"swaps": SWAP_FILE, "system.slice/caveau.service/memory.swap.max": "0\n"}, False),
    ({"swaps": SWAP_FILE, "system.slice/caveau.service/memory.swap.max": "max\n"}, True),
    ({"swaps": SWAP_FILE, "system.slice/memory.swap.max": "0\n"}, False),
    ({"swaps": SWAP_FILE, "cgroup": "0::/\n", "memory.swap.max": "0\n"}, False),  # a pod without swap
    ({"swaps": SWAP_FILE, "cgroup": "4:memory:/docker/1\n"}, True),
    ({"swaps": ZRAM, "zram0/disksize": "1\n", "zram0/backing_dev": "none\n"}, False),
    ({"swaps": ZRAM, "zram0/disksize": "1\n", "zram0/backing_dev": "/dev/loop0\n"}, True),
    ({"swaps": ZRAM}, True),  # without /sys, it may have a backing device
])  # fmt: skip
def test_only_swap_that_can_reach_a_disk_needs_locking(files, is_exposed, tmp_path, monkeypatch):
    for name, text in ({"cgroup": "0::/system.slice/caveau.service\n"} | files).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for name, path in {"_SWAPS": "swaps", "_OWN_CGROUPS": "cgroup", "_CGROUP_ROOT": "", "_BLOCK_DEVICES": ""}.items():
        monkeypatch.setattr(swap, name, tmp_path / path)
    monkeypatch.setattr(swap, "lock_memory", lambda: False)  # not the memory of the test runner
    assert swap.keep_out_of_swap() is not is_exposed


FREE_BUFFERS = """
import sys, psutil
from caveau.common.host import heap, swap

assert sys.argv[1] == "unlocked" or swap.lock_memory()
before = psutil.Process().memory_info().rss
buffers = [bytes([number % 251]) * 50_000 for number in range(2000)]
kept = {number: buffers[number] for number in range(99, 2000, 100)}
del buffers
heap.HeapTrimmer().trim()
assert all(buffer == bytes([number % 251]) * 50_000 for number, buffer in kept.items())
print(psutil.Process().memory_info().rss - before)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc is trimmed")
@pytest.mark.parametrize("state", ["unlocked", pytest.param("locked", marks=needs_root)])
def test_freed_buffers_between_used_ones_are_returned(state):
    assert int(subprocess.check_output([sys.executable, "-c", FREE_BUFFERS, state])) < 25 << 20


def test_the_default_number_of_connections_fits_a_small_machine(monkeypatch):
    monkeypatch.setattr(listeners, "_SYSTEM_MEMORY_BYTES", 128 << 20)
    assert listeners._default_connection_limit() == 256
