"""The telemetry that the server reports at ``sys/metrics``."""

from datetime import UTC, datetime

import orjson
import pytest
from caveau.common.errors import CaveauError, PermissionDenied
from caveau.framework.metrics import value
from caveau.server.access.requests.request import InFlightRequest
from caveau.server.config.model import TelemetryConfig
from caveau.server.sys import usage
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving


async def samples(server):
    metrics = orjson.loads((await server.call("read", "sys/metrics")).body)
    return {metric["Name"]: metric["Count"] for metric in (*metrics["Samples"], *metrics["Counters"])}


async def gauges(server):
    metrics = orjson.loads((await server.call("read", "sys/metrics")).body)["Gauges"]
    return {(metric["Name"], *sorted(metric["Labels"].items())): metric["Value"] for metric in metrics}


@pytest.fixture
async def server():
    return await Server(telemetry=TelemetryConfig(disable_hostname=True)).start(("kv-v2",))


async def test_requests_are_timed_by_operation_and_mount(server):
    await server.call("update", "kv-v2/data/a", {"data": {"x": 1}})
    before = await samples(server)
    for _ in range(3):
        await server.call("read", "kv-v2/data/a")
    after = await samples(server)
    assert after["vault.route.read.kv-v2-"] == 3
    assert after["vault.route.create.kv-v2-"] == 1
    # Includes the metrics request.
    assert after["vault.core.handle_request"] - before["vault.core.handle_request"] == 4
    assert after["vault.core.check_token"] - before["vault.core.check_token"] == 4
    assert after["vault.token.lookup"] - before["vault.token.lookup"] == 4
    assert after["vault.cache.hit"] > before["vault.cache.hit"]


async def test_requests_that_fail_are_timed_too(server):
    for _ in range(2):
        with pytest.raises(PermissionDenied):
            await server.call("read", "kv-v2/data/a", token="none")
    before = await samples(server)
    assert before["vault.core.handle_request"] >= 3  # The setup request and the two denied ones.
    assert "vault.route.read.kv-v2-" not in before  # They never reached the engine.


async def test_the_size_of_the_mount_tables(server):
    before = await gauges(server)
    await server.call("update", "sys/mounts/other", {"type": "kv"})
    after = await gauges(server)
    cluster = ("cluster", server.core.current.cluster["cluster_name"])
    entries, logical = "vault.core.mount_table.num_entries", ("type", "logical")
    shared = entries, cluster, ("local", "false"), logical
    assert after[shared] == before[shared] + 1
    assert after[entries, cluster, ("local", "true"), logical] == 1  # cubbyhole
    assert after["vault.core.mount_table.size", cluster, ("local", "false"), ("type", "auth")] > 100
    assert after["vault.core.unsealed", cluster] == 1
    assert after["vault.runtime.alloc_bytes",] > 1 << 20


async def test_prometheus_is_selected_by_the_format_or_the_accept_header(server):
    by_format = await server.call("read", "sys/metrics", {"format": "prometheus"})
    assert by_format.content_type == "text/plain; version=0.0.4; charset=utf-8"
    assert b"\nvault_core_unsealed{cluster=" in by_format.body
    accepted = await server.call("read", "sys/metrics", headers={"accept": "application/openmetrics-text;version=1.0"})
    assert accepted.content_type == by_format.content_type


async def test_an_unknown_format_returns_400(server):
    response = await server.call("read", "sys/metrics", {"format": "xml"})
    assert (response.status, response.content_type) == (400, "text/plain")
    assert response.body == b'metric response format "xml" unknown'


async def test_prometheus_can_be_turned_off():
    server = await Server(telemetry=TelemetryConfig(prometheus_retention_time=0)).start()
    response = await server.call("read", "sys/metrics", {"format": "prometheus"})
    assert (response.status, response.body) == (400, b"prometheus is not enabled")
    assert (await server.call("read", "sys/metrics")).status == 200


async def test_metrics_need_a_token(server):
    with pytest.raises(PermissionDenied):
        await server.call("read", "sys/metrics", token="")


async def test_a_listener_can_serve_unauthenticated_metrics_even_when_sealed(server):
    async with serving(server, unauthenticated_metrics_access=True) as client:
        assert (await client.request("GET", "/v1/sys/metrics", token="")).status == 200
        assert (await client.request("POST", "/v1/sys/metrics", token="")).status in (403, 405)
        assert (await client.request("GET", "/v1/sys/in-flight-req", token="")).status == 403
        await server.seal()
        for query, accept in (("?format=prometheus", None), ("", "application/openmetrics-text;version=1.0.0")):
            response = await client.request("GET", f"/v1/sys/metrics{query}", token="", accept=accept)
            assert response.status == 200
            assert b'vault_core_unsealed{cluster="' in response.body
        assert (await client.request("GET", "/v1/sys/mounts")).status == 503
    async with serving(server) as client:
        assert (await client.request("GET", "/v1/sys/metrics", token="")).status == 503


async def test_requests_in_flight(server):
    server.core.in_flight_requests = lambda: [
        InFlightRequest("id-1", 1_750_000_000.0, "127.0.0.1:5", "/v1/secret/a", "GET")
    ]
    assert (await server.call("read", "sys/in-flight-req")).data == {
        "id-1": {
            "start_time": "2025-06-15T15:06:40Z",
            "client_remote_address": "127.0.0.1:5",
            "request_path": "/v1/secret/a",
            "request_method": "GET",
            "client_id": "",
        }
    }


async def test_token_creation_is_counted(server):
    await server.token(["default"], ttl="30m")
    metrics = orjson.loads((await server.call("read", "sys/metrics")).body)["Counters"]
    (counter,) = [metric for metric in metrics if metric["Name"] == "vault.token.creation"]
    assert (counter["Count"], counter["Labels"]) == (
        1,
        {
            "auth_method": "token", "cluster": server.core.current.cluster["cluster_name"], "creation_ttl": "1h",
            "mount_point": "auth/token/", "namespace": "root", "token_type": "service",
        },
    )  # fmt: skip


async def test_entity_creation_by_a_login_is_counted(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/u", {"password": "p"})
    for _ in range(2):
        await server.call("update", "auth/userpass/login/u", {"password": "p"}, token="")
    metrics = orjson.loads((await server.call("read", "sys/metrics")).body)["Counters"]
    (counter,) = [metric for metric in metrics if metric["Name"] == "vault.identity.entity.creation"]
    assert (counter["Count"], counter["Labels"]) == (
        1,
        {
            "auth_method": "userpass", "cluster": server.core.current.cluster["cluster_name"],
            "mount_point": "auth/userpass/", "namespace": "root",
        },
    )  # fmt: skip


async def test_logins_are_timed_separately(server):
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/u", {"password": "p"})
    before = await samples(server)
    await server.call("update", "auth/userpass/login/u", {"password": "p"}, token="")
    after = await samples(server)
    assert "vault.core.handle_login_request" not in before
    assert after["vault.core.handle_login_request"] == 1
    assert after["vault.token.creation"] == 1


async def test_the_store_is_timed(server):
    before = await samples(server)
    await server.call("update", "kv-v2/data/b", {"data": {"x": 1}})
    await server.call("delete", "kv-v2/metadata/b")
    after = await samples(server)
    assert after["vault.barrier.put"] > before["vault.barrier.put"]
    assert after["vault.barrier.delete"] >= 1
    assert after["vault.barrier.get"] >= 1
    assert after["vault.barrier.list"] >= 1


async def test_durations_have_the_same_names_as_in_vault(server):
    before = await samples(server)
    await server.policy("p", 'path "a" { capabilities = ["read"] }')
    await server.call("read", "sys/policies/acl/p")
    await server.call("list", "sys/policies/acl")
    await server.call("delete", "sys/policies/acl/p")
    await server.call("update", "sys/namespaces/n")
    await server.call("read", "sys/namespaces/n")
    await server.call("list", "sys/namespaces")
    await server.call("update", "sys/namespaces/api-lock/lock/n")
    await server.call("update", "sys/namespaces/api-lock/unlock/n", {})
    await server.call("delete", "sys/namespaces/n")
    token = await server.token(["default"], ttl="30m")
    await server.call("update", "auth/token/renew", {"token": token})
    await server.call("update", "sys/leases/revoke-prefix/auth/token/create")
    with pytest.raises(CaveauError):
        await server.call("update", "sys/leases/lookup", {"lease_id": "none"})  # Failed requests are timed too.
    after = await samples(server)
    for name in (
        "policy.set_policy", "policy.get_policy", "policy.list_policies", "policy.delete_policy",
        "namespace.modify_namespace", "namespace.get_namespace_by_path", "namespace.list_namespaces",
        "namespace.lock_namespace", "namespace.unlock_namespace", "namespace.delete_namespace", "token.create",
        "token.revoke-tree", "expire.revoke", "expire.revoke-prefix", "expire.renew-token", "expire.fetch-lease-times",
    ):  # fmt: skip
        assert after.get(f"vault.{name}", 0) > before.get(f"vault.{name}", 0), name


async def test_gauges_cover_the_namespaces_in_use(server):
    async def gauge(name, **labels):
        metrics = orjson.loads((await server.call("read", "sys/metrics")).body)["Gauges"]
        return sum(
            metric["Value"]
            for metric in metrics
            if metric["Name"] == name and labels.items() <= metric["Labels"].items()
        )

    before = await gauge("vault.core.mount_table.num_entries", type="logical", local="false")
    await server.call("update", "sys/namespaces/n")
    await server.call("update", "n/sys/mounts/kv", {"type": "kv"})
    assert await gauge("vault.core.mount_table.num_entries", type="logical", local="false") == before + 3
    await server.call("update", "n/sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "n/auth/userpass/users/ann", {"password": "right"})
    for number in range(5):
        assert await gauge("vault.core.locked_users") == 0, number
        with pytest.raises(CaveauError):
            await server.call("update", "n/auth/userpass/login/ann", {"password": "wrong"}, token="")
    assert await gauge("vault.core.locked_users") == 1


async def test_usage_gauges_count_tokens_and_entities(server):
    before = {metric.key: metric.value for metric in await usage.measure(server.core.namespaces)}
    await server.token(["default"])
    await server.call("update", "identity/entity", {"name": "e"})
    after = {metric.key: metric.value for metric in await usage.measure(server.core.namespaces)}
    labels = {"cluster": server.core.current.cluster["cluster_name"], "namespace": "root"}
    tokens = value("token.count", 0, **labels).key
    assert after[tokens] == before[tokens] + 1
    assert after[value("identity.num_entities", 0).key] == 1
    assert after[value("identity.entity.count", 0, **labels).key] == 1
    await server.seal()
    assert await usage.measure(server.core.namespaces) == []


@pytest.mark.parametrize("labelled", [False, True])
async def test_leases_are_counted_by_the_time_when_they_expire(labelled):
    telemetry = TelemetryConfig(
        lease_metrics_epsilon=1800, num_lease_metrics_buckets=5, add_lease_metrics_namespace_labels=labelled
    )
    server = await Server(telemetry=telemetry).start()
    await server.call("update", "sys/namespaces/n")
    server.clock.advance(1800 - server.clock.time() % 1800)
    start = server.clock.time()
    for minutes, at in ((14, ""), (16, ""), (44, ""), (46, ""), (149, ""), (151, ""), (10, "n/")):
        await server.token(["default"], ttl=f"{minutes}m", at=f"{at}auth/token/create")
    buckets = {
        (dict(metric.key.labels)["expiring"], dict(metric.key.labels).get("namespace")): metric.value
        for metric in await usage.measure(server.core.namespaces)
        if metric.key.name == "expire.leases.by_expiration"
    }

    def expiring(hours):
        return f"{datetime.fromtimestamp(start + hours * 3600, UTC):%Y-%m-%d %H:%M:%S} +0000 UTC"

    root = "root" if labelled else None
    first_bucket = {(expiring(0), "n/"): 1, (expiring(0), root): 1} if labelled else {(expiring(0), root): 2}
    assert buckets == {**first_bucket, (expiring(0.5), root): 2, (expiring(1), root): 1, (expiring(2.5), root): 1}


@pytest.mark.parametrize(("text", "seconds"), [("10m", 600), ("none", 0), ("", 0), ("0", 0)])
def test_the_usage_gauge_period_is_parsed(text, seconds):
    assert usage.parse_period(text) == seconds


async def test_the_gauges_of_common_alert_rules_have_the_labels_of_vault(server):
    async def counts(name, label):
        metrics = [metric for metric in await usage.measure(server.core.namespaces) if metric.key.name == name]
        labelled = [(dict(metric.key.labels), metric.value) for metric in metrics]
        return {labels[label]: count for labels, count in labelled if labels["namespace"] == "team/"}

    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/auth/staff/berlin", {"type": "userpass"})
    await server.call("update", "team/auth/staff/berlin/users/ann", {"password": "x", "token_ttl": "1m"})
    await server.call("update", "team/auth/staff/berlin/login/ann", {"password": "x"})
    for ttl in ("61s", "10m", "721h"):
        await server.token(["shop"], ttl=ttl, at="team/auth/token/create")
    for version, folder in (("1", ""), ("2", "data/")):
        await server.call("update", f"team/sys/mounts/v{version}", {"type": "kv", "options": {"version": version}})
        for name in ("a", "a/b", "a/c/d"):
            await server.call("update", f"team/v{version}/{folder}{name}", {"data": {"x": "y"}})
    assert await counts("token.count.by_ttl", "creation_ttl") == {"1m": 1, "10m": 2, "+Inf": 1}
    assert await counts("token.count.by_auth", "auth_method") == {"userpass": 1, "ns_token": 3}
    assert await counts("token.count.by_policy", "policy") == {"default": 4, "shop": 3}
    assert await counts("identity.entity.alias.count", "mount_point") == {"auth/staff/berlin/": 1}
    assert await counts("secret.kv.count", "mount_point") == {"v1/": 3, "v2/": 3}


async def test_namespaces_do_not_multiply_the_series_of_a_gauge(server):
    limit = server.core.namespaces.current.config.telemetry.maximum_gauge_cardinality
    for namespace in ("a", "b"):
        await server.call("update", f"sys/namespaces/{namespace}")
        await server.token([f"p{number}" for number in range(limit)], at=f"{namespace}/auth/token/create")
    for _ in range(2):
        await server.token(["x" * 5000], at="b/auth/token/create")
    metrics = await usage.measure(server.core.namespaces)
    policies = [dict(metric.key.labels)["policy"] for metric in metrics if metric.key.name == "token.count.by_policy"]
    assert len(policies) == limit
    assert max(policies, key=len) == "x" * 256
