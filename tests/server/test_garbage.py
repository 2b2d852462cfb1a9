"""Requests must not create reference cycles.

Only Python's cyclic garbage collector frees a cycle, typically after thousands of requests. Until then the cycle keeps
the request's data in memory, and the collection itself pauses the server.

Most requests come from the transcripts in ``tests/differential/cases/``, which cover all engines and routes.
"""

import asyncio
import http.client
import re
import socket
import ssl
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path

import aiohttp
import pytest
from caveau.tests.differential.replay import Side, create_test_tokens, play_alone
from caveau.tests.differential.script import Case, load, parse
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.server.garbage import COMMAND, collect_cycles
from caveau.tests.support.peers import Server, caveau_server, free_port
from caveau.tests.support.three import ThreeNodeCluster

pytestmark = [pytest.mark.timing, pytest.mark.slow, pytest.mark.timeout(1800)]

TENANT_CLASS = "caveau.server.namespaces.tenant.Tenant"
"""The parts of a namespace refer to each other. When it is deleted, the collector may take its time to find them."""
READS_AND_WRITES = parse(
    """
case what clients do most [kv2]
- POST $kv2/data/a {"data": {"x": 1}}
- GET $kv2/data/a
- GET $kv2/data/a
- GET $kv2/data/a | X-Vault-Wrap-TTL: 60
- LIST $kv2/metadata
- POST auth/token/create {"ttl": "60s"}
GET $kv2/data/none
GET $kv2/none
POST $kv2/data/a {"x": 1}
nobody GET $kv2/data/a
- DELETE $kv2/data/a
""",
    "kv_v2",
)


@dataclass
class CycleChecker:
    """Checks processes that run without garbage collection. ``problems`` lists their cycles and the requests that
    caused them.
    """

    file: Path
    problems: list[str] = field(default_factory=list)

    def check(self, requests: str, pids: Iterable[int]) -> None:
        """Record the new cycles in each process, labelled with ``requests``."""
        for pid in pids:
            with suppress(ProcessLookupError):  # The worker may have been replaced.
                for cycle in collect_cycles(self.file, pid):
                    if TENANT_CLASS not in cycle:
                        self.problems.append("\n  ".join([f"{requests}:", *cycle]))

    def play(self, server: Server, cases: Iterable[Case]) -> None:
        """Replay transcript cases, and check for cycles after each area."""
        with closing(create_test_tokens(Side(server))) as side:
            for area, area_cases in groupby(enumerate(cases), lambda item: item[1].area):
                for number, case in area_cases:
                    play_alone(case, f"g{number}", side)
                self.check(area, [server.pid])


@pytest.fixture
def watched(tmp_path: Path) -> Iterator[CycleChecker]:
    checker = CycleChecker(tmp_path / "garbage")
    yield checker
    assert not checker.problems, "\n\n".join(checker.problems)


@pytest.fixture
def server(watched: CycleChecker) -> Iterator[Server]:
    with caveau_server(program=[*COMMAND, str(watched.file)]) as server:
        yield server


def test_requests_of_every_kind(watched: CycleChecker, server: Server) -> None:
    watched.play(server, [case for case in load() if not case.sealed])


def test_audited_requests(watched: CycleChecker, server: Server, tmp_path: Path) -> None:
    log = tmp_path / "audit.log"
    enabling = f'case a device\n- POST sys/audit/file {{"type": "file", "options": {{"file_path": "{log}"}}}}'
    areas = {"kv_v1", "kv_v2", "leases", "parsing", "wrapping"}
    watched.play(server, [*parse(enabling, "audit"), *(case for case in load() if case.area in areas)])
    assert log.stat().st_size


def test_connections(watched: CycleChecker, server: Server) -> None:
    """Covers connections that the client closes, whatever it has sent before."""
    host, port = server.netloc.split(":")
    head = b"/v1/%b HTTP/1.1\r\nHost: a\r\nX-Vault-Token: root\r\n"
    for data in (
        b"",
        b"GET /v1/sys/hea",
        b"\0\1\r\n\r\n",
        b"GET " + head % b"sys/health" + b"Connection: close\r\n\r\n",
        (b"GET " + head % b"sys/health" + b"\r\n") * 3,
        b"POST " + head % b"secret/data/a" + b"Content-Length: 99999\r\n\r\n{",
        b"GET " + head % b"sys/monitor" + b"\r\n",
    ):
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(data)
            if data.endswith(b"\r\n\r\n"):
                assert connection.recv(1 << 16)
        watched.play(server, READS_AND_WRITES)


def test_connections_with_tls(watched: CycleChecker, authority: CertificateAuthority, tmp_path: Path) -> None:
    pair, port, config = authority.issue("server"), free_port(), tmp_path / "tls.hcl"
    files = f'tls_cert_file = "{pair.cert}"\n  tls_key_file = "{pair.key}"'
    config.write_text(f'listener "tcp" {{\n  address = "127.0.0.1:{port}"\n  {files}\n}}\n')
    context = ssl.create_default_context(cafile=str(authority.pem))
    with caveau_server(f"-config={config}", program=[*COMMAND, str(watched.file)]) as server:
        for path, status in (("sys/health", 200), ("secret/data/none", 404), ("secret/data/a", 403)):
            with closing(http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=context)) as client:
                client.request("GET", f"/v1/{path}", headers={"X-Vault-Token": "" if status == 403 else "root"})
                assert client.getresponse().status == status
        with socket.create_connection(("127.0.0.1", port)) as plain:
            plain.sendall(b"GET /v1/sys/health HTTP/1.1\r\n\r\n")
            plain.recv(1 << 16)
        watched.play(server, READS_AND_WRITES)


async def test_events(watched: CycleChecker, server: Server) -> None:
    url, token = f"{server.address}/v1/sys/events/subscribe/kv*?json=true", {"X-Vault-Token": "root"}
    async with aiohttp.ClientSession(headers=token) as session, session.ws_connect(url) as events:
        await session.post(f"{server.address}/v1/secret/data/a", json={"data": {"a": 1}})
        assert (await events.receive(60)).type is aiohttp.WSMsgType.TEXT
    await asyncio.to_thread(watched.play, server, READS_AND_WRITES)


def test_nodes_and_workers_that_forward_requests(watched: CycleChecker, tmp_path: Path) -> None:
    three = ThreeNodeCluster(tmp_path, multiplier=10)
    with ExitStack() as stack:
        for node in three.nodes.values():
            stack.callback(node.close)
            node.argv = [*COMMAND, str(watched.file)]
            with (node.home / "server.hcl").open("a") as config:
                config.write("worker_processes = 1\n")
        three.form()

        def pids() -> list[int]:
            workers = (re.findall(r"worker process (\d+) is ready", node.log) for node in three.nodes.values())
            return [
                *(node.server.pid for node in three.nodes.values()),
                *(int(pid) for node_pids in workers for pid in node_pids),
            ]

        CycleChecker(watched.file).check("the start", pids())
        for name, node in three.nodes.items():
            for number in range(4):  # Each connection may reach a different process.
                with closing(Side(node.server, {"root": three.token})) as side:
                    side.variables["root"] = three.token
                    for case in READS_AND_WRITES:
                        play_alone(case, f"{name}{number}", side)
        watched.check("requests to a cluster", pids())
