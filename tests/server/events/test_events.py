"""Events are delivered to authorized subscribers, over a WebSocket or as newline-delimited JSON."""

import asyncio

import aiohttp
import orjson
import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.audit.anomalies.detector import Finding
from caveau.server.events import subscription
from caveau.server.namespaces import events
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.leasing import issue_lease, serve
from caveau.tests.server.overhttp import serving
from caveau.tests.server.subscribing import subscribed

POLICY = """
path "sys/events/subscribe/kv*" { capabilities = ["read"] }
path "kv-v2/data/mine/*" {
  capabilities = ["read", "list", "subscribe"]
  subscribe_event_types = ["kv-v2/data-*"]
}
path "kv-v2/data/mine/private/*" { capabilities = ["deny"] }
path "kv-v2/data/listed" { capabilities = ["list"] subscribe_event_types = ["*"] }
path "kv-v2/data/typeless" { capabilities = ["list", "subscribe"] }
path "kv-v2/data/hidden/*" {
  capabilities = ["list", "subscribe"]
  subscribe_event_types = ["*"]
  list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
}
path "kv-v2/data/hidden/not" {
  capabilities = ["read", "list", "subscribe"]
  subscribe_event_types = ["*"]
  list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
}
path "kv-v2/data/approved/list" { %s control_group { factor "a" { identity { group_names = ["a"] } } } }
path "kv-v2/data/approved/read" {
  %s
  control_group { factor "a" { controlled_capabilities = ["read"] identity { group_names = ["a"] } } }
}
""" % (('capabilities = ["read", "list", "subscribe"] subscribe_event_types = ["*"]',) * 2)


async def test_each_change_of_a_secret_is_an_event(server):
    async with serving(server) as client, subscribed(client) as subscriber:
        await server.call("update", "kv-v2/data/a", {"data": {"password": "hunter2"}})
        first = await subscriber.next()
        id_, mount = first["id"], server.tenant.router.get("kv-v2/").entry
        assert first == {
            "id": id_,
            "source": first["source"],
            "specversion": "1.0",
            "type": "*",
            "data": {
                "event": {
                    "id": id_,
                    "metadata": {
                        "current_version": "1",
                        "data_path": "kv-v2/data/a",
                        "modified": "true",
                        "oldest_version": "0",
                        "operation": "data-write",
                        "path": "kv-v2/data/a",
                    },
                },
                "event_type": "kv-v2/data-write",
                "plugin_info": {
                    "mount_class": "secret",
                    "mount_accessor": mount.accessor,
                    "mount_path": "kv-v2/",
                    "plugin": "kv",
                },
            },
            "datacontentype": "application/cloudevents",
            "time": "2025-06-15T15:06:40Z",
        }
        assert first["source"].startswith("vault://")
        await server.call("patch", "kv-v2/data/a", {"data": {"b": "c"}})
        await server.call("delete", "kv-v2/data/a")
        await server.call("update", "kv-v2/undelete/a", {"versions": [2]})
        await server.call("update", "kv-v2/delete/a", {"versions": [1, 2]})
        await server.call("update", "kv-v2/destroy/a", {"versions": [1]})
        await server.call("update", "kv-v2/metadata/a", {"max_versions": 3})
        await server.call("patch", "kv-v2/metadata/a", {"max_versions": 4})
        await server.call("delete", "kv-v2/metadata/a")
        await server.call("delete", "kv-v2/metadata/a")  # Nothing is left to delete, so this sends no event.
        await server.call("update", "kv-v2/config", {"max_versions": 5})
        await server.call("update", "kv-v1/a", {"b": "c"})
        await server.call("delete", "kv-v1/a")
        payloads = [(await subscriber.next())["data"] for _ in range(11)]
    summaries = [
        (payload["event_type"], payload["event"]["metadata"]["path"], payload["event"]["metadata"]["data_path"])
        for payload in payloads
    ]
    assert summaries == [
        ("kv-v2/data-patch", "kv-v2/data/a", "kv-v2/data/a"),
        ("kv-v2/data-delete", "kv-v2/data/a", "kv-v2/data/a"),
        ("kv-v2/undelete", "kv-v2/undelete/a", "kv-v2/data/a"),
        ("kv-v2/delete", "kv-v2/delete/a", "kv-v2/data/a"),
        ("kv-v2/destroy", "kv-v2/destroy/a", "kv-v2/data/a"),
        ("kv-v2/metadata-write", "kv-v2/metadata/a", "kv-v2/metadata/a"),
        ("kv-v2/metadata-patch", "kv-v2/metadata/a", "kv-v2/metadata/a"),
        ("kv-v2/metadata-delete", "kv-v2/metadata/a", "kv-v2/metadata/a"),
        ("kv-v2/config-write", "kv-v2/config", "kv-v2/config"),
        ("kv-v1/write", "kv-v1/a", "kv-v1/a"),
        ("kv-v1/delete", "kv-v1/a", "kv-v1/a"),
    ]
    assert payloads[3]["event"]["metadata"]["deleted_versions"] == "[1, 2]"
    assert "hunter2" not in str(payloads)
    assert server.tenant.namespaces.events.subscriptions == set()


async def test_each_change_of_a_lease_is_an_event():
    db, users = await serve()
    async with serving(db) as client, subscribed(client, "lease*") as subscriber:

        async def expect_events(*expected, lease):
            path, _, _ = lease.rpartition("/")
            metadata = {"lease_id": lease, "path": path, "data_path": path}
            expected_events = [
                (f"lease/{type_}", {**metadata, "operation": operation, "modified": str(operation != "expire").lower()})
                for type_, operation in expected
            ]
            assert await subscriber.types_and_metadata(len(expected)) == expected_events

        lease = await issue_lease(db)
        await db.call("update", "sys/leases/renew", {"lease_id": lease})
        await db.call("update", "sys/leases/revoke", {"lease_id": lease, "sync": True})
        await expect_events(("issued", "issue"), ("renewed", "renew"), ("revoked", "revoke"), lease=lease)
        lease = await issue_lease(db)
        await db.call("update", "sys/leases/revoke", {"lease_id": lease})  # This revocation runs in the background.
        users.broken = "the database is down"
        await db.reap()
        users.broken = ""
        db.clock.advance(20)
        await db.reap()
        await expect_events(("issued", "issue"), ("revoked", "revoke"), lease=lease)
        lease = await issue_lease(db)
        db.clock.advance(3601)
        await db.reap()
        await expect_events(("issued", "issue"), ("expired", "expire"), lease=lease)
        token = await db.token(["root"])
        lease = await issue_lease(db, token=token)
        users.broken = "the database is down"
        await db.call("update", "auth/token/revoke", {"token": token})
        await db.reap()
        users.broken = ""
        db.clock.advance(20)
        await db.reap()
        await expect_events(("issued", "issue"), ("revoked", "revoke"), lease=lease)
        assert not db.tenant.revocations._revoked_early
    await db.seal()


async def test_only_what_the_policies_allow(server):
    await server.policy("mine", POLICY)
    token = await server.token(["mine"])
    async with serving(server) as client, subscribed(client, token=token) as subscriber:
        for name in ("other", "listed", "typeless", "hidden/a", "approved/list", "mine//private/a", "mine/a"):
            await server.call("update", f"kv-v2/data/{name}", {"data": {}})
        await server.call("update", "kv-v2/destroy/mine/a", {"versions": [1]})
        for name in ("hidden/not", "approved/read"):
            await server.call("update", f"kv-v2/data/{name}", {"data": {}})
        paths = [(await subscriber.next())["data"]["event"]["metadata"]["path"] for _ in range(3)]
        assert paths == ["kv-v2/data/mine/a", "kv-v2/data/hidden/not", "kv-v2/data/approved/read"]


@pytest.mark.parametrize("ending", ["revoke", "expire", "policy", "approval", "seal", "stop"])
async def test_subscribers_without_permission_are_disconnected(server, ending, monkeypatch):
    monkeypatch.setattr(subscription, "_TOKEN_CHECK_INTERVAL_SECONDS", 0.05)
    await server.policy("mine", POLICY)
    token = await server.token(["mine"], ttl="1h")
    async with serving(server) as client, subscribed(client, token=token) as subscriber:
        await server.call("update", "kv-v2/data/mine/a", {"data": {}})
        await subscriber.next()
        if ending == "revoke":
            await server.call("update", "auth/token/revoke", {"token": token})
        elif ending == "expire":
            server.clock.advance(3601)
        elif ending == "policy":
            await server.policy("mine", 'path "kv-v2/*" { capabilities = ["read"] }')
        elif ending == "approval":
            factor = 'control_group { factor "a" { identity { group_names = ["a"] } } }'
            await server.policy("mine", POLICY.replace('["read"] }', f'["read"] {factor} }}', 1))
        elif ending == "seal":
            await server.seal()
        else:
            server.tenant.namespaces.events.close_subscriptions()
        await subscriber.closed()


async def test_namespaces_are_separate(server):
    for name in ("a", "a/b", "c"):
        await server.call("update", f"sys/namespaces/{name.rpartition('/')[2]}", namespace=_parent_namespace(name))
        await server.call("update", "sys/mounts/kv", {"type": "kv-v2"}, namespace=f"{name}/")
    async with (
        serving(server) as client,
        subscribed(client) as root,
        subscribed(client, namespaces="*") as everywhere,
        subscribed(client, headers={"X-Vault-Namespace": "a"}) as only_a,
        subscribed(client, at="a/", namespaces="b") as a_and_b,
    ):
        for name in ("a/", "a/b/", "c/"):
            await server.call("update", "kv/data/x", {"data": {}}, namespace=name)
        await server.call("update", "kv-v2/data/x", {"data": {}})
        await server.call("update", "kv/data/y", {"data": {}}, namespace="a/")
        assert "namespace" not in (await root.next())["data"]
        assert [(await everywhere.next())["data"].get("namespace") for _ in range(4)] == ["a/", "a/b/", "c/", None]
        assert [(await a_and_b.next())["data"].get("namespace") for _ in range(3)] == ["a/", "a/b/", "a/"]
        paths = [(await only_a.next())["data"]["event"]["metadata"]["path"] for _ in range(2)]
        assert paths == ["kv/data/x", "kv/data/y"]


def _parent_namespace(name):
    return f"{name.rpartition('/')[0]}/" if "/" in name else ""


@pytest.mark.parametrize("path_test", ["== kv-v2/data/a", "matches `/(a+)+$`"])
async def test_a_filter_selects_events(server, path_test):
    expression = f'data_path {path_test} and operation != "data-write"'
    async with serving(server) as client, subscribed(client, filter=expression) as subscriber:
        for name in "ab":
            await server.call("update", f"kv-v2/data/{name}", {"data": {}})
            await server.call("delete", f"kv-v2/data/{name}")
        await server.call("update", "kv-v2/undelete/a", {"versions": [1]})
        assert await subscriber.types(2) == ["kv-v2/data-delete", "kv-v2/undelete"]


@pytest.mark.parametrize(
    ("path", "data", "message"),
    [
        ("kv*", {}, "json must be true"),
        ("kv*", {"json": "true", "filter": "operation =="}, "invalid expression: expected a value"),
        ("kv*", {"json": "true", "filter": "operation matches '(a+)+$'"}, "invalid expression"),
        ("kv*", {"json": "true", "filter": "operation matches `(?=a)`"}, "invalid regular expression"),
        ("kv*", {"json": "true", "filter": r"operation matches `\pL{1000}`"}, "too large"),
        ("kv*", {"json": "true", "filter": " or ".join(["operation matches `a{900}`"] * 3)}, "too large"),
        ("kv*", {"json": "true", "filter": " or ".join([f"operation matches `{'a{0}' * 40}`"] * 2)}, "too large"),
        ("kv*", {"json": "true", "filter": "operation matches `[ab]{400}`"}, "too large"),
        ("kv*", {"json": "true", "filter": "password == x"}, "is not a selector; use data_path"),
        ("kv*", {"json": "true", "namespaces": ["a"] * 101}, "more than 100"),
        ("", {"json": "true"}, "did not specify eventType"),
    ],
)
async def test_invalid_subscriptions_are_rejected(server, path, data, message):
    with pytest.raises(InvalidRequest, match=message):
        await server.call("read", f"sys/events/subscribe/{path}", data)


async def test_without_permission_there_is_no_websocket(server):
    async with serving(server) as client:
        for token in ("", await server.token(["default"])):
            with pytest.raises(aiohttp.WSServerHandshakeError) as denial:
                async with subscribed(client, token=token):
                    pass
            assert denial.value.status == 403


async def test_clients_without_websockets_get_ndjson(server):
    async with serving(server) as client, aiohttp.ClientSession() as session:
        url = f"http://{client.listener.address}/v1/sys/events/subscribe/kv-v2/data-write?json=true"
        async with session.get(url, headers={"X-Vault-Token": server.root}) as response:
            assert (response.status, response.content_type) == (200, "application/x-ndjson")
            assert response.headers["X-Accel-Buffering"] == "no"  # Without this header, nginx buffers the lines.
            for name in "ab":
                await server.call("update", f"kv-v2/data/{name}", {"data": {}})
                event = orjson.loads(await response.content.readline())
                assert event["data"]["event"]["metadata"]["path"] == f"kv-v2/data/{name}"


async def test_the_websocket_handles_ping_and_close_frames(server):
    async with serving(server) as client, subscribed(client) as subscriber:
        await subscriber.socket.send_str("nobody reads this")
        await subscriber.socket.ping(b"there?")
        await server.call("update", "kv-v2/data/a", {"data": {}})
        assert await subscriber.types(1) == ["kv-v2/data-write"]
        async with asyncio.timeout(60):
            await subscriber.socket.close()
        assert subscriber.socket.close_code == aiohttp.WSCloseCode.OK


async def test_anomaly_events_require_permission_to_read_anomalies(server):
    finding = Finding(1_750_000_000.0, "refusals", "userpass-eve", "", "10.0.0.7", "40 requests were denied")
    rule = 'path "sys/anomalies" {{ capabilities = ["read", "list", "subscribe"{}] subscribe_event_types = ["*"] }}'
    allowed = 'path "sys/events/subscribe/*" { capabilities = ["read"] }'
    await server.policy("with", allowed + rule.format(', "sudo"'))
    await server.policy("without", allowed + rule.format(""))
    async with (
        serving(server) as client,
        subscribed(client, "anomaly/*", await server.token(["with"])) as reader,
        subscribed(client, "*", await server.token(["without"])) as other,
    ):
        server.core.anomalies._report_finding(finding)
        payload = (await reader.next())["data"]
        assert payload["event_type"] == "anomaly/refusals"
        assert payload["event"]["metadata"] == {
            "address": "10.0.0.7",
            "data_path": "sys/anomalies",
            "identity": "userpass-eve",
            "modified": "false",
            "operation": "refusals",
            "path": "sys/anomalies",
            "reason": "40 requests were denied",
        }
        with pytest.raises(TimeoutError):
            await other.socket.receive(0.1)


async def test_a_standby_passes_the_events_of_the_active_node_on(monkeypatch):
    monkeypatch.setattr(subscription, "_TOKEN_CHECK_INTERVAL_SECONDS", 0.05)
    async with cluster() as two:
        active, standby = two.nodes
        async with subscribed(standby.client) as subscriber:
            for name in "ab":
                await active.ask("POST", f"kv-v2/data/{name}", {"data": {}})
            assert await subscriber.types(2) == ["kv-v2/data-write"] * 2
        with pytest.raises(aiohttp.WSServerHandshakeError):
            async with subscribed(standby.client, token="wrong"):
                pass
        # Anomaly events come from the node that the client is connected to.
        async with subscribed(standby.client, "anomaly/*") as subscriber:
            standby.core.anomalies._report_finding(Finding(1.0, "rate", "a", "", "", "100 requests"))
            assert await subscriber.types(1) == ["anomaly/rate"]


async def test_nothing_is_created_without_subscribers(server, monkeypatch):
    monkeypatch.setattr(events.Events, "_enqueue", None)
    await server.call("update", "kv-v2/data/a", {"data": {}})
    with pytest.raises(PermissionDenied):
        await server.call("read", "sys/events/subscribe/kv*", {"json": "true"}, "")
