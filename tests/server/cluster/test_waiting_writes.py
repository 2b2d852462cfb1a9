"""Writes that wait in a socket, or for a new leader."""

import contextlib
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from caveau.tests.support.installation import Installation, on_postgresql, paused
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.waiting import until

SECRET = "cubbyhole/a"


def send_write(api):
    host, port = api.server.netloc.split(":")
    connection = socket.create_connection((host, int(port)), timeout=120)
    head = f"PUT /v1/{SECRET} HTTP/1.1\r\nHost: h\r\nX-Vault-Token: {api.server.token}\r\nContent-Length: 9\r\n\r\n"
    connection.sendall(head.encode() + b'{"v":"1"}')
    return connection


@pytest.mark.long
def test_a_replaced_leader_rejects_a_write_that_waited_for_it(tmp_path, postgresql):
    url, settings = postgresql.url(postgresql.create_database()), "ha_enabled = true"
    with (
        on_postgresql(tmp_path / "a", url, settings).running() as first,
        on_postgresql(tmp_path / "b", url, settings, first.server.token).running() as second,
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
    assert stored == {"v": "acknowledged"}


def test_a_single_server_executes_a_write_that_waited_for_it_without_its_client(api):
    with paused(api):
        send_write(api).close()
    until(lambda: api.call("GET", SECRET).ok)


def test_a_client_that_half_closes_its_connection_can_write(api):
    with send_write(api) as connection, connection.makefile("rb") as response:
        connection.shutdown(socket.SHUT_WR)
        assert response.readline().startswith(b"HTTP/1.1 204 ")
    assert api.read(SECRET) == {"v": "1"}


@pytest.mark.long
@pytest.mark.parametrize("store", ["raft", "postgresql"])
def test_a_step_down_causes_no_errors(tmp_path, request, store):
    check_step_down(tmp_path, request, store)


def check_step_down(tmp_path, request, store, first_program=CAVEAU):
    """Each of two nodes steps down twice."""
    url = "" if store == "raft" else (database := request.getfixturevalue("postgresql")).url(database.create_database())

    def install(program, name, token=""):
        if url:
            return on_postgresql(tmp_path / name, url, "ha_enabled = true", token, program)
        return Installation(tmp_path / name, 'storage "raft" { path = "$HOME/data" }', token, program)

    with contextlib.ExitStack() as stack:
        first = stack.enter_context(install(first_program, "a").running())
        second = stack.enter_context(install(CAVEAU, "b", first.server.token).running(join=not url and first))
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
