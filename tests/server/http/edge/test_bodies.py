"""Large request bodies: which callers may send them, and how many can be received concurrently."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from ipaddress import ip_network

import orjson
import pytest
from caveau.server.http import body_budget
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import Client, serving
from caveau.tests.support.waiting import eventually

MB = 1_000_000
PROXY = (ip_network("127.0.0.1/32"),)
LARGE = orjson.dumps({"data": {str(number): "x" * 100_000 for number in range(20)}})


def head(path: str, token: str, *lines: str) -> bytes:
    return "\r\n".join([f"POST /v1/{path} HTTP/1.1", "host: test", f"x-vault-token: {token}", *lines, "", ""]).encode()


def chunked(body: bytes) -> bytes:
    return b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)


@pytest.mark.parametrize("token", ["", "wrong"])
async def test_without_a_valid_token_a_large_body_is_rejected_before_it_arrives(server, token):
    async with serving(server) as http:
        for lines in ((), ("expect: 100-continue",)):
            response = await http.send(head("kv-v2/data/a", token, f"content-length: {len(LARGE)}", *lines))
            assert (response.status, "permission denied" in response.errors[0]) == (403, True)
            await http.close()


RULES = """
path "kv-v2/data/created" { capabilities = ["create"] }
path "kv-v2/data/updated" { capabilities = ["update"] }
path "kv-v2/data/patched" { capabilities = ["patch"] }
path "kv-v2/data/read" { capabilities = ["read", "list", "delete"] }
path "kv-v2/data/own/*" { capabilities = ["create", "update"] }
path "kv-v2/data/own/denied" { capabilities = ["deny"] }
path "kv-v2/data/some" { capabilities = ["update"] required_parameters = ["data"] allowed_parameters = { data = [] } }
path "kv-v2/data/approved" {
  capabilities = ["update"]
  control_group { factor "f" { identity { group_names = ["admins"] approvals = 1 } } }
}
path "sys/audit/a" { capabilities = ["create", "update"] }
path "team/kv-v2/data/*" { capabilities = ["create", "update"] }
"""


@pytest.mark.parametrize(
    ("method", "path", "invited"),
    [
        ("POST", "kv-v2/data/created", True),
        ("PUT", "kv-v2/data/updated", True),
        ("POST", "kv-v2/data/patched", False),
        ("PATCH", "kv-v2/data/patched", True),
        ("PATCH", "kv-v2/data/updated", False),
        ("POST", "kv-v2/data/read", False),
        ("POST", "kv-v2/data/own/a", True),
        ("POST", "kv-v2/data/own/denied", False),
        ("POST", "kv-v2/data/other", False),
        ("POST", "kv-v2/data/some", True),  # The decision depends on the body.
        ("POST", "kv-v2/data/approved", True),  # The approvers have to see the body.
        ("POST", "sys/audit/a", False),  # This path requires sudo.
        ("POST", "cubbyhole/a", True),  # The "default" policy permits it.
        ("POST", "sys/capabilities-self", True),
        ("POST", "auth/userpass/login/a", True),  # Logins need no token.
        ("POST", "nothing/here", False),
        ("POST", "team/kv-v2/data/a", True),
        ("POST", "team/sys/policies/acl/a", False),
    ],
)
async def test_100_continue_is_sent_only_where_the_token_may_write(server, method, path, invited):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/kv-v2", {"type": "kv-v2"})
    await server.policy("p", RULES)
    token = await server.token(["p"])
    async with serving(server) as http:
        for length in ("content-length: 100000", "transfer-encoding: chunked"):
            request = head(path, token, length, "expect: 100-continue").replace(b"POST", method.encode())
            response = await http.send(request)
            assert response.status == (100 if invited else 403), response.body
            await http.close()


async def test_a_rejected_body_counts_as_a_use_of_the_token(server):
    token = await server.token(["default"], num_uses=3)
    async with serving(server) as http:
        assert (await http.request("POST", "/v1/kv-v2/data/a", LARGE, token)).status == 403
        assert (await http.request("POST", "/v1/cubbyhole/a", LARGE, token)).status == 204
        assert (await http.request("GET", "/v1/cubbyhole/a", token=token)).status == 200
        assert (await http.request("GET", "/v1/cubbyhole/a", token=token)).status == 403


async def test_clients_that_send_the_whole_body_first_get_403_and_keep_the_connection(server):
    async with serving(server) as http:
        for _ in range(2):
            assert (await http.request("POST", "/v1/kv-v2/data/a", LARGE, token="wrong")).status == 403
            response = await http.send(head("kv-v2/data/a", "wrong", "transfer-encoding: chunked") + chunked(LARGE))
            assert response.status == 403
        assert (await http.request("POST", "/v1/kv-v2/data/a", LARGE)).status == 200
        response = await http.send(head("kv-v2/data/a", server.root, "transfer-encoding: chunked") + chunked(LARGE))
        assert response.status == 200


async def test_rejected_bodies_are_audited(server, tmp_path):
    log = tmp_path / "audit.log"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    reader = await server.token(["default"], display_name="ann")
    async with serving(server) as http:
        for token, name in (("wrong", None), (reader, "token-ann")):
            assert (await http.request("POST", "/v1/kv-v2/data/a", LARGE, token)).status == 403
            entries = [orjson.loads(line) for line in (await asyncio.to_thread(log.read_bytes)).splitlines()]
            assert [entry["type"] for entry in entries[-2:]] == ["request", "response"]
            assert entries[-1]["request"]["path"] == "kv-v2/data/a"
            assert entries[-1]["auth"].get("display_name") == name
            assert "permission denied" in entries[-1]["error"]


@pytest.mark.parametrize("path", ["sys/wrapping/unwrap", "sys/copy"])
async def test_a_wrapping_token_does_not_raise_the_limit_of_callers_without_a_token(server, path):
    token = (await server.call("read", "sys/internal/ui/mounts", token="", wrap_ttl=60)).wrap_info.token
    async with serving(server) as http:
        response = await http.send(head(path, token, f"content-length: {len(LARGE)}", "expect: 100-continue"))
        assert response.status == 413


async def test_a_login_has_a_smaller_limit(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    path = "auth/userpass/login/a"
    async with serving(server, max_unauthenticated_request_size=100_000) as http:
        assert (await http.request("POST", f"/v1/{path}", {"password": "x" * 90_000})).status == 400
        for request in (
            head(path, "", "content-length: 100001"),
            head(path, "", "transfer-encoding: chunked") + chunked(LARGE),
        ):
            response = await http.send(request)
            assert response.status == 413
            assert "max_unauthenticated_request_size is 100000 bytes" in response.errors[0]


@contextlib.asynccontextmanager
async def sending(http: Client, request: bytes) -> AsyncIterator[Client]:
    """Yield a second client that has already sent ``request``, which may be incomplete."""
    client = Client(http.server, http.listener)
    host, port = http.listener.address.rsplit(":", 1)
    client._reader, client._writer = await asyncio.open_connection(host, int(port))
    client._writer.write(request)
    await client._writer.drain()
    yield client
    await client.close()


@contextlib.asynccontextmanager
async def arriving(http: Client, path: str = "kv-v2/data/b", body: bytes = LARGE) -> AsyncIterator[Client]:
    """Yield a client that has sent the first third of a body and holds memory for it. ``send(REST)`` completes the
    body.
    """
    budget = http.server.core.bodies.for_body(len(body), authenticated=True)
    start = head(path, http.server.root, f"content-length: {len(body)}") + body[: len(body) // 3]
    async with sending(http, start) as client:
        await eventually(lambda: any(share.received for share in budget._global_pool.bodies))
        yield client


REST = LARGE[len(LARGE) // 3 :]


@pytest.fixture
async def small_budget() -> AsyncIterator[Server]:
    server = await Server(max_total_request_size=4 * MB).start(("kv-v2",))
    yield server
    await server.core.stop()


@pytest.mark.parametrize("who", ["may write", "may not write", "has no token"])
@pytest.mark.parametrize("sent", [0, 100_000])
async def test_clients_that_announce_bodies_and_do_not_send_them_delay_nobody(small_budget, who, sent):
    """Regression test: other clients used to wait for half a minute and were then rejected."""
    server = small_budget
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "secret"})
    await server.policy("writer", 'path "kv-v2/data/*" { capabilities = ["create", "update"] }')
    path = "auth/userpass/login/bob" if who == "has no token" else "kv-v2/data/a"
    token = "" if who == "has no token" else await server.token(["writer" if who == "may write" else "default"])
    request = head(path, token, "x-forwarded-for: 192.0.2.1", "content-length: 300000") + b"x" * sent
    others = (
        ("kv-v2/data/b", {"data": {"a": "x" * 300_000}}, await server.token(["writer"])),
        ("auth/userpass/login/ann", {"password": "secret", "more": "x" * 200_000}, ""),
    )
    async with contextlib.AsyncExitStack() as clients:
        http = await clients.enter_async_context(serving(server, x_forwarded_for_authorized_addrs=PROXY))
        for _ in range(20):
            await clients.enter_async_context(sending(http, request))
        for other, body, other_token in 3 * others:
            response = await http.request("POST", f"/v1/{other}", body, other_token, x_forwarded_for="192.0.2.2")
            assert response.status == 200, response.body


async def test_large_bodies_of_a_client_wait_for_each_other_and_small_requests_do_not(small_budget):
    async with serving(small_budget) as http, arriving(http) as first, sending(http, b"") as second:
        waits = asyncio.create_task(second.request("POST", "/v1/kv-v2/data/c", LARGE))
        for size in (10, 50_000, 300_000):
            assert (await http.request("POST", "/v1/kv-v2/data/a", {"data": {"a": "x" * size}})).status == 200
        assert not waits.done()
        assert (await first.send(REST)).status == 200
        assert (await waits).status == 200


async def test_a_slow_client_can_go_on_although_others_need_memory(small_budget):
    other = await small_budget.token(["default"])
    async with serving(small_budget) as http, arriving(http) as slow:
        assert (await http.request("POST", "/v1/cubbyhole/a", LARGE, other)).status == 204
        assert (await slow.send(REST)).status == 200


async def test_waiting_too_long_for_memory_returns_503_with_retry_after(small_budget, monkeypatch):
    monkeypatch.setattr(body_budget, "_MAX_WAIT_CHECKS", 0)
    async with serving(small_budget) as http, arriving(http) as first:
        response = await http.request("POST", "/v1/cubbyhole/a", LARGE, await small_budget.token(["default"]))
        assert (response.status, response.headers["retry-after"]) == (503, "5")
        assert "max_total_request_size" in response.errors[0]
        assert (await first.send(REST)).status == 200
        assert (await http.request("POST", "/v1/kv-v2/data/a", LARGE)).status == 200


async def test_a_stalled_upload_gets_503_if_others_need_the_memory(small_budget, monkeypatch):
    monkeypatch.setattr(body_budget, "_MAX_SLOW_CHECKS", 0)
    async with serving(small_budget) as http, arriving(http) as slow:
        assert (await http.request("POST", "/v1/kv-v2/data/a", LARGE)).status == 200
        response = await slow.send(b"")
        assert response.status == 503
        assert "arrived slowly" in response.errors[0]


async def test_memory_is_released_however_a_request_ends(small_budget):
    budget = small_budget.core.bodies.for_body(len(LARGE), authenticated=True)
    async with serving(small_budget) as http:
        async with arriving(http):
            pass
        await eventually(lambda: not budget._global_pool.used)
    async with serving(small_budget, max_request_duration=0.2) as http:
        start = head("kv-v2/data/a", small_budget.root, f"content-length: {len(LARGE)}") + LARGE[:MB]
        async with sending(http, start) as late:
            assert (await late.send(b"")).status == 503
        await eventually(lambda: not budget._global_pool.used)


@pytest.mark.timing
async def test_waiting_for_memory_does_not_count_towards_the_read_timeout(small_budget):
    server = small_budget
    async with serving(server, http_read_timeout=1.5) as http:
        budget = server.core.bodies.for_body(len(LARGE), authenticated=True)
        share = await budget.acquire("another", 3 * MB, lambda error: None)
        await share.record_received(3 * MB)
        await share.complete()
        pending = asyncio.create_task(http.request("POST", "/v1/kv-v2/data/a", LARGE))
        assert not (await asyncio.wait({pending}, timeout=3))[0]
        share.release()
        assert (await pending).status == 200


ESCAPES = b'"%b"' % (rb"\u0041" * 170_000)
STRINGS = b"[%b]" % b",".join([b'"abcdefghijklmnopq"'] * 9990)


@pytest.mark.slow
@pytest.mark.parametrize("audited", [False, True])
@pytest.mark.parametrize(("value", "count"), [(ESCAPES, 30), (STRINGS, 85)], ids=["escapes", "strings"])
async def test_no_step_of_a_large_request_takes_long(server, tmp_path, monkeypatch, step_limit, value, count, audited):
    """Regression test: parsing such a body in one step took half a second, and so did hashing it for the audit log."""
    if audited:
        options = {"file_path": str(tmp_path / "audit.log")}
        await server.call("update", "sys/audit/file", {"type": "file", "options": options})
    body = b'{"data":{%b}}' % b",".join(b'"%d":%b' % (number, value) for number in range(count))
    loads, parsed_sizes = orjson.loads, []
    monkeypatch.setattr(orjson, "loads", lambda text: parsed_sizes.append(len(text)) or loads(text))
    async with serving(server) as http:
        for token, status in ((None, 200), ("wrong", 403)):
            async with step_limit(calls=200_000, milliseconds=200):
                assert (await http.request("POST", "/v1/kv-v2/data/a", body, token=token)).status == status
        assert max(parsed_sizes) < 2 * MB
        assert (await http.request("GET", "/v1/kv-v2/data/a")).json["data"]["data"] == orjson.loads(body)["data"]
