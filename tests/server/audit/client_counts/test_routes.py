"""``sys/internal/counters/activity``: which clients are counted, and the contents of the reports."""

import csv

import orjson
import pytest
from caveau.common.clock import parse_rfc3339
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.storage.transactions.prefix import PrefixView
from caveau.tests.server.harness import Server

ACTIVITY = "sys/internal/counters/activity"
CONFIG = "sys/internal/counters/config"


@pytest.fixture
async def counting():
    """A server with client counting enabled, whose clock is set to October 2026."""
    server = await Server().start()
    server.clock.now = parse_rfc3339("2026-10-05T12:00:00Z")
    await server.call("update", CONFIG, {"enabled": "enable"})
    await server.call("update", "sys/auth/people", {"type": "userpass"})
    for name in ("ann", "bob"):
        await server.call("update", f"auth/people/users/{name}", {"password": "x"})
    yield server
    await server.core.stop()


async def log_in(server, name):
    return (await server.call("update", f"auth/people/login/{name}", {"password": "x"})).auth["client_token"]


async def use(server, *tokens, **request_fields):
    for token in tokens:
        await server.call("read", "auth/token/lookup-self", token=token, **request_fields)


async def client_counts(server, path=f"{ACTIVITY}/monthly", **period):
    """Return the numbers of entity clients and non-entity clients in a report."""
    data = (await server.call("read", path, period)).data
    total = data.get("total", data)
    return total["entity_clients"], total["non_entity_clients"]


async def export(server, **params):
    response = await server.call("read", f"{ACTIVITY}/export", params)
    return b"".join([piece async for piece in response.stream]).decode()


async def test_each_entity_and_each_combination_of_policies_is_a_client(counting):
    ann, again = await log_in(counting, "ann"), await log_in(counting, "ann")
    await log_in(counting, "bob")  # Bob never uses his token.
    same = [await counting.token(["default"]) for _ in range(2)]
    await use(counting, ann, again, *same, await counting.token(["default", "more"]))
    assert await client_counts(counting) == (1, 2)
    with pytest.raises(PermissionDenied):
        await counting.call("read", "sys/mounts", token=await counting.token(["none"]))
    assert await client_counts(counting) == (1, 2)
    (root,) = (await counting.call("read", f"{ACTIVITY}/monthly")).data["by_namespace"]
    assert [(mount["mount_path"], mount["mount_type"], mount["counts"]["clients"]) for mount in root["mounts"]] == [
        ("auth/token/", "token/", 2), ("auth/people/", "userpass/", 1),
    ]  # fmt: skip


async def test_clients_of_several_months_count_once(counting):
    ann, bob = await log_in(counting, "ann"), await log_in(counting, "bob")
    await use(counting, ann)
    counting.clock.now = parse_rfc3339("2026-11-30T23:59:59Z")
    ann, bob = await log_in(counting, "ann"), await log_in(counting, "bob")
    await use(counting, ann, bob)
    counting.clock.advance(1)
    await use(counting, ann)
    assert await client_counts(counting) == (1, 0)
    report = await counting.call("read", ACTIVITY)
    assert report.data["total"]["clients"] == 2
    assert report.data["end_time"] == "2026-11-30T23:59:59Z"
    assert "current month" in report.warnings[0]
    months = [
        (m["timestamp"], m["counts"]["clients"], m["new_clients"]["counts"]["clients"]) for m in report.data["months"]
    ]
    assert months == [("2026-10-01T00:00:00Z", 1, 1), ("2026-11-01T00:00:00Z", 2, 1)]
    november = {"start_time": "2026-11-01T00:00:00Z", "end_time": "2026-11-30T00:00:00Z"}
    assert await client_counts(counting, ACTIVITY, **november) == (2, 0)


async def test_acme_clients_are_counted(counting):
    await counting.call("update", "sys/mounts/pki", {"type": "pki"})
    mount = counting.tenant.router.get("pki/")

    async def issue(txn):
        mount.engine.system.count_client(PrefixView(txn, mount.prefix), ["a.example", "b.example"])

    for _ in range(2):  # the second time is a renewal
        await counting.tenant.store.run(issue)
    report = (await counting.call("read", f"{ACTIVITY}/monthly")).data
    assert (report["acme_clients"], report["clients"]) == (1, 1)
    assert report["by_namespace"][0]["mounts"][0]["mount_type"] == "pki/"


async def test_counts_survive_a_restart(counting):
    ann = await log_in(counting, "ann")
    await use(counting, ann)
    await counting.seal()
    await counting.unseal()
    assert await client_counts(counting) == (1, 0)
    await use(counting, ann, await log_in(counting, "bob"))
    assert await client_counts(counting) == (2, 0)


async def test_nothing_is_counted_by_default(server):
    await use(server, await server.token(["default"]))
    assert (await server.call("read", f"{ACTIVITY}/monthly")).data is None
    assert (await server.call("read", CONFIG)).data["enabled"] == "default-disabled"
    assert not await server.keys_stored("core/clients/")


async def test_a_namespace_sees_only_its_own_clients(counting):
    await counting.call("update", "sys/namespaces/team", {})
    token = (await counting.call("update", "auth/token/create", {"policies": ["default"]}, namespace="team/")).auth
    await use(counting, token["client_token"], namespace="team/")
    await use(counting, await counting.token(["default"]))
    assert await client_counts(counting) == (0, 2)
    team = (await counting.call("read", f"{ACTIVITY}/monthly", namespace="team/")).data
    assert [entry["namespace_path"] for entry in team["by_namespace"]] == ["team/"]
    assert team["clients"] == 1


async def test_months_past_retention_are_deleted(counting):
    await use(counting, await log_in(counting, "ann"))
    counting.clock.now = parse_rfc3339("2026-12-05T12:00:00Z")
    await use(counting, await log_in(counting, "bob"))
    assert await client_counts(counting, ACTIVITY) == (1, 0)
    await counting.call("update", CONFIG, {"retention_months": 1})
    await counting.core.pipeline.clients.prune()
    assert await client_counts(counting, ACTIVITY) == (0, 0)
    assert await client_counts(counting) == (1, 0)
    assert len(await counting.keys_stored("core/clients/seen/")) == 1
    with pytest.raises(InvalidRequest, match="cannot be 0"):
        await counting.call("update", CONFIG, {"retention_months": 0})
    await counting.call("update", CONFIG, {"enabled": "disable", "retention_months": 0})
    await counting.core.pipeline.clients.prune()
    assert not await counting.keys_stored("core/clients/")


async def test_the_export_names_every_client(counting):
    await counting.call("update", "identity/entity", {"name": "=cmd()"})
    entity = (await counting.call("read", "identity/entity/name/=cmd()")).data["id"]
    accessor = (await counting.call("read", "sys/auth")).data["people/"]["accessor"]
    await counting.call(
        "update", "identity/entity-alias", {"name": "ann", "mount_accessor": accessor, "canonical_id": entity}
    )
    await use(counting, await log_in(counting, "ann"), await counting.token(["default"]))
    clients_by_type = {
        client["client_type"]: client for client in map(orjson.loads, (await export(counting)).splitlines())
    }
    assert clients_by_type["entity"]["client_id"] == entity
    assert (clients_by_type["entity"]["entity_alias_name"], clients_by_type["entity"]["mount_path"]) == (
        "ann",
        "auth/people/",
    )
    assert clients_by_type["non-entity-token"]["client_first_used_time"] == "2026-10-05T12:00:00Z"
    rows = {row["client_type"]: row for row in csv.DictReader((await export(counting, format="csv")).splitlines())}
    assert rows["entity"]["entity_name"] == "'=cmd()"  # Escaped to prevent CSV formula injection.
    with pytest.raises(InvalidRequest, match="format"):
        await export(counting, format="xml")


@pytest.mark.parametrize("rule", ['path "hr/*" { capabilities = ["deny"] }', ""])
async def test_reports_omit_namespaces_in_which_the_token_may_not_request_them(counting, rule):
    for name, user in (("hr", "eve"), ("shop", "sam")):
        await counting.call("update", f"sys/namespaces/{name}")
        await counting.call("update", f"{name}/sys/auth/people", {"type": "userpass"})
        await counting.call("update", f"{name}/auth/people/users/{user}", {"password": "x"})
        login = await counting.call("update", f"{name}/auth/people/login/{user}", {"password": "x"}, token="")
        await use(counting, login.auth["client_token"], namespace=f"{name}/")
    paths = ("*",) if rule else (f"{ACTIVITY}*", f"shop/{ACTIVITY}*")
    await counting.policy("audit", rule + "".join(f'\npath "{p}" {{ capabilities = ["read", "sudo"] }}' for p in paths))
    token = await counting.token(["audit"])

    async def namespaces(path):
        report = (await counting.call("read", path, token=token)).data
        return {entry["namespace_path"] for entry in report["by_namespace"]} - {""}

    response = await counting.call("read", f"{ACTIVITY}/export", token=token)
    rows = [orjson.loads(line) async for line in response.stream]
    assert {row["entity_alias_name"] for row in rows} - {""} == {"sam"}
    assert await namespaces(f"{ACTIVITY}/monthly") == {"shop/"}
    assert "eve" in await export(counting)
    counting.clock.now = parse_rfc3339("2026-11-01T12:00:00Z")
    assert await namespaces(ACTIVITY) == {"shop/"}
