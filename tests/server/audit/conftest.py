"""Fixtures for a server with an audit device whose entries tests can inspect."""

import json
import threading
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

import pytest
from caveau.server.mounts import plugins
from caveau.tests.server.harness import Server

for _name in plugins.installed("audit"):  # Importing reads files, which tests must not do on the event loop.
    plugins.load("audit", _name)


class MemoryDevice:
    """An audit device that keeps its entries in memory, and fails or hangs on demand."""

    def __init__(self) -> None:
        self.written: list[bytes] = []
        self.batches = 0
        self.error: OSError | None = None
        self.write_started = threading.Event()
        self.gate = threading.Event()
        self.gate.set()

    def start_networking(self) -> None: ...

    def write(self, entries: Sequence[bytes]) -> None:
        self.write_started.set()
        self.gate.wait(20)
        if self.error:
            raise self.error
        self.batches += 1
        self.written += entries

    def close(self) -> None: ...


@dataclass
class AuditedServer:
    """A server together with the in-memory device that receives its audit entries."""

    server: Server
    memory: MemoryDevice = field(default_factory=MemoryDevice)

    async def enable(self, path: str = "file", **options: str) -> None:
        """Enable a file device and redirect its writes to memory."""
        options = {"file_path": "discard"} | options
        await self.server.call("update", f"sys/audit/{path}", {"type": "file", "options": options})
        self.server.core.audit.devices[f"{path}/"].channel.device = self.memory

    def text(self) -> str:
        return b"".join(self.memory.written).decode()

    def entries(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.memory.written]

    def last(self, kind: str = "response") -> dict[str, Any]:
        return [entry for entry in self.entries() if entry["type"] == kind][-1]


@pytest.fixture
def audited(server: Server) -> AuditedServer:
    return AuditedServer(server)
