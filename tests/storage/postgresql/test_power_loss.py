"""A server whose machine loses power or network while it writes, so that the database is not notified."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from caveau.tests.support.postgresql import Cluster
from caveau.tests.support.tools import require_namespaces

NEAR, FAR = "192.0.2.1", "192.0.2.2"  # RFC 5737
_SERVER = """
import asyncio, sys
from caveau.common.errors import StoreError
from caveau.storage.postgresql.shared_store import SharedStore

async def main():
    store = SharedStore(sys.argv[1])
    await store.open()
    store.engine.join("", {"api_addr": ""})
    written = 0
    while written < 10 or not store.engine.failure:
        try:
            await store.commit({"k": b"%d" % written})
        except StoreError:
            await asyncio.sleep(0.01)
            continue
        written += 1
        if written == 10:
            print("writes", flush=True)
    print("has ended", flush=True)

asyncio.run(main())
"""


@pytest.fixture
def computers() -> Iterator[tuple[str, str]]:
    """Two network namespaces, connected by a veth pair named ``eth0`` on both sides."""
    require_namespaces()
    near, far = (f"caveau-{name}-{os.getpid()}" for name in ("near", "far"))
    commands = (
        f"netns add {near}",
        f"netns add {far}",
        f"-n {near} link set lo up",
        f"-n {near} link add eth0 type veth peer name eth0 netns {far}",
        *(
            command
            for name, address in ((near, NEAR), (far, FAR))
            for command in (f"-n {name} address add {address}/24 dev eth0", f"-n {name} link set eth0 up")
        ),
    )
    try:
        for command in commands:
            subprocess.run(["ip", *command.split()], check=True)
        yield near, far
    finally:
        for name in (near, far):
            subprocess.run(["ip", "netns", "del", name], check=False)


@pytest.mark.slow
def test_another_server_takes_over_and_the_first_one_stops_serving(
    postgresql: Cluster, computers: tuple[str, str]
) -> None:
    database = postgresql.create_database()
    short_timeouts = "?keepalives_idle=1&keepalives_interval=1&keepalives_count=1&tcp_user_timeout=1000"
    url = postgresql.url(database).replace("127.0.0.1", NEAR) + short_timeouts

    def server(namespace: str) -> subprocess.Popen[str]:
        argv = ["ip", "netns", "exec", namespace, sys.executable, "-c", _SERVER, url]
        process = stack.enter_context(subprocess.Popen(argv, stdout=subprocess.PIPE, text=True))
        stack.callback(process.kill)
        return process

    def read_line(process: subprocess.Popen[str]) -> str:
        assert process.stdout is not None
        return process.stdout.readline().strip()

    near, far = computers
    with ExitStack() as stack:
        postgresql.stop()
        stack.callback(postgresql.start)
        postgresql.namespace = near
        stack.callback(setattr, postgresql, "namespace", "")
        postgresql.start(NEAR)
        stack.callback(postgresql.stop)
        first = server(far)
        assert read_line(first) == "writes"
        second = server(near)
        subprocess.run(["ip", "-n", far, "link", "set", "eth0", "down"], check=True)
        assert read_line(second) == "writes"
        assert read_line(first) == "has ended"
