"""Writes that waited in a socket or a retry loop."""

import contextlib
import http.server
import os
import signal
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from caveau.tests.support.peers import clean_environment, free_port
from caveau.tests.support.released import NEWEST, V0_3
from caveau.tests.support.waiting import until

from .comparison import CURRENT, Release, compared_with
from .installation import Installation, on_postgresql

pytestmark = pytest.mark.heavy

SECRET = "cubbyhole/a"


def send_write(api):
    host, port = api.server.netloc.split(":")
    connection = socket.create_connection((host, int(port)), timeout=120)
    head = f"PUT /v1/{SECRET} HTTP/1.1\r\nHost: h\r\nX-Vault-Token: {api.server.token}\r\nContent-Length: 9\r\n\r\n"
    connection.sendall(head.encode() + b'{"v":"1"}')
    return connection


@contextlib.contextmanager
def paused(api):
    os.kill(api.server.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(api.server.pid, signal.SIGCONT)


@pytest.mark.long
@compared_with(V0_3)
def test_a_replaced_leader_rejects_a_write_that_waited_for_it(release, tmp_path, postgresql):
    url, settings = postgresql.url(postgresql.create_database()), "ha_enabled = true"
    with (
        on_postgresql(release, tmp_path / "a", url, settings).running() as first,
        on_postgresql(release, tmp_path / "b", url, settings, first.server.token).running() as second,
    ):
        is_first_active = first.call("GET", "sys/leader").body["is_self"]
        leader, successor = (first, second) if is_first_active else (second, first)
        with paused(leader):
            connection = send_write(leader)  # it stays open, like that of a load balancer
            until(lambda: successor.call("GET", "sys/leader").body.get("is_self"))
            until(lambda: successor.call("PUT", SECRET, {"v": "acknowledged"}).ok)
        with connection, connection.makefile("rb") as response:
            response.readline()
        stored = successor.read(SECRET)
    with release.fixed():
        assert stored == {"v": "acknowledged"}


@compared_with(V0_3)
def test_a_single_server_executes_a_write_that_waited_for_it_without_its_client(api):
    with paused(api):
        send_write(api).close()
    until(lambda: api.call("GET", SECRET).ok)


@compared_with(V0_3)
def test_a_client_that_half_closes_its_connection_can_write(api):
    with send_write(api) as connection, connection.makefile("rb") as response:
        connection.shutdown(socket.SHUT_WR)
        assert response.readline().startswith(b"HTTP/1.1 204 ")
    assert api.read(SECRET) == {"v": "1"}


@contextlib.contextmanager
def proxy_for_failing_server(release, tmp_path, first_status):
    """Yield the URL of a secret behind a proxy, and the writes that the server has received.

    The server responds to the first with ``first_status``, or closes the connection if that is None.
    """
    writes = []

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self, status=204):
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def do_PUT(self):
            writes.append(self.path)
            status = first_status if len(writes) == 1 else 204
            self.close_connection = status is None
            if status is not None:
                self.do_GET(status)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        port = free_port()
        (tmp_path / "proxy.hcl").write_text(
            f'vault {{ address = "http://127.0.0.1:{server.server_port}" }}\napi_proxy {{}}\n'
            f'listener "tcp" {{\n address = "127.0.0.1:{port}"\n tls_disable = true\n}}\n'
        )
        command, url = [*release.command, "proxy", "-config=proxy.hcl"], f"http://127.0.0.1:{port}/v1/{SECRET}"
        with subprocess.Popen(command, cwd=tmp_path, env=clean_environment(tmp_path)) as proxy:
            try:
                until(lambda: requests.get(url, timeout=120).ok, ignoring=requests.ConnectionError, unless=proxy.poll)
                yield url, writes
            finally:
                proxy.terminate()
                server.shutdown()


@compared_with(V0_3)
def test_the_proxy_does_not_repeat_a_write_that_may_have_been_stored(release, tmp_path):
    with proxy_for_failing_server(release, tmp_path, None) as (url, writes):
        status = requests.put(url, timeout=120).status_code
    with release.fixed():
        assert (status, len(writes)) == (502, 1)


@pytest.mark.long
@compared_with(V0_3)
def test_the_proxy_repeats_a_write_that_a_sealed_server_has_rejected(release, tmp_path):
    with proxy_for_failing_server(release, tmp_path, 503) as (url, writes):
        assert (requests.put(url, timeout=120).status_code, len(writes)) == (204, 2)


@pytest.mark.long
@pytest.mark.parametrize("store", ["raft", "postgresql"])
@compared_with(NEWEST, long=True)
def test_a_step_down_between_releases_causes_no_errors(release, tmp_path, request, store):
    """One node runs ``release``, and the other the current commit. Each of them steps down twice."""
    url = "" if store == "raft" else (database := request.getfixturevalue("postgresql")).url(database.create_database())

    def install(version, name, token=""):
        if url:
            return on_postgresql(version, tmp_path / name, url, "ha_enabled = true", token)
        return Installation(version, tmp_path / name, 'storage "raft" { path = "$HOME/data" }', token)

    with contextlib.ExitStack() as stack:
        first = stack.enter_context(install(release, "a").running())
        second = stack.enter_context(install(Release(CURRENT), "b", first.server.token).running(join=not url and first))
        if not url:
            peers = "sys/storage/raft/configuration"
            until(lambda: [node["voter"] for node in first.read(peers)["config"]["servers"]] == [True, True])
        until(lambda: second.call("PUT", SECRET, {"v": "1"}).status == 204)
        replies, is_done = [], threading.Event()

        def write(api):
            while not is_done.is_set():
                replies.append(api.call("PUT", SECRET, {"v": "1"}))

        pool = stack.enter_context(ThreadPoolExecutor())
        stack.callback(is_done.set)
        writers = [pool.submit(write, api) for api in (first, second) * 2]
        for leader, successor in ((first, second), (second, first)) * 2:
            leader.write("sys/step-down")
            until(lambda successor=successor: successor.call("GET", "sys/leader").body.get("is_self"))
            enough = len(replies) + 30
            until(lambda enough=enough: len(replies) > enough)
    assert [writer.result() for writer in writers] == [None] * 4
    assert [reply for reply in replies if not reply.ok] == []
