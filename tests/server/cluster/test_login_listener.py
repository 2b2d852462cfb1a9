"""The restriction of a login listener applies on whichever node or process handles the request."""

import asyncio
import socket
from contextlib import ExitStack
from dataclasses import replace

import pytest
from caveau.server.access.requests.login_listener import NOT_SERVED
from caveau.tests.server.harness import Server
from caveau.tests.server.pipeline.test_login_listener import MOUNTS, SERVED, every_route
from caveau.tests.support.api import Api
from caveau.tests.support.installation import RAFT, Installation
from caveau.tests.support.peers import CAVEAU, free_port
from caveau.tests.support.released import V0_10, command
from caveau.tests.support.waiting import until

LISTENER = 'listener "tcp" {\n address = "127.0.0.1:%d"\n role = "login"\n tls_disable = true\n}\n'
METHODS = {"read": "GET", "update": "POST", "header": "HEAD"}
LOGIN = "auth/userpass/login/ann"


@pytest.fixture
def standby(tmp_path, request):
    """The full listener and the login listener of a standby. The active node has no login listener."""
    port = free_port()
    program = command(request.param) if hasattr(request, "param") else CAVEAU
    with Installation(tmp_path / "a", RAFT, program=program).running() as active:
        active.write("sys/auth/userpass", {"type": "userpass"})
        active.write("auth/userpass/users/ann", {"password": "secret"})
        active.write("sys/mounts/kv", {"type": "kv"})
        active.write("kv/a", {"value": "stored"})
        second = Installation(tmp_path / "b", f"{RAFT}\n{LISTENER % port}", active.server.token)
        with second.running(join=active) as full:
            until(lambda: full.call("POST", LOGIN, {"password": "secret"}, "").status == 200)
            yield full, Api(replace(full.server, address=f"http://127.0.0.1:{port}"))


def assert_nothing_else_is_served(full, outside):
    for headers in ({}, {"X_Vault_Forward": "active-node"}, {"X_Vault_No_Request_Forwarding": "true"}):
        for request in (("GET", "kv/a"), ("PUT", "kv/a", {"value": "changed"}), ("GET", "sys/mounts")):
            assert outside.call(*request, **headers).status in (403, 503), (request, headers)
    assert full.read("kv/a") == {"value": "stored"}


def test_a_standby_forwards_the_restriction(standby):
    full, outside = standby
    assert_nothing_else_is_served(full, outside)
    assert outside.call("PUT", "kv/a", {"value": "changed"}) == (403, {"errors": [NOT_SERVED]})
    token = outside.write(LOGIN, {"password": "secret"}, "").auth["client_token"]
    assert outside.read("auth/token/lookup-self", token)["meta"] == {"username": "ann"}
    assert outside.call("GET", "identity/oidc/provider/missing/.well-known/openid-configuration").status == 404


async def routes_of_a_server():
    server = await Server().start(("kv",))
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    requests = await every_route(server)
    await server.core.stop()
    return requests


def assert_every_route_is_restricted(full, outside, **headers):
    for path, kind in MOUNTS.items():
        full.write(path, {"type": kind})
    served = set()
    for op, path in asyncio.run(routes_of_a_server()):
        media = {"Content_Type": "application/merge-patch+json"} if op == "patch" else {}
        reply = outside.call(METHODS.get(op, op.upper()), path, **headers, **media)
        if reply.status != 403 or (op != "header" and reply.body["errors"] != [NOT_SERVED]):
            served.add(path)
    assert served == SERVED - {"auth/userpass/users/x/change-password"}


@pytest.mark.long
@pytest.mark.parametrize("headers", [{}, {"X_Vault_Forward": "active-node"}], ids=["standby", "forwarded"])
def test_every_route_is_restricted_through_a_standby(standby, headers):
    assert_every_route_is_restricted(*standby, **headers)


@pytest.mark.long
def test_every_route_is_restricted_through_a_worker(tmp_path):
    port = free_port()
    with Installation(tmp_path, f"{RAFT}\nworker_processes = 1\n{LISTENER % port}").running() as full:
        full.write("sys/auth/userpass", {"type": "userpass"})
        full.write("sys/mounts/kv", {"type": "kv"})
        until(lambda: "is ready" in full.server.log.read_text())
        # After an odd number of connections, the worker has fewer than the server, and gets the next one.
        with ExitStack() as idle:
            for _ in range(5):
                idle.enter_context(socket.create_connection(("127.0.0.1", port)))
            assert_every_route_is_restricted(full, Api(replace(full.server, address=f"http://127.0.0.1:{port}")))


@pytest.mark.parametrize("standby", [V0_10], indirect=True)
def test_an_active_node_without_login_listeners_serves_nothing(standby):
    full, outside = standby
    assert_nothing_else_is_served(full, outside)
    for reply in (
        outside.call("PUT", "kv/a", {"value": "changed"}),
        outside.call("POST", LOGIN, {"password": "secret"}),
    ):
        assert reply.status == 503
        assert "finish the upgrade" in reply.body["errors"][0]
