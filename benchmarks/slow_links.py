"""Measures what it costs a Raft follower to catch up over a slow link, in Caveau and in OpenBao.

    python benchmarks/slow_links.py [--programs caveau openbao] [--megabytes 3] [--mbits 1 10]

The exit code is 1 if Caveau does not catch up, sends more than 1.2 times the missing bytes, or holds an election.
"""

import argparse
import asyncio
import base64
import os
import socket
import sys
from contextlib import suppress
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic

from aiohttp import ClientSession
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.links import RelayNetwork, free_port
from caveau.lab.programs.program import FAILURES, RAFT, SERVICES, Environment
from caveau.lab.programs.servers import Servers
from caveau.lab.programs.vault import Vault
from caveau.lab.shape import Link
from caveau.lab.sockets import find_owner

_DISTANT = 2
_DELAY_SECONDS = 0.03
_VALUE_BYTES, _STEADY_VALUE_BYTES, _STEADY_PAUSE_SECONDS = 20_000, 2000, 0.2
_RESETS = 2
_MAX_RATIO = 1.2


class SlowLink(RelayNetwork):
    """All connections of the distant node share one link, unlike in the lab. It counts the bytes towards that node."""

    def __init__(self) -> None:
        super().__init__(3, Link(), SERVICES, plain=True)
        self.bytes_per_second, self.sent_bytes = 0.0, 0
        self.pids: dict[int, int] = {}
        self._relay_ports = [free_port() for _ in range(3)]
        self._listeners: list[asyncio.Server] = []
        self._distant: set[asyncio.StreamWriter] = set()
        self._free_at = {True: 0.0, False: 0.0}  # by direction

    def peer_address(self, node: int, service: str, source: int = -1) -> tuple[str, int]:
        return "127.0.0.1", self._relay_ports[node]

    async def register_process(self, node: int, process: int) -> None:
        self.pids[node] = process

    async def start(self) -> None:
        for node, port in enumerate(self._relay_ports):
            self._listeners.append(await asyncio.start_server(partial(self._relay, node), "127.0.0.1", port))

    async def stop(self) -> None:
        for listener in self._listeners:
            listener.close()

    def reset(self) -> None:
        while self._distant:
            self._distant.pop().transport.abort()

    async def _relay(self, node: int, near_reader: asyncio.StreamReader, near: asyncio.StreamWriter) -> None:
        writers = [near]
        with suppress(OSError, ExceptionGroup, asyncio.CancelledError):
            port = near.get_extra_info("peername")[1]
            is_distant = node == _DISTANT or bool(find_owner(port, self._relay_ports[node], [self.pids[_DISTANT]]))
            far_reader, far = await asyncio.open_connection(*self.listen_address(node, RAFT), family=socket.AF_INET)
            writers.append(far)
            self._distant.update(writers * is_distant)
            async with asyncio.TaskGroup() as group:
                group.create_task(self._copy(near_reader, far, is_distant, node == _DISTANT))
                group.create_task(self._copy(far_reader, near, is_distant, node != _DISTANT))
        for writer in writers:
            writer.close()

    async def _copy(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_distant: bool, is_inbound: bool
    ) -> None:
        def deliver(data: bytes) -> None:
            if not writer.is_closing():
                writer.write(data)

        while (data := await reader.read(int(self.bytes_per_second / 50) or 65536)) and not writer.is_closing():
            if not (is_distant and self.bytes_per_second):
                deliver(data)
                continue
            self.sent_bytes += len(data) * is_inbound
            at = max(self._free_at[is_inbound], monotonic()) + len(data) / self.bytes_per_second
            self._free_at[is_inbound] = at
            asyncio.get_running_loop().call_at(at + _DELAY_SECONDS, deliver, data)
            await asyncio.sleep(at - _DELAY_SECONDS - monotonic())  # the link buffers one delay's worth
        raise EOFError


class Client(Vault):
    async def store(self, key: str, size: int) -> None:
        value = base64.b64encode(os.urandom(size * 3 // 4)).decode()
        await self._request_with_retries(0, "PUT", f"lab/{key}", {"value": value})

    async def applied_index(self, node: int) -> int:
        with suppress(*FAILURES):
            return int((await self._request(node, "GET", "sys/leader", None, 10)).get("raft_applied_index", 0))
        return 0


def _resident_megabytes(pid: int) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


async def _catch_up(servers: Servers, client: Client, link: SlowLink, backlog: int, mbits: float, resets: int) -> bool:
    """Print the rest of a table row, and return whether it meets the targets."""
    await servers.kill(servers.nodes[_DISTANT])
    for number in range(backlog // _VALUE_BYTES):
        await client.store(str(number), _VALUE_BYTES)
    leading_since, memory = await client.leader_rank(0), [_resident_megabytes(link.pids[0])]
    link.bytes_per_second, link.sent_bytes = mbits * 125_000, 0
    reset_points = [backlog * (number + 1) / (resets + 1) for number in range(resets)]
    await servers.restart(servers.nodes[_DISTANT])
    began, missing, has_caught_up = monotonic(), backlog, False
    while not has_caught_up and monotonic() < began + 60 + 3 * backlog / link.bytes_per_second:
        goal = await client.applied_index(0)
        await client.store("steady", _STEADY_VALUE_BYTES)
        missing += _STEADY_VALUE_BYTES
        await asyncio.sleep(_STEADY_PAUSE_SECONDS)
        memory.append(_resident_megabytes(link.pids[0]))
        if reset_points and link.sent_bytes > reset_points[0]:
            del reset_points[0]
            link.reset()
        has_caught_up = await client.applied_index(_DISTANT) >= goal > 0
    ratio, has_stayed = link.sent_bytes / missing, await client.leader_rank(0) == leading_since > 0
    seconds = f"{monotonic() - began:.0f} s" + ", unfinished" * (not has_caught_up)
    print(f"{seconds} | {ratio:.2f} | {'no' if has_stayed else 'yes'} | {memory[0]:.0f} to {max(memory):.0f} MB |")
    return has_caught_up and has_stayed and ratio <= _MAX_RATIO


async def _measure(program: str, backlog: int, mbits: float, resets: int) -> bool:
    experiment, link = parse_experiment("nodes = 3"), SlowLink()
    with TemporaryDirectory(prefix="caveau-slow-links-") as directory:
        async with ClientSession() as session:
            client = Client(Environment(experiment, Path(directory), link, session), program)
            servers = Servers(experiment, client, link, Path(directory))
            await link.start()
            try:
                await servers.start()
                print(f"| {program} | {mbits:g} | {resets} | {os.getloadavg()[0]:.1f} | ", end="", flush=True)
                return await _catch_up(servers, client, link, backlog, mbits, resets)
            finally:
                await servers.stop()
                await link.stop()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", nargs="+", default=["caveau", "openbao"], choices=["caveau", "openbao", "vault"])
    parser.add_argument("--megabytes", type=int, default=3, help="the backlog; 20 makes Caveau send a snapshot")
    parser.add_argument("--mbits", nargs="+", type=float, default=[1, 10])
    parser.add_argument("--resets", nargs="+", type=int, default=[0, _RESETS])
    options = parser.parse_args()
    print("| Product | Mbit/s | Resets | Load | Time with the restart | Sent / missing | Election | Leader's memory |")
    print("|---" * 8 + "|")
    results = [
        asyncio.run(_measure(program, options.megabytes * 1_000_000, mbits, resets)) or program != "caveau"
        for mbits, resets, program in product(options.mbits, options.resets, options.programs)
    ]
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
