"""Generates the fixture stores of a storage format: ``python -m caveau.tests.storage.formats.make 1``.

Run it in a checkout of the first commit that writes the format. A real server fills each store and is then killed, so
the fixtures also contain data that is only in the write-ahead log.
"""

import asyncio
import gzip
import json
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import aiohttp
import hvac
from caveau.tests.support.peers import CAVEAU, Server, _run_server, free_port
from caveau.tests.support.postgresql import cluster
from caveau.tests.support.three import three_node_cluster
from caveau.tests.support.waiting import until

from .content import KINDS, Client

_CONFIG = """
storage "{type}" {{
  {options}
}}
listener "tcp" {{
  address = "127.0.0.1:{port}"
  tls_disable = true
}}
api_addr = "http://127.0.0.1:{port}"
cluster_addr = "https://127.0.0.1:{next}"
"""


@contextmanager
def server(home: Path, type_: str, options: str) -> Iterator[tuple[Server, dict[str, str]]]:
    """Run a server, fill it, and yield it with the result of ``fill``. The server is killed on exit."""
    home.mkdir()
    port = free_port()
    (home / "server.hcl").write_text(_CONFIG.format(type=type_, options=options, port=port, next=port + 1))
    argv = [*CAVEAU, "server", f"-config={home}/server.hcl"]
    with _run_server(argv, f"http://127.0.0.1:{port}", "", home) as running:
        client = hvac.Client(url=running.address)
        init_result = client.sys.initialize(secret_shares=1, secret_threshold=1)
        client.sys.submit_unseal_key(init_result["keys"][0])
        until(lambda: isinstance(client.sys.read_health_status(method="GET"), dict))
        yield running, asyncio.run(fill(running.address, init_result["keys"][0], init_result["root_token"]))
        os.kill(running.pid, signal.SIGKILL)


async def fill(address: str, key: str, root: str) -> dict[str, str]:
    """Write data of every kind to a server, and return the values needed to unseal its store and verify the data."""
    async with aiohttp.ClientSession(address) as session:

        async def send(verb: str, path: str, body: object, headers: dict[str, str]) -> tuple[int, Any]:
            async with session.request(verb, path, json=body, headers=headers) as response:
                return response.status, json.loads(await response.read() or b"null")

        client = Client(send, root, time.time)
        for kind in KINDS:
            await kind.put(client)
    return {"key": key, "root": root, "time": str(time.time()), **client.generated}


def main(target: Path) -> None:
    target.mkdir()
    generated = {}
    with tempfile.TemporaryDirectory() as name, cluster() as database:
        home = Path(name)

        with server(home / "sqlite", "sqlite", f'path = "{home}/sqlite/data"') as (running, generated["sqlite"]):
            client = hvac.Client(url=running.address, token=generated["sqlite"]["root"])
            (target / "snapshot.snap").write_bytes(client.sys.take_raft_snapshot().content)
        shutil.make_archive(str(target / "sqlite"), "xztar", home / "sqlite" / "data")

        options = f'path = "{home}/raft/data"\n  node_id = "a"'
        with server(home / "raft", "raft", options) as (_, generated["raft"]):
            pass
        shutil.make_archive(str(target / "raft"), "xztar", home / "raft" / "data")

        database_name = database.create_database()
        options = f'connection_url = "{database.url(database_name)}"'
        with server(home / "postgresql", "postgresql", options) as (_, generated["postgresql"]):
            pass
        (target / "postgresql.sql.gz").write_bytes(gzip.compress(database.dump(database_name).encode()))

        with three_node_cluster(home / "three") as nodes:
            a, b = nodes.nodes["a"], nodes.nodes["b"]
            generated["member"] = asyncio.run(fill(a.address, nodes.key, nodes.token))
            written = a.get("sys/leader")[1]["raft_committed_index"]
            until(lambda: b.get("sys/leader")[1]["raft_applied_index"] >= written)
        shutil.make_archive(str(target / "member"), "xztar", home / "three" / "b" / "data")
    (target / "made.json").write_text(json.dumps(generated, indent=1) + "\n")


if __name__ == "__main__":
    main(Path(__file__).parent / sys.argv[1])
