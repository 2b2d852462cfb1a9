"""``sys/internal/counters`` and ``sys/internal/inspect``."""

import pytest
from caveau.common.errors import NotFound, PermissionDenied, UnsupportedPath
from caveau.server.sys import counters
from caveau.tests.server.harness import Server


async def total(server, kind: str) -> int:
    (counted,) = (await server.call("read", f"sys/internal/counters/{kind}")).data["counters"].values()
    return counted["total"]


async def test_tokens_and_entities_are_counted(server, monkeypatch):
    monkeypatch.setattr(counters, "_PAGE_SIZE", 2)
    before = await total(server, "tokens")
    tokens = [await server.token(["default"]) for _ in range(4)]
    await server.token(["default"], type="batch")
    assert await total(server, "tokens") == before + 4
    await server.call("update", "auth/token/revoke", {"token": tokens[0]})
    assert await total(server, "tokens") == before + 3
    assert await total(server, "entities") == 0
    await server.call("update", "identity/entity", {"name": "e"})
    assert await total(server, "entities") == 1
    with pytest.raises(NotFound, match="removed"):
        await server.call("read", "sys/internal/counters/requests")


async def test_the_router_is_shown_where_that_is_enabled(server):
    with pytest.raises(UnsupportedPath):
        await server.call("read", "sys/internal/inspect/router/root")
    enabled = await Server(introspection_endpoint=True).start(("kv-v1",))
    mounts = {m["mount_path"]: m for m in (await enabled.call("read", "sys/internal/inspect/router/root")).data["root"]}
    mount = enabled.tenant.router.get("kv-v1/")
    assert mounts["kv-v1/"]["storage_prefix"] == mount.prefix
    assert mounts["token/"]["mount_type"] == "token"
    assert "storage_prefix" not in (await enabled.call("read", "sys/internal/inspect/router/uuid")).data["uuid"][0]
    with pytest.raises(UnsupportedPath):
        await enabled.call("read", "sys/internal/inspect/router/none")
    await enabled.policy("p", 'path "sys/internal/inspect/*" { capabilities = ["read"] }')
    with pytest.raises(PermissionDenied):
        await enabled.call("read", "sys/internal/inspect/router/root", token=await enabled.token(["p"]))
    await enabled.core.stop()


async def test_counters_are_per_namespace(server):
    await server.call("update", "sys/namespaces/a", {})
    counted = (await server.call("read", "sys/internal/counters/tokens", namespace="a/")).data
    assert counted == {"counters": {"service_tokens": {"total": 0}}}
