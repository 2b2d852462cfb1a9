"""Listener directives for limits, restrictions, response headers and request logging, tested over real connections."""

import asyncio
import re
import socket
from collections.abc import AsyncIterator, Awaitable
from dataclasses import replace

import pytest
from caveau.common.logs.logs import StandardFormat
from caveau.framework import Response
from caveau.framework.formats.jsontext import dumps
from caveau.framework.storage import Batch
from caveau.storage.inmem import InmemStore
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import Client, RawResponse, serving
from caveau.tests.support.waiting import eventually


def nested(levels: int) -> dict:
    value: dict = {}
    for _ in range(levels - 1):
        value = {"a": value}
    return value


async def test_json_over_a_limit_is_rejected_with_the_name_of_the_limit(server):
    async with serving(server, max_json_object_entry_count=2, max_request_json_strings=20) as http:
        assert (await http.request("POST", "/v1/kv-v1/a", {"a": 1, "b": 2})).status == 204
        rejected = await http.request("POST", "/v1/kv-v1/a", {"a": 1, "b": 2, "c": 3})
        assert rejected.status == 400
        assert rejected.errors == [
            "refused JSON input due to high complexity: an object has too many entries; "
            "max_json_object_entry_count is 2 (a setting of the server's listener)"
        ]
        rejected = await http.request("POST", "/v1/kv-v1/a", {"a": ["x"] * 20})
        assert (rejected.status, "max_request_json_strings is 20" in rejected.errors[0]) == (400, True)


@pytest.mark.advisory("HCSEC-2025-24", "CVE-2025-6203", "CVE-2025-59043")
async def test_complex_json_without_a_token_is_rejected_by_default(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    row = b"[" + b"0," * 999 + b"0]"
    async with serving(server) as http:
        for value, status in ((b"[" * 200_000 + b"]" * 200_000, 400), (b"[" + b",".join([row] * 3000) + b"]", 413)):
            response = await http.request("POST", "/v1/auth/userpass/login/ann", b'{"a":%b}' % value, token="")
            assert response.status == status
            assert "max_" in response.errors[0]  # names the limit


async def test_json_as_deep_as_is_accepted_comes_back_whole(server):
    async with serving(server) as http:
        deepest = nested(499)
        assert (await http.request("POST", "/v1/kv-v1/a", dumps({"a": deepest}))).status == 204
        assert (await http.request("GET", "/v1/kv-v1/a")).json["data"] == {"a": deepest}
        data = nested(499)  # The body itself adds one more level.
        assert (await http.request("POST", "/v1/kv-v2/data/a", dumps({"data": data}))).status == 200
        assert (await http.request("GET", "/v1/kv-v2/data/a")).json["data"]["data"] == data
        assert (await http.request("GET", "/v1/kv-v2/subkeys/a")).status == 200
        patch = {"content_type": "application/merge-patch+json"}
        assert (await http.request("PATCH", "/v1/kv-v2/data/a", dumps({"data": data}), **patch)).status == 200
        wrapped = await http.request("GET", "/v1/kv-v2/data/a", x_vault_wrap_ttl="60")
        token = wrapped.json["wrap_info"]["token"]
        assert (await http.request("POST", "/v1/sys/wrapping/unwrap", token=token)).json["data"]["data"] == data
        rejected = await http.request("POST", "/v1/kv-v1/a", dumps({"a": nested(500)}))
        assert (rejected.status, "max_json_depth is 500" in rejected.errors[0]) == (400, True)


async def test_a_listener_can_require_x_vault_request(server):
    async with serving(server, require_request_header=True) as http:
        for value in (None, "True", "false"):
            rejected = await http.request("GET", "/v1/sys/health", x_vault_request=value)
            assert (rejected.status, rejected.errors) == (412, ['missing "X-Vault-Request" header'])
        assert (await http.request("GET", "/v1/sys/health", x_vault_request="true")).status == 200


async def test_a_listener_for_metrics_serves_nothing_else(server):
    async with serving(server, role="metrics_only") as http:
        assert (await http.request("GET", "/v1/sys/health")).status == 200
        for path in ("/v1/kv-v1/a", "/v1/sys/seal-status", "/v1/sys/mounts", "/v1/auth/token/lookup-self"):
            assert (await http.request("GET", path)).status == 404
        assert (await http.request("POST", "/v1/sys/unseal", {"key": "x"})).status == 404


async def test_metrics_can_have_another_path_where_nothing_else_is_served(server):
    async with serving(server, role="metrics_only", metrics_path="/metrics") as http:
        assert "# TYPE" in (await http.request("GET", "/metrics?format=prometheus")).body.decode()
        assert (await http.request("GET", "/v1/kv-v1/a")).status == 404
    async with serving(server, metrics_path="/metrics") as http:
        assert (await http.request("GET", "/metrics")).status == 404


async def test_a_listener_without_metrics(server):
    async with serving(server, disallow_metrics=True) as http:
        rejected = await http.request("GET", "/v1/sys/metrics")
        assert (rejected.status, rejected.errors) == (403, ["metrics endpoint is disabled for this listener"])
        assert (await http.request("GET", "/v1/sys/mounts")).status == 200


async def test_unauthenticated_access_applies_only_to_paths_in_sys(server):
    async with serving(server, unauthenticated_metrics_access=True, unauthenticated_pprof_access=True) as http:
        for path in ("metrics", "pprof/goroutine"):
            assert (await http.request("GET", f"/v1/sys/{path}", token="")).status == 200
            assert (await http.request("GET", f"/v1/{path}", token="")).status == 403


async def test_a_trailing_slash_does_not_bypass_the_settings_of_a_listener(server):
    await server.call("update", "sys/namespaces/team")
    settings = {"disallow_metrics": True, "redact_version": True, "disable_unauthed_generate_root_endpoints": True}
    async with serving(server, **settings) as http:
        for prefix in ("/v1/team/sys", "/v1/sys"):
            tuned = await http.request("POST", f"{prefix}/mounts/sys/tune", {"trim_request_trailing_slashes": True})
            assert tuned.status == 204
            assert (await http.request("GET", f"{prefix}/seal-status/", token="")).json["version"] == ""
        assert (await http.request("POST", "/v1/sys/generate-root/attempt/", token="")).status == 405
        assert (await http.request("GET", "/v1/sys/metrics/")).status == 403


class BlockingStore(InmemStore):
    """A store whose commits block until ``released`` is set. ``holds`` is set while a commit is blocked."""

    def __init__(self) -> None:
        super().__init__()
        self.holds, self.released = asyncio.Event(), asyncio.Event()
        self.released.set()

    def hold(self) -> None:
        self.holds.clear()
        self.released.clear()

    def commit(self, batch: Batch) -> Awaitable[None]:
        done = super().commit(batch)

        async def later() -> None:
            if not self.released.is_set():
                self.holds.set()
            await self.released.wait()
            await done

        return later()


ONE_SHARE = {"secret_shares": 1, "secret_threshold": 1}
LIMIT = 60.0  # The max_request_duration in seconds. The tests simulate exceeding it.
TOO_LONG = "the request took longer than max_request_duration, 60 seconds, and was stopped"


def pass_time(http: Client, seconds: float) -> None:
    """Run the connection timeouts as if ``seconds`` had passed."""
    for connection in tuple(http.listener._server.connections):
        connection.check_timeouts(asyncio.get_running_loop().time() + seconds, http.listener.config)


async def send_and_time_out(
    http: Client, begun: asyncio.Event, verb: str, path: str, body: object = None
) -> RawResponse:
    """Send a request, make it time out once ``begun`` is set, and return its response."""
    pending = asyncio.create_task(http.request(verb, path, body))
    async with asyncio.timeout(60):
        await begun.wait()
    pass_time(http, LIMIT + 1)
    return await pending


@pytest.fixture
async def held() -> AsyncIterator[tuple[Server, BlockingStore]]:
    store = BlockingStore()
    server = await Server(store).start(("kv-v1",))
    yield server, store
    store.released.set()
    await server.core.stop()


async def test_a_request_that_takes_too_long_is_cancelled_with_503(server, monkeypatch):
    begun, stopped = asyncio.Event(), []

    async def endless(incoming):
        begun.set()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            stopped.append(incoming.path)
            raise

    async with serving(server, max_request_duration=LIMIT) as http:
        with monkeypatch.context() as patch:
            patch.setattr(server.core, "handle", endless)
            response = await send_and_time_out(http, begun, "GET", "/v1/kv-v1/a")
        assert (response.status, response.headers["connection"], stopped) == (503, "close", ["kv-v1/a"])
        assert response.errors[0].startswith(TOO_LONG)
        assert (await http.request("GET", "/v1/sys/health")).status == 200


async def test_the_duration_limit_is_enforced_automatically(server, monkeypatch):
    monkeypatch.setattr(server.core, "handle", lambda incoming: asyncio.Event().wait())
    async with serving(server, max_request_duration=0.05) as http:
        assert (await http.request("GET", "/v1/kv-v1/a")).status == 503


async def test_snapshots_are_exempt_from_the_duration_limit(server, monkeypatch):
    async def slow(incoming):
        pass_time(http, LIMIT + 1)
        await asyncio.sleep(0)  # The request would be cancelled here.
        return Response()

    async with serving(server, max_request_duration=LIMIT) as http:
        monkeypatch.setattr(server.core, "handle", slow)
        for verb in ("GET", "POST"):
            assert (await http.request(verb, "/v1/sys/storage/raft/snapshot")).status == 204
        assert (await http.request("GET", "/v1/kv-v1/a")).errors[0].startswith(TOO_LONG)


async def test_quick_requests_are_not_added_up(server, monkeypatch):
    loop, handle, passed = asyncio.get_running_loop(), server.core.handle, 0.0
    monkeypatch.setattr(loop, "time", lambda time=loop.time: time() + passed)

    async def slow(incoming):
        nonlocal passed
        passed += LIMIT / 2
        pass_time(http, 0)
        await asyncio.sleep(0)
        return await handle(incoming)

    async with serving(server, max_request_duration=LIMIT) as http:
        monkeypatch.setattr(server.core, "handle", slow)
        for _ in range(4):
            assert (await http.request("GET", "/v1/kv-v1/a")).status == 404


async def test_a_commit_continues_after_the_time_limit_of_its_request(held):
    server, store = held
    async with serving(server, max_request_duration=LIMIT) as http:
        store.hold()
        response = await send_and_time_out(http, store.holds, "POST", "/v1/kv-v1/a", {"b": "c"})
        assert response.errors[0].startswith(TOO_LONG)
        store.released.set()
        assert (await http.request("GET", "/v1/kv-v1/a")).json["data"] == {"b": "c"}


@pytest.mark.parametrize(
    ("path", "body", "field"),
    [("auth/token/create", {}, "client_token"), ("sys/rotate/root/update", None, "keys_base64")],
)
async def test_a_response_with_new_keys_is_not_cut_off(held, path, body, field):
    server, store = held
    async with serving(server, max_request_duration=LIMIT) as http:
        if body is None:
            started = await http.request("POST", "/v1/sys/rotate/root/init", ONE_SHARE)
            body = {"key": server.keys[0], "nonce": started.json["data"]["nonce"]}
        assert field in str((await outlast_the_limit(http, store, path, body)).json)


async def test_the_keys_of_a_new_server_are_not_cut_off():
    server = Server(store := BlockingStore())
    await server.core.start()
    async with serving(server, max_request_duration=LIMIT) as http:
        assert (await outlast_the_limit(http, store, "sys/init", ONE_SHARE)).json["root_token"]
    await server.core.stop()


@pytest.mark.parametrize("path", ["auth/token/create", "sys/namespaces/team"])
async def test_a_request_whose_client_has_left_does_not_keep_its_connection(held, path):
    server, store = held
    async with serving(server, max_request_duration=LIMIT) as http:
        store.hold()
        pending = asyncio.create_task(http.request("POST", f"/v1/{path}", {}))
        await store.holds.wait()
        pending.cancel()
        await http.close()
        (connection,) = http.listener._server.connections
        await eventually(lambda: connection.disconnected)
        pass_time(http, LIMIT + 1)
        await eventually(lambda: not http.listener.connections)


async def outlast_the_limit(http: Client, store: BlockingStore, path: str, body: object) -> RawResponse:
    store.hold()
    pending = asyncio.create_task(http.request("POST", f"/v1/{path}", body))
    await store.holds.wait()
    pass_time(http, LIMIT + 1)
    store.released.set()
    return await pending


async def test_every_response_can_name_the_host(server):
    server.core.config = replace(server.core.config, enable_response_header_hostname=True)
    async with serving(server) as http:
        for path in ("/v1/sys/health", "/v1/kv-v1/none", "/none", "/v1//sys/health"):
            assert (await http.request("GET", path)).headers["x-vault-hostname"] == socket.gethostname()
    server.core.config = replace(server.core.config, enable_response_header_hostname=False)
    async with serving(server) as http:
        assert "x-vault-hostname" not in (await http.request("GET", "/v1/sys/health")).headers


async def test_completed_requests_can_be_logged(server, caplog):
    server.core.config = replace(server.core.config, log_requests_level="info")
    caplog.set_level("INFO", "caveau.server.access")
    async with serving(server) as http:
        response = await http.request("LIST", "/v1/kv-v1/a?after=hunter", token=server.root)
        await http.request("POST", "/v1/kv-v1/b", {"password": "hunter"})
        await http.request("GET", f"/v1/auth/token/lookup/{server.root}")
        caplog.set_level("WARNING", "caveau.server.access")
        await http.request("GET", "/v1/kv-v1/unseen")
    lines = [StandardFormat().format(record) for record in caplog.records if record.name == "caveau.server.access"]
    assert len(lines) == 3
    assert re.search(
        r"\[INFO\]  access: completed_request: request_id=[0-9a-f-]{36} request_method=LIST request_path=/v1/kv-v1/a "
        rf"status_code={response.status} duration=[0-9.]+ms client_address=127\.0\.0\.1$",
        lines[0],
    )
    assert not [line for line in lines if "hunter" in line or server.root in line]


async def test_the_logged_id_is_the_one_in_the_response(server, caplog):
    server.core.config = replace(server.core.config, log_requests_level="info")
    caplog.set_level("INFO", "caveau.server.access")
    async with serving(server) as http:
        response = await http.request("GET", "/v1/sys/mounts")
    assert caplog.records[-1].values["request_id"] == response.json["request_id"]


async def test_requests_are_not_logged_by_default(server, caplog):
    caplog.set_level(1, "caveau.server.access")
    async with serving(server) as http:
        await http.request("GET", "/v1/sys/mounts")
    assert not [record for record in caplog.records if record.name == "caveau.server.access"]
