"""Hosts that run each node as a process on this machine, with its own directory."""

import asyncio
import json
import shutil
import signal
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from ..server.cluster.certificates import ClusterCa
from ..storage.raft.log.wal import SEGMENT_SUFFIX
from .child_process import CommandProcess, python_command
from .cluster import CORRUPT_BYTES, CORRUPT_OFFSET
from .links import Network
from .trace import read


class ProcessHost(CommandProcess):
    """A ``Host`` that runs its node in a child process."""

    def __init__(self, name: str, directory: Path, config: dict[str, Any], command_prefix: list[str]) -> None:
        super().__init__(directory / f"{name}.log")
        self._config = config
        self._traces: dict[Path, int] = {}  # one file per process, and the offset read so far
        self._directory = directory
        self._command_prefix = command_prefix

    async def launch(self) -> None:
        """Start the node's process, with a new trace file for this launch."""
        trace = self._directory / f"{self._config['node']}.{len(self._traces)}.trace"
        await self.start(
            [*self._command_prefix, *python_command("process", json.dumps(self._config | {"trace": str(trace)}))]
        )
        self._traces[trace] = 0

    async def set_disk_delay(self, delay: float) -> None:
        await self.call("slow", delay=delay)

    def pause(self) -> None:
        self.signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.signal(signal.SIGCONT)

    kill = CommandProcess.stop

    async def damage_disk(self, *, erase: bool) -> None:
        await asyncio.to_thread(_damage_directory, Path(self._config["path"], "raft"), erase=erase)

    def drain_rows(self) -> Iterator[Sequence[Any]]:
        """Yield the trace rows that the node has written since the last call, from the trace files of all its
        launches.
        """
        for trace, offset in self._traces.items():
            if trace.exists():  # the process may have exited before creating it
                rows, self._traces[trace] = read(trace, offset)
                yield from rows


def _damage_directory(directory: Path, *, erase: bool) -> None:
    """Delete a node's data directory, or overwrite the first record of its log."""
    if erase:
        if directory.exists():
            shutil.rmtree(directory)
    elif segments := sorted(directory.glob(f"*{SEGMENT_SUFFIX}")):
        with segments[0].open("r+b") as segment:
            segment.seek(CORRUPT_OFFSET)
            segment.write(CORRUPT_BYTES)


def create_hosts(
    names: Sequence[str], directory: Path, network: Network, timeouts: Sequence[float] = (), *, batching: bool = True
) -> list[ProcessHost]:
    """Create a cluster CA and a host for each node. ``directory`` is on the disk that is measured, and ``timeouts``
    are the arguments for ``Timeouts.custom``."""
    authority = directory / "authority.pem"
    authority.touch(mode=0o600)
    authority.write_bytes(ClusterCa.generate(time.time()).dump())
    return [
        ProcessHost(
            name,
            directory,
            {
                "node": name,
                "path": str(directory / name),
                "authority": str(authority),
                "listen": network.listen_address(number, "raft"),
                "echo": network.listen_address(number, "echo"),
                "reach": {
                    other: "{}:{}".format(*network.peer_address(target, "raft", number))
                    for target, other in enumerate(names)
                    if target != number
                },
                "timeouts": timeouts,
                "batching": batching,
            },
            network.command_prefix(number),
        )
        for number, name in enumerate(names)
    ]
