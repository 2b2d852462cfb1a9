"""RADIUS logins against a real FreeRADIUS."""

import asyncio

import pytest
from caveau.auth.radius import client
from caveau.common.errors import Conflict, InvalidCredentials, InvalidRequest, NotFound, PermissionDenied
from caveau.tests.server.harness import Server
from pyrad.packet import AccessAccept, AuthPacket

from .radius_server import SECRET

MOUNT = "auth/radius/"
DENIED = r"^access denied by the authentication server$"
UNREACHABLE = "the RADIUS server cannot be reached"


@pytest.fixture
async def server(radius):
    server = await Server().start()
    await server.call("update", "sys/auth/radius", {"type": "radius"})
    await configure(server, host="127.0.0.1", port=radius, secret=SECRET, unregistered_user_policies="visitor,x")
    yield server
    await server.seal()


async def configure(server, **settings):
    await server.call("update", MOUNT + "config", settings)


async def login(server, username="ann", password="correct-horse"):
    return (await server.call("update", MOUNT + f"login/{username}", {"password": password}, token="")).auth


async def assert_rejected(server, username, password, problem=DENIED, error=InvalidCredentials):
    with pytest.raises(error, match=problem):
        await login(server, username, password)


async def test_secrets_from_files_that_end_in_a_newline(server):
    await configure(server, secret=SECRET + "\n")
    assert await login(server, password="correct-horse\n")


async def test_policies_are_those_of_the_user_or_of_all_others(server):
    assert (await login(server))["policies"] == ("default", "visitor", "x")
    await server.call("update", MOUNT + "users/Ann", {"policies": "Ops"})
    auth = await login(server)
    assert auth["policies"] == ("default", "ops")
    assert auth["metadata"] == {"username": "ann", "policies": "ops"}
    in_body = {"username": "ann", "password": "correct-horse"}
    again = await server.call("update", MOUNT + "login", in_body, token="")
    assert again.auth["entity_id"] == auth["entity_id"]
    for other in (" ann ", "\uff41nn"):
        assert (await login(server, other))["entity_id"] == auth["entity_id"]
    await assert_rejected(server, "ann\ufe0f", "correct-horse")
    await server.call("update", MOUNT + "users/ann", {"policies": ""})
    await configure(server, token_policies="all")
    assert (await login(server))["policies"] == ("all", "default")


async def test_invalid_credentials_are_rejected(server):
    await login(server, "zoë", "zoës")
    for username, password in (
        ("ann", "wrong"), ("nobody", "x"), ("ann\ufe00", "correct-horse"), ("ann", "correct-horse\x00"),
        ("ann", "x" * 129), ("ann", "\ud800"), ("x" * 254, "x"),
    ):  # fmt: skip
        await assert_rejected(server, username, password)
    await assert_rejected(server, "ann\x00", "correct-horse", "non-printable", InvalidRequest)
    await assert_rejected(server, "ann", "", "password cannot be empty", InvalidRequest)
    with pytest.raises(InvalidRequest, match="username cannot be empty"):
        await server.call("update", MOUNT + "login", {"password": "x"}, token="")
    await configure(server, token_bound_cidrs="10.0.0.0/8")
    with pytest.raises(PermissionDenied):
        await login(server)


async def test_a_challenge_does_not_count_as_a_wrong_password(server):
    """The server sends an Access-Challenge for a code, which must not count toward a lockout."""
    for _ in range(6):
        await assert_rejected(
            server, "code", "x", "requires an additional challenge response: 'Enter your code'", InvalidRequest
        )
    for _ in range(5):
        await assert_rejected(server, "ann", "wrong")
    await assert_rejected(server, "ann", "correct-horse", "permission denied", PermissionDenied)


async def test_attributes_of_the_requests(server):
    await assert_rejected(server, "here", "x")
    await configure(server, nas_port=7, nas_identifier="vault")
    await login(server, "here", "x")


async def test_responses_without_a_message_authenticator(server, caplog):
    """Such responses could be forged (CVE-2024-3596)."""
    await configure(server, read_timeout=1)
    while "no Message-Authenticator" not in caplog.text:  # a busy machine may not respond in time
        await assert_rejected(server, "old", "x", UNREACHABLE, InvalidRequest)
    await configure(server, require_message_authenticator=False, read_timeout=30)
    await login(server, "old", "x")


async def test_a_server_that_does_not_respond(server, caplog):
    await configure(server, read_timeout=1)
    await assert_rejected(server, "silent", "x", UNREACHABLE, InvalidRequest)
    await configure(server, secret="wrong")
    await assert_rejected(server, "ann", "correct-horse", UNREACHABLE, InvalidRequest)
    assert caplog.text.count("timed out") == 2


@pytest.fixture
async def fake_radius():
    """A fake RADIUS server. Yields its port and a list of functions, which it calls in order to build its responses."""
    responders = []

    class Stranger(asyncio.DatagramProtocol):
        def connection_made(self, transport):
            self.transport = transport

        def datagram_received(self, data, address):
            request = AuthPacket(packet=data, secret=SECRET.encode())
            while responders and (response := responders.pop(0)(request)) is not None:
                self.transport.sendto(response, address)

    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Stranger, local_addr=("127.0.0.1", 0))
    yield transport.get_extra_info("sockname")[1], responders
    transport.close()


def accept(request, secret=SECRET):
    reply = request.CreateReply()
    reply.code, reply.secret = AccessAccept, secret.encode()
    return reply.ReplyPacket()


def damaged(request):
    response = accept(request)
    return response[:-1] + bytes([response[-1] ^ 1])


async def test_forged_responses_are_ignored(server, fake_radius, caplog):
    port, responders = fake_radius
    forged = [lambda request: b"x", lambda request: accept(request, "guess"), damaged]
    responders += [*forged, accept]
    await configure(server, port=port, read_timeout=30)
    await login(server)
    await configure(server, read_timeout=1)
    responders += forged
    await assert_rejected(server, "ann", "correct-horse", UNREACHABLE, InvalidRequest)
    assert "wrong signature" in caplog.text


async def test_a_lost_packet_is_sent_again(server, fake_radius, monkeypatch):
    monkeypatch.setattr(client, "_RETRANSMIT_SECONDS", 0.01)
    port, responders = fake_radius
    responders += [lambda request: None, accept]
    await configure(server, port=port)
    await login(server)


async def test_a_password_is_sent_once_even_if_the_login_runs_again(server, fake_radius, monkeypatch):
    """It may be a one-time password."""
    port, responders = fake_radius
    await configure(server, port=port)
    responders.append(accept)
    commit, conflicts = type(server.tenant.store).commit, [Conflict("another request")]

    async def conflicting(store, txn):
        if txn.writes and conflicts:
            raise conflicts.pop()
        await commit(store, txn)

    monkeypatch.setattr(type(server.tenant.store), "commit", conflicting)
    await login(server)
    assert not conflicts


async def test_a_closed_port_or_an_unknown_host(server, caplog):
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
        asyncio.DatagramProtocol, ("127.0.0.1", 0), ("127.0.0.1", 1)
    )  # keeps the port reserved, but accepts packets only from port 1
    port = transport.get_extra_info("sockname")[1]
    await configure(server, port=port)
    await assert_rejected(server, "ann", "correct-horse", UNREACHABLE, InvalidRequest)
    assert f"127.0.0.1:{port}: " in caplog.text
    transport.close()
    await configure(server, host="a..b", secret=SECRET)
    await assert_rejected(server, "ann", "correct-horse", UNREACHABLE, InvalidRequest)


async def test_lockout(server):
    for username in ("ann", "ANN", "\uff41nn", " ann", "Ann "):
        await assert_rejected(server, username, "wrong")
    with pytest.raises(PermissionDenied):
        await login(server)


async def test_renewal_queries_the_server_again(server, fake_radius):
    token = (await login(server))["client_token"]
    assert (await server.call("update", "auth/token/renew-self", token=token)).auth["renewable"]
    await server.call("update", MOUNT + "users/ann", {"policies": "other"})
    with pytest.raises(InvalidRequest, match="policies have changed"):
        await server.call("update", "auth/token/renew-self", token=token)
    await configure(server, port=fake_radius[0], read_timeout=1)
    with pytest.raises(InvalidRequest, match=UNREACHABLE):
        await server.call("update", "auth/token/renew-self", token=token)


async def test_invalid_settings_are_rejected(server):
    for settings, problem in (
        ({"host": ""}, "config parameter `host` cannot be empty"), ({"secret": ""}, "`secret` cannot be empty"),
        ({"port": 0}, "port must be"), ({"nas_port": -1}, "nas_port must be"), ({"read_timeout": "1h"}, "at most 300"),
        ({"nas_identifier": "x" * 254}, "more than 253 bytes"),
        ({"unregistered_user_policies": "a,Root"}, "root policy cannot be granted"),
    ):  # fmt: skip
        with pytest.raises(InvalidRequest, match=problem):
            await configure(server, **settings)
    with pytest.raises(InvalidRequest, match="root policy cannot be granted"):
        await server.call("update", MOUNT + "users/ann", {"policies": "root"})
    await login(server)


async def test_read_and_list_responses(server, radius):
    data = (await server.call("read", MOUNT + "config")).data
    settings = {name: value for name, value in data.items() if not name.startswith("token_")}
    assert settings == {
        "host": "127.0.0.1", "port": radius, "unregistered_user_policies": ("visitor", "x"), "dial_timeout": 10,
        "read_timeout": 10, "nas_port": 10, "nas_identifier": "", "require_message_authenticator": True,
        "alias_metadata": {},
    }  # fmt: skip
    await server.call("update", MOUNT + "users/A/b", {"policies": "b,A"})
    assert (await server.call("read", MOUNT + "users/a/b")).data == {"policies": ["a", "b"]}
    assert (await server.call("list", MOUNT + "users")).data == {"keys": ["a/b"]}
    await server.call("delete", MOUNT + "users/a/B")
    with pytest.raises(NotFound):
        await server.call("list", MOUNT + "users")


async def test_before_it_is_configured(server):
    await server.call("update", "sys/auth/new", {"type": "radius"})
    with pytest.raises(NotFound):
        await server.call("read", "auth/new/config")
    with pytest.raises(InvalidRequest, match="radius backend not configured"):
        await server.call("update", "auth/new/login/ann", {"password": "x"}, token="")
