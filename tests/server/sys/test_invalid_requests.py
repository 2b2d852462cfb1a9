"""Requests that the privileged handlers of ``sys/`` reject."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
from caveau.common.errors import (
    InvalidRequest,
)
from caveau.server.access.requests.request import CoreRequest, LogicalRequest
from caveau.server.mounts.route_groups import route_group
from caveau.server.sys.wrapping import WrappingRoutes


@pytest.mark.parametrize(
    ("op", "path", "data", "message"),
    [
        ("update", "auth/second", {"type": "token"}, "cannot be instantiated"),
        ("update", "auth/a", {"type": "userpass", "config": {"token_type": "other"}}, "invalid 'token_type'"),
        ("update", "mounts/" + "a" * 513, {"type": "kv"}, "longer than 512"),
        ("update", "remount", {"from": "kv-v1", "to": "/"}, "is empty"),
        ("update", "namespaces/a", {"pgp_keys": ["a"]}, "separate seals"),
        ("patch", "namespaces/a", {"pgp_keys": ["a"]}, "separate seals"),
        ("update", "namespaces/a", {"custom_metadata": {"a": []}}, "must be strings"),
        ("update", "quotas/config", {"rate_limit_exempt_paths": [*map(str, range(1001))]}, "can be exempt"),
        ("update", "audit-hash/file", {"input": ""}, "is empty"),
        ("update", "config/auditing/request-headers/" + "a" * 257, {}, "at most 256 characters"),
        ("update", "rotate/root/update", {"nonce": "a"}, "missing required field"),
        ("update", "leases/lookup", {"lease_id": "sys/leases/lookup/a"}, "invalid lease"),
        ("update", "init", {"secret_shares": 1, "secret_threshold": 1}, "already initialized"),
    ],
    ids=lambda value: value[:30] if isinstance(value, str) else "",
)
async def test_an_invalid_request_is_rejected_with_its_reason(server, op, path, data, message):
    with pytest.raises(InvalidRequest, match=message):
        await server.call(op, f"sys/{path}", data)


async def test_an_auth_method_cannot_move_out_of_auth(server):
    await server.call("update", "sys/auth/a", {"type": "userpass"})
    with pytest.raises(InvalidRequest, match="to non-auth mount"):
        await server.call("update", "sys/remount", {"from": "auth/a", "to": "a"})


async def test_a_namespace_cannot_be_unlocked_before_its_parent(server):
    for path in (
        "sys/namespaces/a",
        "a/sys/namespaces/b",
        "sys/namespaces/api-lock/lock/a/b",
        "sys/namespaces/api-lock/lock/a",
    ):
        await server.call("update", path)
    with pytest.raises(InvalidRequest, match="being locked"):
        await server.call("update", "sys/namespaces/api-lock/unlock/a/b")


async def test_a_quota_is_not_created_for_the_former_path_of_a_mount(server, monkeypatch):
    moved = replace(server.tenant.router["kv-v1/"].entry, path="moved/")
    monkeypatch.setattr(server.tenant.mounts, "stored_entry", AsyncMock(return_value=moved))
    with pytest.raises(InvalidRequest, match="has just been moved"):
        await server.call("update", "sys/quotas/rate-limit/a", {"path": "kv-v1/", "rate": 1})


async def test_the_handler_unwraps_nothing_for_an_ordinary_token_even_if_the_pipeline_allows_it(server):
    tenant, request = server.tenant, LogicalRequest("id", "update", "sys/wrapping/unwrap", token=server.root)
    entry = await tenant.tokens.lookup(tenant.store, server.root)
    routes = route_group(tenant.router["sys/"].engine, WrappingRoutes)
    with pytest.raises(InvalidRequest, match="wrapping token is not valid"):
        await routes.unwrap(CoreRequest("update", "", None, logical_request=request, token=entry), None)
