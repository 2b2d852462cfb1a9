"""Three nodes in separate processes, of which one, two or all are killed at random moments."""

import asyncio
import os
import random
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from caveau.tests.support.waiting import eventually

from .cluster import Cluster

pytestmark = pytest.mark.timing

ROUNDS = int(os.environ.get("CAVEAU_KILL_ROUNDS", "8"))
NAMES = "abc"

CHILD = """
import asyncio, os, ssl, sys
from pathlib import Path
from caveau.common.errors import StoreError
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.transport.tls import TlsTransport

def make_context(side, directory, name):
    context = ssl.SSLContext(side)
    context.check_hostname, context.verify_mode = False, ssl.CERT_REQUIRED
    context.load_verify_locations(directory / "ca.pem")
    context.load_cert_chain(directory / f"{name}.pem", directory / f"{name}.key")
    return context

async def main(directory, name, port, generation):
    directory = Path(directory)
    sides = [make_context(side, directory, name) for side in (ssl.PROTOCOL_TLS_CLIENT, ssl.PROTOCOL_TLS_SERVER)]
    node = Driver(name, directory / name, TlsTransport(*sides, ("127.0.0.1", int(port))))
    await node.open()

    async def write(writer):
        number = 0
        while True:
            if node.is_leader:
                key = f"{generation}-{name}-{writer}-{number}"
                number += 1
                try:
                    await node.propose({key: key.encode() * (number % 50), f"last/{writer}": key.encode()})
                    os.write(1, key.encode() + b"\\n")
                except StoreError:
                    pass
            await asyncio.sleep(0.001 if node.is_leader else 0.05)

    await asyncio.gather(*(write(writer) for writer in range(8)))

asyncio.run(main(*sys.argv[1:]))
"""


class Processes:
    def __init__(self, directory: Path, ports: dict[str, int]) -> None:
        self._directory, self._ports = directory, ports
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._readers: list[threading.Thread] = []
        self._start_count = 0
        self.acknowledged: set[str] = set()
        self.leaders: set[str] = set()

    def start(self, name: str) -> None:
        if name in self._processes:
            return
        self._start_count += 1
        command = [sys.executable, "-c", CHILD, self._directory, name, str(self._ports[name]), str(self._start_count)]
        process = self._processes[name] = subprocess.Popen(command, stdout=subprocess.PIPE)
        reader = threading.Thread(target=self._read, args=(process,))
        reader.start()
        self._readers.append(reader)

    def _read(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdout is not None
        with process.stdout as lines:
            for line in lines:
                if line.endswith(b"\n"):
                    key = line.decode().strip()
                    self.acknowledged.add(key)
                    self.leaders.add(key.split("-")[1])

    def kill(self, name: str) -> None:
        process = self._processes.pop(name, None)
        if process is not None:
            process.send_signal(signal.SIGKILL)
            process.wait()

    def stop(self) -> None:
        for name in NAMES:
            self.kill(name)
        for reader in self._readers:
            reader.join()


@pytest.mark.slow
@pytest.mark.timeout(300 + 10 * ROUNDS)
async def test_no_acknowledged_write_is_lost_when_processes_are_killed(tmp_path: Path) -> None:
    rng = random.Random(0)
    cluster = await Cluster.create(tmp_path)
    await cluster.start(*NAMES)
    for name in NAMES:
        await cluster.nodes.pop(name).close()
    processes = Processes(tmp_path, cluster.ports)
    try:
        for _ in range(ROUNDS):
            for name in NAMES:
                await asyncio.to_thread(processes.start, name)
            enough = len(processes.acknowledged) + rng.randint(1, 300)
            await eventually(lambda enough=enough: len(processes.acknowledged) > enough)
            for name in rng.choice([*NAMES, "ab", "bc", "ca", "abc"]):
                await asyncio.to_thread(processes.kill, name)
    finally:
        await asyncio.to_thread(processes.stop)
    print(f"{ROUNDS} rounds, {len(processes.acknowledged)} writes acknowledged, led by {sorted(processes.leaders)}")
    for name in NAMES:
        node = await cluster.create_node(name)
        await node.open()
    try:
        await cluster.leader()
        for node in cluster.nodes.values():
            await node.read_index()
            lost = processes.acknowledged - set(await node.table.list(""))
            assert not lost
    finally:
        for node in cluster.nodes.values():
            await node.close()
