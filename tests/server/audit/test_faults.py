"""A real server whose audit device fails under load logs every successful request, and no request hangs."""

import asyncio
import contextlib
import itertools
import json
import os
import re
import resource
import signal
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from caveau.common.logs.logs import rotated_files
from caveau.tests.server.running import ServerProcess, port_of
from caveau.tests.support.waiting import until

pytestmark = [pytest.mark.timing, pytest.mark.slow]


@dataclass
class LoadResult:
    """The results of a load run: IDs of successful requests, and bodies of 5xx responses."""

    succeeded: list[Any] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)


@dataclass
class LoadGenerator:
    """An HTTP load generator for a running server."""

    run: ServerProcess
    port: int
    token: str
    max_latency_seconds: float | None

    async def send(
        self, load: LoadResult, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, request: bytes
    ) -> None:
        """Send one request and record its outcome in ``load``."""
        writer.write(request)
        async with asyncio.timeout(self.max_latency_seconds):
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            length = re.search(r"Content-Length: (\d+)", head)
            body = await reader.readexactly(int(length[1]) if length else 0)
        if head.startswith("HTTP/1.1 200"):
            response = json.loads(body)
            load.succeeded.append(response.get("request_id") or response)
        elif head.startswith("HTTP/1.1 5"):
            load.failed.append(body.decode())

    def request(self, verb: str, path: str, body: object = None) -> bytes:
        raw = b"" if body is None else json.dumps(body).encode()
        head = f"{verb} /v1/{path} HTTP/1.1\r\nHost: x\r\nX-Vault-Token: {self.token}\r\nContent-Length: {len(raw)}\r\n"
        return f"{head}\r\n".encode() + raw

    def once(self, verb: str, path: str, body: object = None) -> LoadResult:
        return asyncio.run(self._once(verb, path, body))

    async def _once(self, verb: str, path: str, body: object) -> LoadResult:
        load = LoadResult()
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        await self.send(load, reader, writer, self.request(verb, path, body))
        writer.close()
        return load

    def load(self, enough: Callable[[LoadResult], object]) -> LoadResult:
        """Write and read from eight concurrent clients until ``enough`` returns true."""
        return asyncio.run(self._load(enough))

    async def _load(self, enough: Callable[[LoadResult], object]) -> LoadResult:
        load = LoadResult()

        async def client(number: int) -> None:
            reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
            for count in itertools.count():
                if enough(load):
                    break
                path = f"secret/data/{number}-{count % 10}"
                body = {"data": {"n": str(count)}} if count < 10 or count % 8 == 0 else None
                await self.send(load, reader, writer, self.request("POST" if body else "GET", path, body))
            writer.close()

        async with asyncio.timeout(120):
            await asyncio.gather(*map(client, range(8)))
        return load


def successes(number: int) -> Callable[[LoadResult], bool]:
    """Return a stop condition that holds once ``number`` requests have succeeded."""
    return lambda load: len(load.succeeded) >= number


@pytest.fixture(params=[None, pytest.param(10, marks=pytest.mark.long)], ids=["untimed", "timed"])
def loaded(request, tmp_path) -> Iterator[LoadGenerator]:
    """The timed variant is a benchmark, in which no request may take ten seconds."""
    run = ServerProcess(tmp_path, "-dev", "-dev-root-token-id=root",
              "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token")  # fmt: skip
    try:
        run.started()
        yield LoadGenerator(run, port_of(run), "root", request.param)
    finally:
        run.process.send_signal(signal.SIGTERM)
        run.process.wait(30)


def logged_ids(*files: Path) -> tuple[set[str], set[str]]:
    """Return the IDs of the request entries and of the response entries in the log. Every line must be complete."""
    ids: dict[str, set[str]] = {"request": set(), "response": set()}
    for file in files:
        for line in file.read_bytes().splitlines():
            entry = json.loads(line)
            ids[entry["type"]].add(entry["request"]["id"])
    return ids["request"], ids["response"]


def check_all_logged(load: LoadResult, *files: Path) -> None:
    """Assert that every successful request was logged with its response."""
    requests, responses = logged_ids(*files)
    assert load.succeeded
    assert set(load.succeeded) - requests == set()
    assert set(load.succeeded) - responses == set()


def enable(loaded: LoadGenerator, type_: str, **options: str) -> None:
    load = loaded.once("POST", "sys/audit/d", {"type": type_, "options": options})
    assert load.failed == []


@contextlib.contextmanager
def small_disk(path: Path, kilobytes: int, server: int) -> Iterator[str]:
    """Mount a small file system at ``path``, and yield the error message for a full disk.

    Where mounting is not permitted, as in many containers, limit the file size of the process ``server`` instead.
    """
    path.mkdir()
    mount = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={kilobytes}k", "tmpfs", path], capture_output=True)
    if mount.returncode:
        _, hard = resource.prlimit(server, resource.RLIMIT_FSIZE)
        resource.prlimit(server, resource.RLIMIT_FSIZE, (kilobytes * 1024, hard))
        yield "File too large"
        return
    try:
        yield "No space left on device"
    finally:
        subprocess.run(["umount", "-l", path], check=True)


def test_rotation_under_load(loaded, tmp_path):
    file = tmp_path / "audit" / "audit.log"
    enable(loaded, "file", file_path=str(file), rotate_bytes="300000")
    load = loaded.load(successes(1000))
    assert load.failed == []
    assert len(rotated_files(file)) > 2
    check_all_logged(load, *rotated_files(file), file)


def test_moved_and_reopened_under_load(loaded, tmp_path):
    file = tmp_path / "audit.log"
    enable(loaded, "file", file_path=str(file))

    moved = [file.with_name(f"moved-{number}") for number in range(5)]

    def move() -> None:
        for number, name in enumerate(moved):
            # The server recreates the file with its next entry.
            until(lambda: file.stat().st_size >= 100_000)
            file.rename(name)
            if number % 2:
                loaded.run.process.send_signal(signal.SIGHUP)

    mover = threading.Thread(target=move)
    mover.start()
    load = loaded.load(lambda load: not mover.is_alive())
    assert loaded.load(successes(10)).failed == []  # This makes the server create the file again.
    assert load.failed == []
    check_all_logged(load, *moved, file)


def test_the_file_is_deleted(loaded, tmp_path):
    file = tmp_path / "audit.log"
    enable(loaded, "file", file_path=str(file))
    loaded.load(successes(200))
    file.unlink()
    load = loaded.load(successes(200))
    assert load.failed == []
    check_all_logged(load, file)


def test_the_disk_is_full(loaded, tmp_path):
    disk = tmp_path / "small"
    with small_disk(disk, 400, loaded.run.process.pid) as full:
        file = disk / "audit.log"
        enable(loaded, "file", file_path=str(file))
        load = loaded.load(lambda load: len(load.failed) > 100)
        check_all_logged(load, file)
        assert f"d/ ({full})" in load.failed[-1]
        # Concurrent requests are logged in one write. The space that was too small for them may hold a single entry,
        # and the health check reports the latest write.
        until(lambda: loaded.once("GET", "secret/data/0-0").failed)
        health = loaded.once("GET", "sys/health")
        assert health.succeeded[0]["audit_failing"] == {"d/": full}
        os.truncate(file, 0)
        after = loaded.load(successes(50))  # More requests would fill the disk again.
        assert after.failed == []
        check_all_logged(after, file)


def test_a_socket_hangs(loaded):
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        host, port = server.getsockname()
        enable(loaded, "socket", address=f"{host}:{port}")
        load = loaded.load(lambda load: load.failed)  # The peer never reads.
        assert "d/ (" in load.failed[-1]
